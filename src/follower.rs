//! Using a cluster without being one of its members. Needs the feature `follower`.
//!
//! To register or call services, use an [`AgentClient`] of the agent on the same host.
//!
//! # Following all members
//!
//! A [`Follower`] long-polls the member table of one agent at a time over HTTP. It sends no gossip
//! and is not probed, listed or waited for, so a thousand short-lived programs can follow a cluster
//! of ten without adding protocol load.
//!
//! The gossip port serves the table only to members, so a follower needs access to an agent's HTTP
//! API. This is usually the agent on the same host, over loopback. [`Credentials`] holds a token
//! and, with the feature `follower-tls`, the certificates for `https`.
//!
//! - If an agent exits, returns an error or is silent for 15 s, the follower tries the next one,
//!   round robin.
//! - An isolated agent reports all other members as dead. Its table is used only if no other agent
//!   responds. The table of an agent that is not ready or is reconnecting is never used.
//! - While no agent responds, the last table is kept and [`Follower::is_current`] returns false.
//!   [`Follower::last_error`] gives the reason.
//!
//! ```no_run
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! use rumord::follower::Follower;
//! use rumord::node::Selection;
//!
//! let follower = Follower::start(["127.0.0.1:7481", "10.0.0.2:7481"])?;
//! follower.wait_for(1).await?;
//! for found in follower.view().instances(&Selection::all().with_service("web")) {
//!     println!("{} at {:?}", found.member, found.address());
//! }
//! # Ok(())
//! # }
//! ```

mod agent;
mod checks;
mod client;
mod credentials;
mod error;
mod registration;
mod service;
mod table;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use thiserror::Error;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

pub use crate::node::Stopped;
use agent::{Access, Agent};
pub use checks::AgentCheck;
pub use client::AgentClient;
pub use credentials::Credentials;
pub use error::AgentError;
pub use registration::{Registration, RegistrationOptions};
pub use table::{FollowedMember, View};

use crate::member::Status;
use crate::node::Selection;

/// The pause before the next attempt once every agent has failed. It doubles up to the maximum, so a restarted agent is
/// found quickly, and a long outage causes little traffic.
const BACKOFF: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// Maximum number of agent addresses. This is a generous bound.
const AGENTS_MAX: usize = 256;

/// An error from [`Follower::start`] or [`AgentClient::new`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum FollowError {
    /// The list of agents is empty.
    #[error("no agents given; pass at least one HTTP address")]
    NoAgent,
    /// More than 256 agents were given.
    #[error("{0} agents given, but the limit is {AGENTS_MAX}; remove some")]
    TooManyAgents(usize),
    /// An invalid address.
    #[error("{address:?} {reason}; give HOST:PORT or http://HOST:PORT of an agent")]
    Address {
        /// The address as given.
        address: String,
        /// The reason it is invalid.
        reason: &'static str,
    },
    /// There is no tokio runtime to run on.
    #[error("no tokio runtime is running; start the follower inside one")]
    NoRuntime,
    /// The [`Credentials`] cannot be used, for this reason.
    #[error("{0}")]
    Credentials(String),
}

/// Follows a cluster. Cheap to clone; its task ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Follower(Arc<Task>);

#[derive(Debug)]
struct Task {
    shared: Arc<Shared>,
    /// Counts the views that have been stored.
    changes: watch::Receiver<u64>,
    task: JoinHandle<()>,
}

/// The state that the polling task writes, and the handles read.
#[derive(Debug)]
struct Shared {
    view: ArcSwap<View>,
    /// Whether an agent is being followed at present.
    current: AtomicBool,
    error: ArcSwapOption<AgentError>,
}

impl Drop for Task {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Follower {
    /// Starts following `agents`, each `host:port`, `http://host:port` or `https://host:port`, on
    /// the current tokio runtime. The view is empty until an agent responds.
    ///
    /// # Errors
    /// The list is empty, too long or has an invalid address, or there is no runtime. Unreachable
    /// agents are not an error: they are retried indefinitely.
    pub fn start(agents: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, FollowError> {
        Self::start_with(agents, &Credentials::default())
    }

    /// Like [`start`](Self::start), with a token or certificates for all agents.
    ///
    /// # Errors
    /// Also if the credentials are malformed. If an agent rejects them, it is retried, and
    /// [`last_error`](Self::last_error) says so.
    pub fn start_with(
        agents: impl IntoIterator<Item = impl AsRef<str>>,
        credentials: &Credentials,
    ) -> Result<Self, FollowError> {
        let parsed = agents.into_iter().map(|text| Agent::parse(text.as_ref()));
        let agents: Vec<Agent> = parsed.collect::<Result<_, _>>()?;
        match agents.len() {
            0 => return Err(FollowError::NoAgent),
            1..=AGENTS_MAX => {}
            more => return Err(FollowError::TooManyAgents(more)),
        }

        let access = credentials.validate(&agents)?;
        let runtime = tokio::runtime::Handle::try_current().map_err(|_| FollowError::NoRuntime)?;

        let shared = Arc::new(Shared {
            view: ArcSwap::default(),
            current: AtomicBool::new(false),
            error: ArcSwapOption::empty(),
        });
        let (changed, changes) = watch::channel(0);
        let task = runtime.spawn(run(agents, access, Arc::clone(&shared), changed));
        Ok(Follower(Arc::new(Task {
            shared,
            changes,
            task,
        })))
    }

    /// The latest table. Never blocks.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.0.shared.view.load_full()
    }

