//! The phi accrual detector: adds up the evidence against one silent member.
//!
//! *Phi* is -log10 of the probability that packet loss alone explains the silence. Each unanswered ping adds -log10
//! of its sender's miss rate, as in Wald's sequential likelihood-ratio test. At a miss rate of 1 %, that is 2.
//!
//! The senders are the *observers*: this node, and the *witnesses*. A witness is a relay that this node reaches, and
//! that reports with a nack that it got no ack either. Evidence is never copied from other nodes' suspicions.
//!
//! Loss must be ruled out at both ends of the pause tolerance, so a suspicion has three phases:
//!
//! | Phase | Purpose | Ends when |
//! |---|---|---|
//! | [`Phase::Open`] | The *early window* establishes that the silence has begun | Phi reaches `phi_suspect` |
//! | [`Phase::Suspect`] | The member may only be paused | The pause tolerance has passed |
//! | [`Phase::Final`] | The *late window* shows that the silence has lasted | `phi_dead` and `phi_late` are reached |
//!
//! The *awake clock* stops while this node is stalled, so that its own stalls do not count as the member's silence.
//! [`probe_rounds`](super::probe_rounds) sends the probes, and [`detector`](super::detector) acts on the verdict.

use std::time::Duration;

use crate::member::NameHash;
use crate::time::Instant;
use crate::util::sorted::{SortedMap, SortedSet};

/// The witnesses required for a death, if that many are reachable.
pub const WITNESSES_FOR_DEATH: usize = 3;
/// The witnesses required for the status suspect, if that many are reachable.
const WITNESSES_FOR_SUSPICION: usize = 2;
/// The late phi required in a cluster of two, which has no witnesses. One missed ping reaches it, as long as the miss
/// rate is below about 20 %.
const LATE_PHI_OF_TWO: f64 = 0.7;
/// The lower bound of the cap on one observer's phi. It lies between the default thresholds for suspect and dead.
const OBSERVER_CAP_MIN: f64 = 6.0;
/// The factor by which the caps of all observers together exceed the threshold for a death, at least.
const OBSERVER_CAP_MARGIN: f64 = 1.1;
/// Up to this cluster size, observers are so few that each counts again sooner during the open phase.
pub const SMALL_CLUSTER: usize = 9;
/// Up to this cluster size, that applies to later phases too.
pub const TINY_CLUSTER: usize = 5;
/// The number of requests to relays that are needed to estimate loss from their silence. Fewer would be mostly chance.
const RELAYS_FOR_SHARE: usize = 6;
/// The maximum age of a miss that a reply from another member can *validate*, by showing that the local link worked.
/// Contact now says nothing about the distant past.
const VALIDATED_WITHIN: Duration = Duration::from_secs(1);
/// The longest time without a reply that casts no doubt on the local link.
const CONTACT_GAP_MAX: Duration = Duration::from_secs(1);

/// The phase of a suspicion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// A ping went unanswered; relays are being asked.
    Open,
    /// Packet loss cannot explain the silence, but a pause still could.
    Suspect {
        /// The end of the early window, on the awake clock.
        since: Instant,
    },
    /// The pause tolerance has passed; fresh evidence is being collected.
    Final {
        /// As in `Suspect`, to which a local stall returns the suspicion.
        since: Instant,
        /// The number of probe rounds begun in this phase.
        rounds: u32,
    },
}

/// The connectivity and thresholds under which evidence is evaluated.
#[derive(Clone, Copy, Debug)]
pub struct Conditions {
    /// The cluster size, including this node and the suspect.
    pub cluster: usize,
    /// The number of members with recent two-way contact, capped at three.
    pub reachable: usize,
    /// The phi at which a member becomes suspect.
    pub phi_suspect: f64,
    /// The phi that must accrue after the pause tolerance for a death.
    pub phi_late: f64,
    /// The total phi required for a death.
    pub phi_dead: f64,
}

impl Conditions {
    /// Whether there is no third member, which could be a witness or show that the local link works.
    pub fn is_pair(&self) -> bool {
        self.cluster <= 2
    }
}

/// The conclusion that the evidence supports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Undecided,
    Suspect,
    Dead,
}

/// The phi that one observer has contributed, and the time of its latest result that counted.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    weight: f64,
    counted_at: Instant,
}

/// A ping of this node that went unanswered, and the phi that it would add.
#[derive(Clone, Copy, Debug)]
struct Miss {
    sent_at: Instant,
    weight: f64,
}

