//! Converts the configuration of Serf or Consul to a rumord configuration file.
//!
//! The result never allows more than the original. A restriction is converted, or else
//! [`Import::refuse`] keeps the result from starting.

mod consul;
mod definitions;
mod duplicates;
mod files;
mod fingerprints;
mod serf;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde::de::DeserializeOwned;
use serde_json::Value;

pub(super) use self::consul::SCRIPT_SWITCHES;
pub(super) use self::files::Files;
pub(super) use self::fingerprints::Fingerprints;
use super::addresses::is_cloud_auto_join;
use super::error::SettingsError;
use super::keys::{self, Kind};
use super::{check_text, undecided};
use crate::daemon::credentials::redact::redact;
use crate::node::DEFAULT_GOSSIP_PORT;

const DATA_DIR: &str = "/var/lib/rumord";
const KEY_FILE: &str = "/etc/rumord/gossip.key";
const TOKEN_FILE: &str = "/etc/rumord/tokens";
const WRONG_TYPE: &str = "the value has the wrong type; correct it and import again";
/// The settings whose defaults may allow more than a value that they reject.
const RESTRICTING: [&str; 7] = [
    "bind",
    "dns",
    "http",
    "http_write_from",
    "tls_cert",
    "tls_client_ca",
    "tls_key",
];

/// The options through which an agent finds its cluster.
const JOINING: [&str; 6] = [
    "retry_join",
    "start_join",
    "discover",
    "retry_join_azure",
    "retry_join_ec2",
    "retry_join_gce",
];

/// The merged options of all files, by lower-case name.
type Options = BTreeMap<String, Value>;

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

/// The way in which the result gets the services and checks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ImportMode {
    Copy,
    /// The result refers to their files.
    Link,
}

/// The result of a conversion.
pub(crate) struct Import {
    product: Product,
    settings: toml::Table,
    /// The decisions that the operator must make before a start, by option.
    decisions: BTreeMap<String, String>,
    /// The options from which each setting was made, by its key in a file.
    sources: BTreeMap<&'static str, BTreeSet<String>>,
    /// Whether the result may depend on this host's interfaces.
    reads_interfaces: bool,
    /// The options that were dropped or need the operator's attention, one line each.
    pub(crate) notes: Vec<String>,
}

impl Import {
    fn new(product: Product) -> Self {
        Import {
            product,
            settings: toml::Table::new(),
            decisions: BTreeMap::new(),
            sources: BTreeMap::new(),
            reads_interfaces: true,
            notes: Vec::new(),
        }
    }

    /// Converts files, and directories of them.
    pub(crate) fn read(
        paths: &[PathBuf],
        product: Option<Product>,
        mode: ImportMode,
    ) -> Result<Self, SettingsError> {
        let files = Files::read(paths, product, mode)?;
        let reject = |problem| {
            let path = paths.first().cloned().unwrap_or_default();
            Err(SettingsError::file(path, problem))
        };
        match (files.product, mode) {
            (Product::Serf, ImportMode::Link) => {
                return reject("Serf has no services to link; import without --link");
            }
            (Product::Consul, ImportMode::Copy) if files.paths.is_empty() => {
                return reject(
                    "Consul reads only *.json and *.hcl, in lower case; rename the files",
                );
            }
            _ => {}
        }

        let mut import = Import::new(files.product);
        match files.product {
            Product::Serf => import.convert_serf(files.options.clone()),
            Product::Consul => import.convert_consul(files.options.clone()),
        }
        import.require_join(&files.options);
        match mode {
            ImportMode::Copy => import.copy_definitions(files),
            ImportMode::Link => import.link_definitions(files, paths)?,
        }

        match check_text(&import.settings.to_string()) {
            Ok(config) if config.lacks_key() && !config.is_fragment => import.allow_plaintext(),
            Ok(_) => {}
            Err(error) => import
                .notes
                .push(format!("the result needs editing: {error}")),
        }
        Ok(import)
    }

    pub(crate) fn to_toml(&self) -> String {
        let Import {
            product, settings, ..
        } = self;
        let decisions = undecided::render(&self.decisions);
        format!("# Converted from a {product:?} configuration.\n\n{decisions}{settings}")
    }

