//! A test server, and a minimal HTTP client that can send invalid requests.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};

use super::nodes::lone;
use super::stage::Stage;
use crate::daemon::credentials::{AdminToken, Credentials};
use crate::daemon::diagnostics::history::History;
use crate::daemon::http::server::connection::Listener;
use crate::daemon::http::{ConfigState, Reloads, Rules, Writes};
use crate::daemon::router::{Subsystems, serve};
use crate::daemon::services::cluster_catalog::Views;
use crate::daemon::services::local_registry::{Registry, Restored};
use crate::daemon::settings::HttpSecurity;
use crate::embedded::EmbeddedAgent;
use crate::member::{Generation, NodeId};
use crate::node::{Builder, Durable, Kept, Node, Snapshot, Store};
use crate::store::SqliteStore;
use crate::telemetry::Metrics;
use crate::util::test_clock;

/// A generous timeout for operations that should be immediate.
pub(super) const SOON: Duration = support::BOUND;

/// A server and its node. Starting one [paces](test_clock::pace) the clock.
pub(super) struct Api {
    pub(super) node: Node,
    pub(super) views: Arc<Views>,
    pub(super) credentials: Arc<Credentials>,
    pub(super) address: SocketAddr,
    staged: Mutex<Option<Staged>>,
    /// The number of the node's handles, each of which holds a receiver of the index.
    handles: usize,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
    _catalog: JoinSet<()>,
}

/// The state that a server shows.
pub(super) enum Source {
    Node(Box<Builder>),
    /// Only [`Api::change`] changes it, so tests of writes need a node.
    Snapshot(Box<Snapshot>),
}

impl From<Builder> for Source {
    fn from(builder: Builder) -> Self {
        Source::Node(builder.into())
    }
}

impl From<Snapshot> for Source {
    fn from(snapshot: Snapshot) -> Self {
        Source::Snapshot(snapshot.into())
    }
}

struct Staged {
    stage: Stage,
    /// The events that the store has accepted. Nobody gossips them.
    _durable: mpsc::UnboundedReceiver<Durable>,
}

impl Source {
    async fn start(self) -> (Subsystems, Option<Staged>) {
        let snapshot = match self {
            Source::Snapshot(snapshot) => *snapshot,
            Source::Node(builder) => {
                let agent = EmbeddedAgent::in_memory(*builder).await.expect("starts");
                let node = agent.node().clone();
                return (subsystems(node, agent.store, agent.metrics), None);
            }
        };
        let (stage, node) = Stage::new(lone().spawn().await.expect("starts"), snapshot);

        let generation = Generation(1_764_516_000);
        let store = SqliteStore::in_memory("default", generation, NodeId(1)).expect("memory");
        let (durable, _durable) = mpsc::unbounded_channel();
        store.follow(Kept {
            events: node.events().clone(),
            local: node.snapshot().local.clone(),
            snapshot: Arc::clone(&stage.slot),
            generation,
            durable,
        });

        let metrics = Arc::new(Metrics::new());
        store.count_in(&metrics);
        let staged = Staged { stage, _durable };
        (subsystems(node, store.into(), metrics), Some(staged))
    }
}

/// No process manages the node, so it saves nothing, and cannot reload or restart.
fn subsystems(node: Node, store: Arc<SqliteStore>, metrics: Arc<Metrics>) -> Subsystems {
    let owner = node.clone();
    let registry = Registry::start(
        Restored::default(),
        Default::default(),
        move |changes, expected| {
            let node = owner.clone();
            Box::pin(async move { node.change_services(changes, expected).await })
        },
    );
    Subsystems {
        views: Arc::new(Views::new(false, &node)),
        node,
        store,
        metrics,
        registry,
        history: History::default(),
        reported: Vec::new(),
        locks: None,
        restarts: mpsc::channel(1).0,
        reloads: Reloads {
            requests: mpsc::channel(1).0,
            state: watch::channel(ConfigState::default()).1,
        },
        dns: Some(([127, 0, 0, 1], 8600).into()),
        connections: None,
        writes: Writes::On,
        credentials: no_credentials().into(),
        access: Rules::default(),
    }
}

fn no_credentials() -> Credentials {
    Credentials::load(&HttpSecurity::default()).expect("no files")
}

/// Waits until `condition` holds.
pub(super) async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(SOON, poll).await.expect("in time");
}

/// A parsed response.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) head: String,
    pub(super) body: String,
}

impl Api {
    pub(super) async fn serve(source: impl Into<Source>) -> Self {
        Self::serve_with(source, Writes::On, |listener| listener).await
    }

    /// Serves `source` with other rules or limits.
    pub(super) async fn serve_with(
        source: impl Into<Source>,
        writes: Writes,
        adjust: impl FnOnce(Listener) -> Listener,
    ) -> Self {
        Self::serve_authenticated(source, (writes, no_credentials()), adjust).await
    }

    /// Serves `source` with authentication.
    pub(super) async fn serve_authenticated(
        source: impl Into<Source>,
        access: (Writes, Credentials),
        adjust: impl FnOnce(Listener) -> Listener,
    ) -> Self {
        Self::serve_by_rules(source, access, Rules::default(), adjust).await
    }

