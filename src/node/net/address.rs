//! The syntax shared by all address settings.

pub(crate) mod interfaces;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, ToSocketAddrs};
use std::str::FromStr;

use ipnet::IpNet;

use self::interfaces::Interface;
use crate::node::error::AddressError;
use crate::system::host::interface_index;

/// The gossip port of an address that has no port.
pub const DEFAULT_GOSSIP_PORT: u16 = 7480;

/// Maximum length of a DNS name, with its final dot.
const NAME_BYTES_MAX: usize = 254;

/// An address as an operator writes it. The port is optional in every form.
///
/// | Form | Examples |
/// |---|---|
/// | IP address | `10.0.0.5`, `[10.0.0.5]:7480`, `fd00::5`, `[fd00::5]:7480`, `fe80::5%eth0` |
/// | Interface or host name | `eth1`, `localhost:7600` |
/// | This host's address in a network | `192.168.7.0/24`, `[fd00::/64]:7480` |
/// | Any address | `:7480`, `*:7480`, `7480` |
///
/// Parsing checks only the syntax. Names and networks are resolved when the address is used.
///
/// ```
/// use rumord::node::AddressSpec;
///
/// let address: AddressSpec = "fd00::5".parse()?;
/// assert_eq!(address.authority(7480)?, "[fd00::5]:7480");
/// # Ok::<(), rumord::node::AddressError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AddressSpec {
    pub(in crate::node) host: Host,
    port: Option<u16>,
}

/// The part of an address before the port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::node) enum Host {
    Any,
    Ip(IpAddr),
    /// An IPv6 address with a zone: an interface name or index.
    Scoped(Ipv6Addr, String),
    Network(IpNet),
    /// An interface or host name.
    Name(String),
}

impl AddressSpec {
    /// Any address of this host, at `port`. For gossip this means both IPv4 and IPv6.
    #[must_use]
    pub fn any(port: u16) -> Self {
        AddressSpec {
            host: Host::Any,
            port: Some(port),
        }
    }

    /// The address of the interface `name`.
    pub(super) fn interface(name: String) -> Self {
        AddressSpec {
            host: Host::Name(name),
            port: None,
        }
    }

    /// The port, if one was given.
    #[must_use]
    pub fn port(&self) -> Option<u16> {
        self.port
    }

    /// The IP address, if one was given literally.
    #[must_use]
    pub fn ip(&self) -> Option<IpAddr> {
        match self.host {
            Host::Ip(ip) => Some(ip),
            Host::Scoped(ip, _) => Some(ip.into()),
            Host::Any | Host::Network(..) | Host::Name(_) => None,
        }
    }

    /// Resolves the address for a listening socket, preferring IPv4. An interface name takes
    /// precedence over a host name. Blocks while it looks up a host name.
    ///
    /// # Errors
    /// No interface or host has the name, or this host has no address in the network.
    #[doc(hidden)]
    pub fn listen_address(&self, default_port: u16) -> Result<SocketAddr, AddressError> {
        self.resolve(default_port, |_| true)
    }

    /// The `host:port` that a client connects to. A wildcard becomes the loopback address, and an
    /// interface or network becomes its local address. A host name is not looked up.
    ///
    /// # Errors
    /// The interface or network has no address on this host.
    pub fn authority(&self, default_port: u16) -> Result<String, AddressError> {
        if let Host::Name(name) = &self.host
            && !self.selects_interface()
        {
            return Ok(format!("{name}:{}", self.port.unwrap_or(default_port)));
        }
        let mut address = self.listen_address(default_port)?;
        match address.ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
            _ => {}
        }
        Ok(address.to_string())
    }

    /// The same host with another port.
    pub(crate) fn with_port(&self, port: u16) -> Self {
        AddressSpec {
            host: self.host.clone(),
            port: Some(port),
        }
    }

    /// Resolves the address without DNS: a name is always taken for an interface. Returns `None` if the address has
    /// no port or does not resolve.
    pub(crate) fn local_address(&self) -> Option<SocketAddr> {
        match self.host {
            Host::Name(_) | Host::Network(_) => {
                Some((self.interface_address(|_| true)?, self.port?).into())
            }
            _ => self.listen_address(self.port?).ok(),
        }
    }

    /// Whether this is a network or the name of an existing interface.
    pub(super) fn selects_interface(&self) -> bool {
        match &self.host {
            Host::Network(..) => true,
            Host::Name(name) => interface_index(name).is_some(),
            Host::Any | Host::Ip(_) | Host::Scoped(..) => false,
        }
    }

    /// Resolves the address. Where there is a choice, only `usable` addresses are considered.
    pub(super) fn resolve(
        &self,
        default_port: u16,
        usable: impl Fn(IpAddr) -> bool,
    ) -> Result<SocketAddr, AddressError> {
        let port = self.port.unwrap_or(default_port);
        let ip = match &self.host {
            Host::Any => Ipv4Addr::UNSPECIFIED.into(),
            Host::Ip(ip) => *ip,
            Host::Scoped(ip, zone) => {
                let index = zone.parse().ok().or_else(|| interface_index(zone));
                let index =
                    index.ok_or_else(|| no_match(&format!("there is no interface {zone}")))?;
                return Ok(SocketAddrV6::new(*ip, port, 0, index).into());
            }
            Host::Name(name) if !self.selects_interface() => look_up(name, usable)?,
            Host::Name(_) | Host::Network(..) => {
                self.interface_address(usable).ok_or_else(|| {
                    no_match(&format!("no usable local address matches {}", self.host))
                })?
            }
        };
        Ok(SocketAddr::new(ip, port))
    }

    /// The best `usable` address of this interface, or of this host in this network.
    pub(super) fn interface_address(&self, usable: impl Fn(IpAddr) -> bool) -> Option<IpAddr> {
        let mut matching = interfaces::list().ok()?;
        matching.retain(|interface| usable(interface.ip) && self.host.matches(interface));
        match self.host {
            // An address copied from `ip address` with its prefix length means that very address.
            Host::Network(network) if matching.iter().any(|local| local.ip == network.addr()) => {
                Some(network.addr())
            }
            _ => interfaces::best(&matching),
        }
    }
}

