//! Leader election for programs that embed a node. Needs the feature `locks`.
//!
//! An election is a cluster-wide lock, granted by the *voters*: the agents that run with `--voter`. The leader is the
//! lock's holder, so `rumord locks` lists it, and `rumord lock` competes for the same names.
//!
//! ```no_run
//! use rumord::daemon::election::Election;
//! # async fn schedule_jobs(_: u64) {}
//! # async fn run(node: rumord::node::Node) -> Result<(), Box<dyn std::error::Error>> {
//! let election = Election::new(&node, "scheduler")?;
//! loop {
//!     let leadership = election.campaign("10.0.0.7:8080").await?;
//!     tokio::select! {
//!         () = leadership.lost() => {}
//!         () = schedule_jobs(leadership.token()) => return Ok(leadership.resign().await?),
//!     }
//! }
//! # }
//! ```
//!
//! A leader can be paused until after its successor has started. Send the
//! [token](Leadership::token) with every write, and have the resource reject older ones.

mod candidate;
mod error;
mod leadership;

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::sleep;

use self::candidate::Candidate;
pub use self::error::ElectionError;
pub use self::leadership::Leadership;
use super::{Claim, Gateway, Lock, Service, lease};
use crate::embedded::EmbeddedAgent;
use crate::node::Node;
use crate::util::task::spawn_boxed;

/// The duration of one blocking read. An observer simply repeats it, so the value is not critical.
const OBSERVE_WAIT: Duration = Duration::from_secs(60);

/// One named election. It is cheap to clone, and keeps the node running like any handle.
#[derive(Clone)]
pub struct Election {
    node: Node,
    /// Forwards requests to the voters.
    gateway: Arc<Gateway>,
    name: String,
    ttl: Duration,
}

/// The current leader, as any member sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Leader {
    /// The member through which it campaigned.
    pub member: String,
    /// The text that it campaigned with, such as its address.
    pub value: String,
    /// Its fencing token.
    pub token: u64,
}

impl Election {
    /// Prepares the election for the lock `name`, without contacting the voters.
    ///
    /// # Errors
    /// [`ElectionError::Invalid`] if `name` is not a lock name.
    pub fn new(node: &Node, name: &str) -> Result<Self, ElectionError> {
        Self::with_data_dir(node, name, None)
    }

    fn with_data_dir(
        node: &Node,
        name: &str,
        data_dir: Option<&Path>,
    ) -> Result<Self, ElectionError> {
        Ok(Election {
            name: lease::parse_name(name).map_err(ElectionError::Invalid)?,
            gateway: Service::client(node, data_dir),
            node: node.clone(),
            ttl: lease::TTL_DEFAULT,
        })
    }

    /// Sets the length of the lease, which is how long a crashed leader delays its successor. The
    /// default is 15 seconds.
    ///
    /// # Errors
    /// [`ElectionError::Invalid`] unless `ttl` is between 5 seconds and 5 minutes.
    pub fn with_ttl(mut self, ttl: Duration) -> Result<Self, ElectionError> {
        self.ttl = lease::check_ttl(ttl).map_err(ElectionError::Invalid)?;
        Ok(self)
    }

    /// Waits until this node is the leader, and publishes `value` to observers. Candidates are
    /// served in order of arrival. While the voters are unavailable, this logs the cause and keeps
    /// trying.
    ///
    /// Dropping the future withdraws the candidacy, and releases a grant that was under way.
    ///
    /// # Errors
    /// `value` is invalid, the node has stopped, or the voters are not the group that this node
    /// has used before.
    pub async fn campaign(&self, value: &str) -> Result<Leadership, ElectionError> {
        let claim = Claim {
            name: self.name.clone(),
            holder: lease::new_holder().map_err(ElectionError::unavailable)?,
            ttl_ms: self.ttl.as_secs() * 1000 + u64::from(self.ttl.subsec_millis()),
            value: lease::parse_value(value).map_err(ElectionError::Invalid)?,
            member: self.node.snapshot().local.to_string(),
        };
        let candidate = Candidate::new(Arc::clone(&self.gateway), claim);
        let (sender, result) = oneshot::channel();
        let node = self.node.clone();
        // The task outlives this future, so that no request is abandoned. Dropping the future closes `sender`, which
        // withdraws the candidate. A grant that arrives later cannot be sent, and dropping its `Leadership` resigns.
        spawn_boxed(async move {
            if let Some(won) = candidate.acquire(|| sender.is_closed()).await.transpose() {
                let _ = sender.send(won.map(|grant| Leadership::start(node, candidate, grant)));
            }
        });
        self.while_running(async { result.await.unwrap_or(Err(ElectionError::Stopped)) })
            .await
    }

