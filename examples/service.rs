//! A web service with an embedded node: persistent, encrypted, with the status page at `/cluster`
//! and a responder for the query `visits`.
//!
//! ```text
//! export GOSSIP_KEY=$(rumord keygen)
//! cargo run --example service -- n1 data/n1 127.0.0.1:7480
//! cargo run --example service -- n2 data/n2 127.0.0.1:7490 127.0.0.1:7480
//! ```
//!
//! `/` counts a visit, and `/total` asks every instance for its count. A restarted instance needs no
//! join address, because its data directory lists the other members.

#[path = "common/shutdown.rs"]
mod shutdown;

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use rumord::daemon::EmbeddedAgent;
use rumord::node::{Node, Query, QueryOutcome, Responder};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

const QUERY: &str = "visits";
/// The time that clients get to hear of a withdrawal.
const NOTICE_TIME: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct App {
    node: Node,
    visits: Arc<AtomicU64>,
}

/// A running instance.
pub struct Service {
    /// The cluster member.
    pub agent: EmbeddedAgent,
    /// The address of the web server.
    pub http: SocketAddr,
    server: JoinHandle<io::Result<()>>,
}

impl Service {
    /// Starts the node, the query responder, and a web server on a free port.
    pub async fn start(
        name: &str,
        data_dir: &str,
        gossip: SocketAddr,
        key: &str,
        join: &[String],
    ) -> Result<Self, Box<dyn Error>> {
        let listener = TcpListener::bind((gossip.ip(), 0)).await?;
        let http = listener.local_addr()?;

        let key = key.parse().map_err(|error| format!("the key {error}"))?;
        let builder = Node::builder()
            .name(name)
            .bind(gossip)
            .key(key)
            .join(join)
            .service("web", http.port());
        let agent = EmbeddedAgent::open(builder, data_dir).await?;

        let app = App {
            node: agent.node().clone(),
            visits: Arc::default(),
        };
        tokio::spawn(answer(agent.responder(QUERY), Arc::clone(&app.visits)));

        let router = Router::new()
            .route("/", get(visit))
            .route("/total", get(total))
            .merge(agent.status_router("/cluster"))
            .with_state(app);
        let node = agent.node().clone();
        let server = axum::serve(listener, router)
            .with_graceful_shutdown(async move { node.stopped().await });

        Ok(Service {
            agent,
            http,
            server: tokio::spawn(server.into_future()),
        })
    }

    /// Withdraws the instance, leaves the cluster, and waits for the requests in progress.
    pub async fn shut_down(self) -> Result<(), Box<dyn Error>> {
        self.agent.deregister_instance("web").await?;
        tokio::time::sleep(NOTICE_TIME).await;

        // The server cannot finish first, because the status page's event streams end only with the node.
        self.agent.leave().await?;
        Ok(self.server.await??)
    }
}

async fn answer(mut responder: Responder, visits: Arc<AtomicU64>) {
    while let Some(query) = responder.next().await {
        query.respond(visits.load(Ordering::Relaxed).to_string());
    }
}

async fn visit(State(app): State<App>) -> Json<u64> {
    Json(app.visits.fetch_add(1, Ordering::Relaxed) + 1)
}

async fn total(State(app): State<App>) -> Result<Json<u64>, (StatusCode, String)> {
    let replies = app
        .node
        .query(Query::new(QUERY))
        .await
        .map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;

    let counts = replies
        .all()
        .await
        .into_iter()
        .filter_map(|reply| match reply.outcome {
            QueryOutcome::Response(count) => String::from_utf8(count).ok()?.parse::<u64>().ok(),
            _ => None,
        });
    Ok(Json(counts.fold(0, u64::saturating_add)))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let stop = shutdown::requested()?;
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, data_dir, gossip, join @ ..] = &arguments[..] else {
        return Err("usage: service NAME DATA_DIR GOSSIP_ADDRESS [JOIN_ADDRESS...]".into());
    };
    let key = std::env::var("GOSSIP_KEY").map_err(|_| "set GOSSIP_KEY from `rumord keygen`")?;

    let service = Service::start(name, data_dir, gossip.parse()?, &key, join).await?;
    println!("http://{}/cluster/", service.http);
    stop.await;
    service.shut_down().await
}