/// The best `usable` address of the host `name`. Loopback comes last, because a host's own name often resolves to
/// it.
fn look_up(name: &str, usable: impl Fn(IpAddr) -> bool) -> Result<IpAddr, AddressError> {
    let found = (name, 0).to_socket_addrs().map_err(|error| {
        no_match(&format!(
            "{name} is neither an interface nor a known host name ({error})"
        ))
    })?;
    let found = found.map(|address| address.ip()).filter(|ip| usable(*ip));
    let best = found.min_by_key(|ip| (ip.is_loopback(), ip.is_ipv6()));
    best.ok_or_else(|| {
        no_match(&format!(
            "{name} has no address in the IP family of the socket"
        ))
    })
}

/// An error that lists some of the addresses the operator can choose from.
fn no_match(cause: &str) -> AddressError {
    let interfaces = interfaces::list().unwrap_or_default();
    let describe = |Interface { name, ip, .. }| format!("{ip} ({name})");
    let choices: Vec<_> = interfaces.into_iter().take(8).map(describe).collect();
    AddressError(format!(
        "{cause}; use an address of this host: {}",
        choices.join(", ")
    ))
}

impl Host {
    fn parse(text: &str) -> Result<Self, &'static str> {
        if matches!(text, "" | "*") {
            return Ok(Host::Any);
        }
        if let Ok(ip) = text.parse::<IpAddr>() {
            return Ok(Host::Ip(ip.to_canonical()));
        }
        if text.contains('/') {
            let expected = "expected a network such as 192.168.7.0/24 or fd00::/64";
            return text.parse().map(Host::Network).map_err(|_| expected);
        }
        if text.contains(':') {
            let scoped = text.split_once('%').filter(|(_, zone)| is_name(zone));
            return scoped
                .and_then(|(ip, zone)| Some(Host::Scoped(ip.parse().ok()?, zone.into())))
                .ok_or("expected an IPv6 address such as fd00::5, or [fd00::5]:7480 with a port");
        }
        // The system resolver would read 10.0.5 as 10.0.0.5, and 010.0.0.5 as octal.
        if text
            .bytes()
            .all(|byte| byte.is_ascii_digit() || byte == b'.')
        {
            return Err("expected an IPv4 address of four numbers from 0 to 255, such as 10.0.0.5");
        }
        if !is_name(text) {
            return Err("expected an IP address, host name or interface, such as 10.0.0.5:7480");
        }
        Ok(Host::Name(text.into()))
    }

    fn matches(&self, interface: &Interface) -> bool {
        match self {
            Host::Name(name) => *name == interface.name,
            Host::Network(network) => network.contains(&interface.ip.to_canonical()),
            _ => false,
        }
    }
}

fn is_name(text: &str) -> bool {
    let allowed = |c: char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_');
    (1..=NAME_BYTES_MAX).contains(&text.len()) && text.chars().all(allowed)
}

fn split_port(text: &str) -> Result<(&str, Option<&str>), &'static str> {
    if text.is_empty() {
        return Err("the address is empty; expected one such as 10.0.0.5:7480");
    }
    if text.contains("://") {
        return Err("expected HOST:PORT, not a URL; remove the scheme");
    }
    // A bare number is a port, and the empty host means any address.
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(("", Some(text)));
    }
    if let Some(rest) = text.strip_prefix('[') {
        let with_port = rest.split_once("]:").map(|(host, port)| (host, Some(port)));
        return with_port
            .or_else(|| Some((rest.strip_suffix(']')?, None)))
            .filter(|(host, _)| !host.is_empty())
            .ok_or("expected [ADDRESS] or [ADDRESS]:PORT");
    }
    let host_and_port = match text.rsplit_once(':') {
        // The last group of a bare IPv6 address is not a port. After a prefix length or a zone, the address has
        // ended, so a colon there does start a port.
        Some((host, port)) if !host.contains(':') || host.contains(['/', '%']) => {
            (host, Some(port))
        }
        _ => (text, None),
    };
    Ok(host_and_port)
}