    /// An agent that has lost its only way to join would be a healthy cluster of one.
    fn require_join(&mut self, options: &Options) {
        let is_set = |option: &&str| {
            options
                .get(*option)
                .is_some_and(|value| !consul::is_empty(value))
        };
        if let Some(option) = JOINING.into_iter().find(is_set)
            && !self.settings.contains_key("join")
            && !consul::is_lone_server(options)
        {
            let decision = "no join address was converted, so the agent would form a cluster of its \
                            own; set join or join_command";
            self.refuse(option, decision);
        }
    }

    /// Naming a file that does not exist yet keeps the agent from starting unprotected.
    fn require_key(&mut self, option: &str) {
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

    /// Keeps gossip unencrypted, unless a key is one of the answers to an open decision.
    fn allow_plaintext(&mut self) {
        if self.decisions.values().any(|it| it.contains("key_file")) {
            return;
        }
        self.settings.insert("insecure".into(), true.into());
        let warning = "gossip is unencrypted, as in the original, so any host can join; set key_file \
                       to a file with a key from `rumord keygen` on all hosts";
        self.note("insecure", warning);
    }

    fn require_token(&mut self, option: &str, for_reads: bool) {
        self.set(option, "http_token_file", TOKEN_FILE);
        let mut remedy = format!("put NAME:TOKEN in {TOKEN_FILE}");
        match for_reads {
            true => self.set(option, "http_reads", "authenticated"),
            false => remedy += ", and set http_reads to protect reads",
        }
        self.note(option, &format!("tokens are not copied; {remedy}"));
    }

    /// Keeps the result from starting until the operator has made `decision`.
    fn refuse(&mut self, option: &str, decision: &str) {
        if !self.decisions.contains_key(option) {
            self.decisions.insert(option.into(), decision.into());
            let note = format!("the result will not start until you decide: {decision}");
            self.note(option, &note);
        }
    }

    /// Removes an option that may restrict access, so a value of another type cannot be ignored.
    fn take<T: DeserializeOwned>(&mut self, options: &mut Options, option: &str) -> Option<T> {
        let value = serde_json::from_value(options.remove(option)?).ok();
        if value.is_none() {
            self.refuse(option, WRONG_TYPE);
        }
        value
    }

    /// Sets or appends to the setting `name`, if it accepts `text`.
    fn set(&mut self, option: &str, name: &str, text: &str) {
        let key = keys::all()
            .find(|key| key.name == name)
            .expect("the name of a setting");
        match key.check(text) {
            Err(problem) if RESTRICTING.contains(&name) => {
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

        let value = match key.takes_addresses() && text.contains(',') {
            true => Vec::from_iter(text.split(',')).into(),
            false => toml::Value::from(text),
        };
        if !matches!(key.kind, Kind::List(_)) {
            self.settings.insert(name.into(), value);
            return;
        }
        let list = self
            .settings
            .entry(key.file_key())
            .or_insert(toml::Value::Array(Vec::new()));
        if let Some(list) = list.as_array_mut().filter(|list| !list.contains(&value)) {
            list.push(value);
        }
    }

    fn set_tag(&mut self, option: &str, key: &str, value: &Value) {
        match value {
            _ if key.contains('=') => self.skip(option, &format!("the key {key:?} contains =")),
            Value::String(text) => self.set(option, "tag", &format!("{key}={text}")),
            _ => self.skip(option, &format!("the value of {key:?} must be a string")),
        }
    }

    /// Replaces the product's default port with rumord's, so that both can run during a migration.
    fn set_address(&mut self, option: &str, name: &str, text: &str) {
        if is_cloud_auto_join(text) {
            return self.set(option, name, text);
        }

        let product = self.product;
        let port = product.gossip_port();
        // A join address may be written as NODE/HOST:PORT.
        let address = text
            .rsplit('/')
            .next()
            .filter(|_| name == "join")
            .unwrap_or(text)
            .trim();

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

    fn skip(&mut self, option: &str, reason: &str) {
        self.note(option, &format!("not converted: {reason}"));
    }

    fn note(&mut self, option: &str, text: &str) {
        let note = format!("{option}: {text}");
        if self.notes.last() != Some(&note) {
            self.notes.push(note);
        }
    }
}
