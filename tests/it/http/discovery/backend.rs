//! Two instances of a web service, one of which fails and recovers.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use axum::Router;
use serde_json::{Value, json};
use support::{own_address, poll};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};

/// An HTTP server that answers every request with its own address. Dropping it closes all its
/// connections.
pub struct Backend {
    pub address: SocketAddr,
    _runtime: Runtime,
}

impl Backend {
    pub fn pair() -> [Backend; 2] {
        [own_address(), own_address()].map(Backend::start)
    }

    pub fn start(address: SocketAddr) -> Self {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build();
        let runtime = runtime.unwrap();
        let listener = poll("a free port", || {
            runtime.block_on(TcpListener::bind(address)).ok()
        });
        let address = listener.local_addr().unwrap();
        let router: Router = Router::new().fallback(move || async move { address.to_string() });
        runtime.spawn(axum::serve(listener, router).into_future());
        Backend {
            address,
            _runtime: runtime,
        }
    }

    /// A definition with an HTTP check, valid both in a request and in a file.
    pub fn definition(&self) -> Value {
        let address = self.address;
        json!({
            "name": "web", "id": address, "address": address.ip(), "port": address.port(),
            "tags": ["traefik.http.routers.web.rule=PathPrefix(`/`)"],
            "check": {"http": format!("http://{address}/health"), "interval": "1s"},
        })
    }
}

/// Asserts that the addresses from `discover` follow a failure of one backend and its recovery.
pub fn assert_failover(
    [stable, failing]: [Backend; 2],
    mut discover: impl FnMut() -> BTreeSet<String>,
) {
    let both = [stable.address, failing.address];
    let mut expect = |what, addresses: &[SocketAddr]| {
        let expected: BTreeSet<_> = addresses.iter().map(ToString::to_string).collect();
        poll(what, || (discover() == expected).then_some(()));
    };
    expect("both instances", &both);
    drop(failing);
    expect("only the healthy instance", &both[..1]);
    let _recovered = Backend::start(both[1]);
    expect("the recovered instance", &both);
}
