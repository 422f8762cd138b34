//! Converts the *options* of a Consul agent to rumord's *settings*, for `rumord config import`.
//!
//! Each option is converted (`set`), dropped with a note (`skip`), or left undecided (`refuse`). An undecided option
//! keeps the agent from starting until the operator has resolved it, so an import never opens what Consul had closed.
//!
//! `set` takes the option, the setting that it becomes, and the value.
//!
//! A disabled port or an empty `client_addr` becomes `off`. An address may be a go-sockaddr template, such as
//! `{{ GetInterfaceIP "eth0" }}`. One that names one interface or network becomes that interface or network. With
//! `GetPrivateInterfaces`, only a private network does. The following are left undecided:
//!
//! - A `data_dir` that the import may not read, and that may thus hold a keyring.
//! - DNS with ACLs, unless the default policy is `allow`. If the files set none, `allow` is assumed only for
//!   a server of the primary datacenter.
//! - For HTTPS: `ca_path`, a minimum of TLS 1.3, cipher suites, and client certificates together with ACLs.
//! - `allow_write_http_from` together with tokens or client certificates.
//! - Other templates, such as `GetPrivateIP`.
//! - `serf_lan_allowed_cidrs`, `discard_check_output`, `segment`, `partition` and unknown options.
//! - A listener that would be lost, and the other options that clients may depend on (see [`known`]).
//! - `block_endpoints`, unless rumord has nothing like those routes.
//! - Command checks, if script checks are turned off.
//! - The lack of a join address that can be converted, except on a server with `bootstrap` or
//!   `bootstrap_expect = 1`.

mod credentials;
mod hosts;
mod known;
mod listeners;

use serde_json::Value;

use self::hosts::bracketed;
pub(crate) use self::known::{is_distinctive, is_known, is_restriction};
use crate::daemon::settings::Import;
use crate::daemon::settings::conversion::{DATA_DIR, Options, reason_to_skip_serf_option};
use crate::daemon::settings::values::on_or_off;

/// The option with the TTL of the services that have none of their own.
const DEFAULT_TTL: &str = "dns_config.service_ttl.*";
/// The default of Consul's `udp_answer_limit`.
const UDP_ANSWERS: u64 = 3;
/// Either of these options allows checks that run a command.
pub(crate) const SCRIPT_SWITCHES: [&str; 2] =
    ["enable_script_checks", "enable_local_script_checks"];

/// The blocks whose options are converted one by one.
const SECTIONS: [&str; 12] = [
    "acl",
    "addresses",
    "auto_config",
    "auto_encrypt",
    "dns_config",
    "http_config",
    "locality",
    "ports",
    "tls",
    "tls.defaults",
    "tls.https",
    "tls.internal_rpc",
];
/// The blocks whose keys are data, and so keep their case.
const MAPS: [&str; 2] = ["dns_config.service_ttl", "node_meta"];

/// Replaces each section by its options, which are named like `ports.dns`.
pub(crate) fn flatten(options: Vec<(String, Value)>) -> Vec<(String, Value)> {
    let mut flat = Vec::new();
    for (name, value) in options {
        let is_map = MAPS.contains(&name.as_str());
        let is_block = is_map || SECTIONS.contains(&name.as_str());
        let nested_name = |key: String| {
            let key = if is_map {
                key
            } else {
                key.to_ascii_lowercase()
            };
            format!("{name}.{key}")
        };

        match value {
            // HCL yields a list of blocks, because a block may be repeated.
            Value::Array(blocks) if is_block => {
                let blocks = blocks.into_iter().map(|block| (name.clone(), block));
                flat.extend(flatten(blocks.collect()));
            }
            Value::Object(block) if is_block => {
                let nested = block
                    .into_iter()
                    .map(|(key, value)| (nested_name(key), value));
                flat.extend(flatten(nested.collect()));
            }
            value => flat.push((name, value)),
        }
    }
    flat
}

/// Whether commands may run as checks. `None` if the options do not say, because it is usual to allow
/// them with a flag.
pub(crate) fn allows_commands(options: &Options) -> Option<bool> {
    let values = SCRIPT_SWITCHES.iter().filter_map(|&name| options.get(name));
    let switches = values.map(|value| value == true || value == "true");
    switches.reduce(|one, other| one || other)
}

/// Whether the agent is a server that needs no other to start a cluster.
pub(crate) fn is_lone_server(options: &Options) -> bool {
    options.get("bootstrap").is_some_and(|value| value == true)
        || options
            .get("bootstrap_expect")
            .is_some_and(|value| value == 1)
}

impl Import {
    pub(crate) fn convert_consul(&mut self, mut options: Options) {
        // An empty `client_addr` turns the servers off. Other empty values select the default.
        options.retain(|option, value| option == "client_addr" || !is_empty(value));
        // Files that only define services and checks have no options. They must not get the defaults below, so that the
        // result can be merged with any other settings.
        if options.is_empty() {
            return;
        }

        // These defaults of Consul differ from rumord's. An option below may override them.
        for (name, default) in [
            ("cluster", "dc1"),
            ("dns_zone", "consul"),
            ("dns_trim", "on"),
        ] {
            self.set(name, name, default);
        }
        // The locality becomes tags, unless the node meta has the same keys.
        for tag in ["region", "zone"] {
            if let Some(value) = options.remove(&format!("locality.{tag}")) {
                options.entry(format!("node_meta.{tag}")).or_insert(value);
            }
        }

        // Each step removes the options that it has converted. The exception is `check_files`, the options that name
        // the certificates of checks. HTTPS may use them too, so they stay until the listeners are done.
        let check_files = self.convert_check_tls(&mut options);
        let access = self.convert_credentials(&mut options);
        self.convert_listeners(&mut options, &access);
        options.retain(|option, _| !check_files.contains(option));
        let port = self.convert_gossip(&mut options);
        self.set_ttl(&options);
        for (option, value) in options.iter().filter(|entry| entry.0 != DEFAULT_TTL) {
            self.convert_consul_option(option, value, &port);
        }
    }

