//! Finds out whether the addresses of a missing member's instances accept TCP connections.
//!
//! A check sends no data. One open port vouches for its whole IP address, because the member's other
//! instances may use UDP.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use super::memory::VirtualHost;

/// Maximum attempts in progress.
const OPEN_MAX: usize = 64;
/// The mean time between the first attempts on two members. If all nodes begin together, each address gets
/// connections at this rate too.
const SPACING: Duration = Duration::from_millis(5);
/// The time for one attempt. It covers one lost SYN, and ends before the member's verdict.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum ports that refuse within one attempt.
const REFUSALS_MAX: usize = 8;
/// The pause after a failed attempt. It doubles with each success.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(300);
/// The duration of failures after which an address is given up, because another host may take it.
const FAILING_MAX: Duration = Duration::from_secs(60);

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
    async fn repeat(&self, mut target: Target, result: &AtomicBool) {
        let mut pause = PAUSE_MIN;
        let mut failing_since = None;
        loop {
            let accepts = self.attempt(&mut target).await;
            if result.swap(accepts, Ordering::Relaxed) != accepts {
                self.changed.notify_one();
            }

            if accepts {
                failing_since = None;
                sleep(pause).await;
                pause = PAUSE_MAX.min(2 * pause);
            } else if failing_since.get_or_insert_with(Instant::now).elapsed() < FAILING_MAX {
                pause = PAUSE_MIN;
                sleep(pause).await;
            } else {
                return;
            }
        }
    }

    /// Connects to the port that last accepted. A port that fails goes to the end of the list.
    async fn attempt(&self, target: &mut Target) -> bool {
        let _permit = self.open.acquire().await;
        if let Some(host) = &self.host {
            // The in-memory network does not carry the program's own traffic, so no partition stops it.
            return host.has_node_at(target.member);
        }

        let connect = async {
            for _ in 0..target.ports.len().min(REFUSALS_MAX) {
                let port = target.ports[0];
                target.ports.rotate_left(1);
                if TcpStream::connect((target.ip, port)).await.is_ok() {
                    target.ports.rotate_right(1);
                    return true;
                }
            }
            false
        };
        timeout(ATTEMPT_TIMEOUT, connect).await.unwrap_or(false)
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
