//! Lists whatever would stop the agent's next start as a problem.
//!
//! The check runs when the problems are read, so that it is current and costs an idle agent nothing.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::check::Running;
use crate::api::{Finding, FindingKind};
use crate::daemon::files::is_special;
use crate::daemon::http::{Pending, ProblemSource};
use crate::daemon::keyring::key_file;
use crate::daemon::mutex::locked;
use crate::daemon::settings::{AgentConfig, without_value};
use crate::member::KeyId;
use crate::node::Node;

/// The longest wait of a reader. After that, it gets the previous result.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// A result is reused for this multiple of the time that it took, and for at most the pause.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(in crate::daemon) struct NextStart(Arc<Parts>);

struct Parts {
    running: Running,
    /// The settings of this run.
    settings: AgentConfig,
    node: Node,
    /// The earliest time of the next check. It is locked during one.
    due: Arc<Mutex<Instant>>,
    latest: std::sync::Mutex<Option<Finding>>,
}

impl NextStart {
    pub(in crate::daemon) fn new(running: &Running, settings: &AgentConfig, node: &Node) -> Self {
        NextStart(Arc::new(Parts {
            running: running.clone(),
            settings: settings.clone(),
            node: node.clone(),
            due: Arc::new(Instant::now().into()),
            latest: None.into(),
        }))
    }

    async fn refresh(&self) {
        let (parts, mut due) = (
            Arc::clone(&self.0),
            Arc::clone(&self.0.due).lock_owned().await,
        );
        let began = Instant::now();
        if began < *due {
            return;
        }
        let check = move || {
            let primary = parts.node.snapshot().node.sealing.primary;
            parts.record(parts.obstacle(primary));
            *due = Instant::now() + PAUSE_MAX.min(began.elapsed() * PAUSE_FACTOR);
        };
        // A panic has already been printed by its thread.
        let _ = tokio::task::spawn_blocking(check).await;
    }
}

impl ProblemSource for NextStart {
    fn problem(&self) -> Pending<Option<Finding>> {
        let this = self.clone();
        Box::pin(async move {
            let _ = timeout(WAIT_MAX, this.refresh()).await;
            locked(&this.0.latest).clone()
        })
    }
}

impl Parts {
    /// The reason why a start would fail, in the form `cause; remedy`.
    fn obstacle(&self, primary: Option<KeyId>) -> Option<String> {
        // A pipe can be read only once, and says nothing about the next start.
        let has_pipe = |config: &AgentConfig| {
            config
                .secrets()
                .chain(&config.origin.paths)
                .any(|it| is_special(it))
        };
        if has_pipe(&self.settings) {
            return None;
        }
        let next = match (self.running.reread)() {
            Ok(next) if has_pipe(&next) => return None,
            Ok(next) => next,
            Err(error) => return Some(error.to_string()),
        };
        let check = match next.has_resources_of(&self.settings) {
            true => super::check::of_files(&next),
            false => self.running.check(&next),
        };
        // Without a data directory, an old key does not stop the process, but keeps it from joining.
        let keys = next.key_file.as_deref().zip(primary);
        let is_rotated = || check.is_err() || next.data_dir.is_none();
        let outdated = keys
            .filter(|_| is_rotated())
            .and_then(|(file, id)| key_file::start_problem(file, id));
        outdated.or(check.err().map(|error| error.to_string()))
    }

    fn record(&self, obstacle: Option<String>) {
        let finding = obstacle.clone().map(|message| {
            let title = "The agent's next start would fail";
            let mut message = without_value(message);
            if !message.contains("; ") {
                message += "; run `rumord config check`, and correct what it names";
            }
            Finding::from_message(FindingKind::StartBlocked, title, &message)
        });
        let previous = std::mem::replace(&mut *locked(&self.latest), finding.clone());
        if let Some(obstacle) = obstacle.filter(|_| previous != finding) {
            tracing::warn!("the next start would fail: {obstacle}");
        }
    }
}
