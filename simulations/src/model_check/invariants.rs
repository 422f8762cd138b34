//! Invariants of node transitions and of the whole cluster.
//!
//! Claim precedence is implemented here independently of the core, from the specification.

use std::collections::BTreeMap;
use std::fmt;

use rumord::member::{
    Generation, Incarnation, NameHash, NodeId, NodeName, Standing, Status, Version,
};
use rumord::protocol::{Event, EventKind, Input, Node};
use rumord::time::Instant;
use rumord::wire::{self, Carrier, ClusterTag, SEALING_BYTES, STREAM_FRAME_BYTES_MAX};

use super::cluster::{CLUSTER, Cluster};
use crate::engine::invariants::digest;

mod accusations;

/// The names of all invariants, and what they say.
pub const INVARIANTS: [(&str, &str); 14] = [
    (
        "claims-only-rise",
        "a member's state never moves backwards in precedence",
    ),
    (
        "nobody-is-lost",
        "a node keeps every record unless it is itself removed",
    ),
    (
        "only-the-owner-refutes",
        "no record has an incarnation or generation that its member has not reached",
    ),
    (
        "the-dead-return-by-a-larger-number",
        "a dead member returns only with a higher generation or incarnation",
    ),
    (
        "who-left-stays-left",
        "a member that left returns only as a later generation or another process",
    ),
    (
        "a-removal-stands",
        "a forgotten member returns only with a later generation",
    ),
    (
        "refutation-is-one-jump",
        "a node raises its incarnation only just past a received suspicion",
    ),
    (
        "the-accused-refutes",
        "a live node refutes a suspicion immediately",
    ),
    (
        "nothing-is-adopted-about-oneself",
        "gossip never changes a node's own generation, address or metadata",
    ),
    (
        "heartbeats-only-rise",
        "heartbeats never decrease or exceed the member's own counter",
    ),
    (
        "equal-fingerprints-mean-equal-tables",
        "two nodes with one fingerprint hold one table, suspect counted as alive",
    ),
    (
        "nobody-accuses-itself",
        "no node reports itself as suspect or dead",
    ),
    (
        "what-is-sent-can-be-read",
        "every message decodes and fits when encrypted; deadlines advance",
    ),
    (
        "healing-ends-in-the-truth",
        "without faults, live nodes converge on a correct table",
    ),
];

/// An invariant that does not hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// Its name.
    pub invariant: &'static str,
    /// What was found.
    pub detail: String,
}

impl Violation {
    /// `invariant` does not hold.
    #[must_use]
    pub fn new(invariant: &'static str, detail: String) -> Self {
        Violation { invariant, detail }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.detail)
    }
}

type Life = (NameHash, Generation, NodeId);

/// The highest counters that each instance has reached itself.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Owners(BTreeMap<Life, (Incarnation, Version)>);

impl Owners {
    /// Records a node's own counters.
    pub fn note(&mut self, own: &Own) {
        let reached = self.0.entry(own.life()).or_default();
        reached.0 = reached.0.max(own.standing.incarnation);
        reached.1 = reached.1.max(own.version);
    }

