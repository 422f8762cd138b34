//! What SIGHUP does: the settings, and the files that they name, are read again, and what can
//! change in a running agent does.
//!
//! Settings count as a whole or not at all: with an error in them nothing is read again. Files of
//! tokens, certificates and keys count one by one.

mod keys;
mod metadata;

use std::sync::Arc;

use tokio::sync::Notify;

use self::keys::KeyFile;
use super::supervisor::Supervisor;
use crate::daemon::credentials::Credentials;
use crate::daemon::handlers::Callers;
use crate::daemon::settings::{AgentConfig, Loader, Settings, SettingsError};
use crate::daemon::store::SqliteStore;
use crate::daemon::telemetry::LogLevel;
use crate::node::Node;

/// Reads the settings from where they were read at the start.
pub type Reread = Arc<dyn Fn() -> Result<Settings, SettingsError> + Send + Sync>;

/// The keys of settings that a running agent takes over. Handlers and webhooks come beside.
const TAKEN_OVER: [&str; 5] = ["join", "tag", "service", "sealing", "log_level"];

/// What a reload deals with.
pub(in crate::daemon) struct Reloader {
    pub(in crate::daemon) reread: Loader,
    pub(in crate::daemon) node: Node,
    pub(in crate::daemon) log: LogLevel,
    pub(in crate::daemon) store: Arc<SqliteStore>,
    pub(in crate::daemon) credentials: Arc<Credentials>,
    pub(in crate::daemon) callers: Callers,
    pub(in crate::daemon) supervisor: Arc<Supervisor>,
}

impl Reloader {
    /// Reloads each time that it is `asked`; `settings` are those in force.
    pub(in crate::daemon) async fn serve(mut self, settings: AgentConfig, asked: Arc<Notify>) {
        let mut settings = settings;
        let mut keys = KeyFile::of(&settings, &self.node);
        loop {
            asked.notified().await;
            self.supervisor.reloading();
            match self.read().await {
                Some(read) => {
                    self.take_over(&mut settings, read).await;
                    self.reread_credentials().await;
                    keys.reread(&self.node).await;
                }
                None => tracing::error!("SIGHUP: nothing was changed"),
            }
            self.supervisor.ready();
        }
    }

    /// None, and logged, where they cannot be used.
    async fn read(&self) -> Option<AgentConfig> {
        let reread = Arc::clone(&self.reread);
        // A file system may hang.
        match tokio::task::spawn_blocking(move || reread()).await {
            Ok(Ok(settings)) => Some(settings),
            Ok(Err(error)) => {
                tracing::error!(%error, "the old settings stay in force");
                None
            }
            Err(error) => {
                tracing::error!(%error, "the old settings stay in force");
                None
            }
        }
    }

    /// Puts in force what can change, and says what has changed and cannot.
    async fn take_over(&mut self, settings: &mut AgentConfig, read: AgentConfig) {
        read.log_warnings();
        let differing = settings.differing(&read);
        let (changed, restart): (Vec<&str>, Vec<&str>) = differing
            .into_iter()
            .partition(|key| TAKEN_OVER.contains(key));
        let targets = settings.targets != read.targets;
        tracing::info!(
            changed = changed.join(" "),
            handlers_and_webhooks_changed = targets,
            "SIGHUP: the settings were read again"
        );
        if !restart.is_empty() {
            let settings = restart.join(" ");
            tracing::warn!(settings, "these settings have changed and need a restart");
        }
        if targets {
            self.store.tell(read.targets.clone());
            self.callers.serve(&read.targets);
            settings.targets.clone_from(&read.targets);
        }
        for key in changed {
            let taken = match key {
                "join" => self.take_join(settings, &read).await,
                "tag" => metadata::take_tags(&self.node, settings, &read).await,
                "service" => metadata::take_services(&self.node, settings, &read).await,
                "sealing" => self.take_sealing(settings, &read).await,
                _ => self.take_log_level(settings, &read),
            };
            if let Err(error) = taken {
                tracing::error!(key, error, "the old value stays in force");
            }
        }
    }

    async fn take_join(&self, settings: &mut Settings, read: &Settings) -> Result<(), String> {
        let set = self.node.set_join(read.join.clone()).await;
        set.map_err(|error| error.to_string())?;
        settings.join.clone_from(&read.join);
        Ok(())
    }

    async fn take_sealing(&self, settings: &mut Settings, read: &Settings) -> Result<(), String> {
        let set = self.node.set_sealing(read.sealing.mode()).await;
        set.map_err(|error| error.to_string())?;
        settings.sealing = read.sealing;
        Ok(())
    }

    fn take_log_level(&self, settings: &mut Settings, read: &Settings) -> Result<(), String> {
        let set = self.log.set(&read.log_level);
        set.map_err(|error| error.to_string())?;
        settings.log_level.clone_from(&read.log_level);
        Ok(())
    }

    async fn reread_credentials(&self) {
        let credentials = Arc::clone(&self.credentials);
        // A file system may hang. An error means that the agent ends.
        let _ = tokio::task::spawn_blocking(move || credentials.reload()).await;
    }
}
