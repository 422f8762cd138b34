//! The agent's settings.
//!
//! One table ([`keys()`]) defines every setting. The flags, environment variables, file keys,
//! default file and `--help` text are all derived from it. Flags override environment variables,
//! which override files, which override the defaults. The profile is always applied before the
//! individual protocol settings, whichever source they come from.

mod addresses;
mod choices;
mod consul;
mod diff;
mod environment;
mod error;
mod file;
mod flags;
mod keys;
mod metadata;
mod render;
mod security;
pub(crate) mod serf;
mod services;
mod sources;
mod suggest;
mod syntax;
mod targets;
mod validate;
mod values;
mod warnings;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::member::{Attribute, NodeName, Service, Tags};
use crate::node::{AddressSpec, DEFAULT_GOSSIP_PORT, GossipAddresses};
use crate::protocol::Config;

use super::dns::Zone;
use super::handlers::{Target, TargetOptions};
use super::registry::Definitions;

pub(crate) use crate::member::tags::split_tag;
pub(crate) use addresses::{DEFAULT_HTTP_PORT, http_listen_address, join_addresses};
pub use choices::{HttpWrites, LogFormat, Profile, Sealing, TlsClientAuth};
pub use error::SettingsError;
pub use flags::Flags;
pub use keys::{Key, Kind, all as keys};
pub(crate) use metadata::{add_tag, tag_list_warning};
pub use render::default_file;
pub use security::HttpSecurity;
pub(crate) use values::{Text, parse_member_name};

use security::HttpReads;
use sources::RawSettings;

/// The variable with the data directory to use if no source sets one.
const DEFAULT_DATA_DIR: &str = "RUMORD_DEFAULT_DATA_DIR";

/// Validated settings of an agent.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// The last configuration file or directory that was read.
    pub config: Option<PathBuf>,
    /// The member's name.
    pub name: NodeName,
    /// The cluster's name. It follows the rules for member names.
    pub cluster: String,
    /// Gossip listen address, for both UDP and TCP. Port 0 selects a free port.
    pub bind: SocketAddr,
    /// Gossip address advertised to other members; `None` to detect it.
    pub advertise: Option<SocketAddr>,
    /// Addresses to join: each is `host[:port]` or an SRV name starting with `_`.
    pub join: Vec<String>,
    /// HTTP listen address; `None` if HTTP is disabled.
    pub http: Option<SocketAddr>,
    /// DNS listen address, for both UDP and TCP; `None` if DNS is disabled.
    pub dns: Option<SocketAddr>,
    /// The zone served over DNS.
    pub dns_zone: Zone,
    /// Whether the HTTP API accepts writes.
    pub http_writes: HttpWrites,
    /// TLS and authentication for the HTTP API.
    pub http_security: HttpSecurity,
    /// Directory for persistent state; `None` keeps all state in memory.
    pub data_dir: Option<PathBuf>,
    /// File of gossip encryption keys.
    pub key_file: Option<PathBuf>,
    /// Gossip encryption mode. It has no effect without keys.
    pub sealing: Sealing,
    /// The preset that `protocol` started from.
    pub profile: Profile,
    /// Tags of this member.
    pub tags: Tags,
    /// Services of this member, sorted by name.
    pub services: Vec<Service>,
    /// Log output format.
    pub log_format: LogFormat,
    /// Directives of the log filter, such as `info` or `info,rumord::node=debug`.
    pub log_level: String,
    /// Maximum duration of a graceful leave, up to 10 minutes.
    pub leave_timeout: Duration,
    /// Event handlers and webhooks.
    pub targets: Vec<Target>,
    /// Parameters of the protocol core.
    pub protocol: Config,
}

impl Settings {
    /// The defaults under `profile`; the name is a placeholder.
    fn preset(profile: Profile) -> Self {
        Settings {
            config: None,
            name: NodeName::from_bytes(b"unnamed").expect("a constant that is a valid name"),
            cluster: "default".into(),
            bind: SocketAddr::from(([0, 0, 0, 0], DEFAULT_GOSSIP_PORT)),
            advertise: None,
            join: Vec::new(),
            http: Some(SocketAddr::from(([127, 0, 0, 1], DEFAULT_HTTP_PORT))),
            dns: None,
            dns_zone: "rumord.".parse().expect("a constant that is a zone"),
            http_writes: HttpWrites::Auto,
            http_security: HttpSecurity::default(),
            data_dir: None,
            key_file: None,
            sealing: Sealing::Require,
            profile,
            tags: Tags::new(),
            services: Vec::new(),
            log_format: LogFormat::Auto,
            log_level: "info".into(),
            leave_timeout: Duration::from_secs(5),
            targets: Vec::new(),
            protocol: profile.config(),
        }
    }