    /// Reads the current leader, confirmed by a majority of the voters.
    ///
    /// # Errors
    /// The voters are unavailable, or the node has stopped.
    pub async fn leader(&self) -> Result<Option<Leader>, ElectionError> {
        self.while_running(async {
            // A read that does not wait ignores the token, for which 0 is passed.
            let lock = self.gateway.read(&self.name, 0, Duration::ZERO).await;
            Ok(lock.map_err(ElectionError::unavailable)?.map(leader))
        })
        .await
    }

    /// Follows the leader, without being a candidate.
    #[must_use]
    pub fn observe(&self) -> Observation {
        Observation {
            election: self.clone(),
            token: None,
        }
    }

    async fn while_running<T>(
        &self,
        work: impl Future<Output = Result<T, ElectionError>>,
    ) -> Result<T, ElectionError> {
        tokio::select! {
            biased;
            () = self.node.stopped() => Err(ElectionError::Stopped),
            result = work => result,
        }
    }
}

impl fmt::Debug for Election {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Election")
            .field("name", &self.name)
            .field("ttl", &self.ttl)
            .finish_non_exhaustive()
    }
}

/// The successive leaders of an [`Election`].
#[derive(Debug)]
pub struct Observation {
    election: Election,
    /// The token of the leader that was last returned, or 0 if there was none. It is `None` before the first result.
    token: Option<u64>,
}

impl Observation {
    /// Returns the current leader at first, and then waits for each change. `None` means that
    /// there is no leader. Short terms may be skipped. While the voters are unavailable, this logs
    /// the cause and keeps trying. Dropping the future loses nothing.
    ///
    /// # Errors
    /// The node has stopped, or the voters are not the group that it has used before.
    pub async fn next(&mut self) -> Result<Option<Leader>, ElectionError> {
        let Election { gateway, name, .. } = &self.election;
        let known = self.token;
        // The first read returns at once. Later ones block until the lock's token differs from `known`.
        let wait = known.map_or(Duration::ZERO, |_| OBSERVE_WAIT);
        let token = |lock: &Option<Lock>| Some(lock.as_ref().map_or(0, |lock| lock.token));
        let change = async {
            // Logs each cause of failure once, and gives up only if no retry can succeed.
            let mut outage = error::Outage::default();
            loop {
                match gateway.read(name, known.unwrap_or(0), wait).await {
                    Ok(lock) if token(&lock) != known => return Ok(lock),
                    // The wait has ended without a change.
                    Ok(_) => outage.end(),
                    Err(error) => {
                        outage.tolerate(name, error)?;
                        sleep(lease::RETRY_PAUSE).await;
                    }
                }
            }
        };
        let lock = self.election.while_running(change).await?;
        self.token = token(&lock);
        Ok(lock.map(leader))
    }
}

fn leader(lock: Lock) -> Leader {
    Leader {
        member: lock.member,
        value: lock.value,
        token: lock.token,
    }
}

impl EmbeddedAgent {
    /// Like [`Election::new`], but records the group of voters in the data directory, so that the
    /// node refuses an unrelated group even after a restart.
    ///
    /// # Errors
    /// [`ElectionError::Invalid`] if `name` is not a lock name.
    pub fn election(&self, name: &str) -> Result<Election, ElectionError> {
        Election::with_data_dir(self.node(), name, self.dir.as_deref())
    }
}
