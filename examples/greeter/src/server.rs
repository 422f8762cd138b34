//! Serves HTTP with axum and gRPC with tonic, and stops without cutting a request.

use std::net::SocketAddr;
use std::time::Duration;

use axum::extract::Path;
use axum::routing::get;
use rumord::ServiceInstance;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tonic::service::Routes;
use tonic::{Request, Response};

use crate::cluster::Cluster;
use crate::grpc::greeter_server::{Greeter, GreeterServer};
use crate::grpc::{Greeting, Person};
use crate::{Result, SERVICE};

/// Stands in for the work of a real request.
const WORK_TIME: Duration = Duration::from_millis(200);
/// Maximum time to wait for an agent that is away.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(3);
/// The time that clients get to hear of a withdrawal. Gossip takes milliseconds, unless packets are lost.
const NOTICE_TIME: Duration = Duration::from_secs(2);
/// Maximum time for running requests to finish. The whole shutdown fits into Docker's default of 10 s.
const FINISH_TIMEOUT: Duration = Duration::from_secs(4);

pub async fn run(
    cluster: &Cluster,
    address: SocketAddr,
    stop: impl Future<Output = ()>,
) -> Result<()> {
    // Serve before clients can find the instance.
    let listener = TcpListener::bind(address).await?;
    let address = listener.local_addr()?;
    let (close, closed) = oneshot::channel::<()>();
    let server = axum::serve(listener, routes()).with_graceful_shutdown(async { _ = closed.await });
    let server = tokio::spawn(server.into_future());

    let offer = cluster
        .offer(instance_at(address), health_url(address))
        .await?;
    println!("serving at {address}");
    stop.await;

    // 1. Withdraw. The other steps are needed even if this fails.
    match timeout(WITHDRAW_TIMEOUT, offer.withdraw()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => eprintln!("cannot withdraw the instance: {error}"),
        Err(_) => eprintln!("cannot withdraw the instance: the agent does not respond"),
    }

    // 2. Keep serving until clients have heard of it.
    sleep(NOTICE_TIME).await;

    // 3. Refuse new requests, and finish the running ones.
    drop(close);
    match timeout(FINISH_TIMEOUT, server).await {
        Ok(finished) => finished??,
        Err(_) => eprintln!("closing the connections that are still open"),
    }
    Ok(())
}

/// The port in the ID lets several servers share an agent.
fn instance_at(address: SocketAddr) -> ServiceInstance {
    let port = address.port();
    let instance = ServiceInstance::new(SERVICE, port).with_id(format!("{SERVICE}-{port}"));
    match address.ip().is_unspecified() {
        true => instance,
        false => instance.with_address(address.ip().to_string()),
    }
}

fn health_url(address: SocketAddr) -> String {
    match address.ip().is_unspecified() {
        true => format!("http://127.0.0.1:{}/health", address.port()),
        false => format!("http://{address}/health"),
    }
}

fn routes() -> axum::Router {
    let grpc = Routes::new(GreeterServer::new(Handler)).into_axum_router();
    grpc.route("/greet/{name}", get(|Path(name)| greet(name)))
        .route("/health", get("ok"))
}

async fn greet(name: String) -> String {
    sleep(WORK_TIME).await;
    format!("hello {name}, from process {}", std::process::id())
}

struct Handler;

#[tonic::async_trait]
impl Greeter for Handler {
    async fn greet(&self, request: Request<Person>) -> tonic::Result<Response<Greeting>> {
        let text = greet(request.into_inner().name).await;
        Ok(Response::new(Greeting { text }))
    }
}
