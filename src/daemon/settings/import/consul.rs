//! Converts the options of a Consul agent.

use std::net::Ipv6Addr;

use serde_json::Value;

use super::{DATA_DIR, Import, Options, serf};
use crate::daemon::settings::values::on_or_off;

const LOOPBACK: &str = "127.0.0.1";
const DEFAULT_TTL: &str = "dns_config.service_ttl.*";

/// The blocks whose options are converted one by one.
const SECTIONS: [&str; 6] = [
    "acl",
    "addresses",
    "dns_config",
    "dns_config.service_ttl",
    "node_meta",
    "ports",
];

/// The options outside those blocks that are converted, and that Serf lacks.
const CONVERTED: [&str; 10] = [
    "acl_datacenter",
    "advertise_addr",
    "bind_addr",
    "client_addr",
    "data_dir",
    "datacenter",
    "domain",
    "encrypt",
    "log_json",
    "serf_lan",
];

/// The reasons for leaving out the options that start with one of these words.
const UNSUPPORTED: [(&str, &str); 12] = [
    (
        "server bootstrap raft_ autopilot performance",
        "there are no servers",
    ),
    ("ui", "the web page is always served on the HTTP port"),
    (
        "connect enable_central_service_config config_entries ports.grpc",
        "there is no service mesh",
    ),
    ("acl", "scopes in http_token_file take the place of ACLs"),
    (
        "tls ca_ cert_file key_file verify_ auto_encrypt ports.https addresses.https",
        "set tls_cert, tls_key and tls_client_ca to serve the HTTP port with TLS",
    ),
    (
        "primary_datacenter retry_join_wan start_join_wan advertise_addr_wan serf_wan",
        "a cluster is one datacenter",
    ),
    (
        "enable_script_checks enable_local_script_checks",
        "command checks are allowed in files, and never over HTTP",
    ),
    (
        "recursor",
        "other zones are refused; put a resolver such as dnsmasq in front",
    ),
    (
        "dns_config.node_ttl dns_config.service_ttl",
        "dns_ttl applies to all records",
    ),
    ("telemetry", "metrics are served at /metrics for Prometheus"),
    ("log_file log_rotate", "logs go to stderr"),
    (
        "watches",
        "run `consul watch` against the agent, or add a handler",
    ),
];

/// Whether Consul has this option and Serf does not.
pub(super) fn is_distinctive(option: &str) -> bool {
    SECTIONS.contains(&option) || CONVERTED.contains(&option) || reason_to_skip(option).is_some()
}

fn reason_to_skip(option: &str) -> Option<&'static str> {
    let fits = |starts: &str| starts.split(' ').any(|start| option.starts_with(start));
    UNSUPPORTED.iter().find(|it| fits(it.0)).map(|it| it.1)
}

/// Replaces each section by its options, which are named like `ports.dns`.
pub(super) fn flatten(options: Vec<(String, Value)>) -> Vec<(String, Value)> {
    let expand = |(name, value): (String, Value)| match (SECTIONS.contains(&name.as_str()), value) {
        (true, Value::Array(blocks)) => {
            flatten(blocks.into_iter().map(|it| (name.clone(), it)).collect())
        }
        (true, Value::Object(block)) => flatten(
            block
                .into_iter()
                .map(|(key, it)| (format!("{name}.{key}"), it))
                .collect(),
        ),
        (_, value) => vec![(name, value)],
    };
    options.into_iter().flat_map(expand).collect()
}

