//! Converts the addresses on which Consul listens, and the rules for their clients.
//!
//! `set` converts an option of Consul to a setting of rumord, and appends if the setting is a list. `refuse` keeps the
//! result from starting until the operator has made the given decision.
//!
//! If HTTP is only on loopback, an import lists `consul.service.consul` in `http_hosts`. No public DNS has that name.

use super::credentials::{Credentials, Policy};
use super::hosts;
use super::hosts::{Item, LOOPBACK};
use crate::daemon::settings::Import;
use crate::daemon::settings::conversion::Options;
use crate::daemon::settings::values::clients::THIS_HOST;
use crate::daemon::settings::values::listen_addresses::OPTIONAL;

/// The default network of Docker, which the notes give as an example.
const BRIDGE: &str = "172.17.0.0/16";
const CHOOSE_ADDRESS: &str = "an IP address, an interface such as eth0, or a network such as \
                              10.0.0.0/8";
const NO_SOCKET: &str = "the Unix socket is left out; move its clients to a TCP address";
/// The routes of Consul for which rumord has nothing comparable.
const ABSENT_ROUTES: [&str; 11] = [
    "/debug",
    "/v1/acl",
    "/v1/config",
    "/v1/connect",
    "/v1/kv",
    "/v1/operator/autopilot",
    "/v1/operator/raft",
    "/v1/peering",
    "/v1/query",
    "/v1/snapshot",
    "/v1/txn",
];

/// Consul's HTTP, HTTPS or DNS listener. It is off if it has no items.
struct Listener {
    /// The option that the addresses come from.
    option: String,
    items: Vec<Item>,
    port: i64,
}

impl Listener {
    fn hosts(&self) -> impl Iterator<Item = &str> {
        self.items.iter().filter_map(|item| match item {
            Item::Host(host) => Some(host.as_str()),
            _ => None,
        })
    }

    fn remote_hosts(&self) -> impl Iterator<Item = &str> {
        self.hosts().filter(|host| !hosts::is_loopback(host))
    }
}

impl Import {
    /// Keeps Consul's ports, so that its clients need no change.
    pub(super) fn convert_listeners(&mut self, options: &mut Options, access: &Credentials) {
        let client = self.take(options, "client_addr");
        let client: String = client.unwrap_or_else(|| LOOPBACK.into());
        // These are Consul's default ports. HTTPS is off by default.
        let plain = self.take_listener(options, "http", 8500, &client);
        let secure = self.take_listener(options, "https", -1, &client);
        let dns = self.take_listener(options, "dns", 8600, &client);

        // rumord has one HTTP server, so HTTPS is kept only if no client uses plain HTTP over TCP.
        let mut authenticates = access.acl.is_some();
        let http = if secure.items.is_empty() {
            plain
        } else if plain.items.iter().all(|item| *item == Item::UnixSocket) {
            if !plain.items.is_empty() {
                self.refuse(&plain.option, NO_SOCKET);
            }
            authenticates |= self.convert_https(options, access);
            secure
        } else {
            let decision = "either all addresses have TLS or none, so only HTTP is served; move the \
                            clients of HTTPS there, or set ports.http to -1 and import again";
            self.refuse("ports.https", decision);
            plain
        };

        self.set_listener("http", &http);
        self.set_listener("dns", &dns);
        self.allow_own_name(options, &http, &dns);
        self.convert_http_rules(options, &http, authenticates);
        self.convert_dns_rules(options, &dns, access.acl);
    }

    /// Reads the server `name`, whose addresses default to `client`. A port that is not positive turns it off.
    fn take_listener(
        &mut self,
        options: &mut Options,
        name: &str,
        default_port: i64,
        client: &str,
    ) -> Listener {
        let port = self
            .take(options, &format!("ports.{name}"))
            .unwrap_or(default_port);
        let own = format!("addresses.{name}");
        let (option, text): (String, String) = match self.take(options, &own) {
            Some(text) => (own, text),
            None => ("client_addr".into(), client.into()),
        };
        let items = hosts::parse(if port > 0 { &text } else { "" });
        Listener {
            option,
            items,
            port,
        }
    }