    /// The highest heartbeat of a generation, over all processes that used it.
    fn counted(&self, member: NameHash, generation: Generation) -> Version {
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
    member: NameHash,
    standing: Standing,
    version: Version,
    place: String,
    metadata: u32,
    apart: bool,
}

impl Own {
    fn life(&self) -> Life {
        let (generation, node_id) = self.standing.instance();
        (self.member, generation, node_id)
    }
}

/// A snapshot of a node after its last step.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Seen {
    standings: Vec<(NameHash, NodeName, Standing)>,
    beats: Vec<(NameHash, Generation, NodeId, Version)>,
    own: Option<Own>,
    fingerprint: u64,
    digest: u64,
    removed: bool,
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
            removed: node.state().forgotten,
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
                    apart: state.leaving || state.forgotten || state.rival.is_some(),
                });
            }
        }
        seen
    }

    /// The node's own record; `None` if it was removed.
    #[must_use]
    pub fn own(&self) -> Option<&Own> {
        self.own.as_ref()
    }

    fn standing(&self, member: NameHash) -> Option<Standing> {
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

/// Checks the node at `seat` after it handled `input` and emitted `events`.
///
/// # Errors
/// The first invariant that does not hold.
pub fn check(
    cluster: &Cluster,
    seat: usize,
    after: &Seen,
    input: Input<'_>,
    events: &[Event],
) -> Result<(), Violation> {
    let (before, name) = (&cluster.seats[seat].seen, &cluster.seats[seat].name);
    let by = |violation: Violation| Violation {
        detail: format!("{name} at {:?}: {}", cluster.clock(), violation.detail),
        ..violation
    };
    check_claims(before, after).map_err(by)?;
    check_owners(cluster.owners(), after).map_err(by)?;
    check_heartbeats(before, after).map_err(by)?;
    check_self(before, after, input, events).map_err(by)?;
    accusations::check(before, after, input).map_err(by)?;
    check_tables(cluster, seat, after).map_err(by)?;
    check_events(name, events).map_err(by)?;
    let node = cluster.seats[seat].node.as_deref();
    match (input, node.map(Node::next_deadline)) {
        (Input::Deadline, Some(next)) if next <= cluster.now => Err(by(Violation::new(
            "what-is-sent-can-be-read",
            format!("the next deadline is {next:?}"),
        ))),
        _ => Ok(()),
    }
}

fn check_claims(before: &Seen, after: &Seen) -> Result<(), Violation> {
    for (member, name, was) in &before.standings {
        let broken = |invariant, is: &dyn fmt::Debug| {
            Err(Violation::new(
                invariant,
                format!("{name}: {was:?} became {is:?}"),
            ))
        };
        let Some(is) = after.standing(*member) else {
            // A removed node clears its table.
            if after.removed {
                continue;
            }
            return broken("nobody-is-lost", &"unknown");
        };
        let same = is.instance() == was.instance();
        if rank(&is) < rank(was) {
            return broken("claims-only-rise", &is);
        }
        let revived = was.status == Status::Dead && is.status.is_active();
        if revived && same && is.incarnation <= was.incarnation {
            return broken("the-dead-return-by-a-larger-number", &is);
        }
        if was.status == Status::Left && is.status.is_active() && same {
            return broken("who-left-stays-left", &is);
        }
        if was.forgotten && !is.forgotten && is.generation <= was.generation {
            return broken("a-removal-stands", &is);
        }
    }
    Ok(())
}

fn check_owners(owners: &Owners, after: &Seen) -> Result<(), Violation> {
    for (member, name, held) in &after.standings {
        let (generation, node_id) = held.instance();
        let reached = owners.0.get(&(*member, generation, node_id));
        if reached.is_none_or(|reached| reached.0 < held.incarnation) {
            let detail = format!("{name}: {held:?}, and the owner {reached:?}");
            return Err(Violation::new("only-the-owner-refutes", detail));
        }
    }
    for &(member, generation, _, version) in &after.beats {
        let counted = owners.counted(member, generation);
        if counted < version {
            let detail = format!("{member:?}: {version:?}, and the owner {counted:?}");
            return Err(Violation::new("heartbeats-only-rise", detail));
        }
    }
    Ok(())
}

fn check_heartbeats(before: &Seen, after: &Seen) -> Result<(), Violation> {
    for was in &before.beats {
        let fell = |is: &&(NameHash, Generation, NodeId, Version)| {
            (is.0, is.1, is.2) == (was.0, was.1, was.2) && is.3 < was.3
        };
        if let Some(is) = after.beats.iter().find(fell) {
            let detail = format!("{was:?} became {is:?}");
            return Err(Violation::new("heartbeats-only-rise", detail));
        }
    }
    Ok(())
}

/// A node's own record changes by its own decisions only.
fn check_self(
    before: &Seen,
    after: &Seen,
    input: Input<'_>,
    events: &[Event],
) -> Result<(), Violation> {
    let (Some(was), Some(is)) = (&before.own, &after.own) else {
        return Ok(());
    };
    let raised = events
        .iter()
        .any(|event| matches!(event, Event::GenerationRaised(_)));
    let described = matches!(input, Input::Describe { .. });
    let kept = (was.life() == is.life() || raised)
        && was.place == is.place
        && (was.metadata == is.metadata || described)
        && (is.standing.status == Status::Alive || is.apart);
    if kept {
        return Ok(());
    }
    let detail = format!("{was:?} became {is:?}");
    Err(Violation::new("nothing-is-adopted-about-oneself", detail))
}

fn check_tables(cluster: &Cluster, seat: usize, after: &Seen) -> Result<(), Violation> {
    for (other, held) in cluster.seats.iter().enumerate() {
        let equal = held.node.is_some() && held.seen.fingerprint == after.fingerprint;
        if other != seat && equal && held.seen.digest != after.digest {
            let detail = format!("{:016x} as {} holds it", after.fingerprint, held.name);
            return Err(Violation::new(
                "equal-fingerprints-mean-equal-tables",
                detail,
            ));
        }
    }
    Ok(())
}

fn check_events(name: &NodeName, events: &[Event]) -> Result<(), Violation> {
    let accuses = |event: &&Event| match event {
        Event::Member(it) => {
            matches!(it.kind, EventKind::MemberSuspect | EventKind::MemberDead)
                && it.member.hash() == name.hash()
        }
        _ => false,
    };
    match events.iter().find(accuses) {
        Some(event) => Err(Violation::new(
            "nobody-accuses-itself",
            format!("{event:?}"),
        )),
        None => Ok(()),
    }
}

/// Checks an outgoing frame.
///
/// # Errors
/// They cannot be read, or are too long.
pub fn check_sent(bytes: &[u8], carrier: Carrier, bytes_max: usize) -> Result<(), Violation> {
    let most = match carrier {
        Carrier::Datagram => bytes_max - SEALING_BYTES,
        Carrier::Stream => STREAM_FRAME_BYTES_MAX,
    };
    match wire::decode(ClusterTag::of(CLUSTER), bytes, carrier) {
        Ok(_) if bytes.len() <= most => Ok(()),
        decoded => {
            let detail = format!("{} bytes, {:?}", bytes.len(), decoded.err());
            Err(Violation::new("what-is-sent-can-be-read", detail))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The two ways of writing the order down agree on all claims of a small world.
    #[test]
    fn the_order_of_claims_is_the_cores() {
        let claims = super::super::merge::claims();
        for one in &claims {
            for other in &claims {
                assert_eq!(
                    rank(one).cmp(&rank(other)),
                    one.cmp(other),
                    "{one:?} {other:?}"
                );
            }
        }
    }
}