    /// Loads and validates settings from `flags`, the environment (looked up through `env`) and
    /// the configuration files that either of them names.
    ///
    /// # Errors
    /// The first invalid value in the environment, then in the files, then the first conflict
    /// between values. Flags were already validated when they were parsed.
    pub fn load(
        flags: &Flags,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Settings, SettingsError> {
        addresses::into_settings(AgentConfig::load(Phase::Startup, flags, env)?)
    }

    /// Like [`Settings::load`], for reloading a running agent.
    ///
    /// # Errors
    /// As for [`Settings::load`], and if a configuration file is empty or not a regular file.
    pub fn load_again(
        flags: &Flags,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Settings, SettingsError> {
        addresses::into_settings(AgentConfig::load(Phase::Reload, flags, env)?)
    }

    /// Sets the member name. A name too long for the wire is shortened, and gossiped in full as
    /// an attribute.
    fn set_name(&mut self, name: &str) -> Result<(), String> {
        self.name = parse_member_name(name)?;
        if self.name.as_str() != name {
            self.tags
                .insert(Attribute::FullName.key().into(), name.into());
        }
        Ok(())
    }
}

/// The complete configuration of an agent.
///
/// Adding a field to [`Settings`] would break programs that construct it, so new settings are
/// fields of this type.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AgentConfig {
    pub(crate) settings: Settings,
    /// `bind` and `advertise` as written. The node resolves them when it starts.
    pub(crate) gossip: GossipAddresses,
    /// The services and checks defined in tables or files of their own.
    pub(crate) definitions: Definitions,
    /// Whether discovery treats suspect members as alive.
    pub(crate) keep_suspects: bool,
    /// Whether HTTP reads need credentials.
    http_reads: HttpReads,
    /// Maximum open HTTP connections. The default depends on TLS.
    pub(crate) http_connections: Option<usize>,
    /// Whether the agent holds and accepts watches.
    pub(crate) exit_detection: bool,
    /// Whether the agent may be part of the lock group.
    pub(crate) voter: bool,
    /// The time after its death or leave at which this member is forgotten, in whole seconds.
    pub(crate) ephemeral: Option<Duration>,
    /// A shell command that prints further join addresses. It may contain secrets.
    pub(crate) join_command: Option<String>,
    /// The size limit of the stored event log. The default depends on the data directory.
    pub(crate) event_retention_size: Option<u64>,
    /// Values that are valid but probably not what the operator meant.
    pub(crate) warnings: Vec<String>,
    /// The invalid files that were left out, with their errors.
    skipped: BTreeMap<PathBuf, String>,
    pub(crate) target_options: TargetOptions,
}

/// Loads the configuration again from the sources used at startup.
pub(crate) type Loader = Arc<dyn Fn() -> Result<AgentConfig, SettingsError> + Send + Sync>;

/// Whether settings are loaded for a starting agent or a running one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Startup,
    Reload,
}

impl From<Settings> for AgentConfig {
    fn from(settings: Settings) -> Self {
        AgentConfig {
            gossip: GossipAddresses::literal(settings.bind, settings.advertise),
            exit_detection: true,
            voter: false,
            ephemeral: None,
            join_command: None,
            settings,
            definitions: Definitions::default(),
            keep_suspects: false,
            http_reads: HttpReads::Open,
            http_connections: None,
            event_retention_size: None,
            warnings: Vec::new(),
            skipped: BTreeMap::new(),
            target_options: TargetOptions::default(),
        }
    }
}

impl Deref for AgentConfig {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.settings
    }
}

impl DerefMut for AgentConfig {
    fn deref_mut(&mut self) -> &mut Settings {
        &mut self.settings
    }
}

impl AgentConfig {
    fn preset(profile: Profile) -> Self {
        let mut config = AgentConfig::from(Settings::preset(profile));
        config.gossip.bind = AddressSpec::any(DEFAULT_GOSSIP_PORT);
        config
    }

