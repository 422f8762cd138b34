//! Reloads the configuration and the files that it names, on SIGHUP or on request.
//!
//! An invalid configuration aborts the whole reload. Token, certificate and key files are then
//! reloaded independently of each other.

mod keys;
mod metadata;
pub(crate) mod socket;

use std::sync::Arc;
use std::time::SystemTime;

use tokio::sync::{Notify, mpsc, oneshot, watch};

use self::keys::KeyFile;
use super::supervisor::Supervisor;
use crate::api;
use crate::daemon::credentials::Credentials;
use crate::daemon::handlers::Callers;
use crate::daemon::http::Reloads;
use crate::daemon::json::timestamp;
use crate::daemon::services::Registry;
use crate::daemon::settings::{AgentConfig, Loader, Settings, SettingsError};
use crate::daemon::store::SqliteStore;
use crate::daemon::telemetry::{LogLevel, Metrics};
use crate::node::Node;

/// A function that loads the settings again from their original sources.
pub type Reread = Arc<dyn Fn() -> Result<Settings, SettingsError> + Send + Sync>;

/// Settings that can change at run time, in addition to handlers and webhooks.
const RELOADABLE: [&str; 6] = [
    "event_handler",
    "join",
    "tag",
    "service",
    "sealing",
    "log_level",
];

/// The reloader's end of [`Reloads`].
pub(in crate::daemon) struct Inbox {
    hangups: Arc<Notify>,
    requests: mpsc::Receiver<oneshot::Sender<api::Reload>>,
    last: watch::Sender<Option<api::Reload>>,
}

impl Inbox {
    pub(in crate::daemon) fn new(hangups: Arc<Notify>) -> (Self, Reloads) {
        let (requests, receiver) = mpsc::channel(1);
        let (sender, last) = watch::channel(None);
        let inbox = Inbox {
            hangups,
            requests: receiver,
            last: sender,
        };
        (inbox, Reloads { requests, last })
    }
}

/// Collects the problems of one reload, and logs each.
#[derive(Default)]
struct Report(api::Reload);

impl Report {
    fn fail(&mut self, error: String) {
        tracing::error!("reload failed: {error}");
        self.0.errors.push(error);
    }

    fn warn(&mut self, warning: String) {
        tracing::warn!("{warning}");
        self.0.warnings.push(warning);
    }
}

/// The components that a reload updates.
pub(in crate::daemon) struct Reloader {
    pub(in crate::daemon) reread: Loader,
    pub(in crate::daemon) node: Node,
    pub(in crate::daemon) registry: Registry,
    pub(in crate::daemon) log: LogLevel,
    pub(in crate::daemon) metrics: Arc<Metrics>,
    pub(in crate::daemon) store: Arc<SqliteStore>,
    pub(in crate::daemon) credentials: Arc<Credentials>,
    pub(in crate::daemon) callers: Callers,
    pub(in crate::daemon) supervisor: Arc<Supervisor>,
}

impl Reloader {
    /// Reloads whenever `inbox` has a request, starting from the current `settings`.
    pub(in crate::daemon) async fn serve(mut self, mut settings: AgentConfig, mut inbox: Inbox) {
        let mut keys = KeyFile::of(&settings, &self.node);
        loop {
            let reply = tokio::select! {
                () = inbox.hangups.notified() => None,
                Some(reply) = inbox.requests.recv() => Some(reply),
            };
            self.supervisor.reloading();
            let result = self.reload(&mut settings, &mut keys).await;
            self.metrics.reloaded(result.errors.is_empty());
            self.supervisor.set_problem(result.failure());
            self.supervisor.ready();
            inbox.last.send_replace(Some(result.clone()));
            if let Some(reply) = reply {
                // The client may have stopped waiting.
                let _ = reply.send(result);
            }
        }
    }

    async fn reload(&mut self, settings: &mut AgentConfig, keys: &mut KeyFile) -> api::Reload {
        let mut report = Report::default();
        let read = self.read().await;
        match read.and_then(|read| settings.accept_skipped(&read).map(|()| read)) {
            Ok(read) => {
                self.apply(settings, read, &mut report).await;
                self.reread_credentials(&mut report).await;
                keys.reread(&self.node, &mut report).await;
            }
            Err(error) => report.fail(format!("{error} (nothing was changed)")),
        }
        api::Reload {
            time: timestamp(SystemTime::now()),
            ..report.0
        }
    }

    async fn read(&self) -> Result<AgentConfig, String> {
        let reread = Arc::clone(&self.reread);
        let task = tokio::task::spawn_blocking(move || reread().map_err(|error| error.to_string()));
        task.await.map_err(|error| error.to_string())?
    }

    /// Applies the reloadable settings and logs the changed ones that need a restart.
    async fn apply(&mut self, settings: &mut AgentConfig, read: AgentConfig, report: &mut Report) {
        for warning in &read.warnings {
            report.warn(warning.clone());
        }
        let differing = settings.differing(&read);
        let (mut changed, restart): (Vec<&str>, Vec<&str>) = differing
            .into_iter()
            .partition(|key| RELOADABLE.contains(key));
        let targets =
            settings.targets != read.targets || settings.target_options != read.target_options;
        tracing::info!(
            changed = changed.join(" "),
            handlers_and_webhooks_changed = targets,
            "reloaded the configuration"
        );
        if !restart.is_empty() {
            let settings = restart.join(" ");
            tracing::warn!(settings, "these settings have changed and need a restart");
        }
        report.0.needs_restart = restart.into_iter().map(String::from).collect();
        if targets {
            self.store.tell(read.targets.clone());
            self.callers.serve_with(&read.targets, &read.target_options);
            settings.target_options.clone_from(&read.target_options);
            settings.targets.clone_from(&read.targets);
        }
        // Unchanged services are applied too, which restores those that were deregistered.
        if !changed.contains(&"service") {
            changed.push("service");
        }
        for key in changed {
            let result = match key {
                // Applied above, with the other handlers.
                "event_handler" => Ok(()),
                "join" => self.apply_join(settings, &read).await,
                "tag" => metadata::apply_tags(&self.node, &self.registry, settings, &read).await,
                "service" => metadata::apply_services(&self.registry, settings, &read).await,
                "sealing" => self.apply_sealing(settings, &read).await,
                _ => self.apply_log_level(settings, &read),
            };
            if let Err(error) = result {
                report.fail(format!(
                    "cannot apply {key}, keeping its previous value: {error}"
                ));
            }
        }
    }

    async fn apply_join(&self, settings: &mut Settings, read: &Settings) -> Result<(), String> {
        let set = self.node.set_join(read.join.clone()).await;
        set.map_err(|error| error.to_string())?;
        settings.join.clone_from(&read.join);
        Ok(())
    }

    async fn apply_sealing(&self, settings: &mut Settings, read: &Settings) -> Result<(), String> {
        let set = self.node.set_sealing(read.sealing.mode()).await;
        set.map_err(|error| error.to_string())?;
        settings.sealing = read.sealing;
        Ok(())
    }

    fn apply_log_level(&self, settings: &mut Settings, read: &Settings) -> Result<(), String> {
        let set = self.log.set(&read.log_level);
        set.map_err(|error| error.to_string())?;
        settings.log_level.clone_from(&read.log_level);
        Ok(())
    }

    async fn reread_credentials(&self, report: &mut Report) {
        let credentials = Arc::clone(&self.credentials);
        // File reads can block. An error means that the runtime is shutting down.
        let errors = tokio::task::spawn_blocking(move || credentials.try_reload()).await;
        for error in errors.unwrap_or_default() {
            report.fail(error);
        }
    }
}
