//! Key ownership by weighted rendezvous hashing, with replicas spread over zones.
//!
//! Nodes with the same members compute the same owners, on every platform and in every release,
//! without communicating.
//!
//! # Why rendezvous hashing
//!
//! Each member gets a score for each key from a hash of both. The best score owns the key and the
//! next best hold its replicas (Thaler and Ravishankar, *Using Name-Based Mappings to Increase Hit
//! Rates*, IEEE/ACM Transactions on Networking 6(1), 1998). The alternatives have drawbacks:
//!
//! - Consistent hashing (Karger et al., STOC 1997) has O(log N) lookups but uneven arcs. Among 100
//!   members, the fullest holds about 20 % more than the mean with 160 points each, and five times
//!   the mean with one point. With rendezvous hashing it holds 9 % more, at 1,000 keys per member.
//!   Weights are exact, and a departing member's keys spread over all the others.
//! - Bounded loads (Mirrokni, Thorup and Zadimoghaddam, SODA 2018) balance better, but ownership
//!   then depends on the set of keys. Nodes would have to agree on that set, and a membership
//!   change would move keys between unaffected members.
//!
//! The cost is an O(N) lookup: about 20 to 40 ns per member.
//!
//! # Key movement
//!
//! When a member leaves, only its own keys move. A new member takes 1/N of every other member's
//! keys. Likewise, a replica set changes only if that member was or becomes part of it, with or
//! without zones.

use std::cmp::Ordering;
use std::sync::Arc;

use super::{NodeName, keyed_hash};
use crate::util::sorted::SortedSet;

/// The tag that holds a member's zone.
#[doc(hidden)]
pub const ZONE_TAG: &str = "zone";
/// The tag that holds a member's relative share of keys.
#[doc(hidden)]
pub const WEIGHT_TAG: &str = "weight";
/// The weight of a member without a weight tag.
#[doc(hidden)]
pub const WEIGHT_DEFAULT: u32 = 1;
/// The largest weight.
#[doc(hidden)]
pub const WEIGHT_MAX: u32 = 1_000_000;

/// Domain separators for key hashes and scores.
const KEY_DOMAIN: u64 = 17;
const SCORE_DOMAIN: u64 = 18;

/// A member as the ring sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RingMember {
    /// The member's name.
    pub name: NodeName,
    /// The member's zone. Replicas are spread over as many zones as possible. Members without a
    /// zone share an unnamed one.
    pub zone: Option<String>,
    /// The member's relative share of keys, capped at [`WEIGHT_MAX`]. Weight 0 owns no keys.
    pub weight: u32,
}

impl RingMember {
    /// A member of the default weight, in no zone.
    #[must_use]
    pub fn new(name: NodeName) -> Self {
        RingMember {
            name,
            zone: None,
            weight: WEIGHT_DEFAULT,
        }
    }

    /// Sets the zone.
    #[must_use]
    pub fn in_zone(self, zone: impl Into<String>) -> Self {
        RingMember {
            zone: Some(zone.into()),
            ..self
        }
    }

    /// Sets the weight.
    #[must_use]
    pub fn with_weight(self, weight: u32) -> Self {
        RingMember { weight, ..self }
    }
}

/// Parses a weight tag, 0 to [`WEIGHT_MAX`]. Any other value gives the default, so that a typo does
/// not remove a member from the ring.
#[must_use]
#[doc(hidden)]
pub fn weight_of(tag: Option<&str>) -> u32 {
    tag.and_then(|text| text.parse().ok())
        .filter(|&weight| weight <= WEIGHT_MAX)
        .unwrap_or(WEIGHT_DEFAULT)
}

/// An immutable assignment of keys to members, which is cheap to clone. Build a new ring when membership changes.
///
/// ```
/// use rumord::member::ring::{Ring, RingMember};
///
/// let names = ["a1", "a2", "b1", "b2"];
/// let ring = Ring::new(names.map(|name| {
///     let member = RingMember::new(name.parse().expect("a member name"));
///     member.in_zone(&name[..1])
/// }));
/// let owners = ring.owners("user/4711", 2);
/// assert_eq!(ring.owner("user/4711"), Some(owners[0]));
/// assert_ne!(owners[0].as_str()[..1], owners[1].as_str()[..1], "two zones");
/// ```
#[derive(Clone, Debug, Default)]
pub struct Ring {
    /// Sorted by name hash, each once.
    entries: Arc<[Entry]>,
}

impl PartialEq for Ring {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.entries, &other.entries) || self.entries == other.entries
    }
}