    /// See [`Settings::load`].
    pub(crate) fn load(
        phase: Phase,
        flags: &Flags,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, SettingsError> {
        let overrides = environment::read(&env)?.overridden_by(flags.raw()?);
        let paths = overrides.all("config").iter().map(|path| &path.text);
        let raw = file::read(paths, phase, &overrides)?;
        let mut config = raw.apply()?.with_default_data_dir(&env);
        addresses::resolve_listeners(&mut config, &raw)?;
        let mut config = config.validated(&raw)?;
        if raw.last("name").is_none() {
            let host = rustix::system::uname();
            config
                .set_name(&host.nodename().to_string_lossy())
                .map_err(SettingsError::host)?;
        }
        Ok(config)
    }

    /// Validates files as an agent with `flags` and `env` would, but resolves no addresses. The
    /// warnings include referenced files and programs that are missing on this host.
    pub(crate) fn check(
        paths: &[PathBuf],
        flags: &Flags,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, SettingsError> {
        let overrides = environment::read(&env)?.overridden_by(flags.raw()?);
        let raw = file::read(paths, Phase::Startup, &overrides)?;
        let mut config = raw.apply()?.with_default_data_dir(&env).validated(&raw)?;
        config.warnings.extend(warnings::missing_files(&raw));
        Ok(config)
    }

    /// Applies the default that the systemd unit and the image set. Unlike `RUMORD_DATA_DIR`, it
    /// does not override files.
    fn with_default_data_dir(mut self, env: impl Fn(&str) -> Option<OsString>) -> Self {
        let default = env(DEFAULT_DATA_DIR).filter(|dir| !dir.is_empty());
        self.data_dir = self.data_dir.take().or(default.map(PathBuf::from));
        self
    }

    fn validated(mut self, raw: &RawSettings) -> Result<Self, SettingsError> {
        validate::all(&self, raw)?;
        self.warnings = warnings::suspicious_values(&self, raw);
        self.skipped.clone_from(&raw.skipped);
        Ok(self)
    }

    /// Takes over the list of skipped files from `reloaded`. Fails if that skips a further one,
    /// because a typing error must not remove a running service.
    pub(crate) fn accept_skipped(&mut self, reloaded: &AgentConfig) -> Result<(), String> {
        let mut skipped = reloaded.skipped.iter();
        if let Some((_, error)) = skipped.find(|(file, _)| !self.skipped.contains_key(*file)) {
            return Err(error.clone());
        }
        self.skipped.clone_from(&reloaded.skipped);
        Ok(())
    }

    pub(crate) fn log_warnings(&self) {
        for warning in &self.warnings {
            tracing::warn!("{warning}");
        }
    }
}

/// Whether the variable `name` locates a secret, a certificate or the data directory.
pub(crate) fn is_location_variable(name: &str) -> bool {
    let mut locations = keys().filter(|key| matches!(key.value_name, "FILE" | "DIR"));
    name == DEFAULT_DATA_DIR || locations.any(|key| key.variable() == name)
}

/// Reads and validates one configuration file or directory, ignoring the environment. The result is
/// the same on every host: a missing member name becomes a placeholder, and interface and host
/// names are not resolved.
///
/// # Errors
/// The first invalid line, or the first conflict between values.
pub fn check_file(path: impl AsRef<Path>) -> Result<Settings, SettingsError> {
    assemble(&file::read(
        [path],
        Phase::Startup,
        &RawSettings::default(),
    )?)
}

/// Like [`check_file`], for the contents of a file. Used for fuzzing.
///
/// # Errors
/// As for [`check_file`].
#[doc(hidden)]
pub fn check_text(text: &str) -> Result<Settings, SettingsError> {
    check_text_as(Path::new("rumord.toml"), text)
}

/// Like [`check_text`], in the format that `path` selects.
///
/// # Errors
/// As for [`check_file`].
#[doc(hidden)]
pub fn check_text_as(path: &Path, text: &str) -> Result<Settings, SettingsError> {
    assemble(&file::parse(path, text)?)
}

fn assemble(raw: &RawSettings) -> Result<Settings, SettingsError> {
    Ok(raw.apply()?.validated(raw)?.settings)
}

#[cfg(test)]
mod tests;
