//! The released [`Settings`], which cannot gain fields, as an adapter of [`AgentConfig`].

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::addresses::{describe, literal};
use super::error::Location;
use super::sources::RawSettings;
use super::{
    AgentConfig, Flags, HttpSecurity, HttpWrites, ListenAddresses, LogFormat, Phase, Profile,
    Sealing, SettingsError, file,
};
use crate::daemon::dns::Zone;
use crate::daemon::handlers::{Recipient, Target};
use crate::member::{NodeName, Service, Tags};
use crate::node::{AddressSpec, DEFAULT_GOSSIP_PORT, GossipAddresses};
use crate::protocol::Config;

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
        into_settings(AgentConfig::load(Phase::Startup, flags, env)?)
    }

    /// Like [`Settings::load`], for reloading a running agent.
    ///
    /// # Errors
    /// As for [`Settings::load`], and if a configuration file is empty or not a regular file.
    pub fn load_again(
        flags: &Flags,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Settings, SettingsError> {
        into_settings(AgentConfig::load(Phase::Reload, flags, env)?)
    }

    /// The names of the settings whose values differ in `other`, in table order. Configuration
    /// file paths, JSON handlers and webhooks are not compared.
    #[must_use]
    pub fn differing(&self, other: &Settings) -> Vec<&'static str> {
        AgentConfig::from(self.clone()).differing(&other.clone().into())
    }

    /// The part of `config` that this type has fields for.
    pub(super) fn of(config: AgentConfig) -> Self {
        Settings {
            config: config.config.clone(),
            bind: config.bind(),
            advertise: config.gossip.advertise.as_ref().and_then(literal),
            targets: Recipient::targets(&config.recipients),
            name: config.name,
            cluster: config.cluster,
            join: config.join,
            http: config.http.required.first().copied(),
            dns: config.dns.required.first().copied(),
            dns_zone: config.dns_zone,
            http_writes: config.http_writes,
            http_security: config.http_security,
            data_dir: config.data_dir,
            key_file: config.key_file,
            sealing: config.sealing,
            profile: config.profile,
            tags: config.tags,
            services: config.services,
            log_format: config.log_format,
            log_level: config.log_level,
            leave_timeout: config.leave_timeout,
            protocol: config.protocol,
        }
    }
}

impl From<Settings> for AgentConfig {
    fn from(settings: Settings) -> Self {
        AgentConfig {
            config: settings.config,
            gossip: GossipAddresses::literal(settings.bind, settings.advertise),
            recipients: settings.targets.into_iter().map(Into::into).collect(),
            name: settings.name,
            cluster: settings.cluster,
            join: settings.join,
            http: ListenAddresses::of(settings.http),
            dns: ListenAddresses::of(settings.dns),
            dns_zone: settings.dns_zone,
            http_writes: settings.http_writes,
            http_security: settings.http_security,
            data_dir: settings.data_dir,
            key_file: settings.key_file,
            sealing: settings.sealing,
            tags: settings.tags,
            services: settings.services,
            log_format: settings.log_format,
            log_level: settings.log_level,
            leave_timeout: settings.leave_timeout,
            protocol: settings.protocol,
            ..AgentConfig::preset(settings.profile)
        }
    }
}

/// Reduces `config` to [`Settings`] with resolved addresses. A setting that does not fit is an error.
fn into_settings(config: AgentConfig) -> Result<Settings, SettingsError> {
    let agent_only = [
        (
            "a webhook secret",
            config
                .recipients
                .iter()
                .any(|recipient| recipient.keys.is_some()),
        ),
        (
            "a service or check definition",
            config.definitions != Default::default(),
        ),
        (
            "event_retention_size",
            config.event_retention_size.is_some(),
        ),
        ("ephemeral", config.ephemeral.is_some()),
        ("join_command", config.join_command.is_some()),
        ("exit_detection", !config.exit_detection),
        ("mark_faulty_link", !config.mark_faulty_link),
        ("http_connections", config.http_connections.is_some()),
        ("http_reads", config.protects_reads()),
        ("a second http address", config.http.required.len() > 1),
        ("a second dns address", config.dns.required.len() > 1),
        ("an optional http address", !config.http.optional.is_empty()),
        ("an optional dns address", !config.dns.optional.is_empty()),
        ("http_write_from", !config.http_write_from.is_empty()),
        ("http_hosts", !config.http_hosts.is_empty()),
        ("recursors", !config.recursors.is_empty()),
        ("keep_suspects", config.keep_suspects),
        (
            "doubt_timeout",
            config.doubt_timeout != crate::node::DOUBT_TIMEOUT,
        ),
        ("consul_config", !config.link.paths.is_empty()),
        ("leave_on_sigterm", !config.leave_on_sigterm),
        ("voter", config.voter),
    ];
    if let Some((name, _)) = agent_only.iter().find(|(_, is_set)| *is_set) {
        let reason = format!("{name} needs the `rumord agent` command; remove it or run that");
        return Err(SettingsError::at(
            &Location::Flag("--config".into()),
            reason,
        ));
    }

    let resolve = |key: &str, spec: &AddressSpec, port| {
        let place = Location::Flag(format!("--{key}"));
        spec.listen_address(port).map_err(|error| {
            SettingsError::unresolved(&place, &describe(&spec.to_string(), &error))
        })
    };
    let bind = resolve("bind", &config.gossip.bind, DEFAULT_GOSSIP_PORT)?;
    let advertise = config
        .gossip
        .advertise
        .as_ref()
        .map(|spec| resolve("advertise", spec, bind.port()));

    Ok(Settings {
        bind,
        advertise: advertise.transpose()?,
        ..Settings::of(config)
    })
}

/// Reads and validates one configuration file or directory, ignoring the environment. The result is
/// the same on every host: a missing member name becomes a placeholder, and interface and host
/// names are not resolved.
///
/// # Errors
/// The first invalid line, or the first conflict between values.
pub fn check_file(path: impl AsRef<Path>) -> Result<Settings, SettingsError> {
    assemble(&super::read_files(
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
    raw.apply()?.validated(raw).map(Settings::of)
}
