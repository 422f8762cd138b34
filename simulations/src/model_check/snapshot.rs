//! Snapshots of a node's state, which the invariants compare.
//!
//! Claim precedence is implemented here independently of the core, from the specification.

use std::collections::BTreeMap;

use rumord::member::{
    Generation, Incarnation, NameHash, NodeId, NodeName, Standing, Status, Version,
};
use rumord::protocol::Node;
use rumord::time::Instant;

use crate::engine::invariants::digest;

/// The cluster's name.
pub const CLUSTER: &str = "default";

type Life = (NameHash, Generation, NodeId);

/// The highest counters that each instance has reached itself.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Owners(pub(super) BTreeMap<Life, (Incarnation, Version)>);

impl Owners {
    /// Records a node's own counters.
    pub fn note(&mut self, own: &Own) {
        let reached = self.0.entry(own.life()).or_default();
        reached.0 = reached.0.max(own.standing.incarnation);
        reached.1 = reached.1.max(own.version);
    }

    /// The highest heartbeat of a generation, over all processes that used it.
    pub(super) fn counted(&self, member: NameHash, generation: Generation) -> Version {
        let lives = (member, generation, NodeId(0))..=(member, generation, NodeId(u64::MAX));
        let reached = self.0.range(lives).map(|(_, reached)| reached.1);
        reached.max().unwrap_or_default()
    }

    /// Whether that would change anything.
    #[must_use]
    pub fn lacks(&self, own: &Own) -> bool {
        self.0
            .get(&own.life())
            .is_none_or(|reached| reached.0 < own.standing.incarnation || reached.1 < own.version)
    }
}

/// A node's own record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Own {
    pub(super) member: NameHash,
    pub(super) standing: Standing,
    pub(super) version: Version,
    pub(super) place: String,
    pub(super) metadata: u32,
    pub(super) apart: bool,
}

impl Own {
    pub(super) fn life(&self) -> Life {
        let (generation, node_id) = self.standing.instance();
        (self.member, generation, node_id)
    }
}

/// A snapshot of a node after its last step.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Seen {
    pub(super) standings: Vec<(NameHash, NodeName, Standing)>,
    pub(super) beats: Vec<(NameHash, Generation, NodeId, Version)>,
    pub(super) own: Option<Own>,
    pub(super) fingerprint: u64,
    pub(super) digest: u64,
}

impl Seen {
    /// Takes a snapshot of `node`.
    #[must_use]
    pub fn of(node: &Node, now: Instant) -> Self {
        let standings = node
            .records()
            .map(|it| (it.name.hash(), it.name.clone(), it.standing));
        let mut seen = Seen {
            standings: standings.collect(),
            fingerprint: node.fingerprint(),
            digest: digest(node.records().map(AsRef::as_ref)),
            ..Seen::default()
        };
        let state = node.state();
        for member in node.members(now) {
            let (hash, beat) = (member.name.hash(), member.heartbeat);
            seen.beats
                .push((hash, beat.generation, member.node_id, beat.version));
            if member.local
                && let Some(metadata) = &member.metadata
                && let Some(record) = node.record_of(&member.name)
            {
                seen.own = Some(Own {
                    member: hash,
                    standing: record.standing,
                    version: beat.version,
                    place: metadata.address.to_string(),
                    metadata: metadata.version,
                    apart: state.leaving || state.rival.is_some(),
                });
            }
        }
        seen
    }

    /// The node's own record.
    #[must_use]
    pub fn own(&self) -> Option<&Own> {
        self.own.as_ref()
    }

    pub(super) fn standing(&self, member: NameHash) -> Option<Standing> {
        let mut all = self.standings.iter();
        all.find(|it| it.0 == member).map(|it| it.2)
    }
}

/// A claim's sort key: generation, removal, evictions, node id, left, incarnation, status.
#[must_use]
pub fn rank(claim: &Standing) -> [u64; 7] {
    let status = match claim.status {
        Status::Alive => 0,
        Status::Suspect => 1,
        Status::Dead => 2,
        Status::Left => 3,
    };
    [
        claim.generation.0,
        claim.forgotten.into(),
        claim.strikes.into(),
        claim.node_id.0,
        (claim.status == Status::Left).into(),
        claim.incarnation.0.into(),
        status,
    ]
}