impl Import {
    pub(super) fn convert_consul(&mut self, mut options: Options) {
        // Files with only definitions can then be merged with any other settings.
        if options.is_empty() {
            return;
        }
        for (name, default) in [
            ("cluster", "dc1"),
            ("dns_zone", "consul"),
            ("dns_trim", "on"),
        ] {
            self.set(name, name, default);
        }
        // The outer `None` is a missing option, and the inner one an address that is not converted.
        let [client, http, dns, lan, bind, advertise] = [
            "client_addr",
            "addresses.http",
            "addresses.dns",
            "serf_lan",
            "bind_addr",
            "advertise_addr",
        ]
        .map(|option| {
            options
                .remove(option)
                .map(|value| self.host(option, &value))
        });
        let [http_port, dns_port, port] = ["ports.http", "ports.dns", "ports.serf_lan"]
            .map(|option| self.port(option, &options.remove(option)?));
        self.set_listener(
            "http",
            http.or(client.clone()).flatten(),
            http_port.unwrap_or(8500),
        );
        self.set_listener("dns", dns.or(client).flatten(), dns_port.unwrap_or(8600));
        let bind = lan.or(bind).flatten();
        let port = port.map_or(String::new(), |port| format!(":{port}"));
        if bind.is_some() || !port.is_empty() {
            self.set_address("bind_addr", "bind", &(bind.unwrap_or_default() + &port));
        }
        if let Some(host) = advertise.flatten() {
            self.set("advertise_addr", "advertise", &host);
        }
        self.set_ttl(&options);
        for (option, value) in options.iter().filter(|it| it.0 != DEFAULT_TTL) {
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
                let port = if text.contains(':') && !text.ends_with(']') {
                    ""
                } else {
                    port
                };
                self.set_address(option, "join", &format!("{text}{port}"));
            }
            ("dns_config.only_passing", &Value::Bool(on)) => {
                self.set(option, "dns_only_passing", &on_or_off(on))
            }
            ("dns_config.enable_truncate", &Value::Bool(on)) => {
                self.set(option, "dns_trim", &on_or_off(!on))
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
            ("acl.default_policy" | "acl_default_policy", _) if value == "deny" => {
                self.require_token(option);
                self.set(option, "http_reads", "authenticated");
            }
            ("encrypt", _) => self.require_key(option),
            ("acl.enabled", Value::Bool(true)) | ("acl_datacenter", _) => {
                self.require_token(option)
            }
            _ => {
                let reason = reason_to_skip(option).or(serf::reason_to_skip(option));
                self.skip(
                    option,
                    reason.unwrap_or("this option and value have no equivalent"),
                );
            }
        }
    }

    /// One TTL applies to all services, so it is the shortest of theirs.
    fn set_ttl(&mut self, options: &Options) {
        let ttls = options
            .iter()
            .filter(|it| it.0.starts_with(DEFAULT_TTL.trim_end_matches('*')));
        let ttls = ttls.map(|(_, ttl)| ttl.as_str().unwrap_or_default());
        let shortest = ttls.min_by_key(|ttl| crate::value::duration(ttl).ok());
        if let Some(ttl) = shortest.filter(|_| options.contains_key(DEFAULT_TTL)) {
            self.set(DEFAULT_TTL, "dns_ttl", ttl);
        }
    }

    fn port(&mut self, option: &str, value: &Value) -> Option<i64> {
        if !value.is_i64() {
            self.skip(option, "expected a number");
        }
        value.as_i64()
    }

    /// One address in `value`, or the interface or network that its template selects.
    fn host(&mut self, option: &str, value: &Value) -> Option<String> {
        let text = value.as_str().unwrap_or_default();
        let words = text
            .split([' ', '"', '`', '{', '}', '|'])
            .filter(|it| !it.is_empty());
        let (host, rest) = match Vec::from_iter(words)[..] {
            ref all if all.contains(&LOOPBACK) => (LOOPBACK, all.len() - 1),
            ["GetInterfaceIP", host, ref rest @ ..]
            | [
                _,
                "include",
                "network" | "name",
                host,
                "attr",
                "address",
                ref rest @ ..,
            ] => (host, rest.len()),
            [host, ref rest @ ..] if !text.trim().starts_with('{') && !host.contains('/') => {
                (host, rest.len())
            }
            _ => {
                self.skip(
                    option,
                    "write an IP address, an interface or a network instead",
                );
                return None;
            }
        };
        if rest > 0 {
            self.note(option, &format!("only {host} is used"));
        }
        Some(bracketed(host))
    }

    /// Keeps Consul's port, so that its clients need no change.
    fn set_listener(&mut self, name: &str, host: Option<String>, port: i64) {
        let host = host.as_deref().unwrap_or(LOOPBACK);
        if port <= 0 {
            return self.set(name, name, "off");
        }
        self.set(name, name, &format!("{host}:{port}"));
        if name == "http" && !host.starts_with("127.") && host != "[::1]" {
            self.note(
                name,
                "on this address even local registrations need a token; set http_token_file, or \
                 listen on 127.0.0.1",
            );
        }
    }
}

fn bracketed(host: &str) -> String {
    host.parse::<Ipv6Addr>()
        .map_or(host.into(), |ip| format!("[{ip}]"))
}
