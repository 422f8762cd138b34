//! Finds out whether the service instances of a missing member accept TCP connections. A node that has lost most of
//! its cluster cannot tell whether those members have failed. They are then *in doubt*, and discovery offers the
//! instances that still accept connections.
//!
//! A check sends no data. It first *searches* for one port of an IP address that accepts or refuses, and only then
//! tries all the others, because each connection to a host that is off holds one of the few slots until it times
//! out. A failing port is tried for as long as the doubt lasts, since its service may return.

use std::collections::{BTreeSet, VecDeque};
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::memory::VirtualHost;

/// Maximum connections in progress.
const OPEN_MAX: usize = 64;
/// The mean time between the first attempts on two members, which spreads this node's connections. The delays are
/// random, so they also spread the connections that one address gets from many nodes.
const SPACING: Duration = Duration::from_millis(5);
/// The timeout of one connection. It covers one lost SYN, and ends before the member can be declared dead.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum connections in progress to one address, and maximum ports in one retry.
const PORTS_MAX: usize = 16;
/// The time after which a search also tries the next port. A firewall may drop TCP to a UDP service's port.
const PORT_DELAY: Duration = Duration::from_millis(100);
/// The pause before failing ports are tried again. Ports that accept are checked less and less often: their pause
/// doubles from this value up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// The instances of one member at one IP address.
pub(in crate::node) struct Target {
    /// The member's gossip address.
    pub(in crate::node) member: SocketAddr,
    pub(in crate::node) ip: IpAddr,
    /// The instances' ports. The first is tried next.
    pub(in crate::node) ports: VecDeque<u16>,
}

/// Starts a node's checks.
pub(in crate::node) struct AddressChecks {
    shared: Arc<Shared>,
    rng: Xoshiro256PlusPlus,
}

struct Shared {
    /// `None` on the system's network.
    host: Option<VirtualHost>,
    /// The connection slots, `OPEN_MAX` in all.
    open: Semaphore,
    changed: Notify,
}

/// The repeated attempts on one target. They end when this is dropped.
pub(in crate::node) struct AddressCheck {
    /// The number of the target's ports.
    ports: usize,
    failing: watch::Receiver<BTreeSet<u16>>,
    task: AbortHandle,
}

/// The task behind an [`AddressCheck`].
struct Attempts {
    shared: Arc<Shared>,
    target: Target,
    /// The number of ports that one search tries. It shrinks when many members are missing, so that they share the
    /// connection slots.
    search_width: usize,
    failing: watch::Sender<BTreeSet<u16>>,
}

/// The result of one connection.
#[derive(Clone, Copy, PartialEq)]
enum Outcome {
    Accepted,
    Refused,
    Unanswered,
}

impl AddressChecks {
    pub(in crate::node) fn new(host: Option<VirtualHost>, seed: u64) -> Self {
        let shared = Shared {
            host,
            open: Semaphore::new(OPEN_MAX),
            changed: Notify::new(),
        };
        AddressChecks {
            shared: Arc::new(shared),
            rng: SeedableRng::seed_from_u64(seed),
        }
    }

    /// Starts a check. Until its first attempt has ended, all ports count as accepting if `presume_reachable` is true,
    /// and as failing otherwise. The first attempts are spread over a time that grows with the number of missing
    /// `members`.
    pub(in crate::node) fn start(
        &mut self,
        target: Target,
        presume_reachable: bool,
        members: usize,
    ) -> AddressCheck {
        let delay = SPACING.mul_f64(members as f64 * self.rng.random::<f64>());
        let ports = target.ports.len();
        let presumed_failing = target.ports.iter().copied().filter(|_| !presume_reachable);
        let (sender, failing) = watch::channel(presumed_failing.collect());

        let attempts = Attempts {
            shared: Arc::clone(&self.shared),
            target,
            search_width: (OPEN_MAX / members.max(1)).clamp(1, PORTS_MAX),
            failing: sender,
        };
        let task = tokio::spawn(async move {
            sleep(delay).await;
            attempts.repeat().await;
        });
        AddressCheck {
            ports,
            failing,
            task: task.abort_handle(),
        }
    }

