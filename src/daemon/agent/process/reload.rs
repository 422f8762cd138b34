//! Reloads the configuration and the files that it names, on SIGHUP or on request.
//!
//! An invalid configuration aborts the whole reload. After a valid one, the token, certificate and key files are
//! reloaded independently of each other.
//!
//! Throughout, `settings` is the configuration in effect, and `read` the one that was just read. A setting is copied
//! from `read` only when it is applied, so one that fails or needs a restart still differs at the next reload.

mod keys;
mod metadata;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::{Notify, mpsc, oneshot, watch};

use super::supervisor::Supervisor;
use crate::api;
use crate::daemon::agent::seeds;
use crate::daemon::agent::startup::check::Running;
use crate::daemon::alerts::Alerts;
use crate::daemon::credentials::Credentials;
use crate::daemon::handlers::{Callers, Recipient};
use crate::daemon::http::{ConfigState, Reloads};
use crate::daemon::logging::LogLevel;
use crate::daemon::services::local_registry::Registry;
use crate::daemon::settings::{AgentConfig, without_value};
use crate::json::timestamp;
use crate::node::Node;
use crate::store::SqliteStore;
use crate::telemetry::Metrics;

/// Settings that can change at run time, in addition to handlers and webhooks.
const RELOADABLE: [&str; 7] = [
    "event_handler",
    "join",
    "join_command",
    "tag",
    "service",
    "sealing",
    "log_level",
];

/// Maximum time to read one kind of file, so that a hung file system does not block later reloads.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// Receives requests for a reload, from SIGHUP and through [`Reloads`], and publishes the latest result.
pub(crate) struct Inbox {
    hangups: Arc<Notify>,
    requests: mpsc::Receiver<oneshot::Sender<api::Reload>>,
    state: watch::Sender<ConfigState>,
}

impl Inbox {
    pub(crate) fn new(hangups: Arc<Notify>, settings: &AgentConfig) -> (Self, Reloads) {
        let (requests, receiver) = mpsc::channel(1);
        let (sender, state) = watch::channel(config_state(settings, None));
        let inbox = Inbox {
            hangups,
            requests: receiver,
            state: sender,
        };
        (inbox, Reloads { requests, state })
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
pub(crate) struct Reloader {
    pub(crate) running: Running,
    pub(crate) node: Node,
    pub(crate) seeds: seeds::Follower,
    pub(crate) registry: Registry,
    pub(crate) log: LogLevel,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) store: Arc<SqliteStore>,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) callers: Callers,
    pub(crate) alerts: Alerts,
    pub(crate) supervisor: Arc<Supervisor>,
}

impl Reloader {
    /// Reloads whenever `inbox` has a request, starting from the current `settings`.
    pub(crate) async fn serve(mut self, mut settings: AgentConfig, mut inbox: Inbox) {
        loop {
            let reply = tokio::select! {
                () = inbox.hangups.notified() => None,
                Some(reply) = inbox.requests.recv() => Some(reply),
            };
            // The supervisor is the service manager, such as systemd.
            self.supervisor.reloading();
            let result = self.reload(&mut settings).await;
            self.metrics.reloaded(result.errors.is_empty());
            let public = without_values(&result);
            self.supervisor.set_problem(public.failure());
            self.supervisor.ready();
            inbox
                .state
                .send_replace(config_state(&settings, Some(public)));
            if let Some(reply) = reply {
                // The client may have stopped waiting.
                let _ = reply.send(result);
            }
        }
    }

    async fn reload(&mut self, settings: &mut AgentConfig) -> api::Reload {
        let mut report = Report::default();
        match self.read_checked(settings).await {
            Ok(read) => {
                self.apply(settings, read, &mut report).await;
                self.reread_credentials(&mut report).await;
                if let Some(path) = &settings.key_file {
                    keys::reread(&self.node, path, &mut report).await;
                }
                // The operator is about to restart the agent, and should know first if that would fail.
                if !report.0.needs_restart.is_empty()
                    && let Err(error) = self.running.next_start().await
                {
                    report.warn(format!("the agent would not start again: {error}"));
                }
            }
            Err(error) => report.fail(format!("{error} (nothing was changed)")),
        }
        api::Reload {
            time: timestamp(SystemTime::now()),
            ..report.0
        }
    }

    /// Reads the configuration, and refuses the edits that look like typing errors, because they could remove a running
    /// service. In the order of the checks, these are:
    ///
    /// - A new unknown key in one of the Consul files that `consul_config` names.
    /// - A service or check definition that has become unusable.
    /// - A new check for an instance that neither a file defines nor a client has registered.
    async fn read_checked(&self, settings: &mut AgentConfig) -> Result<AgentConfig, String> {
        let read = self.read().await?;
        // The list of unusable definitions is updated on a copy, so that a refusal changes nothing.
        let mut skipped = settings.skipped.clone();

        settings.link.check_edits(&read.link)?;
        skipped.accept(&read.skipped)?;
        metadata::check_external(&self.registry, settings, &read).await?;

        settings.skipped = skipped;
        Ok(read)
    }

