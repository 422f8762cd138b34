//! Finds out whether the addresses of a missing member's instances accept TCP connections.
//!
//! A check sends no data. One open port vouches for its whole IP address, because the member's other
//! instances may use UDP. A failing address is tried for as long as the doubt lasts, since its service may return.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::memory::VirtualHost;

/// Maximum connections in progress.
const OPEN_MAX: usize = 64;
/// The mean time between the first attempts on two members. If all nodes begin together, each address gets
/// connections at this rate too.
const SPACING: Duration = Duration::from_millis(5);
/// The time for one connection. It covers one lost SYN, and ends before the member's verdict.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum ports in one attempt.
const PORTS_MAX: usize = 16;
/// The time after which an attempt also tries the next port. A firewall may drop TCP to a UDP service's port.
const PORT_DELAY: Duration = Duration::from_millis(100);
/// The pause after a failed attempt. It doubles with each success.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// The instances of one member at one IP address.
pub(in crate::node) struct Target {
    /// The member's gossip address.
    pub(in crate::node) member: SocketAddr,
    pub(in crate::node) ip: IpAddr,
    /// The first is tried next.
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
    open: Semaphore,
    changed: Notify,
}

/// The repeated attempts on one target. They end when this is dropped.
pub(in crate::node) struct AddressCheck {
    accepts: Arc<AtomicBool>,
    task: AbortHandle,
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

    /// Starts a check whose result is `presumed` until its first attempt has ended. The first attempts are
    /// spread over a time that grows with the number of missing `members`.
    pub(in crate::node) fn start(
        &mut self,
        target: Target,
        presumed: bool,
        members: usize,
    ) -> AddressCheck {
        let delay = SPACING.mul_f64(members as f64 * self.rng.random::<f64>());
        let accepts = Arc::new(AtomicBool::new(presumed));

        let shared = Arc::clone(&self.shared);
        let result = Arc::clone(&accepts);
        let task = tokio::spawn(async move {
            sleep(delay).await;
            shared.repeat(target, &result).await;
        });
        AddressCheck {
            accepts,
            task: task.abort_handle(),
        }
    }

    /// Waits until the result of any check has changed since the last call.
    pub(in crate::node) async fn changed(&self) {
        self.shared.changed.notified().await;
    }
}

impl Shared {
    async fn repeat(self: Arc<Self>, mut target: Target, result: &AtomicBool) {
        let mut pause = PAUSE_MIN;
        loop {
            let accepts = self.attempt(&mut target).await;
            if result.swap(accepts, Ordering::Relaxed) != accepts {
                self.changed.notify_one();
            }

            if accepts {
                sleep(pause).await;
                pause = PAUSE_MAX.min(2 * pause);
            } else {
                pause = PAUSE_MIN;
                sleep(pause).await;
            }
        }
    }

    /// Tries the ports in order until one accepts, which then comes first. Otherwise the next attempt goes on
    /// with the remaining ports.
    async fn attempt(self: &Arc<Self>, target: &mut Target) -> bool {
        if let Some(host) = &self.host {
            // The in-memory network does not carry the program's own traffic, so no partition stops it.
            return host.has_node_at(target.member);
        }

        let mut connections = JoinSet::new();
        for (position, &port) in target.ports.iter().take(PORTS_MAX).enumerate() {
            let shared = Arc::clone(self);
            let address = SocketAddr::new(target.ip, port);
            connections.spawn(async move {
                sleep(PORT_DELAY * position as u32).await;
                shared.connect(address).await.then_some(position)
            });
        }

        let tried = connections.len();
        while let Some(outcome) = connections.join_next().await {
            if let Ok(Some(position)) = outcome {
                target.ports.rotate_left(position);
                return true;
            }
        }
        target.ports.rotate_left(tried);
        false
    }

    async fn connect(&self, address: SocketAddr) -> bool {
        let _permit = self.open.acquire().await;
        let outcome = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
        matches!(outcome, Ok(Ok(_)))
    }
}

impl AddressCheck {
    /// Whether the latest attempt has succeeded.
    pub(in crate::node) fn accepts(&self) -> bool {
        self.accepts.load(Ordering::Relaxed)
    }
}

impl Drop for AddressCheck {
    fn drop(&mut self) {
        self.task.abort();
    }
}
