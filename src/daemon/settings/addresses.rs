//! The address settings, which all use the syntax of [`AddressSpec`].

use std::net::{Ipv4Addr, SocketAddr};

use super::sources::RawSettings;
use super::values::invalid;
use super::{AgentConfig, SettingsError};
use crate::member::is_advertisable;
use crate::node::{AddressError, AddressSpec, DEFAULT_GOSSIP_PORT};
use crate::value::normalize_word;

/// Default port of the HTTP API.
pub(crate) const DEFAULT_HTTP_PORT: u16 = 7481;

/// A server that can be turned off.
pub(super) struct Listener {
    key: &'static str,
    default_port: u16,
    /// URL schemes to accept. Client commands read a URL from `RUMORD_HTTP` too.
    schemes: &'static [&'static str],
}

pub(super) const HTTP: Listener = Listener {
    key: "http",
    default_port: DEFAULT_HTTP_PORT,
    schemes: &["http", "https"],
};
pub(super) const DNS: Listener = Listener {
    key: "dns",
    default_port: 8600,
    schemes: &[],
};

impl Listener {
    /// Validates `text`, and returns the address if it is the same on every host. Other addresses
    /// are left to [`resolve_listeners`], so that checking a file makes no lookups.
    pub(super) fn literal(&self, text: &str) -> Result<Option<SocketAddr>, String> {
        let spec = self
            .parse(text)?
            .filter(|spec| spec.ip().is_some() || is_wildcard(spec));
        Ok(spec.and_then(|spec| spec.listen_address(self.default_port).ok()))
    }

    fn resolve(&self, text: &str) -> Result<Option<SocketAddr>, String> {
        let address = self
            .parse(text)?
            .map(|spec| spec.listen_address(self.default_port));
        address.transpose().map_err(|error| describe(text, &error))
    }

    fn parse(&self, text: &str) -> Result<Option<AddressSpec>, String> {
        let address = match text.trim().split_once("://") {
            Some((scheme, rest)) if self.schemes.contains(&scheme.to_lowercase().as_str()) => {
                rest.trim_end_matches('/')
            }
            _ => text.trim(),
        };
        let port = address.strip_prefix("localhost:").unwrap_or(address);
        match (normalize_word(address).as_str(), port.parse()) {
            ("off", _) => Ok(None),
            ("on", _) => Err(invalid("address", text, "ADDR[:PORT] or off")),
            // Changing only the port must not expose the server to the network.
            (_, Ok(port)) => Ok(Some(SocketAddr::from(([127, 0, 0, 1], port)).into())),
            _ => address
                .parse()
                .map(Some)
                .map_err(|error| describe(text, &error)),
        }
    }
}

/// Resolves the address of an HTTP server that cannot be turned off.
pub(crate) fn http_listen_address(text: &str) -> Result<SocketAddr, String> {
    HTTP.resolve(text)?
        .ok_or_else(|| invalid("address", text, "ADDR[:PORT]"))
}

/// Resolves the interface names, host names and networks in `http` and `dns`.
pub(super) fn resolve_listeners(
    settings: &mut AgentConfig,
    raw: &RawSettings,
) -> Result<(), SettingsError> {
    for (listener, address) in [(HTTP, &mut settings.http), (DNS, &mut settings.dns)] {
        if let Some(value) = raw.last(listener.key) {
            let resolved = listener.resolve(&value.text);
            *address =
                resolved.map_err(|problem| SettingsError::unresolved(&value.place, &problem))?;
        }
    }
    Ok(())
}

impl AgentConfig {
    /// The gossip listen address. Until it is resolved, a name or network counts as the wildcard.
    pub(super) fn bind(&self) -> SocketAddr {
        let port = self.gossip.bind.port().unwrap_or(DEFAULT_GOSSIP_PORT);
        literal(&self.gossip.bind).unwrap_or((Ipv4Addr::UNSPECIFIED, port).into())
    }
}

/// A gossip address that is the same on every host.
pub(super) fn literal(spec: &AddressSpec) -> Option<SocketAddr> {
    Some((spec.ip()?, spec.port().unwrap_or(DEFAULT_GOSSIP_PORT)).into())
}

pub(super) fn set_bind(config: &mut AgentConfig, text: &str) -> Result<(), String> {
    config.gossip.bind = text.parse().map_err(|error| describe(text, &error))?;
    Ok(())
}

pub(super) fn set_advertise(config: &mut AgentConfig, text: &str) -> Result<(), String> {
    let spec: AddressSpec = text.parse().map_err(|error| describe(text, &error))?;
    if spec.port() == Some(0) || literal(&spec).is_some_and(|address| !is_advertisable(address)) {
        return Err(invalid("address", text, "one that other members can reach"));
    }
    config.gossip.advertise = Some(spec);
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
pub(super) fn is_cloud_auto_join(text: &str) -> bool {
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
        _ if is_wildcard(&spec) => spec
            .authority(DEFAULT_GOSSIP_PORT)
            .map_err(|error| describe(text, &error)),
        _ => Ok(spec.to_string()),
    }
}

fn is_wildcard(spec: &AddressSpec) -> bool {
    spec.port().map_or_else(
        || spec.to_string() == "*",
        |port| *spec == AddressSpec::any(port),
    )
}

pub(super) fn describe(text: &str, error: &AddressError) -> String {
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
        assert_eq!(HTTP.literal("255.255.255.0/24"), Ok(None));
        assert!(HTTP.resolve("255.255.255.0/24").is_err());
    }
}
