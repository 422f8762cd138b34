//! The settings that an import builds from the options of Serf or Consul.
//!
//! The result never grants more access than the original, and drops nothing that clients depend on. If an option cannot
//! be converted, and ignoring it would break either rule, [`Import::refuse`] records a *decision* for the operator. An
//! agent does not start with the result until that is made.
//!
//! In this file, an *option* belongs to Serf or Consul, and a *setting* to rumord.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::keys::Kind;
use super::values::addresses::is_cloud_auto_join;
use super::{keys, undecided};
use crate::daemon::credentials::redact::redact;
use crate::node::DEFAULT_GOSSIP_PORT;

pub(crate) const DATA_DIR: &str = "/var/lib/rumord";
const KEY_FILE: &str = "/etc/rumord/gossip.key";
const TOKEN_FILE: &str = "/etc/rumord/tokens";
pub(crate) const WRONG_TYPE: &str = "the value has the wrong type; correct it and import again";

/// The settings that must not fall back on their defaults when the original's value is invalid for rumord. The default
/// could grant more access, or break clients.
const ESSENTIAL: [&str; 11] = [
    "bind",
    "cluster",
    "dns",
    "dns_max_addresses",
    "dns_zone",
    "http",
    "http_write_from",
    "recursor",
    "tls_cert",
    "tls_client_ca",
    "tls_key",
];

/// The merged options of all files, by lower-case name.
pub(crate) type Options = BTreeMap<String, Value>;

/// The program whose configuration is converted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum Product {
    Serf,
    Consul,
}

impl Product {
    pub(crate) fn gossip_port(self) -> u16 {
        match self {
            Product::Serf => 7946,
            Product::Consul => 8301,
        }
    }
}

/// The result of a conversion.
pub(crate) struct Import {
    product: Product,
    pub(crate) settings: toml::Table,
    /// The decisions that the operator must make before a start, by option.
    pub(crate) decisions: BTreeMap<String, String>,
    /// The options from which each setting was made, by its key in a file.
    pub(crate) sources: BTreeMap<&'static str, BTreeSet<String>>,
    /// Each item of the lists in `settings`, with the name of its list, so that no item is added twice.
    items: BTreeSet<(&'static str, String)>,
    /// Whether the result may depend on this host's interfaces. It is off when the result is hashed to detect edits of
    /// the files.
    pub(crate) reads_interfaces: bool,
    /// The options that were dropped or need the operator's attention, one line each.
    pub(crate) notes: Vec<String>,
}

impl Import {
    pub(crate) fn new(product: Product) -> Self {
        Import {
            product,
            settings: toml::Table::new(),
            decisions: BTreeMap::new(),
            sources: BTreeMap::new(),
            items: BTreeSet::new(),
            reads_interfaces: true,
            notes: Vec::new(),
        }
    }

    pub(crate) fn to_toml(&self) -> String {
        let Import {
            product, settings, ..
        } = self;
        let decisions = undecided::render(&self.decisions);
        format!("# Converted from a {product:?} configuration.\n\n{decisions}{settings}")
    }

    /// Makes the result require a gossip key. It names a key file that does not exist yet, which keeps the agent from
    /// starting unprotected.
    pub(crate) fn require_key(&mut self, option: &str) {
        if self.settings.contains_key("key_file") {
            return;
        }
        self.set(option, "key_file", KEY_FILE);
        let remedy = format!("put one key from `rumord keygen` in {KEY_FILE} on all hosts");
        self.note(
            option,
            &format!("only a gossip key keeps other hosts out, and keys are not copied; {remedy}"),
        );
    }

    /// Keeps gossip unencrypted, unless an open decision suggests `key_file` to the operator.
    pub(crate) fn allow_plaintext(&mut self) {
        if self
            .decisions
            .values()
            .any(|decision| decision.contains("key_file"))
        {
            return;
        }
        self.settings.insert("insecure".into(), true.into());
        let warning = "gossip is unencrypted, as in the original, so any host can join; set key_file \
                       to a file with a key from `rumord keygen` on all hosts";
        self.note("insecure", warning);
    }

    /// Makes the result require an API token for writes, and with `for_reads` also for reads.
    pub(crate) fn require_token(&mut self, option: &str, for_reads: bool) {
        self.set(option, "http_token_file", TOKEN_FILE);
        let mut remedy = format!("put NAME:TOKEN in {TOKEN_FILE}");
        if for_reads {
            self.set(option, "http_reads", "authenticated");
        } else {
            remedy += ", and set http_reads to protect reads";
        }
        self.note(option, &format!("tokens are not copied; {remedy}"));
    }

    /// Keeps the result from starting until the operator has made `decision`.
    pub(crate) fn refuse(&mut self, option: &str, decision: &str) {
        if !self.decisions.contains_key(option) {
            self.decisions.insert(option.into(), decision.into());
            let note = format!("the result will not start until you decide: {decision}");
            self.note(option, &note);
        }
    }

    /// Removes and parses an option that may restrict access. Ignoring a value of the wrong type could lift the
    /// restriction, so such a value is [refused](Self::refuse).
    pub(crate) fn take<T: DeserializeOwned>(
        &mut self,
        options: &mut Options,
        option: &str,
    ) -> Option<T> {
        let value = serde_json::from_value(options.remove(option)?).ok();
        if value.is_none() {
            self.refuse(option, WRONG_TYPE);
        }
        value
    }