    fn set_listener(&mut self, name: &str, listener: &Listener) {
        let Listener {
            option,
            items,
            port,
        } = listener;
        if items.is_empty() {
            return self.set(option, name, "off");
        }

        let mut hosts = Vec::from_iter(listener.hosts());
        if items.contains(&Item::Unknown) {
            let decision = "the address depends on the host; in http and dns, write it as";
            self.refuse(option, &format!("{decision} {CHOOSE_ADDRESS}"));
        } else if hosts.is_empty() {
            let decision = "file permissions protected the Unix socket, but every local user can \
                            connect over TCP; allow that, or set http_token_file and http_reads";
            self.refuse(option, decision);
        } else if items.contains(&Item::UnixSocket) {
            self.refuse(option, NO_SOCKET);
        }

        // Loopback stands in until the operator has decided.
        if hosts.is_empty() {
            hosts.push(LOOPBACK);
        }
        // rumord's commands connect to the first address, so loopback comes first.
        hosts.sort_by_key(|host| !hosts::is_loopback(host));
        let mut addresses = Vec::from_iter(hosts.iter().map(|host| listen_addresses(host, *port)));
        addresses.dedup();
        self.set(option, name, &addresses.join(","));
    }

    /// Lets clients reach HTTP under Consul's own DNS name. A server on loopback refuses unknown `Host` headers.
    fn allow_own_name(&mut self, options: &Options, http: &Listener, dns: &Listener) {
        let zone = options.get("domain").and_then(|domain| domain.as_str());
        let is_consul = |zone: &str| zone.trim_end_matches('.').eq_ignore_ascii_case("consul");
        let is_local = !http.items.is_empty() && http.remote_hosts().next().is_none();
        if is_local && !dns.items.is_empty() && zone.is_none_or(is_consul) {
            self.set(&http.option, "http_host", "consul.service.consul");
        }
    }

    fn convert_http_rules(&mut self, options: &mut Options, http: &Listener, authenticates: bool) {
        let [block_option, allow_option] =
            ["block_endpoints", "allow_write_http_from"].map(|name| format!("http_config.{name}"));
        let [blocked, writers] = [&block_option, &allow_option].map(|option| {
            self.take::<Vec<String>>(options, option)
                .unwrap_or_default()
        });
        if http.items.is_empty() {
            return;
        }

        // Blocking a route that rumord lacks needs no equivalent.
        let is_absent = |path: &String| ABSENT_ROUTES.iter().any(|route| path.starts_with(route));
        if !blocked.iter().all(is_absent) {
            let decision = "single routes cannot be blocked; limit clients with scopes and \
                            http_reads, or set http_writes to off";
            self.refuse(&block_option, decision);
        }

        if authenticates {
            if !writers.is_empty() {
                let decision = "a client with credentials can write from any network; allow that, or \
                                restrict http or the firewall";
                self.refuse(&allow_option, decision);
            }
        } else if writers.is_empty() {
            self.allow_local_writers(http);
        } else {
            for network in writers {
                self.set(&allow_option, "http_write_from", &network);
            }
        }
    }

    /// Without ACLs, Consul lets everybody write. The converted settings allow this host, and let the private networks
    /// of the listen addresses register services.
    fn allow_local_writers(&mut self, http: &Listener) {
        // On loopback, rumord allows writes by default.
        if http.remote_hosts().next().is_none() {
            return;
        }
        let mut entries = vec!["this host".to_owned()];
        self.set(&http.option, "http_write_from", THIS_HOST);
        for network in self.local_networks(http) {
            let entry = format!("{network} services");
            self.set(&http.option, "http_write_from", &entry);
            entries.push(entry);
        }
        let note = format!(
            "only {} may write; to let the containers on a bridge register, add its network to \
             http_write_from, such as \"{BRIDGE} services\"",
            entries.join(", ")
        );
        self.note(&http.option, &note);
    }

