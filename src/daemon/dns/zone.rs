//! The DNS zone and the names in it.

pub(super) mod cluster_label;
pub(super) mod reverse;

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use domain::base::Name;
use domain::base::name::{Label, ToLabelIter};
use thiserror::Error;

use crate::member::NodeName;

/// A name in wire format.
pub(super) type DnsName = Name<Vec<u8>>;

/// Maximum zone length, including the final dot. Leaves room for the longest `NAME.node`.
const ZONE_BYTES_MAX: usize = 128;
/// Longest label, in bytes.
const LABEL_BYTES_MAX: usize = 63;
/// The subdomain for members.
pub(super) const NODE: &str = "node";
/// The subdomain for services.
pub(super) const SERVICE: &str = "service";
/// The subdomain for the nearest instances of services.
pub(super) const NEARBY: &str = "nearby";
/// The subdomain for addresses.
pub(super) const ADDRESS: &str = "addr";
/// The labels of the SOA's name server and mailbox.
pub(super) const NAME_SERVER: &str = "ns";
const RESPONSIBLE: &str = "hostmaster";

/// The zone that the DNS server is authoritative for, in lower case.
#[derive(Clone, PartialEq, Eq)]
pub struct Zone {
    /// Includes the final dot.
    text: String,
    name: DnsName,
}

/// An error from parsing a [`Zone`].
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ZoneError {
    /// A label is empty, is too long or contains an invalid character.
    #[error(
        "expected a DNS zone such as rumord. or cluster.example.net. (labels have 1-63 letters, \
         digits, - or _ and cannot start or end with -)"
    )]
    Label,
    /// The zone has this many bytes, which leaves too little room for member names.
    #[error("the zone is {0} bytes long; the limit is {ZONE_BYTES_MAX}")]
    TooLong(usize),
}

impl FromStr for Zone {
    type Err = ZoneError;

