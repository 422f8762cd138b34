//! The state that members gossip about each other.
//!
//! A [`Record`] changes rarely, and converges to the same value on all nodes. A [`HeartbeatState`] changes every
//! probe period, and each node keeps only the latest that it has heard.

use std::sync::Arc;

use super::{Generation, Metadata, NodeName, StatusClaim, Version};

/// How far a heartbeat version may run ahead of the last one seen in a generation. No real member comes near it, and it
/// leaves most of the counter's range unused.
const VERSION_JUMP_MAX: u64 = 1 << 32;

/// A member's generation and heartbeat counter, as in Cassandra's gossiper.
///
/// Ordered by generation, then version. A heartbeat shows that the process is still running, but
/// never revives a dead member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct HeartbeatState {
    /// The member's generation, which increases with each restart.
    pub generation: Generation,
    /// Grows every probe period and with every change of state.
    pub version: Version,
}

impl HeartbeatState {
    /// Whether `next` is newer than `self`, and not implausibly far ahead. After accepting a huge version, a node
    /// would ignore every real heartbeat as older (scylladb/scylladb#2419).
    #[must_use]
    pub fn accepts(self, next: HeartbeatState) -> bool {
        if next.generation != self.generation {
            return next.generation > self.generation;
        }
        next.version > self.version && next.version.0 - self.version.0 <= VERSION_JUMP_MAX
    }
}

/// The replicated state of one member.
///
/// [`merge`](Record::merge) is commutative, associative and idempotent, so records may arrive in
/// any order and any number of times. It takes the maximum of two independent parts: the
/// [`StatusClaim`], with the name's spelling, and the metadata. Metadata is visible only while it
/// belongs to the process in the claim, so tags from an earlier generation never show.
/// Heartbeats differ between observers and are kept outside the record, which lets it be shared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The member's name.
    pub name: NodeName,
    /// The highest claim about the member's status, by the order of [`StatusClaim`].
    pub claim: StatusClaim,
    /// The newest metadata.
    pub metadata: Option<Arc<Metadata>>,
}

impl Record {
    /// Merges `other`, which must describe the same member, into this record.
    pub fn merge(&mut self, other: &Record) {
        debug_assert_eq!(self.name.hash(), other.name.hash());
        // The winning claim sets the spelling, so a restart can change the name's case. Between equal claims
        // the lower spelling wins, so that every node keeps the same one.
        let claims = other.claim.cmp(&self.claim);
        if claims.then_with(|| self.name.cmp(&other.name)).is_gt() {
            self.name = other.name.clone();
        }
        self.claim = self.claim.max(other.claim);
        if other.metadata > self.metadata {
            self.metadata.clone_from(&other.metadata);
        }
    }

    /// Merges two shared records, reusing `held` if `incoming` adds nothing.
    #[must_use]
    pub fn joined(held: &Arc<Record>, incoming: &Arc<Record>) -> Arc<Record> {
        let mut joined = (**held).clone();
        joined.merge(incoming);
        if joined == **held {
            Arc::clone(held)
        } else {
            Arc::new(joined)
        }
    }

