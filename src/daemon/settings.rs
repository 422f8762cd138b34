//! The agent's settings.
//!
//! One table ([`keys()`]) defines every setting. The flags, environment variables, file keys,
//! default file and `--help` text are all derived from it. [`loader`](super::loader) reads their values.

pub(super) mod bulk;
pub(super) mod conversion;
mod diff;
pub(super) mod error;
mod gossip_key;
pub(super) mod keys;
pub(super) mod link;
pub(super) mod skipped;
pub(super) mod sources;
pub(super) mod suggest;
pub(super) mod targets;
pub(super) mod undecided;
pub(super) mod validate;
pub(super) mod values;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::member::{Attribute, Keyring, NodeName, Service, Tags};
use crate::node::{AddressSpec, DEFAULT_GOSSIP_PORT, GossipAddresses};
use crate::protocol::Config;

use super::dns::{Policy, Zone};
use super::handlers::Recipient;
use super::services::checks::TlsFiles;
use super::services::local_registry::Definitions;
use crate::store::outbox::Target;

pub(crate) use crate::member::metadata::tags::split_tag;
pub(crate) use conversion::{Import, Product};
pub use error::SettingsError;
pub(crate) use error::without_value;
pub use keys::{Key, Kind, all as keys};
pub(crate) use skipped::Skipped;
pub(crate) use values::addresses::{
    DEFAULT_HTTP_PORT, client_address, http_listen_address, join_addresses,
};
pub use values::choices::{HttpWrites, LinkMarking, LogFormat, Profile, Sealing, TlsClientAuth};
pub(crate) use values::listen_addresses::ListenAddresses;
pub(crate) use values::metadata::{add_tag, tag_list_warning};
pub(crate) use values::security::HttpReads;
pub use values::security::HttpSecurity;
pub(crate) use values::write_networks::WriteNetworks;
pub(crate) use values::{Text, parse_member_name};

use link::Link;
use values::clients::Clients;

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
    /// The networks whose clients may write without credentials.
    pub(crate) http_write_from: WriteNetworks,
    /// Further host names that those networks may use for the agent, in lower case.
    pub(crate) http_hosts: Vec<String>,
    /// TLS and authentication for the HTTP API.
    pub http_security: HttpSecurity,
    /// An agent without one keeps all state in memory.
    pub(crate) data_dir: Option<PathBuf>,
    /// Whether the setting `data_dir` is `off`, so that no default directory applies.
    pub(crate) is_data_dir_off: bool,
    /// Whether `data_dir` is the default in the user's state directory. The operator has then not chosen it.
    pub(crate) is_data_dir_in_home: bool,
    /// File of gossip encryption keys.
    pub key_file: Option<PathBuf>,
    /// The keys in the variable `RUMORD_KEY`, which replace a key file.
    pub(crate) key: Option<Keyring>,
    /// Whether gossip beyond loopback is allowed without a key.
    pub(crate) insecure: bool,
    /// Whether gossip is sent encrypted, and whether plaintext is accepted. It has no effect without keys.
    pub(crate) sealing: Sealing,
    /// The preset that `protocol` started from.
    pub profile: Profile,
    /// Tags of this member.
    pub tags: Tags,
    /// The services given as `NAME=PORT`, sorted by name. The others are in `definitions`.
    pub(crate) services: Vec<Service>,
    pub(crate) log_format: LogFormat,
    /// Directives of the log filter, such as `info` or `info,rumord::node=debug`.
    pub log_level: String,
    pub(crate) leave_timeout: Duration,
    /// Parameters of the protocol core.
    pub protocol: Config,
    /// The event handlers and webhooks.
    pub(crate) recipients: Vec<Recipient>,
    /// `bind` and `advertise` as written. The node resolves them when it starts.
    pub(crate) gossip: GossipAddresses,
    /// The services and checks defined in tables or files of their own.
    pub(crate) definitions: Definitions,
    /// The setting `consul_config`: Consul's files from which some of the definitions come.
    pub(crate) link: Link,
    /// The certificates of HTTPS and gRPC health checks.
    pub(crate) check_tls: TlsFiles,
    /// Whether discovery treats suspect members as alive.
    pub(crate) keep_suspects: bool,
    /// How long lookups may fall back on the instances of members that were lost together with most of the cluster.
    pub(crate) doubt_timeout: Duration,
    /// Whether SIGTERM announces a restart instead of a leave.
    pub(crate) restart_on_sigterm: bool,
    /// Whether SIGTERM otherwise leaves, or only stops the agent.
    pub(crate) leave_on_sigterm: bool,
    pub(crate) http_reads: HttpReads,
    /// Maximum open HTTP connections. The default depends on TLS.
    pub(crate) http_connections: Option<usize>,
    /// Whether the agent keeps and accepts the idle TCP connections that reveal the exit of a process.
    pub(crate) exit_detection: bool,
    /// Whether and how this member tells others that its own network link is faulty.
    pub(crate) mark_faulty_link: LinkMarking,
    /// Whether the agent may be one of the few members that grant locks.
    pub(crate) voter: bool,
    /// The time after its death or leave at which this member is forgotten, in whole seconds.
    pub(crate) ephemeral: Option<Duration>,
    /// A shell command that prints further join addresses. It may contain secrets.
    pub(crate) join_command: Option<String>,
    /// The size limit of the stored event log. The default depends on the data directory.
    pub(crate) event_retention_size: Option<u64>,
    /// Values that are valid but probably not what the operator meant.
    pub(crate) warnings: Vec<String>,
    /// The invalid definitions in Consul's files, which the agent runs without.
    pub(crate) skipped: Skipped,
    pub(crate) origin: Origin,
    /// Whether the files only define services, checks, tags or handlers. They are then meant to extend another file,
    /// which has the agent's own settings, such as its key.
    pub(crate) is_fragment: bool,
}

/// The sources from which settings were loaded.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Origin {
    /// The absolute paths of `--config`.
    pub(crate) paths: Vec<PathBuf>,
    /// Whether a flag or a variable sets `http`. Several agents may then share their files, so the path of each one's
    /// Unix socket also depends on its port.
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
    /// The defaults under `profile`. The member name is a placeholder, which the loader replaces.
    pub(crate) fn preset(profile: Profile) -> Self {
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
            check_tls: TlsFiles::default(),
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

    /// Sets the member name. A name too long for the wire is shortened, and gossiped in full in a
    /// reserved tag.
    pub(crate) fn set_name(&mut self, name: &str) -> Result<(), String> {
        self.name = parse_member_name(name)?;
        if self.name.as_str() != name {
            self.tags
                .insert(Attribute::FullName.key().into(), name.into());
        }
        Ok(())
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
            &self.check_tls.ca,
            &self.check_tls.certificate,
            &self.check_tls.key,
        ]
        .into_iter()
        .flatten()
    }

    /// Whether both use the same addresses and stored data.
    pub(crate) fn has_resources_of(&self, other: &Self) -> bool {
        (&self.http, &self.dns, &self.gossip) == (&other.http, &other.dns, &other.gossip)
            && (&self.data_dir, &self.cluster) == (&other.data_dir, &other.cluster)
    }
}