    /// Waits until the result of any check has changed since the last call.
    pub(in crate::node) async fn changed(&self) {
        self.shared.changed.notified().await;
    }
}

impl Shared {
    async fn connect(self: Arc<Self>, member: SocketAddr, address: SocketAddr) -> Outcome {
        if let Some(host) = &self.host {
            // The in-memory network does not carry the program's own traffic, so no partition stops it.
            return if host.has_node_at(member) {
                Outcome::Accepted
            } else {
                Outcome::Unanswered
            };
        }

        let _permit = self.open.acquire().await;
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(_)) => Outcome::Accepted,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Outcome::Refused,
            _ => Outcome::Unanswered,
        }
    }
}

impl Attempts {
    /// Repeats rounds until the check is dropped. A round searches for a port that answers, tries all others, and
    /// then retries only the failing ones for the length of `pause`.
    async fn repeat(mut self) {
        let mut pause = PAUSE_MIN;
        // One search may cover only a few ports. At first, searches therefore follow each other without a pause
        // until they have covered up to `PORTS_MAX`, so that a few filtered ports do not delay the result.
        let mut untried = self.target.ports.len().min(PORTS_MAX);
        loop {
            if !self.find_answering_port().await {
                // The host seems to be off, so even the ports that the search has not tried count as failing.
                for &port in &self.target.ports {
                    self.record(port, Outcome::Unanswered);
                }
                pause = PAUSE_MIN;
                untried = untried.saturating_sub(self.search_width);
                if untried == 0 {
                    sleep(pause).await;
                }
                continue;
            }

            // The search has moved the answering port to the front, and recorded its outcome.
            let others = self.target.ports.iter().copied().skip(1);
            self.try_ports(others.collect()).await;

            let has_recovered = self.retry_failing_ports(pause).await;
            pause = if has_recovered {
                PAUSE_MIN
            } else {
                PAUSE_MAX.min(2 * pause)
            };
        }
    }

    /// Tries the first `search_width` ports, and returns whether one accepts or refuses. That port moves to the front.
    /// If none answers, the tried ones move to the back, so that the next search goes on with the others.
    async fn find_answering_port(&mut self) -> bool {
        let tried = self.search_width.min(self.target.ports.len());
        let mut connections = JoinSet::new();
        for (position, &port) in self.target.ports.range(..tried).enumerate() {
            let connection = self.connect(port);
            connections.spawn(async move {
                sleep(PORT_DELAY * position as u32).await;
                (position, connection.await)
            });
        }

        while let Some(result) = connections.join_next().await {
            if let Ok((position, outcome @ (Outcome::Accepted | Outcome::Refused))) = result {
                self.record(self.target.ports[position], outcome);
                self.target.ports.rotate_left(position);
                return true;
            }
        }
        self.target.ports.rotate_left(tried);
        false
    }

    /// Tries the failing ports in turn for this `duration`. Returns early, with `true`, if one accepts.
    async fn retry_failing_ports(&self, duration: Duration) -> bool {
        let end = Instant::now() + duration;
        let mut failing = VecDeque::from_iter(self.failing.borrow().iter().copied());
        loop {
            sleep(PAUSE_MIN).await;
            if Instant::now() >= end {
                return false;
            }

            let tried = failing.len().min(PORTS_MAX);
            self.try_ports(failing.range(..tried).copied().collect())
                .await;
            if self.failing.borrow().len() < failing.len() {
                return true;
            }
            failing.rotate_left(tried);
        }
    }

    async fn try_ports(&self, mut ports: Vec<u16>) {
        let mut connections = JoinSet::new();
        loop {
            while connections.len() < PORTS_MAX
                && let Some(port) = ports.pop()
            {
                let connection = self.connect(port);
                connections.spawn(async move { (port, connection.await) });
            }

            let Some(Ok((port, outcome))) = connections.join_next().await else {
                return;
            };
            self.record(port, outcome);
        }
    }

    fn connect(&self, port: u16) -> impl Future<Output = Outcome> + use<> {
        let address = SocketAddr::new(self.target.ip, port);
        Arc::clone(&self.shared).connect(self.target.member, address)
    }