    /// Converts `option` by setting, or appending to, the setting `name`. If that rejects `text`, the option is skipped
    /// with a note, or refused if the setting is essential.
    pub(crate) fn set(&mut self, option: &str, name: &str, text: &str) {
        let key = keys::all()
            .find(|key| key.name == name)
            .expect("the name of a setting");
        match key.check(text) {
            Err(problem) if ESSENTIAL.contains(&name) => {
                return self.refuse(
                    option,
                    &format!("set {name} yourself: {}", redact(&problem)),
                );
            }
            Err(problem) => return self.skip(option, &problem),
            Ok(()) => {}
        }
        self.sources
            .entry(key.file_key())
            .or_default()
            .insert(option.into());

        // `http` and `dns` are single settings, but a file shows several addresses as an array.
        let value = if key.takes_addresses() && text.contains(',') {
            Vec::from_iter(text.split(',')).into()
        } else {
            toml::Value::from(text)
        };
        if !matches!(key.kind, Kind::List(_)) {
            self.settings.insert(name.into(), value);
            return;
        }
        let list = self
            .settings
            .entry(key.file_key())
            .or_insert(toml::Value::Array(Vec::new()));
        if let Some(list) = list.as_array_mut()
            && self.items.insert((key.name, text.into()))
        {
            list.push(value);
        }
    }

    pub(crate) fn set_tag(&mut self, option: &str, key: &str, value: &Value) {
        match value {
            _ if key.contains('=') => self.skip(option, &format!("the key {key:?} contains =")),
            Value::String(text) => self.set(option, "tag", &format!("{key}={text}")),
            _ => self.skip(option, &format!("the value of {key:?} must be a string")),
        }
    }

    /// Replaces the product's default port with rumord's, so that both can run during a migration.
    pub(crate) fn set_address(&mut self, option: &str, name: &str, text: &str) {
        // `provider=...` is not an address, so it is passed on unchanged. `join` rejects it, and names the alternative.
        if is_cloud_auto_join(text) {
            return self.set(option, name, text);
        }

        let product = self.product;
        let port = product.gossip_port();
        // A join address may be written as NODE/HOST:PORT, and only HOST:PORT is kept.
        let address = text
            .rsplit('/')
            .next()
            .filter(|_| name == "join")
            .unwrap_or(text)
            .trim();

        // A bare IPv6 address has several colons, but no port.
        let has_port = address.contains("]:") || address.matches(':').count() == 1;
        match address
            .strip_suffix(&format!(":{port}"))
            .filter(|_| has_port)
        {
            Some(host) => {
                self.set(option, name, &format!("{host}:{DEFAULT_GOSSIP_PORT}"));
                self.note(
                    option,
                    &format!("port {port} becomes {DEFAULT_GOSSIP_PORT}"),
                );
            }
            None => {
                self.set(option, name, address);
                if has_port {
                    self.note(
                        option,
                        &format!("the port is kept; change it to run beside {product:?}"),
                    );
                }
            }
        }
    }

    pub(crate) fn skip(&mut self, option: &str, reason: &str) {
        self.note(option, &format!("not converted: {reason}"));
    }

    pub(crate) fn note(&mut self, option: &str, text: &str) {
        let note = format!("{option}: {text}");
        if self.notes.last() != Some(&note) {
            self.notes.push(note);
        }
    }
}

/// The reason why an option of Serf, which Consul may have too, is not converted.
pub(crate) fn reason_to_skip_serf_option(option: &str) -> Option<&'static str> {
    let reason = match option {
        "rpc_addr" => "clients use the HTTP API; set http to move it from 127.0.0.1:7481",
        "tags_file" => {
            "copy its tags to the setting tags; with a data_dir, `rumord tags set --persist` saves \
             later changes"
        }
        "discover" | "mdns" => "there is no mDNS discovery; join through host names or SRV records",
        "statsd_addr" | "statsite_addr" => "metrics are served at /metrics for Prometheus",
        "enable_syslog" | "syslog_facility" => "logs go to stderr",
        "leave_on_terminate" | "skip_leave_on_interrupt" => {
            "the agent leaves on SIGINT, and on SIGTERM unless leave_on_sigterm is off"
        }
        "retry_interval" | "retry_max_attempts" | "reconnect_interval" => {
            "joins and reconnections are retried indefinitely, with backoff"
        }
        "rejoin_after_leave" => "an agent with a data_dir rejoins the members that it knew",
        "replay_on_join" => "returning members catch up on events, and new members do not",
        "tombstone_timeout" => "dead_retention applies to members that left, too",
        "broadcast_timeout" => "leave_timeout limits the wait for a leave",
        "query_size_limit" | "query_response_size_limit" | "user_event_size_limit" => {
            "the size limits are fixed, and above Serf's defaults"
        }
        "disable_coordinates" => "network coordinates are always computed",
        "disable_name_resolution" => "name conflicts are always resolved",
        "validate_node_names" => "names are always validated",
        "protocol" | "enable_compression" | "msgpack_use_new_time_format" => {
            "it applies only to Serf's protocol"
        }
        _ => return None,
    };
    Some(reason)
}
