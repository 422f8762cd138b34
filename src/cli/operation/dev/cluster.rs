//! Starts and stops the demo cluster's processes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, Sender};
use std::time::{Duration, Instant};

use super::Message;
use super::child::{Node, Plan};
use super::samples::Samples;
use super::voters::Voters;
use crate::cli::client::Client;
use crate::cli::display::table::align;
use crate::cli::{EXIT_FAILED, Failure};
use crate::daemon::ready::Ready;

/// Maximum time for all nodes to become ready.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than the nodes' leave timeout of five seconds.
const END_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a process may take to exit after it closed its stdout.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Running nodes by number.
pub(super) struct Cluster {
    nodes: BTreeMap<usize, Node>,
    voters: Option<Voters>,
    samples: Option<Samples>,
}

impl Cluster {
    pub(super) fn new(voters: Option<Voters>, samples: Option<Samples>) -> Self {
        Cluster {
            nodes: BTreeMap::new(),
            voters,
            samples,
        }
    }

    /// Registers the sample services, if they were requested, and returns hints for the user.
    pub(super) fn register_samples(&self) -> Result<String, Failure> {
        let Some(samples) = &self.samples else {
            return Ok(String::new());
        };
        samples.register(&self.clients())?;
        Ok(samples.introduction())
    }

    /// Sets up the voters that grant locks, if `--voters` asked for them, and returns a hint for the user.
    pub(super) fn init_voters(&self) -> Result<String, Failure> {
        match (&self.voters, self.nodes.get(&0).and_then(client)) {
            (Some(voters), Some(client)) => voters.init(&Client::of_admin(client.url(""))),
            _ => Ok(String::new()),
        }
    }

    /// Starts the first node, then the others, which join through it. False when the user
    /// interrupted it.
    ///
    /// # Errors
    /// A node cannot be started, or does not become ready.
    pub(super) fn start(
        &mut self,
        count: u16,
        http: SocketAddr,
        sender: &Sender<Message>,
        receiver: &Receiver<Message>,
    ) -> Result<bool, Failure> {
        let deadline = Instant::now() + START_TIMEOUT;
        let plan = Plan {
            number: 0,
            http,
            join: None,
        };
        self.add(&plan, sender)?;
        if !self.await_ready(receiver, deadline)? {
            return Ok(false);
        }

        let first = self.nodes.get(&0).and_then(|node| node.ready.clone());
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        for number in 1..usize::from(count) {
            let plan = Plan {
                number,
                http: any_port,
                join: first.as_ref(),
            };
            self.add(&plan, sender)?;
        }
        self.await_ready(receiver, deadline)
    }

    fn add(&mut self, plan: &Plan<'_>, sender: &Sender<Message>) -> Result<(), Failure> {
        let voter_dir = self
            .voters
            .as_ref()
            .and_then(|voters| voters.data_dir(plan.number));
        let node = Node::start(plan, voter_dir, sender.clone()).map_err(|error| {
            Failure::new(
                EXIT_FAILED,
                format!("cannot start n{} ({error})", plan.number + 1),
            )
        })?;
        self.nodes.insert(plan.number, node);
        Ok(())
    }

    /// Waits until every node is ready. False when the user interrupted it.
    fn await_ready(
        &mut self,
        receiver: &Receiver<Message>,
        deadline: Instant,
    ) -> Result<bool, Failure> {
        while self.nodes.values().any(|node| node.ready.is_none()) {
            let left = deadline.saturating_duration_since(Instant::now());
            match receiver.recv_timeout(left) {
                Ok(Message::Printed { child, line }) => self.record_ready(child, &line),
                Ok(Message::Ended { child }) => {
                    let message = format!("{}; see its error above", self.reap(child).trim_end());
                    return Err(Failure::new(EXIT_FAILED, message));
                }
                Ok(Message::Interrupted) => return Ok(false),
                Ok(Message::Changed(_) | Message::Services(_)) => {}
                Err(_) => {
                    let message = "a node did not start within 20 s; the machine may be too busy";
                    return Err(Failure::new(EXIT_FAILED, message));
                }
            }
        }
        Ok(true)
    }

    fn record_ready(&mut self, child: usize, line: &str) {
        if let (Some(node), Ok(ready)) = (self.nodes.get_mut(&child), line.parse()) {
            node.ready = Some(ready);
        }
    }

    /// The number of running nodes.
    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Whether every node has exited.
    pub(super) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// A client of every node's HTTP, by number.
    pub(super) fn clients(&self) -> BTreeMap<usize, Client> {
        let client = |(number, node): (&usize, &Node)| Some((*number, client(node)?));
        self.nodes.iter().filter_map(client).collect()
    }

    /// The address of the first node's page.
    pub(super) fn page(&self) -> Option<String> {
        let client = self.nodes.get(&0).and_then(client)?;
        Some(client.url("/"))
    }

    /// The list of nodes and the hints printed at startup.
    pub(super) fn introduction(&self) -> String {
        let mut rows = vec![["NAME", "PID", "GOSSIP", "HTTP"].map(str::to_owned)];
        for node in self.nodes.values() {
            let Some(ready) = &node.ready else { continue };
            let http = ready
                .http
                .map_or("off".into(), |address| address.to_string());
            let pid = node.pid().to_string();
            rows.push([ready.name.to_string(), pid, ready.gossip.to_string(), http]);
        }
        let mut text = align(&rows);
        if let Some(page) = self.page() {
            text.push_str(&format!("\nsee it live: {page}\n"));
        }
        if let Some(last) = self.nodes.values().next_back() {
            text.push_str(&format!("try: kill -9 {}\n", last.pid()));
        }
        text.push('\n');
        text
    }

    /// Reaps an exited node and describes its exit status.
    pub(super) fn reap(&mut self, child: usize) -> String {
        let Some(mut node) = self.nodes.remove(&child) else {
            return String::new();
        };
        let pid = node.pid();
        let how = match node.exited(Instant::now() + EXIT_TIMEOUT) {
            Some(status) => status.to_string(),
            // Dropping `node` kills the process.
            None => "killed after it closed stdout".into(),
        };
        format!("n{} (pid {pid}) exited: {how}\n", child + 1)
    }

    /// Asks every node to leave, kills those that time out, and returns a summary.
    pub(super) fn end(&mut self) -> String {
        let deadline = Instant::now() + END_TIMEOUT;
        self.nodes.values_mut().for_each(Node::release);
        let mut killed = 0;
        for (_, mut node) in std::mem::take(&mut self.nodes) {
            if node.exited(deadline).is_none() {
                node.kill();
                killed += 1;
            }
        }
        match killed {
            0 => "all nodes have left\n".into(),
            _ => format!("{killed} nodes did not leave in time and were killed\n"),
        }
    }
}

fn client(node: &Node) -> Option<Client> {
    let address = node.ready.as_ref().and_then(|ready: &Ready| ready.http)?;
    Some(Client::new(format!("http://{address}")))
}