    /// The metadata of the current process. `None` if it is unknown or the member was forgotten.
    #[must_use]
    pub fn current_metadata(&self) -> Option<&Arc<Metadata>> {
        if self.claim.forgotten {
            return None;
        }
        let process = self.claim.process();
        self.metadata
            .as_ref()
            .filter(|metadata| (metadata.generation, metadata.node_id) == process)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{Incarnation, NodeId, SharedTags, Status, WireRange};
    use super::*;

    prop_compose! {
        fn claim()(
            generation in 0..3u64,
            forgotten: bool,
            strikes in 0..2u16,
            node_id in 0..2u64,
            incarnation in 0..3u32,
            status in 0..4usize,
        ) -> StatusClaim {
            StatusClaim {
                generation: Generation(generation),
                forgotten,
                strikes,
                node_id: NodeId(node_id),
                incarnation: Incarnation(incarnation),
                status: Status::ALL[status],
            }
        }
    }

    prop_compose! {
        fn metadata()(
            generation in 0..3u64,
            node_id in 0..2u64,
            version in 0..3u32,
            port in 1..3u16,
        ) -> Arc<Metadata> {
            Arc::new(Metadata {
                generation: Generation(generation),
                node_id: NodeId(node_id),
                version,
                address: ([127, 0, 0, 1], port).into(),
                tags: SharedTags::default(),
                services: Vec::new(),
                wire: WireRange::CURRENT,
        maintenance: None,
            })
        }
    }

    prop_compose! {
        fn record()(
            upper: bool,
            claim in claim(),
            metadata in prop::option::of(metadata()),
        ) -> Record {
            Record {
                name: if upper { "N1" } else { "n1" }.parse().expect("valid"),
                claim,
                metadata,
            }
        }
    }

    fn join(left: &Record, right: &Record) -> Record {
        let mut merged = left.clone();
        merged.merge(right);
        merged
    }

    proptest! {
        /// moby/moby#47728, weaveworks/weave#1554: the outcome depended on the order of delivery.
        #[test]
        fn merge_is_commutative(a in record(), b in record()) {
            prop_assert_eq!(join(&a, &b), join(&b, &a));
        }

        #[test]
        fn merge_is_associative(a in record(), b in record(), c in record()) {
            prop_assert_eq!(join(&join(&a, &b), &c), join(&a, &join(&b, &c)));
        }

        #[test]
        fn merge_is_idempotent_and_never_moves_back(a in record(), b in record()) {
            let merged = join(&a, &b);
            prop_assert_eq!(&join(&merged, &b), &merged);
            prop_assert_eq!(&join(&merged, &a), &merged);
            prop_assert!(merged.claim >= a.claim && merged.claim >= b.claim);
        }
    }

    /// moby/moby#47728, PR#50342: a peer applied a leave, a join and a change out of order, and
    /// then ignored the live member permanently.
    #[test]
    fn a_leave_a_return_and_a_change_come_in_any_order() {
        let said = |version| Metadata {
            generation: Generation(2),
            node_id: NodeId(1),
            version,
            address: "127.0.0.1:1".parse().expect("valid"),
            tags: SharedTags::default(),
            services: Vec::new(),
            maintenance: None,
            wire: WireRange::CURRENT,
        };
        let claimed = |claim, metadata: Option<Metadata>| Record {
            name: "n1".parse().expect("valid"),
            claim,
            metadata: metadata.map(Arc::new),
        };
        let first = StatusClaim::alive(Generation(1), NodeId(1));
        let second = StatusClaim::alive(Generation(2), NodeId(1));
        let claims = [
            claimed(first, None),
            claimed(first.with_status(Status::Left), None),
            claimed(first.with_status(Status::Left).forgotten(), None),
            claimed(second, Some(said(0))),
            claimed(second, Some(said(5))),
        ];
        let newest = claimed(second, Some(said(5)));
        for order in 0..claims.len().pow(5) {
            // Use the number's digits as indexes, to try every order and omission.
            let mut merged = claims[4].clone();
            for place in 0..5u32 {
                merged.merge(&claims[order / claims.len().pow(place) % claims.len()]);
            }
            assert_eq!(merged, newest);
        }
    }

    #[test]
    fn spelling_changes_only_with_a_new_generation() {
        let spelt = |name: &str, generation| Record {
            name: name.parse().expect("valid"),
            claim: StatusClaim::alive(Generation(generation), NodeId(1)),
            metadata: None,
        };
        let mut held = spelt("N1", 1);
        held.merge(&spelt("n1", 2));
        assert_eq!(held.name.as_str(), "n1");
        held.merge(&spelt("N1", 1));
        assert_eq!(held.name.as_str(), "n1");
    }

    /// scylladb/scylladb#3798, weaveworks/mesh#13: values from the old generation survived a
    /// restart.
    #[test]
    fn a_new_generation_hides_old_metadata() {
        let old = Arc::new(Metadata {
            generation: Generation(1),
            node_id: NodeId(1),
            version: 500,
            address: "127.0.0.1:1".parse().expect("valid"),
            tags: SharedTags::from_iter([("b".into(), "1".into())]),
            services: Vec::new(),
            wire: WireRange::CURRENT,
            maintenance: None,
        });
        let mut record = Record {
            name: "n3".parse().expect("valid"),
            claim: StatusClaim::alive(Generation(1), NodeId(1)),
            metadata: Some(old.clone()),
        };
        let reborn = StatusClaim::alive(Generation(2), NodeId(1));
        record.merge(&Record {
            claim: reborn,
            metadata: None,
            ..record.clone()
        });
        assert_eq!(record.current_metadata(), None);
        let new = Arc::new(Metadata {
            generation: Generation(2),
            version: 0,
            tags: SharedTags::default(),
            ..(*old).clone()
        });
        record.merge(&Record {
            metadata: Some(new.clone()),
            ..record.clone()
        });
        assert_eq!(record.current_metadata(), Some(&new));
    }

    /// scylladb/scylladb#2419: a heartbeat at the maximum froze a running node;
    /// scylladb/scylladb#7363: a version that goes backwards is not a sign of life.
    #[test]
    fn implausible_and_stale_heartbeats_are_refused() {
        let beat = |generation, version| HeartbeatState {
            generation: Generation(generation),
            version: Version(version),
        };
        assert!(beat(1, 10).accepts(beat(1, 11)));
        assert!(!beat(1, 10).accepts(beat(1, 10)));
        assert!(!beat(1, 5000).accepts(beat(1, 3)));
        assert!(!beat(1, 10).accepts(beat(1, u64::MAX)));
        assert!(beat(1, 5000).accepts(beat(2, 0)));
    }
}