    /// `port` is the suffix for a join address that has none.
    fn convert_consul_option(&mut self, option: &str, value: &Value, port: &str) {
        if let Some(key) = option.strip_prefix("node_meta.") {
            return self.set_tag(option, key, value);
        }

        match (option, value) {
            ("datacenter", Value::String(text)) => {
                self.set(option, "cluster", &text.to_ascii_lowercase())
            }
            ("node_name", Value::String(text)) => self.set(option, "name", text),
            ("domain", Value::String(text)) => self.set(option, "dns_zone", text),
            ("start_join" | "retry_join", Value::Array(items)) => {
                for item in items {
                    self.convert_consul_option(option, item, port);
                }
            }
            ("start_join" | "retry_join", Value::String(text)) => {
                let text = bracketed(text);
                // A colon inside the brackets belongs to an IPv6 address.
                let has_port = text.contains(':') && !text.ends_with(']');
                let port = if has_port { "" } else { port };
                self.set_address(option, "join", &format!("{text}{port}"));
            }
            ("dns_config.only_passing", &Value::Bool(on)) => {
                self.set(option, "dns_only_passing", &on_or_off(on))
            }
            ("dns_config.enable_truncate", &Value::Bool(on)) => {
                self.set(option, "dns_trim", &on_or_off(!on))
            }
            ("dns_config.a_record_limit", Value::Number(count)) => {
                self.set(option, "dns_max_addresses", &count.to_string())
            }
            // rumord sends as many records as fit, so this limit is dropped if it is at least Consul's default, or if
            // `a_record_limit` has set a limit. Otherwise it reaches `known::decision` below.
            ("dns_config.udp_answer_limit", _)
                if value.as_u64() >= Some(UDP_ANSWERS)
                    || self.settings.contains_key("dns_max_addresses") => {}
            // A further advertised address needs no decision if it repeats the main one.
            (_, Value::String(text))
                if option.starts_with("advertise_addr_") && self.is_own_address(text) => {}
            ("advertise_reconnect_timeout", Value::String(text)) => {
                self.set(option, "ephemeral", text)
            }
            ("leave_on_terminate", &Value::Bool(on)) => {
                self.set(option, "leave_on_sigterm", &on_or_off(on))
            }
            ("reconnect_timeout", Value::String(text)) => self.set(option, "dead_retention", text),
            ("log_level", Value::String(text)) => {
                self.set(option, option, &text.to_ascii_lowercase())
            }
            ("log_json", &Value::Bool(on)) => {
                self.set(option, "log_format", if on { "json" } else { "text" })
            }
            ("data_dir", _) => {
                self.set(option, option, DATA_DIR);
                self.note(
                    option,
                    "Consul's data is not read; repeat the registrations made over HTTP",
                );
            }
            ("discard_check_output", Value::Bool(false)) => {}
            ("discard_check_output", _) => self.refuse(
                option,
                "the output of checks is visible to all readers; allow that, or keep secrets out \
                 of it",
            ),
            ("serf_lan_allowed_cidrs", _) => self.refuse(
                option,
                "members are not filtered by address; set key_file, or restrict the gossip port \
                 in the firewall",
            ),
            ("partition", _) if value == "default" => {}
            _ if known::is_default(option, value) => {}
            _ if let Some(decision) = known::decision(option) => self.refuse(option, decision),
            _ => match known::reason_to_skip(option).or(reason_to_skip_serf_option(option)) {
                Some(reason) => self.skip(option, reason),
                None => self.refuse(
                    option,
                    "this option or value is not converted, and may restrict access; replace it \
                     if it does",
                ),
            },
        }
    }

    fn is_own_address(&self, text: &str) -> bool {
        let own = self.settings.get("advertise").or(self.settings.get("bind"));
        own.and_then(|own| own.as_str()) == Some(&bracketed(text))
    }

    /// rumord has one TTL for all services, so it takes the shortest of theirs.
    fn set_ttl(&mut self, options: &Options) {
        // Without a default, Consul gives the unlisted services a TTL of zero. That is the shortest, and rumord's
        // default.
        if !options.contains_key(DEFAULT_TTL) {
            return;
        }

        let ttls = options
            .iter()
            .filter(|(option, _)| option.starts_with(DEFAULT_TTL.trim_end_matches('*')));
        let ttls = ttls.map(|(_, ttl)| ttl.as_str().unwrap_or_default());
        let shortest = ttls.min_by_key(|ttl| crate::util::value::duration(ttl).ok());
        if let Some(ttl) = shortest {
            self.set(DEFAULT_TTL, "dns_ttl", ttl);
        }
    }
}

pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().all(is_empty),
        Value::Object(fields) => fields.values().all(is_empty),
        _ => value.is_null() || value == "",
    }
}