    async fn read(&self) -> Result<AgentConfig, String> {
        let reread = Arc::clone(&self.running.reread);
        let read = move || reread().map_err(|error| error.to_string());
        read_files("the configuration", read).await?
    }

    /// Applies the reloadable settings and logs the changed ones that need a restart.
    async fn apply(&mut self, settings: &mut AgentConfig, read: AgentConfig, report: &mut Report) {
        for warning in &read.warnings {
            report.warn(warning.clone());
        }
        // `link` stands for the Consul files that `consul_config` names. Their services are applied below. Edits of
        // their other options have no effect, and cause this warning.
        if let Some(warning) = settings.link.reload(&read.link) {
            report.warn(warning);
        }

        let differing = settings.differing(&read);
        let (mut changed, restart): (Vec<&str>, Vec<&str>) = differing
            .into_iter()
            .partition(|key| RELOADABLE.contains(key));
        let have_recipients_changed = settings.recipients != read.recipients;
        tracing::info!(
            changed = changed.join(" "),
            handlers_and_webhooks_changed = have_recipients_changed,
            "reloaded the configuration"
        );
        if !restart.is_empty() {
            let settings = restart.join(" ");
            tracing::warn!(settings, "these settings have changed and need a restart");
        }
        report.0.needs_restart = restart.into_iter().map(String::from).collect();

        // The recipients are the handlers and webhooks. The store queues their deliveries, and `callers` makes them.
        if have_recipients_changed {
            self.store.tell(Recipient::targets(&read.recipients));
            self.callers.replace(&read.recipients);
            self.alerts.replace(&read.recipients);
            settings.recipients.clone_from(&read.recipients);
        }
        self.seeds.reload(&read);
        settings.join.clone_from(&read.join);
        settings.join_command.clone_from(&read.join_command);

        // The services are applied even if unchanged, which restores the configured ones that a client deregistered.
        if !changed.contains(&"service") {
            changed.push("service");
        }
        for key in changed {
            let result = match key {
                // Applied above.
                "event_handler" | "join" | "join_command" => Ok(()),
                "tag" => metadata::apply_tags(&self.node, &self.registry, settings, &read).await,
                "service" => metadata::apply_services(&self.registry, settings, &read).await,
                // This is the mode of gossip encryption.
                "sealing" => self.apply_sealing(settings, &read).await,
                // Only `log_level` is left of `RELOADABLE`.
                _ => self.apply_log_level(settings, &read),
            };
            if let Err(error) = result {
                report.fail(format!(
                    "cannot apply {key}, keeping its previous value: {error}"
                ));
            }
        }
    }

    async fn apply_sealing(
        &self,
        settings: &mut AgentConfig,
        read: &AgentConfig,
    ) -> Result<(), String> {
        let set = self.node.set_sealing(read.sealing.mode()).await;
        set.map_err(|error| error.to_string())?;
        settings.sealing = read.sealing;
        Ok(())
    }

    fn apply_log_level(
        &self,
        settings: &mut AgentConfig,
        read: &AgentConfig,
    ) -> Result<(), String> {
        let set = self.log.set(&read.log_level);
        set.map_err(|error| error.to_string())?;
        settings.log_level.clone_from(&read.log_level);
        Ok(())
    }

    async fn reread_credentials(&self, report: &mut Report) {
        let credentials = Arc::clone(&self.credentials);
        let read = move || credentials.read_again();
        let errors = match read_files("the tokens and certificates", read).await {
            Ok(contents) => self.credentials.replace(contents),
            Err(error) => vec![error],
        };
        for error in errors {
            report.fail(error);
        }
    }
}

/// Runs `read` on a thread that may block. A result that comes too late is discarded.
async fn read_files<T: Send + 'static>(
    what: &str,
    read: impl FnOnce() -> T + Send + 'static,
) -> Result<T, String> {
    match tokio::time::timeout(READ_TIMEOUT, tokio::task::spawn_blocking(read)).await {
        Ok(result) => result.map_err(|error| format!("cannot read {what}: {error}")),
        Err(_) => Err(format!("reading {what} timed out; check the file system")),
    }
}

/// The configuration's state, as the API shows it: the last reload, the definitions that were skipped as unusable, and
/// the *external* instances, which have checks in a file but must be registered by a client.
fn config_state(settings: &AgentConfig, last_reload: Option<api::Reload>) -> ConfigState {
    let skipped = settings.skipped.messages().map(without_value).collect();
    let external = settings.definitions.external_notes();
    ConfigState {
        last_reload,
        skipped,
        external: external.map(|(id, note)| (id.clone(), note)).collect(),
    }
}

/// The result without the values of settings, which may be secret. Every reader of the API can see this form.
fn without_values(result: &api::Reload) -> api::Reload {
    api::Reload {
        errors: result.errors.iter().cloned().map(without_value).collect(),
        warnings: result.warnings.iter().cloned().map(without_value).collect(),
        ..result.clone()
    }
}
