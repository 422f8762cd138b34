//! IP networks in CIDR notation.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// An address and a prefix length. The address keeps its host bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Network {
    pub(super) ip: IpAddr,
    pub(super) prefix: u32,
}

impl Network {
    /// Whether `ip` is in this network. An IPv4-mapped IPv6 address counts as IPv4.
    pub(crate) fn contains(&self, ip: IpAddr) -> bool {
        let equal_bits = match (self.ip, ip.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(ip)) => (own.to_bits() ^ ip.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(ip)) => (own.to_bits() ^ ip.to_bits()).leading_zeros(),
            _ => return false,
        };
        equal_bits >= self.prefix
    }

    /// The number of leading bits that its addresses share.
    #[cfg(feature = "daemon")]
    pub(crate) fn prefix(&self) -> u32 {
        self.prefix
    }

    /// Its address, if the prefix leaves room for no other.
    pub(crate) fn only_address(&self) -> Option<IpAddr> {
        let bits = if self.ip.is_ipv4() { 32 } else { 128 };
        (self.prefix == bits).then_some(self.ip)
    }

    /// Whether all addresses of `other` are in this network.
    #[cfg(feature = "daemon")]
    pub(crate) fn includes(&self, other: &Network) -> bool {
        self.prefix <= other.prefix && self.contains(other.ip)
    }
}

impl FromStr for Network {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.split_once('/');
        match parts.map(|(ip, prefix)| (ip.parse(), prefix.parse())) {
            Some(
                (Ok(ip @ IpAddr::V4(_)), Ok(prefix @ 0..=32))
                | (Ok(ip @ IpAddr::V6(_)), Ok(prefix @ 0..=128)),
            ) => Ok(Network { ip, prefix }),
            _ => Err("expected a network such as 192.168.7.0/24 or fd00::/64"),
        }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.ip, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_contains_the_addresses_with_its_prefix() {
        for (network, ip, expected) in [
            ("172.17.0.1/16", "172.17.255.9", true),
            ("172.17.0.1/16", "172.16.255.9", false),
            ("172.17.0.0/16", "::ffff:172.17.0.2", true),
            ("0.0.0.0/0", "fd00::1", false),
            ("::/0", "::ffff:172.17.0.2", false),
            ("fd00::1/128", "fd00::1", true),
            ("fd00::1/128", "fd00::", false),
        ] {
            let contained = network
                .parse::<Network>()
                .unwrap()
                .contains(ip.parse().unwrap());
            assert_eq!(contained, expected, "{ip} in {network}");
        }
    }
}