/// The evidence against one generation of a member.
#[derive(Clone, Debug)]
pub struct Suspicion {
    /// The send time of the first missed ping. A later proof of life closes the suspicion.
    pub began: Instant,
    /// The time at which the suspicion was opened, on the awake clock.
    pub opened: Instant,
    /// Like `began`, on the awake clock.
    pub silent_since: Instant,
    pub phase: Phase,
    /// Whether this node has declared the member suspect.
    pub is_announced: bool,
    /// The number of probe rounds in the open phase. Each such *stage* asks more relays.
    pub stages: usize,
    /// The number of probe rounds during the pause tolerance.
    pub rounds: u32,
    /// Whether the member was already suspect when this node reached that verdict.
    pub already_suspect: bool,
    /// Whether the member's host has refused a TCP ping.
    pub is_refused: bool,
    /// Whether the member's port is closed, or another process answers there.
    pub is_gone: bool,
    /// Whether the application has also reported a failure, or the connection that detects the member's exit has ended.
    pub is_reported: bool,
    /// The member's longest recent stall, according to the witnesses that know it.
    pub witnessed_stall: Option<Duration>,
    /// The time of the latest round over TCP, once the suspicion needs those.
    pub tcp_round_at: Option<Instant>,

    /// The end of the open phase.
    suspected_at: Option<Instant>,
    phi: f64,
    /// The phi of the late window, without the limits per observer.
    late_phi: f64,
    /// The part of phi that comes from missing heartbeats.
    heartbeat_phi: f64,
    observers: SortedMap<NameHash, Tally>,
    witnesses: SortedSet<NameHash>,
    /// The relays that have been asked.
    asked: SortedSet<NameHash>,
    nacks: usize,
    /// The number of requests to which a relay sent neither an ack nor a nack.
    silent_relays: usize,
    /// The sum of the miss rates reported by witnesses.
    witness_misses: f64,
    /// The latest local miss, while no reply has shown that the local link works.
    unvalidated: Option<Miss>,
}

impl Suspicion {
    /// Opens a suspicion for a missed ping sent at `began`. On the awake clock, `now` is `awake`.
    #[must_use]
    pub fn new(began: Instant, now: Instant, awake: Instant) -> Self {
        Suspicion {
            began,
            opened: awake,
            silent_since: awake.before(now.since(began)),
            phase: Phase::Open,
            is_announced: false,
            stages: 0,
            rounds: 0,
            already_suspect: false,
            is_refused: false,
            is_gone: false,
            is_reported: false,
            witnessed_stall: None,
            tcp_round_at: None,
            suspected_at: None,
            phi: 0.0,
            late_phi: 0.0,
            heartbeat_phi: 0.0,
            observers: SortedMap::new(),
            witnesses: SortedSet::new(),
            asked: SortedSet::new(),
            nacks: 0,
            silent_relays: 0,
            witness_misses: 0.0,
            unvalidated: None,
        }
    }

    /// Whether an ack to a probe sent at `asked_at` closes the suspicion. A `stale` ack is one that took long.
    #[must_use]
    pub fn is_disproved_by(&self, asked_at: Instant, stale: bool) -> bool {
        match self.suspected_at {
            // A stale ack shows only that the member was running when it was probed. It must not undo an
            // announcement that rests on newer evidence.
            Some(suspected_at) if stale && self.is_announced => asked_at >= suspected_at,
            _ => asked_at >= self.began,
        }
    }

    /// The accrued phi.
    #[must_use]
    pub fn phi(&self) -> f64 {
        self.phi
    }

    /// The contribution of each observer to phi.
    pub fn tallies(&self) -> impl Iterator<Item = (NameHash, f64)> {
        let tallies = self.observers.iter();
        tallies.map(|(&observer, tally)| (observer, tally.weight))
    }

    /// The phi accrued after the pause tolerance.
    #[must_use]
    pub fn late_phi(&self) -> f64 {
        self.late_phi
    }

    /// The number of distinct witnesses.
    #[must_use]
    pub fn witnesses(&self) -> usize {
        self.witnesses.len()
    }

    /// Whether `relay` has been asked already.
    #[must_use]
    pub fn has_asked(&self, relay: NameHash) -> bool {
        self.asked.contains(&relay)
    }

    /// The number of distinct relays that have been asked.
    #[must_use]
    pub fn asked(&self) -> usize {
        self.asked.len()
    }

