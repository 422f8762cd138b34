//! The agent's settings. Needs the feature `daemon`.
//!
//! One table ([`keys()`]) defines every setting. The flags, environment variables, file keys,
//! default file and `--help` text are all derived from it. Flags override environment variables,
//! which override files, which override the defaults. The profile is always applied before the
//! individual protocol settings, whichever source they come from.

mod addresses;
mod bulk;
mod choices;
mod clients;
mod consul;
mod data_dir;
mod diff;
mod environment;
mod error;
mod file;
mod flags;
mod gossip_key;
mod import;
mod keys;
mod link;
mod listen_addresses;
mod metadata;
mod optional;
mod render;
mod security;
mod services;
mod sources;
mod suggest;
mod syntax;
mod targets;
mod undecided;
mod validate;
mod values;
mod warnings;
mod write_networks;

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::member::{Attribute, Keyring, NodeName, Service, Tags};
use crate::node::{AddressSpec, DEFAULT_GOSSIP_PORT, GossipAddresses};
use crate::protocol::Config;
use crate::system::host::host_name;

use super::dns::{Policy, Zone};
use super::handlers::{Recipient, Target};
use super::registry::Definitions;
use super::subprocess::KEY_VARIABLE;

pub(crate) use crate::member::tags::split_tag;
pub(crate) use addresses::{
    DEFAULT_HTTP_PORT, client_address, http_listen_address, join_addresses,
};
pub use choices::{HttpWrites, LinkMarking, LogFormat, Profile, Sealing, TlsClientAuth};
pub use error::SettingsError;
pub(crate) use error::without_value;
pub use flags::Flags;
pub(crate) use import::{Import, ImportMode, Product};
pub use keys::{Key, Kind, all as keys};
pub(crate) use listen_addresses::ListenAddresses;
pub(crate) use metadata::{add_tag, tag_list_warning};
pub(crate) use optional::Skipped;
pub use render::default_file;
pub(crate) use security::HttpReads;
pub use security::HttpSecurity;
pub(crate) use values::{Text, parse_member_name};
pub(crate) use write_networks::WriteNetworks;

use clients::Clients;
use data_dir::DEFAULT_DATA_DIR;
use link::Link;
use sources::RawSettings;

/// Validated settings of an agent.
#[derive(Clone, Debug, PartialEq)]
pub struct AgentConfig {
    /// The member's name.
    pub name: NodeName,
    /// The cluster's name. It follows the rules for member names.
    pub cluster: String,
    /// Addresses to join: each is `host[:port]` or an SRV name starting with `_`.
    pub join: Vec<String>,
    pub(crate) http: ListenAddresses,
    pub(crate) dns: ListenAddresses,
    pub(crate) dns_zone: Zone,
    pub(crate) dns_policy: Policy,
    /// The name servers for other zones, in order of preference.
    pub(crate) recursors: Vec<SocketAddr>,
    /// The networks besides loopback for which other zones are forwarded.
    pub(crate) dns_forward_from: Vec<Clients>,
    pub(crate) http_writes: HttpWrites,
    pub(crate) http_write_from: WriteNetworks,
    /// Further host names that those networks may use for the agent, in lower case.
    pub(crate) http_hosts: Vec<String>,
    /// TLS and authentication for the HTTP API.
    pub http_security: HttpSecurity,
    /// An agent without one keeps all state in memory.
    pub(crate) data_dir: Option<PathBuf>,
    /// Whether `data_dir` is `off`, so that no default applies.
    is_data_dir_off: bool,
    /// Whether `data_dir` is the default in the user's state directory.
    pub(crate) is_data_dir_in_home: bool,
    /// File of gossip encryption keys.
    pub key_file: Option<PathBuf>,
    /// The keys in the variable `RUMORD_KEY`, which replace a key file.
    pub(crate) key: Option<Keyring>,
    /// Whether gossip beyond loopback is allowed without a key.
    pub(crate) insecure: bool,
    /// It has no effect without keys.
    pub(crate) sealing: Sealing,
    /// The preset that `protocol` started from.
    pub profile: Profile,
    /// Tags of this member.
    pub tags: Tags,
    /// Sorted by name.
    pub(crate) services: Vec<Service>,
    pub(crate) log_format: LogFormat,
    /// Directives of the log filter, such as `info` or `info,rumord::node=debug`.
    pub log_level: String,
    pub(crate) leave_timeout: Duration,
    /// Parameters of the protocol core.
    pub protocol: Config,
    pub(crate) recipients: Vec<Recipient>,
    /// `bind` and `advertise` as written. The node resolves them when it starts.
    pub(crate) gossip: GossipAddresses,
    /// The services and checks defined in tables or files of their own.
    pub(crate) definitions: Definitions,
    /// The files of Consul from which some of those come.
    pub(crate) link: Link,
    /// Whether discovery treats suspect members as alive.
    pub(crate) keep_suspects: bool,
    pub(crate) doubt_timeout: Duration,
    /// Whether SIGTERM announces a restart instead of a leave.
    pub(crate) restart_on_sigterm: bool,
    /// Whether SIGTERM otherwise leaves, or only stops the agent.
    pub(crate) leave_on_sigterm: bool,
    pub(crate) http_reads: HttpReads,
    /// Maximum open HTTP connections. The default depends on TLS.
    pub(crate) http_connections: Option<usize>,
    /// Whether the agent holds and accepts watches.
    pub(crate) exit_detection: bool,
    pub(crate) mark_faulty_link: LinkMarking,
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
    pub(crate) skipped: Skipped,
    pub(crate) origin: Origin,
    /// Whether the sources only add services, checks, tags or handlers to other files.
    pub(crate) is_fragment: bool,
}

