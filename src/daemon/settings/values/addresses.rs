//! The address settings, which all use the syntax of [`AddressSpec`]: an IP address, interface, network or host name,
//! with an optional port.
//!
//! In `http` and `dns`, an address that ends in `?` is *optional*: the host may lack it when the agent starts. All
//! others are *required*.

use std::net::{Ipv4Addr, SocketAddr};

use super::invalid;
use super::listen_addresses::{ListenAddresses, OPTIONAL};
use crate::daemon::settings::AgentConfig;
use crate::member::is_advertisable;
use crate::node::{AddressError, AddressSpec, DEFAULT_GOSSIP_PORT};
use crate::util::value::normalize_word;

/// Default port of the HTTP API.
pub(crate) const DEFAULT_HTTP_PORT: u16 = 7481;

const NAME_SERVER_PORT: u16 = 53;
/// Maximum addresses of one server. This is a generous bound.
const LISTENERS_MAX: usize = 16;

/// A server that has any number of addresses.
pub(crate) struct Listener {
    /// The name of its setting.
    pub(crate) key: &'static str,
    default_port: u16,
    /// URL schemes to accept. Client commands read a URL from `RUMORD_HTTP` too.
    schemes: &'static [&'static str],
}

pub(crate) const HTTP: Listener = Listener {
    key: "http",
    default_port: DEFAULT_HTTP_PORT,
    schemes: &["http", "https"],
};
pub(crate) const DNS: Listener = Listener {
    key: "dns",
    default_port: 8600,
    schemes: &[],
};

impl Listener {
    /// Validates `text`, and returns the addresses that are the same on every host. The others are
    /// left to [`Self::resolve`], so that checking a file makes no lookups.
    pub(crate) fn literal(&self, text: &str) -> Result<ListenAddresses, String> {
        self.resolve_where(text, |spec| spec.ip().is_some() || is_wildcard(spec))
    }

    /// Like [`Self::resolve`], but leaves out the required addresses that are not `wanted` or cannot be resolved.
    pub(crate) fn resolve_where(
        &self,
        text: &str,
        wanted: fn(&AddressSpec) -> bool,
    ) -> Result<ListenAddresses, String> {
        let [mut specs, optional] = self.parse_all(text)?;
        specs.retain(wanted);
        let resolve = |spec: &AddressSpec| spec.listen_address(self.default_port).ok();
        let required = distinct(specs.iter().filter_map(resolve));
        Ok(ListenAddresses { required, optional })
    }

    /// Parses `text`, and resolves all required addresses, or fails. The optional ones stay unresolved.
    pub(crate) fn resolve(&self, text: &str) -> Result<ListenAddresses, String> {
        let resolve = |spec: &AddressSpec| {
            let address = spec.listen_address(self.default_port);
            address.map_err(|error| describe(&spec.to_string(), &error))
        };
        let [specs, optional] = self.parse_all(text)?;
        let required = distinct(specs.iter().map(resolve).collect::<Result<Vec<_>, _>>()?);
        Ok(ListenAddresses { required, optional })
    }

    /// Parses `off`, or a list of addresses. Returns the required and the optional ones.
    fn parse_all(&self, text: &str) -> Result<[Vec<AddressSpec>; 2], String> {
        let mut required = Vec::new();
        let mut optional = Vec::new();
        for item in items(text) {
            let marked = item.strip_suffix(OPTIONAL);
            match self.parse(marked.unwrap_or(item))? {
                Some(spec) if marked.is_some() => {
                    optional.push(spec.with_port(spec.port().unwrap_or(self.default_port)));
                }
                spec => required.extend(spec),
            }
        }
        let expected = match items(text).count() {
            0 => "ADDR[:PORT] or off",
            // An item that has yielded no address was `off`.
            count @ 2.. if count > required.len() + optional.len() => "either addresses or off",
            1..=LISTENERS_MAX => return Ok([required, distinct(optional)]),
            _ => "at most 16 addresses, or 0.0.0.0 for all",
        };
        Err(invalid("address", text, expected))
    }

