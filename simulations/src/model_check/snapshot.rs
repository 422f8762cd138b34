//! Snapshots of a node's state, which the invariants compare.
//!
//! A claim is a [`StatusClaim`]: what a record says about a member's status, generation and
//! incarnation. Its owner is the member that it is about.
//!
//! [`rank`] implements the precedence of claims from the specification, independently of the
//! protocol code that it checks.

use std::collections::BTreeMap;
use std::fmt;

use rumord::internals::member::{
    Generation, Incarnation, NameHash, NodeId, NodeName, Status, StatusClaim, Version,
};
use rumord::internals::protocol::Node;
use rumord::time::Instant;

use crate::engine::invariants::digest;

/// The cluster's name.
pub const CLUSTER: &str = "default";

/// Identifies one process of a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(super) struct Instance {
    pub(super) member: NameHash,
    pub(super) generation: Generation,
    node_id: NodeId,
}

impl Instance {
    /// The process of `member` that `claim` is about.
    pub(super) fn of(member: NameHash, claim: &StatusClaim) -> Self {
        let (generation, node_id) = claim.process();
        Instance {
            member,
            generation,
            node_id,
        }
    }
}

/// The highest incarnation and heartbeat that each instance has reached itself. No other node may
/// store higher ones for it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct OwnerVersions(BTreeMap<Instance, (Incarnation, Version)>);

impl OwnerVersions {
    /// Records a node's own counters.
    pub fn note(&mut self, own: &Own) {
        let (incarnation, heartbeat) = self.0.entry(own.process()).or_default();
        *incarnation = own.claim.incarnation.max(*incarnation);
        *heartbeat = own.version.max(*heartbeat);
    }

    /// Whether [`note`](Self::note) would change anything.
    #[must_use]
    pub fn lacks(&self, own: &Own) -> bool {
        self.reached(own.process())
            .is_none_or(|(incarnation, heartbeat)| {
                incarnation < own.claim.incarnation || heartbeat < own.version
            })
    }

    /// The counters of `instance`; `None` if it never ran.
    pub(super) fn reached(&self, instance: Instance) -> Option<(Incarnation, Version)> {
        self.0.get(&instance).copied()
    }

    /// The highest heartbeat of a generation, over all processes that used it.
    pub(super) fn highest_heartbeat(&self, member: NameHash, generation: Generation) -> Version {
        let instance = |node_id| Instance {
            member,
            generation,
            node_id,
        };
        self.0
            .range(instance(NodeId(0))..=instance(NodeId(u64::MAX)))
            .map(|(_, &(_, heartbeat))| heartbeat)
            .max()
            .unwrap_or_default()
    }
}

/// A node's own record.
// Violations print the field names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Own {
    pub(super) member: NameHash,
    pub(super) claim: StatusClaim,
    /// The heartbeat counter.
    pub(super) version: Version,
    /// The gossip address.
    pub(super) place: String,
    /// The version of the metadata.
    pub(super) metadata: u32,
    /// Whether the node is leaving, or knows of another process with its name.
    pub(super) apart: bool,
}

impl Own {
    pub(super) fn process(&self) -> Instance {
        Instance::of(self.member, &self.claim)
    }
}

/// The claim that a node stores about one member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct StoredClaim {
    pub(super) member: NameHash,
    pub(super) name: NodeName,
    pub(super) claim: StatusClaim,
}

/// The heartbeat that a node stores for one member.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct StoredHeartbeat {
    pub(super) instance: Instance,
    pub(super) version: Version,
}

/// Violations print a heartbeat as a flat tuple.
impl fmt::Debug for StoredHeartbeat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Instance {
            member,
            generation,
            node_id,
        } = self.instance;
        (member, generation, node_id, self.version).fmt(f)
    }
}

/// A snapshot of a node after its last step.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeSnapshot {
    pub(super) claims: Vec<StoredClaim>,
    pub(super) heartbeats: Vec<StoredHeartbeat>,
    pub(super) own: Option<Own>,
    /// The core's hash of its member table.
    pub(super) fingerprint: u64,
    /// The simulator's hash of the same table, against which the fingerprint is checked.
    pub(super) digest: u64,
}

impl NodeSnapshot {
    /// Takes a snapshot of `node`.
    #[must_use]
    pub fn of(node: &Node, now: Instant) -> Self {
        let claims = node.records().map(|record| StoredClaim {
            member: record.name.hash(),
            name: record.name.clone(),
            claim: record.claim,
        });
        let mut snapshot = NodeSnapshot {
            claims: claims.collect(),
            fingerprint: node.fingerprint(),
            digest: digest(node.records().map(AsRef::as_ref)),
            ..NodeSnapshot::default()
        };

        let state = node.state();
        for member in node.members(now) {
            let instance = Instance {
                member: member.name.hash(),
                generation: member.heartbeat.generation,
                node_id: member.node_id,
            };
            let version = member.heartbeat.version;
            snapshot
                .heartbeats
                .push(StoredHeartbeat { instance, version });

            if member.local
                && let Some(metadata) = &member.metadata
                && let Some(record) = node.record_of(&member.name)
            {
                snapshot.own = Some(Own {
                    member: instance.member,
                    claim: record.claim,
                    version,
                    place: metadata.address.to_string(),
                    metadata: metadata.version,
                    apart: state.leaving || state.rival.is_some(),
                });
            }
        }
        snapshot
    }

    /// The node's own record.
    #[must_use]
    pub fn own(&self) -> Option<&Own> {
        self.own.as_ref()
    }

    pub(super) fn claim(&self, member: NameHash) -> Option<StatusClaim> {
        let claim = self.claims.iter().find(|claim| claim.member == member)?;
        Some(claim.claim)
    }
}

/// A claim's sort key: generation, removal, evictions, node id, left, incarnation, status.
#[must_use]
pub fn rank(claim: &StatusClaim) -> [u64; 7] {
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
