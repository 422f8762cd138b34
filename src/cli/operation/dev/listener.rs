//! The HTTP server of a sample instance, which fails and recovers on request.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use tokio::net::TcpListener;

/// Whether the instance has been told to fail.
type Failing = State<Arc<AtomicBool>>;

/// Serves on a free loopback port until the current runtime stops.
pub(super) async fn start() -> io::Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = listener.local_addr()?;
    let router = Router::new()
        .route("/", get(health))
        .route("/fail", post(fail))
        .route("/recover", post(recover))
        .with_state(Arc::default());
    tokio::spawn(async move { axum::serve(listener, router).await });
    Ok(address)
}

async fn health(failing: Failing) -> (StatusCode, &'static str) {
    if failing.load(Ordering::Relaxed) {
        (StatusCode::SERVICE_UNAVAILABLE, "told to fail\n")
    } else {
        (StatusCode::OK, "ok\n")
    }
}

async fn fail(failing: Failing) -> &'static str {
    failing.store(true, Ordering::Relaxed);
    "failing until POST /recover\n"
}

async fn recover(failing: Failing) -> &'static str {
    failing.store(false, Ordering::Relaxed);
    "recovered\n"
}
