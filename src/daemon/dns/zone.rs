//! The zone: under which name everything else is.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use domain::base::Name;
use domain::base::name::{Label, ToLabelIter};
use thiserror::Error;

use crate::member::NodeName;

/// A name as it is written in messages.
pub(super) type DnsName = Name<Vec<u8>>;

/// Longest zone, in bytes with its last dot: leaves room for the longest member name, `node` and
/// what stands between.
const ZONE_BYTES_MAX: usize = 128;
/// Longest label, in bytes.
const LABEL_BYTES_MAX: usize = 63;
/// What the names of members end with.
pub(super) const NODE: &str = "node";
/// What the names of services end with.
pub(super) const SERVICE: &str = "service";
/// What the names of addresses end with.
pub(super) const ADDRESS: &str = "addr";
/// The name of the name server, and that of who is responsible.
pub(super) const NAME_SERVER: &str = "ns";
const RESPONSIBLE: &str = "hostmaster";

/// The zone that is answered for, in lower case.
#[derive(Clone, PartialEq, Eq)]
pub struct Zone {
    /// With its last dot.
    text: String,
    name: DnsName,
}

/// Why a text is no zone.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ZoneError {
    /// A label is empty, too long, or has other characters than those of names.
    #[error(
        "expected a DNS zone such as rumord. or cluster.example.net. (labels have 1-63 letters, \
         digits, - or _ and cannot start or end with -)"
    )]
    Label,
    /// It leaves too little room for names below it.
    #[error("the zone is {0} bytes long; the limit is {ZONE_BYTES_MAX}")]
    TooLong(usize),
}

impl FromStr for Zone {
    type Err = ZoneError;

    fn from_str(text: &str) -> Result<Self, ZoneError> {
        let bare = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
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
    /// Its own name.
    pub(super) fn apex(&self) -> &DnsName {
        &self.name
    }

    /// The labels of `name` below the zone, in lower case; `None` for names outside.
    pub(super) fn below(&self, name: &DnsName) -> Option<Vec<Vec<u8>>> {
        if !name.ends_with(&self.name) {
            return None;
        }
        let lower = |label: &Label| label.as_slice().to_ascii_lowercase();
        let below = name.label_count().checked_sub(self.name.label_count())?;
        Some(name.iter_labels().take(below).map(lower).collect())
    }

    /// The name server.
    pub(super) fn name_server(&self) -> Option<DnsName> {
        self.child(NAME_SERVER)
    }

    /// Who is responsible, as a name.
    pub(super) fn responsible(&self) -> Option<DnsName> {
        self.child(RESPONSIBLE)
    }

    /// What SRV records call a member: by its name where that is a host name, else by its address.
    pub(super) fn host(&self, member: &NodeName, ip: IpAddr) -> Option<DnsName> {
        let name = member.as_str();
        if name.split('.').all(is_host_label) {
            return self.child(&format!("{name}.{NODE}"));
        }
        let hex = match ip {
            IpAddr::V4(v4) => format!("{:08x}", v4.to_bits()),
            IpAddr::V6(v6) => format!("{:032x}", v6.to_bits()),
        };
        self.child(&format!("{hex}.{ADDRESS}"))
    }

    fn child(&self, relative: &str) -> Option<DnsName> {
        Name::vec_from_str(&format!("{relative}.{}", self.text)).ok()
    }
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
    fn members_that_are_no_hosts_are_named_by_their_address() {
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