    fn convert_dns_rules(&mut self, options: &mut Options, dns: &Listener, acl: Option<Policy>) {
        let lists = ["recursor", "recursors"].map(|option| options.remove(option));
        if dns.items.is_empty() {
            return;
        }

        if acl == Some(Policy::Deny) {
            let decision = "ACLs may have limited DNS answers, but here every client of DNS sees all \
                            members and services; allow that, or set dns to off";
            self.refuse("dns", decision);
        }

        for value in lists.into_iter().flatten() {
            let items = value.as_array().cloned().unwrap_or_else(|| vec![value]);
            for item in &items {
                let text = item.as_str().unwrap_or_default();
                self.set("recursors", "recursor", text);
            }
        }
        let is_remote = dns.remote_hosts().next().is_some();
        if is_remote && self.settings.contains_key("recursors") {
            self.allow_local_forwarding(dns);
        }
    }

    /// Consul forwards DNS queries for everybody. The converted settings do so only for this host and the private
    /// networks of the listen addresses.
    fn allow_local_forwarding(&mut self, dns: &Listener) {
        let mut clients = vec!["this host".to_owned()];
        self.set("recursors", "dns_forward_from", THIS_HOST);
        for network in self.local_networks(dns) {
            self.set("recursors", "dns_forward_from", &network);
            clients.push(network);
        }
        let note = format!(
            "other zones are forwarded only for {}; for the containers on a bridge, add its \
             network to dns_forward_from, such as \"{BRIDGE}\"",
            clients.join(", ")
        );
        self.note("recursors", &note);
    }

    /// The private networks of the addresses that `listener` names.
    fn local_networks(&self, listener: &Listener) -> Vec<String> {
        // An import that only detects edits of Consul's files must not depend on this host's interfaces.
        if !self.reads_interfaces {
            return Vec::new();
        }
        let named = listener.remote_hosts();
        named.filter_map(hosts::local_network).collect()
    }

    /// Converts the gossip addresses. Returns the suffix for a join address that has no port.
    pub(super) fn convert_gossip(&mut self, options: &mut Options) -> String {
        let port = self.take::<u16>(options, "ports.serf_lan");
        let port = port.map_or(String::new(), |port| format!(":{port}"));

        // The first of these that is set wins.
        let binds = ["serf_lan", "serf_lan_bind", "bind_addr"]
            .map(|option| Some((option, self.take::<String>(options, option)?)));
        match binds.into_iter().flatten().next() {
            Some((option, text)) => {
                let host = only_host(&text).unwrap_or_else(|| {
                    let decision = "the address depends on the host; change bind from 127.0.0.1 to";
                    self.refuse(option, &format!("{decision} {CHOOSE_ADDRESS}"));
                    LOOPBACK.into()
                });
                self.set_address(option, "bind", &(host + &port));
            }
            None if port.is_empty() => {}
            None => self.set_address("ports.serf_lan", "bind", &port),
        }

        let option = "advertise_addr";
        match self
            .take::<String>(options, option)
            .as_deref()
            .map(only_host)
        {
            Some(Some(host)) => self.set(option, "advertise", &host),
            Some(None) => self.refuse(
                option,
                &format!("the address depends on the host; set advertise to {CHOOSE_ADDRESS}"),
            ),
            None => {}
        }
        port
    }
}

/// The listen addresses for `host`. In Consul, either wildcard covers both families, so both are listed. A missing
/// interface must not stop the start, so other addresses beyond loopback are marked as optional.
fn listen_addresses(host: &str, port: i64) -> String {
    if hosts::ip_of(host).is_some_and(|ip| ip.is_unspecified()) {
        format!("0.0.0.0:{port},[::]:{port}")
    } else if hosts::is_loopback(host) {
        format!("{host}:{port}")
    } else {
        format!("{host}:{port}{OPTIONAL}")
    }
}

/// The host in an address option, if the option names exactly one and it can be converted.
fn only_host(text: &str) -> Option<String> {
    match <[Item; 1]>::try_from(hosts::parse(text)) {
        Ok([Item::Host(host)]) => Some(host),
        _ => None,
    }
}