    fn record(&self, port: u16, outcome: Outcome) {
        let has_changed = self.failing.send_if_modified(|failing| match outcome {
            Outcome::Accepted => failing.remove(&port),
            Outcome::Refused | Outcome::Unanswered => failing.insert(port),
        });
        if has_changed {
            self.shared.changed.notify_one();
        }
    }
}

impl AddressCheck {
    /// Whether any port has accepted its latest connection.
    pub(in crate::node) fn accepts_any(&self) -> bool {
        self.failing.borrow().len() < self.ports
    }

    /// The ports that have not accepted their latest connection.
    pub(in crate::node) fn failing_ports(&self) -> BTreeSet<u16> {
        self.failing.borrow().clone()
    }
}

impl Drop for AddressCheck {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::net::{TcpListener, TcpSocket};

    use super::*;
    use crate::util::test_clock;

    const IP: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    /// A socket that refuses connections until it listens.
    fn bound() -> (TcpSocket, u16) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((IP, 0).into()).unwrap();
        let port = socket.local_addr().unwrap().port();
        (socket, port)
    }

    fn accepting() -> (TcpListener, u16) {
        let (socket, port) = bound();
        (socket.listen(128).unwrap(), port)
    }

    /// A listener whose queue is full, so that it does not answer.
    async fn silent() -> ((TcpListener, TcpStream), u16) {
        let (socket, port) = bound();
        let listener = socket.listen(0).unwrap();
        let queued = TcpStream::connect((IP, port)).await.unwrap();
        ((listener, queued), port)
    }

    fn target(ports: impl IntoIterator<Item = u16>) -> Target {
        Target {
            member: (IP, 0).into(),
            ip: IP,
            ports: ports.into_iter().collect(),
        }
    }

    async fn wait_until(checks: &AddressChecks, condition: impl Fn() -> bool) {
        let changes = async {
            while !condition() {
                checks.changed().await;
            }
        };
        timeout(Duration::from_secs(15), changes).await.unwrap();
    }

    #[tokio::test]
    async fn each_port_has_its_own_result() {
        test_clock::pace();
        let (_filtered, filtered) = silent().await;
        let (_closed, closed) = bound();
        let (_open, open) = accepting();

        for presumed in [false, true] {
            let mut checks = AddressChecks::new(None, 1);
            let check = checks.start(target([filtered, closed, open]), presumed, 3);
            wait_until(&checks, || {
                check.failing_ports() == [filtered, closed].into()
            })
            .await;
            assert!(check.accepts_any());
        }
    }

    #[tokio::test]
    async fn a_narrow_search_passes_filtered_ports_without_pauses() {
        test_clock::pace();
        let filtered = [silent().await, silent().await, silent().await];
        let filtered = filtered.each_ref().map(|(_, port)| *port);
        let (_open, open) = accepting();

        let mut checks = AddressChecks::new(None, 1);
        let check = checks.start(target(filtered.into_iter().chain([open])), false, OPEN_MAX);
        wait_until(&checks, || check.failing_ports() == filtered.into()).await;
    }

    #[tokio::test]
    async fn fifty_hosts_that_are_off_do_not_delay_the_instances_of_fifty_others() {
        test_clock::pace();
        let live = Vec::from_iter((0..50).map(|_| accepting()));
        let mut off = Vec::new();
        for _ in 0..50 {
            off.push(silent().await);
        }

        // Each presumption is wrong, so every result needs a connection.
        let mut checks = AddressChecks::new(None, 1);
        let mut hosts = Vec::new();
        for _ in 0..50 {
            let off = checks.start(target(off.iter().map(|(_, port)| *port)), true, 100);
            let live = checks.start(target(live.iter().map(|(_, port)| *port)), false, 100);
            hosts.push((off, live));
        }

        let is_right = |(off, live): &(AddressCheck, AddressCheck)| {
            !off.accepts_any() && live.failing_ports().is_empty()
        };
        wait_until(&checks, || hosts.iter().all(is_right)).await;
    }
}
