//! The rule by which every lookup avoids the members that have marked their link as faulty.
//!
//! A marked instance still works, only badly. A lookup therefore avoids it only if others can take its place:
//! at least as many unmarked instances must have the same tags, meta and kind of address. Clients may choose
//! by any of these, as between shards. The rule applies within the best [tier](super::tier), and before a
//! lookup is narrowed to nearby instances.
//!
//! A marked node ignores all marks, because every remote instance is behind its own bad link.
//!
//! A nearby lookup turns to another zone if that is necessary to avoid a marked instance.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// An instance that a lookup would offer if no link were faulty.
pub(crate) trait Contender {
    /// Whether its member is marked, and the member that asks is not.
    fn is_marked(&self) -> bool;

    /// Whether every client would use it. Some drop an instance with a warning, or with the weight 0.
    fn can_replace(&self) -> bool;

    fn tags(&self) -> BTreeSet<&str>;

    /// The keys and values in turn, ordered by key.
    fn meta(&self) -> Vec<&str>;

    /// `None` for a host name.
    fn ip(&self) -> Option<IpAddr>;
}

/// A client may reach only one kind of address, and a DNS query asks for only one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum AddressKind {
    Name,
    Loopback,
    Ipv4,
    Ipv6,
}

/// Equal for the instances that can replace each other.
fn group(contender: &impl Contender) -> (BTreeSet<&str>, Vec<&str>, AddressKind) {
    let kind = match contender.ip().map(|ip| ip.to_canonical()) {
        None => AddressKind::Name,
        Some(ip) if ip.is_loopback() => AddressKind::Loopback,
        Some(IpAddr::V4(_)) => AddressKind::Ipv4,
        Some(IpAddr::V6(_)) => AddressKind::Ipv6,
    };
    (contender.tags(), contender.meta(), kind)
}

/// Removes the marked `contenders` that the others can replace, and returns them.
pub(crate) fn avoid_faulty_links<T: Contender>(contenders: &mut Vec<T>) -> Vec<T> {
    if !contenders.iter().any(T::is_marked) {
        return Vec::new();
    }

    // For each group, the unmarked instances less the marked ones.
    let mut surplus = BTreeMap::<_, isize>::new();
    for one in contenders.iter() {
        *surplus.entry(group(one)).or_default() += match one.is_marked() {
            true => -1,
            false => one.can_replace().into(),
        };
    }

    let is_replaced = |one: &T| one.is_marked() && surplus[&group(one)] >= 0;
    let mut verdicts = Vec::from_iter(contenders.iter().map(is_replaced)).into_iter();
    let avoided = contenders.extract_if(.., |_| verdicts.next() == Some(true));
    avoided.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A comma-separated list of tags, after `!` for a mark or `0` for the weight, and before any `@ADDRESS`
    /// or `#META`.
    impl Contender for &str {
        fn is_marked(&self) -> bool {
            self.starts_with('!')
        }

        fn can_replace(&self) -> bool {
            !self.starts_with('0')
        }

        fn tags(&self) -> BTreeSet<&str> {
            let tags = self.split(['@', '#']).next().unwrap();
            tags.trim_start_matches(['!', '0']).split(',').collect()
        }

        fn meta(&self) -> Vec<&str> {
            self.split('#').skip(1).collect()
        }

        fn ip(&self) -> Option<IpAddr> {
            self.split_once('@')?.1.parse().ok()
        }
    }

    #[test]
    fn a_marked_instance_is_avoided_only_if_others_can_replace_it() {
        for (all, expected) in [
            ("a !a", "a"),
            ("!a", "!a"),
            ("!a a !a", "!a a !a"),
            ("!a a !a a", "a a"),
            ("!primary replica replica", "!primary replica replica"),
            ("!primary !replica replica", "!primary replica"),
            ("!a,b b,a", "b,a"),
            ("!a,b a", "!a,b a"),
            ("!a 0a", "!a 0a"),
            ("!a#shard#1 a#shard#1", "a#shard#1"),
            ("!a#shard#1 a#shard#2", "!a#shard#1 a#shard#2"),
            ("!a@10.0.0.1 a@10.0.0.2", "a@10.0.0.2"),
            ("!a@10.0.0.1 a@fd00::2", "!a@10.0.0.1 a@fd00::2"),
            ("!a@10.0.0.1 a@127.0.0.1", "!a@10.0.0.1 a@127.0.0.1"),
        ] {
            let mut contenders = Vec::from_iter(all.split(' '));
            let count = contenders.len();
            let avoided = avoid_faulty_links(&mut contenders);
            assert_eq!(contenders.join(" "), expected);
            assert_eq!(contenders.len() + avoided.len(), count);
        }
    }
}