    /// Notes that `relay` was asked.
    pub fn note_asked(&mut self, relay: NameHash) {
        self.asked.insert(relay);
    }

    /// Adds a nack from `witness`, which is worth the phi `weight`.
    pub fn add_nack(
        &mut self,
        witness: NameHash,
        weight: f64,
        now: Instant,
        conditions: &Conditions,
    ) {
        self.witnesses.insert(witness);
        self.nacks += 1;
        self.count(witness, weight, now, conditions);
    }

    /// The number of nacks, including repeated ones.
    #[must_use]
    pub fn nacks(&self) -> usize {
        self.nacks
    }

    /// Records the miss rate that a witness reported.
    pub fn note_witness_misses(&mut self, share: f64) {
        self.witness_misses += share;
    }

    /// The mean miss rate of the witnesses, as a baseline that this member barely affects.
    #[must_use]
    pub fn witness_misses(&self) -> f64 {
        self.witness_misses / self.nacks.max(1) as f64
    }

    /// Records a relay that did not reply in time.
    pub fn note_silent_relay(&mut self) {
        self.silent_relays += 1;
    }

    #[must_use]
    pub fn silent_relays(&self) -> usize {
        self.silent_relays
    }

    /// Whether more than three quarters of the relays sent no reply.
    #[must_use]
    pub fn most_relays_are_silent(&self) -> bool {
        self.silent_relays > 3 * self.nacks
    }

    /// Discards the silent relays after isolation, since they say nothing about packet loss.
    pub fn forget_silent_relays(&mut self) {
        self.silent_relays = 0;
    }

    /// The share of silent relays, as an up-to-date loss estimate for the late window. It is 0
    /// before that window and with few samples. It is also 0 in a cluster of two, where former
    /// relays would otherwise block a verdict forever.
    #[must_use]
    pub fn silent_share(&self, conditions: &Conditions) -> f64 {
        let asked = self.nacks + self.silent_relays;
        let late = matches!(self.phase, Phase::Final { .. });
        if asked < RELAYS_FOR_SHARE || !late || conditions.is_pair() {
            return 0.0;
        }
        self.silent_relays as f64 / asked as f64
    }

    /// Adds the phi of missing heartbeats, as one more observer.
    pub fn add_heartbeat_phi(&mut self, weight: f64) {
        self.heartbeat_phi += weight;
        self.phi += weight;
        self.late_phi += weight;
    }

    /// Handles a reply that comes `gap` after the previous one from any member. After a long gap, the local
    /// link may have been down, so the missing heartbeats no longer count.
    pub fn note_contact(&mut self, gap: Duration) {
        if gap > CONTACT_GAP_MAX {
            let weight = std::mem::take(&mut self.heartbeat_phi);
            self.phi -= weight;
            self.late_phi = (self.late_phi - weight).max(0.0);
        }
    }

    /// Adds a missed local ping. It counts only once another member has replied after `sent_at`,
    /// because the local link may be at fault. In a cluster of two it counts at once.
    pub fn add_miss(
        &mut self,
        own: NameHash,
        sent_at: Instant,
        weight: f64,
        now: Instant,
        last_reply_at: Instant,
        conditions: &Conditions,
    ) {
        if last_reply_at > sent_at || conditions.is_pair() {
            self.count(own, weight, now, conditions);
        } else if self.unvalidated.is_none_or(|miss| miss.sent_at <= sent_at) {
            self.unvalidated = Some(Miss { sent_at, weight });
        }
    }

    /// Counts the latest miss, if recent, after a reply from another member. One reply validates
    /// one miss, so that the end of a local outage does not turn all its misses into evidence.
    pub fn validate_miss(&mut self, own: NameHash, now: Instant, conditions: &Conditions) {
        if let Some(Miss { sent_at, weight }) = self.unvalidated.take()
            && now.since(sent_at) <= VALIDATED_WITHIN
        {
            self.count(own, weight, now, conditions);
        }
    }

    /// Adds one unanswered ping of `observer` to phi, within that observer's limits.
    fn count(&mut self, observer: NameHash, weight: f64, now: Instant, conditions: &Conditions) {
        if matches!(self.phase, Phase::Final { .. }) {
            // Uncapped, because a few observers would already have reached their caps.
            self.late_phi += weight;
        }

        let gap = observer_gap(self.phase, conditions.cluster);
        let cap = observer_cap(conditions);
        let tally = self.observers.get_or_insert_with(observer, Tally::default);

        let is_too_soon = tally.weight > 0.0 && now.since(tally.counted_at) < gap;
        if !is_too_soon && tally.weight < cap {
            let counted = weight.min(cap - tally.weight);
            tally.weight += counted;
            tally.counted_at = now;
            self.phi += counted;
        }
    }