    /// Parses one address. `None` stands for `off`.
    fn parse(&self, text: &str) -> Result<Option<AddressSpec>, String> {
        let address = match text.split_once("://") {
            Some((scheme, rest)) if self.schemes.contains(&scheme.to_lowercase().as_str()) => {
                rest.trim_end_matches('/')
            }
            _ => text,
        };
        // `localhost:PORT` is treated like a bare port.
        let port = address.trim_prefix("localhost:");
        match (normalize_word(address).as_str(), port.parse()) {
            ("off", _) => Ok(None),
            // `on` would otherwise pass as the name of a host or an interface.
            ("on", _) => Err(invalid("address", text, "ADDR[:PORT] or off")),
            // A bare port means loopback, because changing only the port must not expose the server to the network.
            (_, Ok(port)) => Ok(Some(SocketAddr::from(([127, 0, 0, 1], port)).into())),
            _ => address
                .parse()
                .map(Some)
                .map_err(|error| describe(text, &error)),
        }
    }
}

/// The items of a list that is separated by commas or spaces.
pub(crate) fn items(text: &str) -> impl Iterator<Item = &str> {
    let items = text.split(|c: char| c == ',' || c.is_whitespace());
    items.filter(|item| !item.is_empty())
}

/// Removes repetitions, such as an interface that is also listed by its address.
fn distinct<T: PartialEq>(addresses: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut kept = Vec::new();
    for address in addresses {
        if !kept.contains(&address) {
            kept.push(address);
        }
    }
    kept
}

/// Resolves the only address of an HTTP server that cannot be turned off.
pub(crate) fn http_listen_address(text: &str) -> Result<SocketAddr, String> {
    let addresses = HTTP.resolve(text)?;
    match addresses.required[..] {
        [address] if addresses.optional.is_empty() => Ok(address),
        _ => Err(invalid("address", text, "ADDR[:PORT]")),
    }
}

/// The address at which a client command reaches the agent. That is the first one if `text` is a valid value of `http`,
/// and otherwise all of `text`.
pub(crate) fn client_address(text: &str) -> &str {
    match items(text).next() {
        Some(first) if HTTP.parse_all(text).is_ok() => first.trim_end_matches(OPTIONAL),
        _ => text,
    }
}

/// Parses host names without ports, and returns them in lower case.
pub(crate) fn host_names(text: &str) -> Result<Vec<String>, String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    let name = |item: &str| match item.trim().trim_end_matches('.') {
        name if !name.is_empty() && name.chars().all(is_allowed) => Ok(name.to_ascii_lowercase()),
        _ => Err(invalid(
            "host name",
            item,
            "one such as n1.example.net, without a port",
        )),
    };
    text.split(',').map(name).collect()
}

impl AgentConfig {
    /// The gossip listen address. Until it is resolved, a name or network counts as the wildcard.
    #[must_use]
    pub fn bind(&self) -> SocketAddr {
        let port = self.gossip.bind.port().unwrap_or(DEFAULT_GOSSIP_PORT);
        literal(&self.gossip.bind).unwrap_or((Ipv4Addr::UNSPECIFIED, port).into())
    }
}

/// A gossip address that is the same on every host.
fn literal(spec: &AddressSpec) -> Option<SocketAddr> {
    Some((spec.ip()?, spec.port().unwrap_or(DEFAULT_GOSSIP_PORT)).into())
}

pub(crate) fn set_bind(config: &mut AgentConfig, text: &str) -> Result<(), String> {
    config.gossip.bind = text.parse().map_err(|error| describe(text, &error))?;
    Ok(())
}

pub(crate) fn set_advertise(config: &mut AgentConfig, text: &str) -> Result<(), String> {
    let spec: AddressSpec = text.parse().map_err(|error| describe(text, &error))?;
    if spec.port() == Some(0) || literal(&spec).is_some_and(|address| !is_advertisable(address)) {
        return Err(invalid("address", text, "one that other members can reach"));
    }
    config.gossip.advertise = Some(spec);
    Ok(())
}

/// Adds name servers that are separated by commas. Host names other than `localhost` are refused, because resolving
/// them would need a name server.
pub(crate) fn add_recursors(config: &mut AgentConfig, text: &str) -> Result<(), String> {
    for item in text.split(',').map(str::trim) {
        let spec = item.replacen("localhost", "127.0.0.1", 1).parse().ok();
        let address = spec
            .filter(|spec: &AddressSpec| spec.ip().is_some())
            .and_then(|spec| spec.listen_address(NAME_SERVER_PORT).ok())
            .filter(|address| is_advertisable(*address));
        let expected = "an IP address such as 192.0.2.53, optionally with a port";
        let address = address.ok_or_else(|| invalid("name server", item, expected))?;
        if !config.recursors.contains(&address) {
            config.recursors.push(address);
        }
    }
    Ok(())
}