impl FromStr for AddressSpec {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let invalid = |cause: &str| AddressError(cause.into());
        let (host, port) = split_port(text.trim()).map_err(invalid)?;
        let port = port.map(str::parse).transpose();
        Ok(AddressSpec {
            host: Host::parse(host).map_err(invalid)?,
            port: port.map_err(|_| invalid("the port must be a number from 0 to 65535"))?,
        })
    }
}

impl From<SocketAddr> for AddressSpec {
    fn from(address: SocketAddr) -> Self {
        let host = match address {
            SocketAddr::V6(v6) if v6.scope_id() != 0 => {
                Host::Scoped(*v6.ip(), v6.scope_id().to_string())
            }
            _ => Host::Ip(address.ip()),
        };
        AddressSpec {
            host,
            port: Some(address.port()),
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Host::Any => f.write_str("*"),
            Host::Ip(ip) => write!(f, "{ip}"),
            Host::Scoped(ip, zone) => write!(f, "{ip}%{zone}"),
            Host::Network(network) => network.fmt(f),
            Host::Name(name) => f.write_str(name),
        }
    }
}

impl fmt::Display for AddressSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = self.host.to_string();
        match self.port {
            None => f.write_str(&host),
            Some(port) if self.host == Host::Any => write!(f, ":{port}"),
            Some(port) if host.contains(':') => write!(f, "[{host}]:{port}"),
            Some(port) => write!(f, "{host}:{port}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(text: &str) -> AddressSpec {
        text.parse()
            .unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    #[test]
    fn every_usual_spelling_resolves_and_survives_display() {
        for (text, expected) in [
            ("10.9.0.5", "10.9.0.5:7480"),
            (" 10.9.0.5:99\n", "10.9.0.5:99"),
            ("[10.9.0.5]:99", "10.9.0.5:99"),
            ("::ffff:10.9.0.5", "10.9.0.5:7480"),
            ("0.0.0.0", "0.0.0.0:7480"),
            (":99", "0.0.0.0:99"),
            ("*:99", "0.0.0.0:99"),
            ("*", "0.0.0.0:7480"),
            ("99", "0.0.0.0:99"),
            ("::", "[::]:7480"),
            ("fd00::5:99", "[fd00::5:99]:7480"),
            ("[fd00::5]", "[fd00::5]:7480"),
            ("[FD00::5]:99", "[fd00::5]:99"),
            ("fe80::5%3", "[fe80::5%3]:7480"),
            ("[fe80::5%3]:99", "[fe80::5%3]:99"),
            ("localhost:7600", "127.0.0.1:7600"),
            ("127.0.0.0/8", "127.0.0.1:7480"),
            ("127.0.0.1/32:99", "127.0.0.1:99"),
        ] {
            let address = spec(text).listen_address(7480).expect(text);
            assert_eq!(address.to_string(), expected, "{text}");
            assert_eq!(spec(&spec(text).to_string()), spec(text));
        }
        assert_eq!(spec("fd00::/64:99"), spec("[fd00::/64]:99"));
    }

    #[test]
    fn an_interface_name_resolves_to_its_address() {
        let interfaces = interfaces::list().expect("interfaces");
        let loopback = interfaces
            .iter()
            .find(|interface| interface.ip.is_loopback());
        let name = &loopback.expect("a loopback interface").name;
        let ip = spec(name).listen_address(1).expect("resolves").ip();
        assert!(
            interfaces
                .iter()
                .any(|interface| (&interface.name, interface.ip) == (name, ip))
        );
        let scoped = spec(&format!("fe80::1%{name}")).listen_address(1);
        std::assert_matches!(scoped, Ok(SocketAddr::V6(v6)) if v6.scope_id() != 0);
    }

    #[test]
    fn a_client_connects_to_loopback_for_a_wildcard_and_keeps_host_names() {
        for (text, expected) in [
            (":99", "127.0.0.1:99"),
            ("0.0.0.0", "127.0.0.1:7481"),
            ("::", "[::1]:7481"),
            ("n1.example", "n1.example:7481"),
        ] {
            assert_eq!(spec(text).authority(7481).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn errors_name_the_cause() {
        for (text, cause) in [
            ("", "empty"),
            ("10.0.0.5:", "port"),
            ("10.0.0.5:65536", "port"),
            ("10.0.5", "four numbers"),
            ("10.0.0.256:1", "four numbers"),
            ("10.0.0.0/33", "network"),
            ("[fd00::5", "[ADDRESS]"),
            ("[]:7480", "[ADDRESS]"),
            ("fd00::5:17480", "[fd00::5]:7480"),
            ("udp://n1:7480", "scheme"),
            ("$(POD_IP)", "host name"),
            (&"a".repeat(255), "host name"),
        ] {
            let error = text.parse::<AddressSpec>().expect_err(text).to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
        let error = spec("255.255.255.0/24")
            .listen_address(1)
            .expect_err("not local");
        assert!(error.to_string().contains("127.0.0.1"), "{error}");
    }
}
