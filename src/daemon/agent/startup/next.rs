//! Lists the problems of the agent's files: whatever would stop its next start, a stale key file, imported settings
//! whose source has changed, and damaged data that was discarded.
//!
//! The check runs when the problems are read, so that it is current and costs an idle agent nothing.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::check::Running;
use super::discarded;
use crate::api::{Problem, ProblemKind};
use crate::daemon::credentials::keyring::key_file;
use crate::daemon::http::{PendingProblems, ProblemSource};
use crate::daemon::settings::{AgentConfig, without_value};
use crate::member::Keyring;
use crate::node::Node;
use crate::store::keyring_file::RingFile;
use crate::system::files::is_special;
use crate::util::mutex::locked;

/// The longest time that a request waits for a check. After that, it gets the previous result.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// A result is reused for this multiple of the time that its check took, so that constant polling keeps a thread busy
/// for only about 5 % of the time. `PAUSE_MAX` keeps the result of a slow check from getting old.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The source of these problems.
#[derive(Clone)]
pub(crate) struct NextStart(Arc<Parts>);

struct Parts {
    running: Running,
    /// The settings of this run.
    settings: AgentConfig,
    node: Node,
    /// The earliest time of the next check. It is locked during one.
    due: Arc<Mutex<Instant>>,
    /// The result of the last check.
    latest: std::sync::Mutex<Vec<Problem>>,
}

impl NextStart {
    pub(crate) fn new(running: &Running, settings: &AgentConfig, node: &Node) -> Self {
        NextStart(Arc::new(Parts {
            running: running.clone(),
            settings: settings.clone(),
            node: node.clone(),
            due: Arc::new(Instant::now().into()),
            latest: Vec::new().into(),
        }))
    }

    async fn refresh(&self) {
        let parts = Arc::clone(&self.0);
        let mut due = Arc::clone(&self.0.due).lock_owned().await;
        let began = Instant::now();
        if began < *due {
            return;
        }

        // A node has a keyring only if its gossip is encrypted.
        let ring = match parts.node.snapshot().node.sealing.primary {
            Some(_) => parts.node.keyring().await.ok(),
            None => None,
        };
        // The closure takes the lock on `due`, so no second check starts even if this request stops waiting.
        let check = move || {
            *locked(&parts.latest) = parts.find(ring.as_deref());
            *due = Instant::now() + PAUSE_MAX.min(began.elapsed() * PAUSE_FACTOR);
        };
        // A panic has already been printed by its thread.
        let _ = tokio::task::spawn_blocking(check).await;
    }
}

impl ProblemSource for NextStart {
    fn problems(&self) -> PendingProblems {
        let this = self.clone();
        Box::pin(async move {
            let _ = timeout(WAIT_MAX, this.refresh()).await;
            locked(&this.0.latest).clone()
        })
    }
}

impl Parts {
    fn find(&self, ring: Option<&Keyring>) -> Vec<Problem> {
        let mut all = Vec::new();
        let obstacle = match self.read_next() {
            Ok(None) => None,
            Ok(Some(next)) => {
                // `link` refers to the Consul files from which the settings were imported.
                all.extend(self.settings.link.outdated_import(&next.link.found));
                self.obstacle(&next, ring)
            }
            Err(error) => Some((ProblemKind::StartBlocked, error)),
        };

        if let Some((kind, cause)) = obstacle {
            let problem = describe(kind, cause.clone());
            // The check repeats, so only a new obstacle is logged.
            if kind == ProblemKind::StartBlocked && !locked(&self.latest).contains(&problem) {
                tracing::warn!("the next start would fail: {cause}");
            }
            all.push(problem);
        }

        all.extend(
            self.settings
                .data_dir
                .iter()
                .flat_map(|dir| discarded::find(dir)),
        );
        all
    }

    /// The settings of the next start, if they can be known.
    fn read_next(&self) -> Result<Option<AgentConfig>, String> {
        // A pipe can be read only once, and says nothing about the next start.
        let has_pipe = |config: &AgentConfig| {
            config
                .secrets()
                .chain(&config.origin.paths)
                .any(|path| is_special(path))
        };
        if has_pipe(&self.settings) {
            return Ok(None);
        }
        let next = (self.running.reread)().map_err(|error| error.to_string())?;
        Ok((!has_pipe(&next)).then_some(next))
    }

    /// The problem that a start with the `next` settings would have, in the form `cause; remedy`.
    fn obstacle(
        &self,
        next: &AgentConfig,
        ring: Option<&Keyring>,
    ) -> Option<(ProblemKind, String)> {
        let check = if next.has_resources_of(&self.settings) {
            super::check::of_files(next)
        } else {
            self.running.check(next)
        };
        if let Err(error) = check {
            return Some((ProblemKind::StartBlocked, error.to_string()));
        }

        // The process would start. It remains to compare its configured keys with `ring`, which the cluster uses now.
        let (source, given) = super::given_keys(next).ok()??;
        let mismatch = key_file::mismatch(source, &given, ring?)?;
        let is_saved = next
            .data_dir
            .as_ref()
            .is_some_and(|dir| RingFile::of(dir).path().exists());
        // The next start can join if it has a saved keyring, or if the file's first key is the primary one. Otherwise
        // the process would start but could not join, which counts as a blocked start.
        let kind = if is_saved || mismatch.has_primary_first {
            ProblemKind::KeyFileStale
        } else {
            ProblemKind::StartBlocked
        };
        Some((kind, mismatch.message))
    }
}

fn describe(kind: ProblemKind, cause: String) -> Problem {
    let title = match kind {
        ProblemKind::KeyFileStale => "The key file disagrees with the cluster's keyring",
        _ => "The agent's next start would fail",
    };
    // Clients of the API see this message, so it must not quote the settings, which may hold secrets.
    let mut message = without_value(cause);
    if !message.contains("; ") {
        message += "; run `rumord config check`, and correct what it names";
    }
    Problem::from_message(kind, title, &message)
}
