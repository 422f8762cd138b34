//! A web service that knows its peers: the node is the state of an axum router.
//!
//! ```text
//! cargo run --example members --features runtime -- n1 127.0.0.1:7480
//! cargo run --example members --features runtime -- n2 127.0.0.1:0 127.0.0.1:7480
//! ```
//!
//! The node's handle is cheap to clone and never waits: a handler reads the newest snapshot.

#[path = "common/shutdown.rs"]
mod shutdown;

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use rumord::node::{Node, Selection};
use tokio::net::TcpListener;

/// The service name that this program registers.
const SERVICE: &str = "members";
/// The time that clients get to hear of a withdrawal.
const NOTICE_TIME: Duration = Duration::from_secs(2);

/// `/peers` lists where the service runs; `/owner/{key}` says which instance owns a key.
pub fn router(node: Node) -> Router {
    Router::new()
        .route("/peers", get(peers))
        .route("/owner/{key}", get(owner))
        .with_state(node)
}

async fn peers(State(node): State<Node>) -> Json<Vec<String>> {
    let peers = node.alive(&Selection::all().with_service(SERVICE));
    let addresses = peers
        .iter()
        .filter_map(|peer| peer.service_address(SERVICE));
    Json(addresses.map(|address| address.to_string()).collect())
}

async fn owner(State(node): State<Node>, Path(key): Path<String>) -> Result<String, StatusCode> {
    let ring = node.ring(&Selection::all().with_service(SERVICE));
    let owner = ring.owner(key).ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
    Ok(owner.to_string())
}

/// Starts a member and an HTTP server on a free port.
pub async fn serve(
    name: &str,
    gossip: SocketAddr,
    join: Vec<String>,
) -> Result<(Node, SocketAddr), Box<dyn Error>> {
    let listener = TcpListener::bind((gossip.ip(), 0)).await?;
    let address = listener.local_addr()?;

    let node = Node::builder()
        .name(name)
        .bind(gossip)
        .join(join)
        .service(SERVICE, address.port())
        .spawn()
        .await?;

    let router_node = node.clone();
    let watched_node = node.clone();
    tokio::spawn(async move {
        let server = axum::serve(listener, router(router_node));
        let served = server.with_graceful_shutdown(async move { watched_node.stopped().await });
        if let Err(error) = served.await {
            eprintln!("members: {error}");
        }
    });

    Ok((node, address))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let stop = shutdown::requested()?;
    let mut words = std::env::args().skip(1);
    let name = words.next().unwrap_or_else(|| "n1".to_owned());
    let gossip = words.next().unwrap_or_else(|| "127.0.0.1:0".to_owned());

    let (node, address) = serve(&name, gossip.parse()?, words.collect()).await?;
    println!("http://{address}/peers");
    stop.await;

    // The server keeps running until clients have heard of the withdrawal.
    node.deregister_instance(SERVICE).await?;
    tokio::time::sleep(NOTICE_TIME).await;
    node.leave().await?;
    Ok(())
}