    /// The verdict that the evidence supports now.
    #[must_use]
    pub fn verdict(&self, conditions: &Conditions) -> Verdict {
        // A node that reaches nobody cannot tell the member's failure from its own.
        let enough_witnesses = |needed: usize| {
            let reachable = conditions.reachable;
            conditions.is_pair() || (reachable > 0 && self.witnesses() >= needed.min(reachable))
        };

        let late_phi_needed = if conditions.is_pair() {
            LATE_PHI_OF_TWO
        } else {
            conditions.phi_late
        };
        let proves_silence = self.phi >= conditions.phi_suspect;
        let proves_death = self.phi >= conditions.phi_dead && self.late_phi >= late_phi_needed;

        match self.phase {
            Phase::Open if proves_silence && enough_witnesses(WITNESSES_FOR_SUSPICION) => {
                Verdict::Suspect
            }
            Phase::Final { .. } if proves_death && enough_witnesses(WITNESSES_FOR_DEATH) => {
                Verdict::Dead
            }
            _ => Verdict::Undecided,
        }
    }

    /// Moves from Open to Suspect, at `now`, which is `awake` on the awake clock.
    pub fn begin_pause_tolerance(&mut self, now: Instant, awake: Instant) {
        self.suspected_at = Some(now);
        self.phase = Phase::Suspect { since: awake };
    }

    /// Extends the pause tolerance by a time in which the member is not probed.
    pub fn postpone(&mut self, delay: Duration) {
        if let Phase::Suspect { since } = &mut self.phase {
            *since = *since + delay;
        }
    }

    /// Starts the late window or its next round.
    pub fn begin_final_round(&mut self) {
        self.phase = match self.phase {
            Phase::Final { since, rounds } => Phase::Final {
                since,
                rounds: rounds + 1,
            },
            Phase::Suspect { since } => {
                self.late_phi = 0.0;
                Phase::Final { since, rounds: 1 }
            }
            Phase::Open => Phase::Open,
        };
    }

    /// Returns from Final to Suspect, so that a death needs fresh evidence.
    pub fn discard_late_window(&mut self) {
        if let Phase::Final { since, .. } = self.phase {
            self.late_phi = 0.0;
            self.phase = Phase::Suspect { since };
        }
    }

    /// The number of relays, from 3 to `max`, needed to reach the threshold if a nack adds
    /// `weight` and is lost with probability `miss`.
    #[must_use]
    pub fn relays_needed(
        &self,
        conditions: &Conditions,
        weight: f64,
        miss: f64,
        max: usize,
    ) -> usize {
        let lacking = (conditions.phi_dead - self.phi)
            .max(conditions.phi_late - self.late_phi)
            .max(0.0);

        // The bounds keep the quotients finite when almost every probe is lost.
        let nacks = lacking / weight.max(0.05);
        let relays = nacks / (1.0 - miss.min(0.9));

        // One relay is added as a margin.
        (relays.ceil() as usize + 1).clamp(WITNESSES_FOR_DEATH, max)
    }
}

/// The minimum interval between counted results of one observer, because one burst of loss can hit several.
fn observer_gap(phase: Phase, cluster: usize) -> Duration {
    if phase == Phase::Open && cluster <= SMALL_CLUSTER {
        Duration::from_millis(100)
    } else if cluster <= TINY_CLUSTER {
        Duration::from_millis(250)
    } else {
        Duration::from_millis(500)
    }
}

