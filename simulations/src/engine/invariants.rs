//! The invariants that must hold after every event. Each is a function whose comment gives its
//! reason.
//!
//! The checker compares successive observations of each process. It does not depend on the
//! internals of the core, the protocol state machine.
//!
//! A [`StatusClaim`] is a claim about a member (status, generation and incarnation), ordered by
//! precedence. The owner of a status claim is the member that it is about.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use rumord::internals::member::{Generation, NameHash, NodeId, Record, Status, StatusClaim};
use rumord::internals::protocol::{Config, Direction, Event, EventKind, MemberEvent, Transport};
use rumord::internals::wire::{
    self, Ack, Carrier, ClusterTag, Message, MessageKind, News, Ping, PingReq, SEALING_BYTES,
    STREAM_FRAME_BYTES_MAX,
};
use rumord::time::Instant;

use crate::engine::process::{Process, ProcessId};
use crate::net::network::Tally;

/// Tables up to this size are checked after every change.
const SMALL_TABLE: usize = 128;
/// Minimum interval between checks of larger tables.
const LARGE_TABLE_INTERVAL: Duration = Duration::from_millis(100);

/// An invariant that does not hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// When it was found.
    pub at: Instant,
    /// On which process; `None` for the network.
    pub process: Option<ProcessId>,
    /// Details of the violation.
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let process = self.process.map_or_else(|| "-".into(), |id| id.to_string());
        write!(f, "{} on {process}: {}", self.invariant, self.detail)
    }
}

/// The table of one process at its last check.
#[derive(Debug)]
struct TableSnapshot {
    revision: u64,
    at: Instant,
    claims: BTreeMap<NameHash, StatusClaim>,
}

/// Meters the probes of one process against its budget.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct ProbeMeter {
    sent: u64,
    /// The local time at which they would all have been sent at the sustained rate.
    drained_at: Instant,
}

/// One run of a member. Its clones and snapshots have the same identity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Instance {
    member: NameHash,
    generation: Generation,
    node_id: NodeId,
}

impl Instance {
    fn of(record: &Record) -> Self {
        let (generation, node_id) = record.claim.process();
        Instance {
            member: record.name.hash(),
            generation,
            node_id,
        }
    }
}

/// Everything that the invariants need to remember.
#[derive(Debug, Default)]
pub struct Checker {
    snapshots: BTreeMap<ProcessId, TableSnapshot>,
    /// The highest claim that each instance has made about itself.
    own_claims: BTreeMap<Instance, StatusClaim>,
    /// The [`digest`] of the first table that had each fingerprint.
    table_digests: BTreeMap<u64, u64>,
    /// Every fingerprint that each generation of a member has had.
    past_fingerprints: BTreeMap<(NameHash, Generation), BTreeSet<u64>>,
    /// The fingerprint of each process and the number of members that agreed with it, at the last check.
    agreeing: BTreeMap<ProcessId, (u64, usize)>,
    probes: BTreeMap<ProcessId, ProbeMeter>,
    /// The number of corrupted or injected packets that were delivered.
    damaged: u64,
    violations: Vec<Violation>,
}

impl Checker {
    /// Checks a process after it handled an input.
    ///
    /// # Errors
    /// The first invariant that does not hold.
    pub fn inspect(&mut self, now: Instant, process: &Process) -> Result<(), Violation> {
        self.note_fingerprint(process, process.node.fingerprint());
        self.invariant_probes_stay_within_budget(now, process)?;
        self.invariant_who_agrees_has_held_the_table(now, process)?;

        let revision = process.node.revision();
        let snapshot = self.snapshots.get(&process.id);
        if snapshot.is_some_and(|snapshot| snapshot.revision == revision) {
            return Ok(());
        }

        // The remaining checks read the whole table, so they are rate-limited for large ones.
        let is_too_soon = snapshot.is_some_and(|snapshot| {
            snapshot.claims.len() > SMALL_TABLE && now.since(snapshot.at) < LARGE_TABLE_INTERVAL
        });
        // The checks of other processes need this claim, so it is recorded in any case.
        self.note_own_claim(process);
        if is_too_soon {
            return Ok(());
        }

        self.invariant_view_never_moves_back(now, process)?;
        self.invariant_only_the_owner_refutes(now, process)?;
        self.invariant_equal_fingerprints_mean_equal_tables(now, process)?;

        let claims = process
            .node
            .records()
            .map(|record| (record.name.hash(), record.claim));
        let snapshot = TableSnapshot {
            revision,
            at: now,
            claims: claims.collect(),
        };
        self.snapshots.insert(process.id, snapshot);
        Ok(())
    }