    pub(super) async fn serve_by_rules(
        source: impl Into<Source>,
        (writes, credentials): (Writes, Credentials),
        rules: Rules,
        adjust: impl FnOnce(Listener) -> Listener,
    ) -> Self {
        test_clock::pace();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
        let address = listener.local_addr().expect("bound");

        let (mut subsystems, staged) = source.into().start().await;
        let credentials = Arc::new(credentials.with_admin(AdminToken::new().expect("random")));
        subsystems.access = rules;
        subsystems.writes = writes;
        subsystems.credentials = Arc::clone(&credentials);

        let node = subsystems.node.clone();
        let views = Arc::clone(&subsystems.views);
        let mut catalog = JoinSet::new();
        catalog.spawn(Arc::clone(&views).follow(node.clone()));

        let (stop, stopped) = oneshot::channel();
        let shutdown = async {
            let _ = stopped.await;
        };
        let bounded = adjust(Listener::new([listener], 8));
        Api {
            node,
            views,
            credentials,
            address,
            handles: staged.as_ref().map_or(0, |staged| staged.stage.receivers()),
            staged: Mutex::new(staged),
            stop,
            task: tokio::spawn(serve::Api::with_listener(bounded, subsystems).serve(shutdown)),
            _catalog: catalog,
        }
    }

    fn with_stage<T>(&self, action: impl FnOnce(&Stage) -> T) -> T {
        let staged = self.staged.lock().expect("unpoisoned");
        action(&staged.as_ref().expect("a built snapshot").stage)
    }

    /// Edits the built snapshot.
    pub(super) fn change(&self, edit: impl FnOnce(&mut Snapshot)) {
        self.with_stage(|stage| stage.change(edit));
    }

    /// Ends the changes of the built snapshot, like a node that stops.
    pub(super) fn end_changes(&self) {
        self.staged.lock().expect("unpoisoned").take();
    }

    /// The number of requests that await a change of the built snapshot's index.
    pub(super) fn blocked_readers(&self) -> usize {
        self.with_stage(Stage::receivers) - self.handles
    }

    /// The number of user events in the log.
    pub(super) async fn user_events(&self) -> usize {
        let page = self.get("/v1/events?kind=user").await.json();
        page["events"].as_array().expect("a list").len()
    }

    /// Reads `target`.
    pub(super) async fn get(&self, target: &str) -> Answer {
        self.send("GET", target, &[], "").await
    }

    /// Posts a JSON body.
    pub(super) async fn post(&self, target: &str, body: &str) -> Answer {
        self.send("POST", target, &["Content-Type: application/json"], body)
            .await
    }

    /// Sends one request with further header lines.
    pub(super) async fn send(
        &self,
        method: &str,
        target: &str,
        headers: &[&str],
        body: &str,
    ) -> Answer {
        let mut lines = vec![format!("{method} {target} HTTP/1.1")];
        if !headers.iter().any(|line| line.starts_with("Host:")) {
            lines.push(format!("Host: {}", self.address));
        }
        lines.extend(headers.iter().map(|line| line.to_string()));
        lines.push(format!(
            "Content-Length: {}\r\nConnection: close\r\n\r\n",
            body.len()
        ));
        self.exchange(&format!("{}{body}", lines.join("\r\n")))
            .await
    }

    /// Sends raw text and reads until the server closes.
    pub(super) async fn exchange(&self, request: &str) -> Answer {
        let mut stream = TcpStream::connect(self.address).await.expect("connects");
        // The server may answer and close before it has read everything.
        let _ = stream.write_all(request.as_bytes()).await;
        let mut bytes = Vec::new();
        let read = stream.read_to_end(&mut bytes);
        let _ = tokio::time::timeout(SOON, read)
            .await
            .expect("an answer in time");
        Answer::parse(&String::from_utf8_lossy(&bytes))
    }

    /// Stops the server; it must end soon.
    pub(super) async fn stop(self) {
        let _ = self.stop.send(());
        tokio::time::timeout(SOON, self.task)
            .await
            .expect("ends in time")
            .expect("no panic");
    }
}

impl Answer {
    fn parse(text: &str) -> Self {
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or((text, ""));
        let status = head
            .split(' ')
            .nth(1)
            .and_then(|word| word.parse().ok())
            .unwrap_or(0);
        Answer {
            status,
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }

    /// The value of a header.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().skip(1).find_map(|line| {
            let (key, value) = line.split_once(':')?;
            key.eq_ignore_ascii_case(name).then(|| value.trim())
        })
    }

    /// The body as JSON.
    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("no JSON: {self:?}"))
    }

    /// The names of the members in the body.
    pub(super) fn names(&self) -> Vec<String> {
        let json = self.json();
        let members = json["members"].as_array().expect("members");
        members
            .iter()
            .map(|member| member["name"].as_str().expect("name").to_owned())
            .collect()
    }

    /// The results of a join by address. The response lists them as they arrive.
    pub(super) fn join_results(&self) -> BTreeMap<String, Value> {
        let json = self.json();
        let results = json["results"].as_array().expect("results").iter();
        let address = |result: &Value| result["address"].as_str().expect("address").to_owned();
        results
            .map(|result| (address(result), result.clone()))
            .collect()
    }

    /// Checks that this is a problem document of `status`, and gives its detail.
    pub(super) fn problem(&self, status: u16) -> String {
        assert_eq!(self.status, status, "{self:?}");
        assert_eq!(
            self.header("content-type"),
            Some("application/problem+json"),
            "{self:?}"
        );
        let json = self.json();
        assert_eq!(json["type"], "about:blank");
        assert_eq!(json["status"], status);
        assert!(json["title"].is_string());
        json["detail"].as_str().expect("detail").to_owned()
    }
}