/// The maximum phi from one observer, so that one bad path cannot cause a death. It is higher where the cluster
/// has too few observers to reach the threshold.
fn observer_cap(conditions: &Conditions) -> f64 {
    let others = conditions.cluster.saturating_sub(1).max(1) as f64;
    OBSERVER_CAP_MIN.max(OBSERVER_CAP_MARGIN * conditions.phi_dead / others)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    fn conditions(cluster: usize, reachable: usize) -> Conditions {
        Conditions {
            cluster,
            reachable,
            phi_suspect: 4.0,
            phi_late: 3.0,
            phi_dead: 9.4,
        }
    }

    fn at(ms: u32) -> Instant {
        Instant::ORIGIN + ms * MS
    }

    #[test]
    fn a_death_needs_evidence_in_both_windows() {
        let c = conditions(20, 3);
        let mut suspicion = Suspicion::new(at(0), at(20), at(20));
        for witness in 1..=3 {
            suspicion.add_nack(who(witness), 2.0, at(50), &c);
        }
        assert_eq!(suspicion.verdict(&c), Verdict::Suspect);
        suspicion.begin_pause_tolerance(at(50), at(50));
        for round in 1..=8 {
            suspicion.add_nack(who(10 + round), 2.0, at(500 * round as u32), &c);
        }
        assert!(suspicion.phi() > c.phi_dead);
        assert_eq!(
            suspicion.verdict(&c),
            Verdict::Undecided,
            "no late evidence yet"
        );
        suspicion.begin_final_round();
        suspicion.add_nack(who(1), 2.0, at(5100), &c);
        assert_eq!(suspicion.verdict(&c), Verdict::Undecided);
        suspicion.add_nack(who(2), 2.0, at(5101), &c);
        assert_eq!(suspicion.verdict(&c), Verdict::Dead);
    }

    #[test]
    fn a_death_needs_three_witnesses_if_that_many_are_reachable() {
        let c = conditions(20, 3);
        let mut suspicion = Suspicion::new(at(0), at(20), at(20));
        suspicion.begin_pause_tolerance(at(50), at(50));
        suspicion.begin_final_round();
        for witness in 1..=2 {
            suspicion.add_nack(who(witness), 6.0, at(5100), &c);
        }
        assert_eq!(suspicion.verdict(&c), Verdict::Undecided);
        assert_eq!(suspicion.verdict(&conditions(20, 2)), Verdict::Dead);
        assert_eq!(suspicion.verdict(&conditions(20, 0)), Verdict::Undecided);
    }

    /// Silent relays that have since departed must not block the verdict forever.
    #[test]
    fn departed_relays_do_not_block_a_verdict() {
        let c = conditions(3, 0);
        let mut suspicion = Suspicion::new(at(0), at(20), at(20));
        suspicion.begin_pause_tolerance(at(50), at(50));
        suspicion.begin_final_round();
        (0..RELAYS_FOR_SHARE).for_each(|_| suspicion.note_silent_relay());
        assert_eq!(suspicion.silent_share(&c), 1.0);
        assert_eq!(suspicion.silent_share(&conditions(2, 0)), 0.0);
        suspicion.forget_silent_relays();
        assert_eq!(suspicion.silent_share(&c), 0.0);
    }

    /// The first reply after a local outage must not validate all earlier misses.
    #[test]
    fn one_reply_does_not_validate_the_misses_of_an_outage() {
        let c = conditions(14, 3);
        let mut suspicion = Suspicion::new(at(0), at(20), at(20));
        for witness in 1..=5 {
            suspicion.add_nack(who(witness), 2.0, at(50), &c);
        }
        suspicion.begin_pause_tolerance(at(50), at(50));
        suspicion.begin_final_round();
        for miss in 1..=20 {
            suspicion.add_miss(who(0), at(5000 + 30 * miss), 2.0, at(7000), at(60), &c);
        }
        suspicion.validate_miss(who(0), at(7000), &c);
        assert_eq!(suspicion.late_phi(), 0.0, "they are old");
        for miss in 1..=20 {
            suspicion.add_miss(who(0), at(7000 + 10 * miss), 2.0, at(7300), at(60), &c);
        }
        suspicion.validate_miss(who(0), at(7300), &c);
        assert_eq!(suspicion.late_phi(), 2.0, "one answer, one miss");
        assert_eq!(suspicion.verdict(&c), Verdict::Undecided);
    }

    #[test]
    fn only_a_long_gap_in_contact_discards_missing_heartbeats() {
        let mut suspicion = Suspicion::new(at(0), at(20), at(20));
        suspicion.add_nack(who(1), 1.5, at(50), &conditions(3, 1));
        suspicion.add_heartbeat_phi(2.0);

        for (gap, expected) in [(500, (3.5, 2.0)), (2000, (1.5, 0.0)), (2000, (1.5, 0.0))] {
            suspicion.note_contact(Duration::from_millis(gap));
            assert_eq!((suspicion.phi(), suspicion.late_phi()), expected);
        }
    }

    /// In a cluster of three, a miss must wait for validation and not be dropped.
    #[test]
    fn an_own_miss_counts_once_somebody_answers() {
        let c = conditions(3, 1);
        let mut suspicion = Suspicion::new(at(0), at(20), at(20));
        suspicion.add_miss(who(0), at(0), 2.0, at(20), Instant::ORIGIN, &c);
        assert_eq!(suspicion.phi(), 0.0);
        suspicion.validate_miss(who(0), at(21), &c);
        assert_eq!(suspicion.phi(), 2.0);
        suspicion.validate_miss(who(0), at(22), &c);
        assert_eq!(suspicion.phi(), 2.0, "vouching twice does not count twice");
    }

    /// In a cluster of two, caps reached before the late window must not block it.
    #[test]
    fn two_nodes_decide_without_witness() {
        let c = conditions(2, 0);
        let mut suspicion = Suspicion::new(at(0), at(20), at(20));
        for round in 0..12 {
            suspicion.add_miss(
                who(0),
                at(500 * round),
                1.7,
                at(500 * round + 20),
                at(0),
                &c,
            );
        }
        assert_eq!(suspicion.verdict(&c), Verdict::Suspect);
        suspicion.begin_pause_tolerance(at(200), at(200));
        suspicion.begin_final_round();
        assert_eq!(suspicion.verdict(&c), Verdict::Undecided);
        suspicion.add_miss(who(0), at(7000), 1.7, at(7020), at(0), &c);
        assert_eq!(suspicion.verdict(&c), Verdict::Dead);
    }

    #[test]
    fn without_contact_nothing_is_concluded() {
        let c = conditions(4, 0);
        let mut suspicion = Suspicion::new(at(0), at(20), at(20));
        for round in 0..20 {
            suspicion.add_miss(
                who(0),
                at(500 * round),
                2.0,
                at(500 * round + 20),
                at(0),
                &c,
            );
        }
        assert_eq!(
            (suspicion.phi(), suspicion.verdict(&c)),
            (0.0, Verdict::Undecided)
        );
    }

    /// One witness suffices if only one is reachable, so that a 2|2 split reaches a verdict.
    #[test]
    fn requirements_shrink_with_what_can_be_reached() {
        let c = conditions(4, 1);
        let mut suspicion = Suspicion::new(at(0), at(20), at(20));
        for round in 0..10 {
            suspicion.add_nack(who(1), 2.0, at(100 * round), &c);
            suspicion.add_miss(
                who(0),
                at(100 * round),
                2.0,
                at(100 * round + 20),
                at(9999),
                &c,
            );
        }
        assert_eq!(suspicion.verdict(&c), Verdict::Suspect);
        suspicion.begin_pause_tolerance(at(1000), at(1000));
        suspicion.begin_final_round();
        suspicion.add_nack(who(1), 2.0, at(6000), &c);
        suspicion.add_miss(who(0), at(6000), 2.0, at(6020), at(9999), &c);
        assert_eq!(suspicion.verdict(&c), Verdict::Dead);
    }

    #[test]
    fn one_observer_counts_once_per_gap_and_up_to_its_cap() {
        let c = conditions(20, 3);
        let mut suspicion = Suspicion::new(at(0), at(20), at(20));
        suspicion.add_nack(who(1), 2.0, at(50), &c);
        suspicion.add_nack(who(1), 2.0, at(60), &c);
        assert_eq!(suspicion.phi(), 2.0);
        for round in 1..20 {
            suspicion.add_nack(who(1), 2.0, at(50 + 500 * round), &c);
        }
        assert_eq!(suspicion.phi(), OBSERVER_CAP_MIN);
    }

    #[test]
    fn waking_late_voids_the_late_window() {
        let c = conditions(20, 3);
        let mut suspicion = Suspicion::new(at(0), at(20), at(20));
        suspicion.begin_pause_tolerance(at(50), at(50));
        suspicion.begin_final_round();
        suspicion.add_nack(who(1), 2.0, at(5100), &c);
        suspicion.discard_late_window();
        assert_eq!(suspicion.late_phi(), 0.0);
        assert_eq!(suspicion.phase, Phase::Suspect { since: at(50) });
    }

    #[test]
    fn the_relay_count_follows_the_missing_phi() {
        let c = conditions(20, 3);
        let suspicion = Suspicion::new(at(0), at(20), at(20));
        assert_eq!(suspicion.relays_needed(&c, 2.0, 0.0, 32), 6);
        assert_eq!(suspicion.relays_needed(&c, 0.1, 0.5, 32), 32);
    }
}
