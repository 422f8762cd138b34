//! Reads Consul's address options, which list addresses, Unix sockets and go-sockaddr templates.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::IpNet;

use crate::node::AddressSpec;

pub(super) const LOOPBACK: &str = "127.0.0.1";
const PRIVATE_NETWORKS: &str = "10.0.0.0/8 100.64.0.0/10 172.16.0.0/12 192.168.0.0/16 fc00::/7";

/// One item of an address option.
#[derive(Debug, PartialEq)]
pub(super) enum Item {
    /// An IP address, interface or network, ready for a port to be appended.
    Host(String),
    UnixSocket,
    /// A template whose result cannot be told from its text.
    Unknown,
}

pub(super) fn parse(mut text: &str) -> Vec<Item> {
    let mut items = Vec::new();
    loop {
        text = text.trim_start();
        let template = text
            .strip_prefix("{{")
            .and_then(|rest| rest.split_once("}}"));
        let (item, rest) = match template {
            Some((pipeline, rest)) => (selection(pipeline).map(Item::Host), rest),
            None if text.is_empty() => return items,
            None => {
                let (word, rest) = text.split_at(text.find(' ').unwrap_or(text.len()));
                (literal(word.trim()), rest)
            }
        };

        // Text that directly follows a template changes its result, or is part of a control structure that spans
        // several templates. The whole option is then unknown.
        if !(rest.is_empty() || rest.starts_with(char::is_whitespace)) {
            return vec![Item::Unknown];
        }
        items.push(item.unwrap_or(Item::Unknown));
        text = rest;
    }
}

fn literal(word: &str) -> Option<Item> {
    if word.starts_with("unix://") {
        return Some(Item::UnixSocket);
    }
    let is_host = ip_of(word).is_some() || is_name(word);
    is_host.then(|| Item::Host(bracketed(word)))
}

/// The interface or network that a template selects. Its `pipeline` has stages such as `GetAllInterfaces | include
/// "name" "eth0" | attr "address"`.
fn selection(pipeline: &str) -> Option<String> {
    let words = |stage| {
        let words = str::split_whitespace(stage).map(|word| word.trim_matches(['"', '`']));
        Vec::from_iter(words.filter(|word| !word.is_empty()))
    };
    // The dashes are those of Go's `{{- ... -}}`, which only trim white space.
    let mut stages = Vec::from_iter(pipeline.trim_matches('-').split('|').map(words));
    // These stages can be ignored, because rumord takes one IPv4 address from an interface or network anyway.
    stages.retain(|stage| {
        let stage = stage.join(" ").to_ascii_lowercase();
        !["limit 1", "include type ipv4", "exclude type ipv6"].contains(&stage.as_str())
    });

    let (kind, value) = match Vec::from_iter(stages.iter().map(Vec::as_slice))[..] {
        [["GetInterfaceIP" | "GetInterfaceIPs", name]] => ("name", *name),
        [
            ["GetAllInterfaces"],
            ["include", kind, value],
            ["attr" | "join", "address"],
        ] => (*kind, *value),
        // `GetPrivateInterfaces` omits public addresses, and rumord would not. Only a wholly private network is
        // therefore safe to convert.
        [
            ["GetPrivateInterfaces"],
            ["include", "network", network],
            ["attr" | "join", "address"],
        ] if is_private(network) => ("network", *network),
        _ => return None,
    };

    match (kind, value) {
        ("name", _) => {
            // `include "name"` takes a regular expression, which can be converted only if it is a plain name.
            let name = value.trim_start_matches('^').trim_end_matches('$');
            is_name(name).then(|| name.to_owned())
        }
        ("network", _) => value.parse::<IpNet>().ok().map(|_| value.to_owned()),
        ("flag" | "flags", "loopback") => Some(LOOPBACK.into()),
        _ => None,
    }
}

fn is_private(network: &str) -> bool {
    let mut private = PRIVATE_NETWORKS.split(' ').flat_map(str::parse::<IpNet>);
    (network.parse()).is_ok_and(|network: IpNet| private.any(|range| range.contains(&network)))
}

/// Whether `text` is a plain name, and not a regular expression or a variable.
fn is_name(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    text.starts_with(char::is_alphabetic) && !text.ends_with('.') && text.chars().all(is_plain)
}

pub(super) fn ip_of(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

pub(super) fn is_loopback(host: &str) -> bool {
    ["localhost", "lo"].contains(&host) || ip_of(host).is_some_and(|ip| ip.is_loopback())
}

pub(super) fn bracketed(host: &str) -> String {
    host.parse::<Ipv6Addr>()
        .map_or(host.into(), |ip| format!("[{ip}]"))
}

/// The private network in which this machine has the address that `host` names.
pub(super) fn local_network(host: &str) -> Option<String> {
    let address = host
        .parse::<AddressSpec>()
        .ok()?
        .with_port(0)
        .local_address()?;
    let mut interfaces = if_addrs::get_if_addrs().ok()?.into_iter();
    match interfaces
        .find(|interface| interface.ip() == address.ip())?
        .addr
    {
        // A /32 has no other hosts, and so is no network of clients.
        if_addrs::IfAddr::V4(own) if own.ip.is_private() && own.prefixlen < 32 => {
            Some(format!("{}/{}", own.ip & own.netmask, own.prefixlen))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_template_is_converted_only_if_its_text_tells_the_address() {
        let all =
            |stages: &str| format!("{{{{ GetAllInterfaces | {stages} | attr \"address\" }}}}");
        let private = |filter: &str| all(&format!("include {filter}")).replace("All", "Private");
        for (text, expected) in [
            (private("network 10.1.0.0/16"), "10.1.0.0/16"),
            (private("network 10.0.0.0/7"), "?"),
            (private("network 198.51.100.0/24"), "?"),
            (private("name eth0"), "?"),
            (
                "127.0.0.1  172.17.0.1 ::1".into(),
                "127.0.0.1 172.17.0.1 [::1]",
            ),
            (
                "127.0.0.1 {{GetInterfaceIP `docker0`}}".into(),
                "127.0.0.1 docker0",
            ),
            ("{{- GetInterfaceIP \"^eth0.7$\" -}}".into(), "eth0.7"),
            ("unix:///run/consul [::]".into(), "socket [::]"),
            (
                all("include \"network\" \"10.0.0.0/8\" | limit 1"),
                "10.0.0.0/8",
            ),
            (all("include \"flags\" \"loopback\""), "127.0.0.1"),
            (all("exclude \"address\" \"127.0.0.1\""), "?"),
            (all("include \"name\" \"eth0|ens3\""), "?"),
            (
                all("include \"name\" \"eth0\" | include \"type\" \"IPv6\""),
                "?",
            ),
            ("{{ GetInterfaceIP \"eth.*\" }}".into(), "?"),
            ("127.0.0.1 {{ GetPrivateIP }}".into(), "127.0.0.1 ?"),
            ("{{ GetInterfaceIP \"eth0\" }}0".into(), "?"),
            ("${BIND} * 8500 {{".into(), "? ? ? ?"),
            (" ".into(), ""),
        ] {
            let text: String = text;
            let shown = parse(&text).into_iter().map(|item| match item {
                Item::Host(host) => host,
                Item::UnixSocket => "socket".into(),
                Item::Unknown => "?".into(),
            });
            assert_eq!(Vec::from_iter(shown).join(" "), expected, "{text}");
        }
    }
}
