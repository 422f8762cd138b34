//! Parses the names of reverse lookups.

use std::net::{IpAddr, Ipv6Addr};

use domain::base::iana::Rtype;

use super::DnsName;

/// The address that a PTR query for a name in `in-addr.arpa` or `ip6.arpa` asks about.
pub(crate) fn address(name: &DnsName, kind: Rtype) -> Option<IpAddr> {
    if kind != Rtype::PTR {
        return None;
    }
    let name = name.to_string().to_ascii_lowercase();
    let labels: Vec<_> = name.rsplit('.').collect();
    match &labels[..] {
        ["arpa", "in-addr", octets @ ..] => octets.join(".").parse().ok().map(IpAddr::V4),
        ["arpa", "ip6", nibbles @ ..] if nibbles.len() == 32 => {
            let bits = nibbles.iter().try_fold(0, |bits: u128, label| {
                Some(bits << 4 | u128::from(label.parse::<char>().ok()?.to_digit(16)?))
            });
            Some(Ipv6Addr::from_bits(bits?).into())
        }
        _ => None,
    }
}