#[derive(Clone, PartialEq, Debug)]
struct Entry {
    member: RingMember,
    /// The hash of the member's name.
    hash: [u8; 8],
    /// The zone's position among the sorted zones, which is below the number of members.
    zone: usize,
}

/// A member's score for a key.
#[derive(Clone, Copy, PartialEq, Debug)]
struct Score {
    /// The smallest wins.
    number: f64,
    /// The member's position in `Ring::entries`.
    index: usize,
}

impl Score {
    /// Compares scores, breaking ties by name hash.
    fn order(&self, other: &Score) -> Ordering {
        self.number
            .total_cmp(&other.number)
            .then(self.index.cmp(&other.index))
    }
}

impl Ring {
    /// Builds a ring from `members` in any order. Duplicate names, ignoring case, count once.
    #[must_use]
    pub fn new(members: impl IntoIterator<Item = RingMember>) -> Self {
        let mut members: Vec<RingMember> = members.into_iter().collect();
        members.sort_by_key(|member| member.name.hash());
        members.dedup_by(|a, b| a.name.hash() == b.name.hash());
        let zones: SortedSet<Option<&str>> = members
            .iter()
            .map(|member| member.zone.as_deref())
            .collect();
        let zones: Vec<Option<&str>> = zones.into_iter().collect();
        let zone_numbers: Vec<usize> = members
            .iter()
            .map(|member| zones.partition_point(|zone| *zone < member.zone.as_deref()))
            .collect();
        let entries = members.into_iter().zip(zone_numbers);
        Ring {
            entries: entries
                .map(|(member, zone)| Entry {
                    hash: member.name.hash().to_wire(),
                    member,
                    zone,
                })
                .collect(),
        }
    }

    /// The owner of `key`, or `None` if no member has a positive weight.
    #[must_use]
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<&NodeName> {
        let best = self.scores(key.as_ref()).min_by(Score::order)?;
        Some(&self.entries[best.index].member.name)
    }

    /// Up to `count` members for `key`: the owner, then its replicas. A zone is reused only after
    /// all other zones have been used equally often.
    #[must_use]
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&NodeName> {
        let mut scores: Vec<Score> = self.scores(key.as_ref()).collect();
        scores.sort_unstable_by(Score::order);
        // The best member of each zone is in round 0, the second best in round 1, and so on.
        let mut seen_per_zone = vec![0_usize; self.entries.len()];
        let mut rounds: Vec<(usize, usize)> = Vec::with_capacity(scores.len());
        for score in scores {
            let seen = &mut seen_per_zone[self.entries[score.index].zone];
            rounds.push((*seen, score.index));
            *seen += 1;
        }
        // The sort is stable, so scores decide within a round.
        rounds.sort_by_key(|&(round, _)| round);
        let chosen = rounds.into_iter().take(count);
        chosen
            .map(|(_, index)| &self.entries[index].member.name)
            .collect()
    }

    /// Whether `name` is among the first `count` owners of `key`.
    #[must_use]
    pub fn is_owner(&self, name: &NodeName, key: impl AsRef<[u8]>, count: usize) -> bool {
        let owners = self.owners(key, count);
        owners.iter().any(|owner| owner.hash() == name.hash())
    }

    /// All members, including those of weight 0, in name hash order.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &RingMember> {
        self.entries.iter().map(|entry| &entry.member)
    }

    /// The number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the ring has no members.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The score for `key` of each member with a positive weight.
    fn scores(&self, key: &[u8]) -> impl Iterator<Item = Score> {
        let key = keyed_hash(KEY_DOMAIN, key).to_be_bytes();
        let entries = self.entries.iter().enumerate();
        let weighted = entries.filter(|(_, entry)| entry.member.weight > 0);
        weighted.map(move |(index, entry)| Score {
            number: score(key, entry.hash, entry.member.weight),
            index,
        })
    }
}

/// An exponential variate of the rate `weight`: the chance to be the smallest of several is
/// proportional to the weight (Schindelhauer and Schomaker, *Weighted Distributed Hash Tables*,
/// SPAA 2005). It uses `libm`, whose logarithm is the same on every machine, unlike the standard library's.
fn score(key: [u8; 8], member: [u8; 8], weight: u32) -> f64 {
    let mut both = [0; 16];
    both[..8].copy_from_slice(&key);
    both[8..].copy_from_slice(&member);
    // The top 52 bits of the hash become a uniform value between 0 and 1. Half a step is added, so that it is never 0
    // and the logarithm is finite.
    let share = ((keyed_hash(SCORE_DOMAIN, &both) >> 12) as f64 + 0.5) / (1_u64 << 52) as f64;
    -libm::log(share) / f64::from(weight.min(WEIGHT_MAX))
}

#[cfg(test)]
mod tests;