/// The sources from which settings were loaded.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Origin {
    /// The absolute paths of `--config`.
    pub(crate) paths: Vec<PathBuf>,
    /// Whether a flag or a variable sets `http`.
    pub(crate) overrides_http: bool,
}

/// Loads the configuration again from the sources used at startup.
pub(crate) type Loader = Arc<dyn Fn() -> Result<AgentConfig, SettingsError> + Send + Sync>;

/// Whether settings are loaded for a starting agent or a running one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Startup,
    Reload,
}

impl AgentConfig {
    /// The defaults under `profile`; the name is a placeholder.
    fn preset(profile: Profile) -> Self {
        AgentConfig {
            name: NodeName::from_bytes(b"unnamed").expect("a constant that is a valid name"),
            cluster: "default".into(),
            gossip: GossipAddresses {
                bind: AddressSpec::any(DEFAULT_GOSSIP_PORT),
                advertise: None,
            },
            join: Vec::new(),
            http: ListenAddresses::of([([127, 0, 0, 1], DEFAULT_HTTP_PORT).into()]),
            dns: ListenAddresses::default(),
            dns_zone: "rumord.".parse().expect("a constant that is a zone"),
            dns_policy: Policy::default(),
            recursors: Vec::new(),
            dns_forward_from: Vec::new(),
            http_writes: HttpWrites::Auto,
            http_write_from: WriteNetworks::default(),
            http_hosts: Vec::new(),
            http_security: HttpSecurity::default(),
            data_dir: None,
            is_data_dir_off: false,
            is_data_dir_in_home: false,
            key_file: None,
            key: None,
            insecure: false,
            sealing: Sealing::Require,
            profile,
            tags: Tags::new(),
            services: Vec::new(),
            log_format: LogFormat::Auto,
            log_level: "info".into(),
            leave_timeout: Duration::from_secs(5),
            recipients: Vec::new(),
            protocol: profile.config(),
            exit_detection: true,
            mark_faulty_link: LinkMarking::On,
            voter: false,
            ephemeral: None,
            join_command: None,
            definitions: Definitions::default(),
            link: Link::default(),
            keep_suspects: false,
            doubt_timeout: crate::node::DOUBT_TIMEOUT,
            restart_on_sigterm: false,
            leave_on_sigterm: true,
            http_reads: HttpReads::Auto,
            http_connections: None,
            event_retention_size: None,
            warnings: Vec::new(),
            skipped: Skipped::default(),
            origin: Origin::default(),
            is_fragment: false,
        }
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

    /// Loads and validates settings from `flags`, the environment (looked up through `env`) and
    /// the configuration files that either of them names. A reload also refuses a file that is empty
    /// or not a regular file.
    pub(crate) fn load(
        phase: Phase,
        flags: &Flags,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, SettingsError> {
        let overrides = environment::read(&env)?.overridden_by(flags.raw()?);
        let paths = overrides.all("config").iter().map(|path| &path.text);
        let raw = read_files(paths.clone(), phase, &overrides)?;
        let mut config = raw.apply()?.with_default_data_dir(&env);
        config.origin = Origin {
            paths: paths.flat_map(std::path::absolute).collect(),
            overrides_http: overrides.last("http").is_some(),
        };
        addresses::resolve_listeners(&mut config, &raw)?;
        let mut config = config.with_key_variable(&raw, &env)?.validated(&raw)?;
        if raw.last("name").is_none() {
            config.set_name(&host_name()).map_err(SettingsError::host)?;
        }
        Ok(config)
    }

    /// Loads only what a client needs, from settings that are invalid. `None` if they say nothing of it.
    pub(crate) fn load_connection(
        flags: &Flags,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Option<Self> {
        let names = ["http", "http_token_file", "tls_cert", "tls_key"];
        let overrides = environment::read(&env)
            .ok()?
            .overridden_by(flags.raw().ok()?);
        let paths = overrides.all("config").iter().map(|path| &path.text);
        let raw = file::read_only(paths, &names)?.overridden_by(overrides);
        let mut config = raw.apply().ok()?;
        addresses::resolve_listeners(&mut config, &raw).ok()?;
        names
            .iter()
            .any(|it| raw.last(it).is_some())
            .then_some(config)
    }

    /// Validates files as an agent with `flags` and `env` would, but resolves no addresses. The
    /// warnings include referenced files and programs that are missing on this host.
    pub(crate) fn check(
        paths: &[PathBuf],
        flags: &Flags,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, SettingsError> {
        let overrides = environment::read(&env)?.overridden_by(flags.raw()?);
        let raw = read_files(paths, Phase::Startup, &overrides)?;
        let config = raw.apply()?.with_default_data_dir(&env);
        let mut config = config.with_key_variable(&raw, &env)?.validated(&raw)?;
        config.warnings.extend(warnings::missing_files(&raw));
        Ok(config)
    }

    /// The event handlers and webhooks.
    #[must_use]
    pub fn targets(&self) -> Vec<Target> {
        Recipient::targets(&self.recipients)
    }

    /// The files with keys, tokens and certificates.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = &PathBuf> {
        let http = &self.http_security;
        [
            &self.key_file,
            &http.tokens,
            &http.certificate,
            &http.key,
            &http.client_ca,
        ]
        .into_iter()
        .flatten()
    }

    /// Whether both use the same addresses and stored data.
    pub(crate) fn has_resources_of(&self, other: &Self) -> bool {
        (&self.http, &self.dns, &self.gossip) == (&other.http, &other.dns, &other.gossip)
            && (&self.data_dir, &self.cluster) == (&other.data_dir, &other.cluster)
    }

    fn validated(mut self, raw: &RawSettings) -> Result<Self, SettingsError> {
        validate::all(&self, raw)?;
        self.warnings = warnings::suspicious_values(&self, raw);
        self.skipped.clone_from(&raw.skipped);
        self.is_fragment = raw.is_fragment();
        Ok(self)
    }
}

/// Reads and validates one configuration file or directory, ignoring the environment. The result is
/// the same on every host: a missing member name becomes a placeholder, and interface and host
/// names are not resolved.
///
/// # Errors
/// The first invalid line, or the first conflict between values.
pub fn check_file(path: impl AsRef<Path>) -> Result<AgentConfig, SettingsError> {
    assemble(&read_files(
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
pub fn check_text(text: &str) -> Result<AgentConfig, SettingsError> {
    check_text_as(Path::new("rumord.toml"), text)
}

/// Like [`check_text`], in the format that `path` selects.
///
/// # Errors
/// As for [`check_file`].
#[doc(hidden)]
pub fn check_text_as(path: &Path, text: &str) -> Result<AgentConfig, SettingsError> {
    assemble(&file::parse(path, text)?)
}

fn assemble(raw: &RawSettings) -> Result<AgentConfig, SettingsError> {
    raw.apply()?.validated(raw)
}

/// Reads the files in `paths`, and those of Consul that they or the `overrides` refer to.
fn read_files(
    paths: impl IntoIterator<Item = impl AsRef<Path>>,
    phase: Phase,
    overrides: &RawSettings,
) -> Result<RawSettings, SettingsError> {
    let mut raw = file::read(paths, phase, overrides)?;
    link::add_definitions(&mut raw)?;
    raw.warnings.extend(raw.definition_notes());
    Ok(raw)
}

/// Whether the variable `name` supplies what a file may leave to its host: a secret, a certificate, the data
/// directory, or the permission to run without a key.
pub(crate) fn is_host_variable(name: &str) -> bool {
    let is_of_host =
        |key: &&Key| matches!(key.value_name, "FILE" | "DIR") || key.name == "insecure";
    [DEFAULT_DATA_DIR, KEY_VARIABLE].contains(&name)
        || keys().filter(is_of_host).any(|key| key.variable() == name)
}

#[cfg(test)]
mod tests;