    fn from_str(text: &str) -> Result<Self, ZoneError> {
        let bare = text.trim_suffix('.').to_ascii_lowercase();
        if !bare.split('.').all(is_label) {
            return Err(ZoneError::Label);
        }
        let text = format!("{bare}.");
        if text.len() > ZONE_BYTES_MAX {
            return Err(ZoneError::TooLong(text.len()));
        }
        let name = Name::vec_from_str(&text).map_err(|_| ZoneError::Label)?;
        Ok(Zone { text, name })
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Zone {
    pub(super) fn apex(&self) -> &DnsName {
        &self.name
    }

    /// Whether this is the zone `name`, given in lower case and without the final dot.
    pub(super) fn is(&self, name: &str) -> bool {
        self.text.strip_suffix('.') == Some(name)
    }

    pub(super) fn contains(&self, name: &DnsName) -> bool {
        name.ends_with(&self.name)
    }

    /// The labels of `name` below the zone, in lower case; `None` for names outside.
    pub(super) fn below(&self, name: &DnsName) -> Option<Vec<Vec<u8>>> {
        if !self.contains(name) {
            return None;
        }
        let lower = |label: &Label| label.as_slice().to_ascii_lowercase();
        let below = name.label_count().checked_sub(self.name.label_count())?;
        Some(name.iter_labels().take(below).map(lower).collect())
    }

    pub(super) fn name_server(&self) -> Option<DnsName> {
        self.child(NAME_SERVER)
    }

    /// The SOA's mailbox name.
    pub(super) fn responsible(&self) -> Option<DnsName> {
        self.child(RESPONSIBLE)
    }

    /// The SRV target for a member: its name if that is a valid host name, otherwise its address.
    pub(super) fn host(&self, member: &NodeName, ip: IpAddr) -> Option<DnsName> {
        self.host_name(member.as_str(), NODE)
            .or_else(|| self.address(ip))
    }

    /// The PTR target for a service, chosen in the same way.
    pub(super) fn service(&self, name: &str, ip: IpAddr) -> Option<DnsName> {
        self.host_name(name, SERVICE).or_else(|| self.address(ip))
    }

    /// `NAME.SUBDOMAIN`, if that is a valid host name.
    pub(super) fn host_name(&self, name: &str, subdomain: &str) -> Option<DnsName> {
        let valid = name.split('.').all(is_host_label);
        valid.then(|| self.child(&format!("{name}.{subdomain}")))?
    }

    /// The name `HEX.addr` of an address.
    pub(super) fn address(&self, ip: IpAddr) -> Option<DnsName> {
        let hex = match ip {
            IpAddr::V4(v4) => format!("{:08x}", v4.to_bits()),
            IpAddr::V6(v6) => format!("{:032x}", v6.to_bits()),
        };
        self.child(&format!("{hex}.{ADDRESS}"))
    }

    /// Inserts `label` before the zone in `name`, which is in the zone. `None` if the result is too long.
    pub(super) fn insert_label(&self, name: &DnsName, label: &str) -> Option<DnsName> {
        let name = name.as_slice();
        let zone = self.name.as_slice();
        let relative = &name[..name.len().checked_sub(zone.len())?];
        let length = [u8::try_from(label.len()).ok()?];
        Name::from_octets([relative, &length, label.as_bytes(), zone].concat()).ok()
    }

    fn child(&self, relative: &str) -> Option<DnsName> {
        Name::vec_from_str(&format!("{relative}.{}", self.text)).ok()
    }
}

/// Replaces the label at `index` in `name`. `None` if the result is too long.
pub(super) fn replace_label(name: &DnsName, index: usize, label: &str) -> Option<DnsName> {
    let mut octets = Vec::new();
    for (at, held) in name.iter_labels().enumerate() {
        let bytes = if at == index {
            label.as_bytes()
        } else {
            held.as_slice()
        };
        octets.push(u8::try_from(bytes.len()).ok()?);
        octets.extend(bytes);
    }
    Name::from_octets(octets).ok()
}

/// A label of a host name (RFC 1123 2.1).
fn is_host_label(label: &str) -> bool {
    is_label(label) && !label.contains('_')
}

fn is_label(label: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    (1..=LABEL_BYTES_MAX).contains(&label.len())
        && label.bytes().all(fits)
        && !label.starts_with('-')
        && !label.ends_with('-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zones_are_names_with_or_without_the_last_dot() {
        for (text, zone) in [
            ("rumord.", "rumord."),
            ("rumord", "rumord."),
            ("Cluster.Example.NET", "cluster.example.net."),
            ("_x.a-b", "_x.a-b."),
        ] {
            assert_eq!(text.parse::<Zone>().expect(text).to_string(), zone);
        }
        for bad in [
            "", ".", "a..b", ".a", "a b", "-a", "a-", "\u{fc}", "a\\.b", "*",
        ] {
            assert_eq!(bad.parse::<Zone>(), Err(ZoneError::Label), "{bad:?}");
        }
        let long = "a".repeat(64);
        assert_eq!(long.parse::<Zone>(), Err(ZoneError::Label));
        let long = ["a".repeat(63), "b".repeat(63), "c".into()].join(".");
        assert_eq!(long.parse::<Zone>(), Err(ZoneError::TooLong(130)));
        let longest = ["a".repeat(63), "b".repeat(63)].join(".");
        assert!(longest.parse::<Zone>().is_ok());
    }

    #[test]
    fn names_are_below_the_zone_in_any_case() {
        let zone: Zone = "a.example".parse().expect("a zone");
        let below = |name: &str| zone.below(&Name::vec_from_str(name).expect("a name"));
        let labels = |text: &str| {
            text.split('.')
                .map(|label| label.as_bytes().to_vec())
                .collect()
        };
        assert_eq!(below("N1.Node.A.EXAMPLE."), Some(labels("n1.node")));
        assert_eq!(below("a.example."), Some(Vec::new()));
        for outside in [
            "example.",
            ".",
            "ba.example.",
            "a.example.net.",
            "b.example.",
        ] {
            assert_eq!(below(outside), None, "{outside}");
        }
    }

    #[test]
    fn invalid_host_names_map_to_address_names() {
        let zone: Zone = "rumord".parse().expect("a zone");
        let host = |name: &str, ip: &str| {
            let name = name.parse().expect("a member's name");
            let ip = ip.parse().expect("an address");
            zone.host(&name, ip).expect("a name").to_string()
        };
        assert_eq!(host("N1", "10.0.0.1"), "N1.node.rumord");
        assert_eq!(host("db.eu-1", "10.0.0.1"), "db.eu-1.node.rumord");
        for odd in ["a_b", "-a", "a-", "a..b", ".a", "a."] {
            assert_eq!(host(odd, "192.0.2.10"), "c000020a.addr.rumord", "{odd}");
        }
        let hex = "20010db8000000000000000000000003.addr.rumord";
        assert_eq!(host("a_b", "2001:db8::3"), hex);
    }

    #[test]
    fn the_longest_name_fits_the_longest_zone() {
        let zone = ["a".repeat(63), "b".repeat(63)].join(".");
        let zone: Zone = zone.parse().expect("a zone");
        let name = "n".repeat(63).parse().expect("a member's name");
        assert!(zone.host(&name, IpAddr::from([10, 0, 0, 1])).is_some());
    }
}