    /// Records the claim that a process makes about itself.
    fn note_own_claim(&mut self, process: &Process) {
        let Some(record) = process.node.record_of(&process.name) else {
            return;
        };
        // Clones of one identity share a generation, and each may have refuted, so the highest counts.
        let own = self
            .own_claims
            .entry(Instance::of(record))
            .or_insert(record.claim);
        *own = record.claim.max(*own);
    }

    fn note_fingerprint(&mut self, process: &Process, fingerprint: u64) {
        let key = (process.name.hash(), process.node.state().generation);
        self.past_fingerprints
            .entry(key)
            .or_default()
            .insert(fingerprint);
    }

    /// Records the fingerprints that a node sends, including intermediate ones within one input.
    fn note_sent_fingerprint(&mut self, process: &Process, message: &Message) {
        let gossip = match message {
            Message::Ping(Ping { gossip, .. })
            | Message::PingReq(PingReq { gossip, .. })
            | Message::Ack(Ack { gossip, .. })
            | Message::News(News { gossip, .. }) => gossip,
            _ => return,
        };
        self.note_fingerprint(process, gossip.fingerprint.0);
    }

    /// Checks an emitted event.
    ///
    /// # Errors
    /// The first invariant that does not hold.
    pub fn inspect_event(
        &self,
        now: Instant,
        process: &Process,
        event: &Event,
        config: &Config,
    ) -> Result<(), Violation> {
        let Event::Member(event) = event else {
            return Ok(());
        };
        self.invariant_nobody_accuses_itself(now, process, event)?;
        self.invariant_no_verdict_within_the_tolerance(now, process, event, config)
    }