/// Parses one or more join addresses separated by commas or line breaks.
pub(crate) fn join_addresses(text: &str) -> Result<Vec<String>, String> {
    // The text is not quoted, because it may contain the provider's credentials.
    if is_cloud_auto_join(text) {
        return Err(
            "cloud auto-join (provider=...) is not supported; set join_command \
                    (--join-command) to a command that prints the addresses, such as the \
                    provider's CLI"
                .into(),
        );
    }
    let items = text
        .split([',', '\n'])
        .map(str::trim)
        .filter(|item| !item.is_empty());
    let addresses = items.map(join_address).collect::<Result<Vec<_>, _>>()?;
    if addresses.is_empty() {
        return Err(invalid("address", text, "HOST or HOST:PORT"));
    }
    Ok(addresses)
}

/// Whether `text` has the syntax of Consul's go-discover, such as `provider=aws tag_key=role`.
pub(crate) fn is_cloud_auto_join(text: &str) -> bool {
    text.contains("provider=")
}

/// Normalises `HOST[:PORT]`, or an SRV name, which starts with `_` and has no port.
fn join_address(text: &str) -> Result<String, String> {
    let spec: AddressSpec = text.parse().map_err(|error| describe(text, &error))?;
    match spec.port() {
        Some(0) => Err(invalid("address", text, "a port from 1 to 65535")),
        Some(_) if text.starts_with('_') => Err(invalid(
            "SRV name",
            text,
            "no port, because the SRV records supply it",
        )),
        _ if text.contains('/') => Err(invalid("address", text, "one host, not a network")),
        // A wildcard such as `:7480` cannot be dialled, so it is replaced by the loopback address.
        _ if is_wildcard(&spec) => spec
            .authority(DEFAULT_GOSSIP_PORT)
            .map_err(|error| describe(text, &error)),
        _ => Ok(spec.to_string()),
    }
}

/// Whether `spec` means all addresses of this host without naming an IP address, as `*` and `:7480` do.
fn is_wildcard(spec: &AddressSpec) -> bool {
    spec.port().map_or_else(
        || spec.to_string() == "*",
        |port| *spec == AddressSpec::any(port),
    )
}

pub(crate) fn describe(text: &str, error: &AddressError) -> String {
    format!("invalid address {text:?}: {error}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_addresses_are_hosts_or_ips_with_an_optional_port() {
        for good in [
            "n1",
            "n1:7480",
            "a.b-c.net",
            "10.0.0.1",
            "10.0.0.1:1",
            "::1",
            "[::1]:7480",
            "_rumord._tcp.example.org",
        ] {
            assert_eq!(join_address(good).as_deref(), Ok(good));
        }
        for bad in [
            "",
            "n1:0",
            "n1:x",
            "n1:99999",
            "a b",
            "http://n1",
            "[::1]:0",
            "n1,n2",
            "10.0.0.0/8",
            "_rumord._tcp.example.org:7480",
        ] {
            assert!(join_address(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_address_of_another_host_is_valid_until_it_is_resolved() {
        assert_eq!(
            HTTP.literal("255.255.255.0/24"),
            Ok(ListenAddresses::default())
        );
        assert!(HTTP.resolve("255.255.255.0/24").is_err());
    }

    #[test]
    fn a_listener_takes_several_addresses() {
        for (text, expected) in [
            ("127.0.0.1 172.17.0.1", "127.0.0.1:8600,172.17.0.1:8600"),
            (" 53, [::1]:54,", "127.0.0.1:53,[::1]:54"),
            ("127.0.0.1,127.0.0.0/8", "127.0.0.1:8600"),
            ("absent0? 53 absent0:8600?", "127.0.0.1:53,absent0:8600?"),
            ("OFF", "off"),
        ] {
            assert_eq!(DNS.resolve(text).unwrap().to_string(), expected);
        }
        for bad in [
            "",
            ",",
            "off,53",
            "off,53?",
            "?",
            "53??",
            "10.0.5?",
            "53,10.0.5",
            &"53,".repeat(17),
        ] {
            assert!(DNS.literal(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_client_takes_the_first_address_of_a_list_but_keeps_a_path() {
        assert_eq!(client_address("n1:80, 172.17.0.1"), "n1:80");
        assert_eq!(client_address("docker0:80?"), "docker0:80");
        assert_eq!(client_address("http://n1/a,b"), "http://n1/a,b");
    }
}
