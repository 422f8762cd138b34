//! A web server in a process of its own, so that it can be frozen.

use std::process::Command;

use axum::Router;
use rustix::process::Signal;
use serde_json::json;
use support::http::Client;
use support::{Process, poll};

use crate::clients::Http;
use crate::cluster::Cluster;

/// Makes this program a backend at the address that follows.
pub const FLAG: &str = "--backend";
const PORT: u16 = 8080;

/// Answers every request with `address`, until the process is killed.
#[tokio::main(flavor = "current_thread")]
pub async fn serve(address: String) {
    let listener = tokio::net::TcpListener::bind(&address).await;
    let router: Router = Router::new().fallback(address);
    let server = axum::serve(listener.expect("the port is free"), router);
    server.await.expect("the server runs");
}

/// A running web server on the host of one agent.
pub struct Backend {
    /// The index of the agent on its host.
    pub agent: usize,
    address: String,
    process: Process,
}

impl Backend {
    pub fn start(cluster: &Cluster, agent: usize) -> Self {
        let address = format!("{}:{PORT}", cluster.host(agent));
        let program = std::env::current_exe().expect("find this executable");
        let process = Process::spawn(Command::new(program).args([FLAG, &address]));
        poll("the backend", || Client::new(&address).get("/"));
        Backend {
            agent,
            address,
            process,
        }
    }

    /// Registers it as an instance of `service`, which Traefik serves at `/SERVICE`.
    pub fn register(&self, service: &str) {
        let definition = json!({
            "Name": service, "Port": PORT,
            "Tags": [format!("traefik.http.routers.{service}.rule=Path(`/{service}`)")],
            "Check": {"HTTP": format!("http://{}/", self.address), "Interval": "1s"},
        });
        Http::new(self.agent).put("/v1/agent/service/register", &definition.to_string());
    }

    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }
}