    /// Reports a violation found by the [`EventStore`](crate::engine::store::EventStore), unless
    /// corrupted packets could explain it.
    ///
    /// # Errors
    /// An invariant does not hold.
    pub fn invariant_events(
        &self,
        now: Instant,
        process: &Process,
        store_result: Result<(), (&'static str, String)>,
    ) -> Result<(), Violation> {
        match store_result {
            Err((invariant, detail)) if self.damaged == 0 => {
                violation(invariant, now, process, detail)
            }
            _ => Ok(()),
        }
    }

    /// Records that a corrupted packet was delivered, which disables checks that compare nodes.
    pub fn note_damaged(&mut self) {
        self.damaged += 1;
    }

    /// The probe meter of a process, for a snapshot of its memory.
    pub(crate) fn probe_meter(&self, id: ProcessId) -> ProbeMeter {
        self.probes.get(&id).copied().unwrap_or_default()
    }

    /// Continues the `meter` of a snapshot for its running `copy`.
    pub(crate) fn inherit_probes(&mut self, copy: ProcessId, meter: ProbeMeter) {
        self.probes.insert(copy, meter);
    }

    /// Keeps a violation.
    pub fn keep(&mut self, violation: Violation) {
        self.violations.push(violation);
    }

    /// All violations that were kept.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    /// In every interval, a node originates at most one burst of probes plus the sustained rate.
    /// Otherwise failures could raise the load until it causes more failures.
    fn invariant_probes_stay_within_budget(
        &mut self,
        now: Instant,
        process: &Process,
    ) -> Result<(), Violation> {
        let load = process.node.probe_load();
        let messages = &process.node.stats().messages;
        // TCP pings are not metered, because watch handshakes look the same.
        let count = |kind| messages.get((Direction::Sent, kind, Transport::Datagram));
        let all_sent = count(MessageKind::Ping) + count(MessageKind::PingReq);
        let sent = all_sent.saturating_sub(load.exempt);

        let meter = self.probes.entry(process.id).or_default();
        let added = sent.saturating_sub(meter.sent);
        meter.sent = sent;

        // This is a leaky bucket: each probe adds one interval, and the backlog may reach one burst.
        let local = process.clock.local(now);
        meter.drained_at = meter.drained_at.max(local) + load.interval * added as u32;

        let ahead = meter.drained_at.since(local);
        if ahead > load.interval * load.burst {
            let detail = format!("probes are {ahead:?} ahead of the sustained rate");
            return violation("probes-stay-within-budget", now, process, detail);
        }
        Ok(())
    }

    /// A member's entry never moves backwards in precedence. Otherwise two nodes that received the
    /// same claims in different orders could disagree permanently.
    fn invariant_view_never_moves_back(
        &self,
        now: Instant,
        process: &Process,
    ) -> Result<(), Violation> {
        let Some(snapshot) = self.snapshots.get(&process.id) else {
            return Ok(());
        };
        for record in process.node.records() {
            let before = snapshot.claims.get(&record.name.hash());
            if before.is_some_and(|before| *before > record.claim) {
                let detail = format!("{}: {before:?} became {:?}", record.name, record.claim);
                return violation("view-never-moves-back", now, process, detail);
            }
        }
        Ok(())
    }

    /// No node holds a higher incarnation than the member itself has reached. Otherwise the
    /// member's next refutation would be ignored.
    fn invariant_only_the_owner_refutes(
        &self,
        now: Instant,
        process: &Process,
    ) -> Result<(), Violation> {
        // A corrupted or injected packet can carry any incarnation.
        if self.damaged > 0 {
            return Ok(());
        }
        for record in process.node.records() {
            let own = self.own_claims.get(&Instance::of(record));
            if own.is_none_or(|own| own.incarnation < record.claim.incarnation) {
                let detail = format!("{}: {:?}, owner {own:?}", record.name, record.claim);
                return violation("only-the-owner-refutes", now, process, detail);
            }
        }
        Ok(())
    }

    /// Two nodes with equal fingerprints have equal tables, if suspect counts as alive. Nodes compare only
    /// fingerprints, so a difference that they hide would never be repaired.
    fn invariant_equal_fingerprints_mean_equal_tables(
        &mut self,
        now: Instant,
        process: &Process,
    ) -> Result<(), Violation> {
        let fingerprint = process.node.fingerprint();
        let table = digest(process.node.records().map(Arc::as_ref));
        let known = *self.table_digests.entry(fingerprint).or_insert(table);
        if known != table {
            let detail = format!("fingerprint {fingerprint:016x} stands for two tables");
            return violation("equal-fingerprints-mean-equal-tables", now, process, detail);
        }
        Ok(())
    }

    /// Every member counted as converged has held the node's fingerprint in its listed generation.
    /// Operators rely on this during rolling restarts.
    fn invariant_who_agrees_has_held_the_table(
        &mut self,
        now: Instant,
        process: &Process,
    ) -> Result<(), Violation> {
        let fingerprint = process.node.fingerprint();
        let agreeing = (fingerprint, process.node.agreeing());
        let is_unchanged = self.agreeing.insert(process.id, agreeing) == Some(agreeing);
        if is_unchanged || self.damaged > 0 {
            return Ok(());
        }

        for record in process.node.known_holders() {
            let key = (record.name.hash(), record.claim.generation);
            let past = self.past_fingerprints.get(&key);
            if !past.is_some_and(|past| past.contains(&fingerprint)) {
                let detail = format!("{} never held {fingerprint:016x}", record.name);
                return violation("who-agrees-has-held-the-table", now, process, detail);
            }
        }
        Ok(())
    }

    /// No node reports itself as suspect or dead, which would take it out of service. The exception
    /// is an eviction for packet loss, until the node passes its own loss test.
    fn invariant_nobody_accuses_itself(
        &self,
        now: Instant,
        process: &Process,
        event: &MemberEvent,
    ) -> Result<(), Violation> {
        let is_accusation = matches!(event.kind, EventKind::MemberSuspect | EventKind::MemberDead);
        let evicted = event
            .evidence
            .as_ref()
            .is_some_and(|evidence| evidence.rule == "degraded");
        if is_accusation && !evicted && event.member.hash() == process.name.hash() {
            let detail = format!("{event:?}");
            return violation("nobody-accuses-itself", now, process, detail);
        }
        Ok(())
    }

    /// A node that declares somebody dead by its own evidence has had no sign of life from it for
    /// at least the pause tolerance. That is the promise by which operators choose the tolerance.
    fn invariant_no_verdict_within_the_tolerance(
        &self,
        now: Instant,
        process: &Process,
        event: &MemberEvent,
        config: &Config,
    ) -> Result<(), Violation> {
        let Some(evidence) = &event.evidence else {
            return Ok(());
        };
        let verdict = event.kind == EventKind::MemberDead && evidence.rule == "own";
        if verdict && evidence.silence < config.pause_tolerance {
            let detail = format!("{event:?}");
            return violation("no-verdict-within-the-tolerance", now, process, detail);
        }
        Ok(())
    }

    /// Every datagram decodes and still fits the size limit when encrypted. Larger ones would be
    /// dropped on some networks.
    ///
    /// # Errors
    /// The invariant is violated.
    pub fn invariant_datagram_fits_and_decodes(
        &mut self,
        now: Instant,
        process: &Process,
        payload: &[u8],
        bytes_max: usize,
    ) -> Result<(), Violation> {
        let decoded = wire::decode(tag(process), payload, Carrier::Datagram);
        let fits = payload.len() + SEALING_BYTES <= bytes_max;
        match decoded {
            Ok(message) if fits => {
                self.note_sent_fingerprint(process, &message);
                Ok(())
            }
            decoded => {
                let detail = format!("{} bytes, {:?}", payload.len(), decoded.err());
                violation("datagram-fits-and-decodes", now, process, detail)
            }
        }
    }

    /// Every stream frame decodes and fits the frame limit. Receivers drop larger ones, which would
    /// break joins.
    ///
    /// # Errors
    /// The invariant is violated.
    pub fn invariant_frame_fits_and_decodes(
        &self,
        now: Instant,
        process: &Process,
        frame: &[u8],
    ) -> Result<(), Violation> {
        let decoded = wire::decode(tag(process), frame, Carrier::Stream);
        if frame.len() > STREAM_FRAME_BYTES_MAX || decoded.is_err() {
            let detail = format!("{} bytes, {:?}", frame.len(), decoded.err());
            return violation("frame-fits-and-decodes", now, process, detail);
        }
        Ok(())
    }

    /// After a deadline the next one lies in the future; otherwise a driver would spin.
    ///
    /// # Errors
    /// The invariant is violated.
    pub fn invariant_deadline_moves_on(
        &self,
        now: Instant,
        process: &Process,
    ) -> Result<(), Violation> {
        let local = process.clock.local(now);
        let next = process.node.next_deadline();
        if next <= local {
            let detail = format!("{next:?} at {local:?}");
            return violation("deadline-moves-on", now, process, detail);
        }
        Ok(())
    }

    /// Every datagram was delivered, dropped for a reason, or is among the `open` ones in flight.
    ///
    /// # Errors
    /// The invariant is violated.
    pub fn invariant_packets_are_conserved(
        &self,
        now: Instant,
        tally: &Tally,
        open: u64,
    ) -> Result<(), Violation> {
        if tally.open() == open {
            return Ok(());
        }
        Err(Violation {
            invariant: "packets-are-conserved",
            at: now,
            process: None,
            detail: format!("{open} under way, but {tally:?}"),
        })
    }
}

fn violation(
    invariant: &'static str,
    at: Instant,
    process: &Process,
    detail: String,
) -> Result<(), Violation> {
    Err(Violation {
        invariant,
        at,
        process: Some(process.id),
        detail,
    })
}

fn tag(process: &Process) -> ClusterTag {
    ClusterTag::of(&process.cluster)
}

/// A table checksum computed independently of the core's fingerprint.
pub(crate) fn digest<'a>(records: impl Iterator<Item = &'a Record>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for record in records {
        let mut claim = record.claim;
        if claim.status == Status::Suspect {
            claim.status = Status::Alive;
        }
        let metadata = record.current_metadata();
        let version_and_address = metadata.map(|metadata| (metadata.version, metadata.address));
        (record.name.hash(), claim, version_and_address).hash(&mut hasher);
    }
    hasher.finish()
}