    /// Whether the follower is connected to an agent. If not, the view may be stale.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.0.shared.current.load(Ordering::Acquire)
    }

    /// The reason for the latest failure of an agent, until one is followed again.
    #[must_use]
    pub fn last_error(&self) -> Option<AgentError> {
        self.0.shared.error.load().as_deref().cloned()
    }

    /// A counter that increases with each new view.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.changes.clone()
    }

    /// Waits for a view with at least `count` alive members. Use `tokio::time::timeout` to limit
    /// the wait.
    ///
    /// # Errors
    /// [`Stopped`] if the runtime shuts down.
    pub async fn wait_for(&self, count: usize) -> Result<Arc<View>, Stopped> {
        let all = Selection::all();
        self.wait_until(|view| view.alive(&all).count() >= count)
            .await
    }

    /// Waits for a view that satisfies `condition`.
    ///
    /// # Errors
    /// [`Stopped`] if the runtime shuts down.
    pub async fn wait_until(
        &self,
        mut condition: impl FnMut(&View) -> bool,
    ) -> Result<Arc<View>, Stopped> {
        let mut changes = self.changes();
        loop {
            // Mark as seen before reading, so that no later change is missed.
            changes.borrow_and_update();
            let view = self.view();
            if condition(&view) {
                return Ok(view);
            }
            changes.changed().await.map_err(|_| Stopped)?;
        }
    }

    /// Tracks the endpoints of the selected service for a load balancer, like
    /// [`Node::endpoints`](crate::node::Node::endpoints). Needs the feature `tower`.
    #[cfg(feature = "tower")]
    pub fn endpoints<S, M: FnMut(&crate::node::Endpoint) -> S>(
        &self,
        selection: Selection,
        make: M,
    ) -> crate::node::Endpoints<M> {
        let shared = Arc::clone(&self.0.shared);
        let selection = selection.for_endpoints();
        let shown = move || crate::node::Endpoint::keyed(&shared.view.load().offered(&selection));
        crate::node::Endpoints::new(Box::new(shown), self.changes(), make)
    }
}

/// Polls the agents round robin until cancelled.
async fn run(agents: Vec<Agent>, access: Access, shared: Arc<Shared>, changed: watch::Sender<u64>) {
    let mut backoff = BACKOFF;
    // Consecutive agent failures.
    let mut failed = 0;

    for agent in agents.iter().cycle() {
        let mut has_worked = false;
        // An isolated agent reports all other members as dead. Its table is therefore used only once every agent has
        // failed, or if there is no other agent to try.
        let is_last_resort = failed >= agents.len() || agents.len() == 1;
        let publish = |view: View| {
            let isolated = view.is_of_an_isolated_agent();
            if !isolated || is_last_resort {
                shared.view.store(Arc::new(view));
                changed.send_modify(|count| *count += 1);
            }
            // Even if its table was used, an isolated agent counts as failed, so that the search goes on.
            if isolated {
                return Err(AgentError::Isolated);
            }

            has_worked = true;
            shared.error.store(None);
            shared.current.store(true, Ordering::Release);
            Ok(())
        };

        // `follow` passes each new table to `publish`, and returns only when that or the agent fails.
        let error = agent.follow(&access, publish).await;
        shared.current.store(false, Ordering::Release);
        tracing::debug!(agent = agent.address(), %error, "trying the next agent");
        shared.error.store(Some(Arc::new(error)));

        // An agent that has worked for a while starts a new round, in which its own failure is the first.
        if has_worked {
            failed = 0;
            backoff = BACKOFF;
        }
        failed += 1;
        if failed >= agents.len() {
            sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_MAX);
        }
    }
}

impl View {
    /// The number of members with this status.
    #[must_use]
    pub fn count(&self, status: Status) -> usize {
        let members = self.members.iter();
        members.filter(|member| member.status == status).count()
    }
}

#[cfg(test)]
mod tests;
