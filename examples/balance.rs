//! A load-balancing client that drops failed backends before they are declared dead.
//!
//! ```text
//! cargo run --example balance --features tower
//! ```
//!
//! The node supplies the backends and `tower` picks the less busy of two random ones. The client
//! reports each result to the node. A failure triggers an early probe; if that fails too, the
//! backend becomes suspect and leaves the balancer.

use std::error::Error;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::Request;
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use rumord::member::NodeName;
use rumord::node::{Endpoint, Endpoints, Node, Selection};
use rumord::protocol::Config;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tower::Service;
use tower::balance::p2c::Balance;
use tower::load::{CompleteOnResponse, PendingRequestsDiscover};

/// The service that backends offer.
const SERVICE: &str = "web";
/// How long one attempt may take.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a request is retried. This is longer than it takes to drop a failed backend.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before the next attempt.
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// Maximum response size.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

type AnyError = Box<dyn Error + Send + Sync>;

/// A backend that responds with its own name.
pub struct Backend {
    /// Its node.
    pub node: Node,
    server: JoinHandle<()>,
}

impl Backend {
    /// Serves on a free port.
    pub async fn start(name: &'static str, join: Option<&Node>) -> Result<Self, AnyError> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let node = Node::builder()
            .name(name)
            .config(Config::local())
            .join(join.map(|node| node.snapshot().node.bound.to_string()))
            .service(SERVICE, listener.local_addr()?.port())
            .spawn()
            .await?;

        let router = Router::new().route("/", get(move || async move { name }));
        let server = tokio::spawn(async move {
            if let Err(error) = axum::serve(listener, router).await {
                eprintln!("balance: {error}");
            }
        });
        Ok(Backend { node, server })
    }

    /// Stops the backend without leaving, as in a crash.
    pub async fn kill(self) {
        self.server.abort();
        // The error only says that the task was cancelled.
        let _ = self.server.await;
        self.node.stop().await;
    }
}

/// One backend as a `tower` service.
pub struct Peer {
    node: Node,
    member: NodeName,
    address: SocketAddr,
}

impl Service<()> for Peer {
    type Response = String;
    type Error = AnyError;
    type Future = Pin<Box<dyn Future<Output = Result<String, AnyError>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), AnyError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _request: ()) -> Self::Future {
        let node = self.node.clone();
        let member = self.member.clone();
        let address = self.address;

        Box::pin(async move {
            let answer = timeout(ATTEMPT_TIMEOUT, fetch(address))
                .await
                .unwrap_or_else(|_| Err("the request timed out".into()));
            match &answer {
                Ok(_) => node.report_ok(&member),
                Err(_) => node.report_failed(&member),
            }
            answer
        })
    }
}

/// Sends one request on a new connection.
async fn fetch(address: SocketAddr) -> Result<String, AnyError> {
    let stream = TokioIo::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    let connection = tokio::spawn(connection);

    let request = Request::get("/").header("Host", address.to_string());
    let answer = sender
        .send_request(request.body(Empty::<Bytes>::new())?)
        .await?;

    let body = Limited::new(answer.into_body(), ANSWER_BYTES_MAX);
    let bytes = body.collect().await?.to_bytes();
    connection.abort();
    Ok(String::from_utf8(bytes.into())?)
}

type Make = Box<dyn FnMut(&Endpoint) -> Peer + Send>;
type Loaded = PendingRequestsDiscover<Endpoints<Make>, CompleteOnResponse>;

/// A client that balances over the service's current backends.
pub struct Client {
    balance: Balance<Loaded, ()>,
    /// Attempts that failed.
    pub failed_attempts: usize,
}

impl Client {
    /// Creates a client that discovers backends through `node`.
    pub fn new(node: &Node) -> Self {
        let reporter = node.clone();
        let make: Make = Box::new(move |endpoint| Peer {
            node: reporter.clone(),
            member: endpoint.member.clone(),
            address: endpoint.address,
        });
        let endpoints = node.endpoints(Selection::all().with_service(SERVICE), make);

        let loaded = PendingRequestsDiscover::new(endpoints, CompleteOnResponse::default());
        Client {
            balance: Balance::new(loaded),
            failed_attempts: 0,
        }
    }

    /// Returns the response of any backend.
    pub async fn get(&mut self) -> Result<String, AnyError> {
        let answer = timeout(REQUEST_TIMEOUT, self.retry()).await;
        answer.unwrap_or_else(|_| Err("no backend responded".into()))
    }

    /// Retries until a backend responds.
    async fn retry(&mut self) -> Result<String, AnyError> {
        loop {
            poll_fn(|context| self.balance.poll_ready(context)).await?;
            match self.balance.call(()).await {
                Ok(answer) => return Ok(answer),
                Err(_) => self.failed_attempts += 1,
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), AnyError> {
    let first = Backend::start("b1", None).await?;
    let second = Backend::start("b2", Some(&first.node)).await?;
    let _third = Backend::start("b3", Some(&first.node)).await?;

    let node = Node::builder()
        .name("client")
        .config(Config::local())
        .join([first.node.snapshot().node.bound.to_string()])
        .spawn()
        .await?;
    node.wait_for(4).await?;

    let mut client = Client::new(&node);
    let mut victim = Some(second);
    for request in 0..200 {
        if request == 100
            && let Some(backend) = victim.take()
        {
            println!("b2 is killed");
            backend.kill().await;
        }

        let failed_before = client.failed_attempts;
        let answer = client.get().await?;
        let failed = client.failed_attempts - failed_before;
        println!("{request}: {answer}, after {failed} failed attempts");
        sleep(Duration::from_millis(10)).await;
    }

    node.leave().await?;
    Ok(())
}
