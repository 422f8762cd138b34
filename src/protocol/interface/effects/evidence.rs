//! The evidence behind a member's status, as reported to readers.
//!
//! A *verdict* is the decision that a member is suspect or dead. *Phi* is the suspicion level: -log10 of the
//! probability that a running member would be so silent. A *relay* pings the member on this node's behalf, and becomes
//! a *witness* if it reports with a *nack* that it got no answer either. A *case* is one suspicion.
//!
//! The *pause tolerance* is the time for which a suspect may be merely paused. It is declared dead only on evidence
//! that is collected after that time, the *late* phi. A *local stall* is a time in which this node itself did not run.
//!
//! Times are relative (`ago`), because evidence outlives the process whose clock measured it.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use crate::member::{Generation, Incarnation, NodeName, Status, StatusClaim};

use crate::protocol::stats::{ProbeOutcome, labels};

/// The silence that a member is allowed before it becomes suspect, because a stall could explain it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Allowance {
    /// The length of the silence, counted from the first missed probe.
    pub silence: Duration,
    /// The reason for that length.
    pub basis: AllowanceBasis,
    /// The longest recent stall that the member has reported, if any. It halves every 30 minutes.
    pub longest_stall: Option<Duration>,
}

/// The reason for the length of an [`Allowance`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum AllowanceBasis {
    /// The member reports no stalls, and gets the minimum.
    Steady,
    /// The member gets a multiple of its longest recent stall.
    Stalls,
    /// This node has had no ack from the member, which gets the minimum unless a witness reports a longer stall.
    Unknown,
    /// The application has also reported a failure, or the idle connection that detects the member's exit has ended, so
    /// the member gets the minimum.
    Reported,
    /// The member's port is closed or belongs to another process, so it gets no allowance.
    Gone,
}

/// The evidence for a verdict.
#[derive(Clone, PartialEq, Debug)]
pub struct Evidence {
    /// The rule that applied, such as `own` (decided by this node), `told` (received through
    /// gossip), `exited` (the process exited, whichever node saw it) or `isolated` (decided during
    /// isolation and not gossiped).
    pub rule: Cow<'static, str>,
    /// The phi at the deciding node; 0 for a verdict that arrived without its evidence.
    pub phi: f64,
    /// The number of relays that confirmed the member's silence.
    pub witnesses: usize,
    /// The time from the last proof of life to the verdict.
    pub silence: Duration,
    /// The node that reached a received verdict, or its sender if it arrived without evidence.
    pub told_by: Option<NodeName>,
    /// The full report, if this node decided.
    #[doc(hidden)]
    pub report: Option<Arc<CaseReport>>,
}

impl Evidence {
    pub(crate) const EXITED: &'static str = "exited";

    /// Whether the member became suspect because its process exited.
    #[must_use]
    pub fn is_exit(&self) -> bool {
        self.rule == Self::EXITED
    }

    /// The other node that reached the verdict, if known. Without a phi, `told_by` names only the sender.
    #[must_use]
    pub fn decided_by(&self) -> Option<&NodeName> {
        if self.phi > 0.0 {
            self.told_by.as_ref()
        } else {
            None
        }
    }

    /// Creates evidence that consists only of a rule and a silence.
    #[must_use]
    pub fn new(rule: &'static str, silence: Duration) -> Self {
        Evidence {
            rule: rule.into(),
            phi: 0.0,
            witnesses: 0,
            silence,
            told_by: None,
            report: None,
        }
    }
}

/// The decision behind a member's suspect or dead status, wherever it was made.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Decision {
    /// The state that was declared.
    pub claim: StatusClaim,
    /// The deciding node, or `None` if it is no longer listed.
    pub by: Option<NodeName>,
    /// Whether the member's process was seen to exit.
    pub exited: bool,
    /// The phi at the deciding node, rounded up to a tenth.
    pub phi: f64,
    /// The number of relays that confirmed the failure.
    pub witness_count: usize,
    /// Up to three of them, by descending contribution to phi.
    pub witnesses: Vec<NodeName>,
}

labels! {
    /// The phase of a suspicion.
    CasePhase {
        /// A ping went unanswered; relays are being asked.
        Open = "open",
        /// Packet loss cannot explain the silence, but a pause still could.
        Suspect = "suspect",
        /// The pause tolerance has passed; fresh evidence is being collected.
        Final = "final",
    }
}

labels! {
    /// The route of a probe.
    ProbeWay {
        /// From this node over UDP.
        Direct = "direct",
        /// Through a relay, at this node's request.
        Relayed = "relayed",
        /// From this node over TCP.
        Stream = "stream",
        /// From this node, as the relay for another member.
        AskedFor = "asked-for",
    }
}

labels! {
    /// The proof that refuted a suspicion or verdict.
    Refutation {
        /// The member answered a ping of this node.
        Answered = "answered",
        /// The member answered a relay.
        Relayed = "answered-relay",
        /// A relay had an ack from the member after the suspicion began.
        Witnessed = "answered-witness",
        /// The member replied while acting as a relay.
        Relaying = "answered-as-relay",
        /// The member raised its incarnation.
        Incarnation = "incarnation",
    }
}

/// A finished probe.
#[derive(Clone, PartialEq, Debug)]
pub struct ProbeReport {
    /// The route that it took.
    pub way: ProbeWay,
    /// The sender of the ping: this node or the relay. `None` if the relay is no longer listed.
    pub observer: Option<NodeName>,
    /// The requester, if this node was the relay.
    pub asked_by: Option<NodeName>,
    /// The time since the probe was sent.
    pub ago: Duration,
    /// Its outcome.
    pub outcome: ProbeOutcome,
    /// The round-trip time, if there was a reply.
    pub round_trip: Option<Duration>,
}

/// The nacks of one relay during a suspicion.
#[derive(Clone, PartialEq, Debug)]
pub struct WitnessReport {
    /// The relay's name, or `None` if it is no longer listed.
    pub name: Option<NodeName>,
    /// The phi that its nacks contributed. One unit of phi is a factor of ten, or a decade.
    pub decades: f64,
    /// The number of nacks.
    pub answers: u32,
    /// The relay's own miss rate, from its latest nack.
    pub miss_rate: f64,
    /// The time since its latest nack.
    pub ago: Duration,
}

/// The thresholds for a verdict.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Thresholds {
    /// The phi at which a member becomes suspect.
    pub phi_suspect: f64,
    /// The phi that must accrue after the pause tolerance for a death.
    pub phi_late: f64,
    /// The total phi required for a death.
    pub phi_dead: f64,
    /// The time for which the member may pause.
    pub pause_tolerance: Duration,
}

/// The evidence of one suspicion. `own_misses`, `witnessed` and `heartbeats` add up to `phi`.
#[derive(Clone, PartialEq, Debug)]
pub struct CaseReport {
    /// The phase that the suspicion had reached.
    pub phase: CasePhase,
    /// The time since the first missed ping was sent.
    pub began: Duration,
    /// The time since the member became suspect, excluding local stalls.
    pub suspected: Option<Duration>,
    /// The total phi.
    pub phi: f64,
    /// The phi from this node's own missed pings.
    pub own_misses: f64,
    /// The phi from the nacks of relays.
    pub witnessed: f64,
    /// The phi from missing heartbeats.
    pub heartbeats: f64,
    /// The phi accrued after the pause tolerance.
    pub late_phi: f64,
    /// The number of distinct relays that sent a nack.
    pub witness_count: usize,
    /// The relays that contributed most, by descending phi.
    pub witnesses: Vec<WitnessReport>,
    /// The number of members with recent two-way contact. It limits the witnesses that a verdict needs, and is capped
    /// at three, the most that any verdict needs.
    pub reachable: usize,
    /// The cluster size, including this node and the suspect.
    pub cluster: usize,
    /// The total length of local stalls since the first missed ping.
    pub lateness: Duration,
    /// The time since the latest reply from any member.
    pub contact: Duration,
    /// The thresholds for a verdict.
    pub thresholds: Thresholds,
    /// The latest probes, oldest first.
    pub probes: Vec<ProbeReport>,
}

/// A sample of phi and its components.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct PhiSample {
    /// The age of the sample.
    pub ago: Duration,
    /// The total phi.
    pub phi: f64,
    /// The phi from this node's own missed pings.
    pub own_misses: f64,
    /// The phi from the nacks of relays.
    pub witnessed: f64,
    /// The phi from missing heartbeats.
    pub heartbeats: f64,
    /// The phi accrued after the pause tolerance.
    pub late_phi: f64,
    /// The number of distinct relays that sent a nack.
    pub witnesses: u32,
    /// The phi of the heartbeats alone, whether or not the suspicion counts it.
    pub heartbeat_phi: f64,
}

/// A received claim that a member is suspect or dead.
#[derive(Clone, PartialEq, Debug)]
pub struct Accusation {
    /// The sender, which may only have forwarded the claim. `None` if it is no longer listed.
    pub by: Option<NodeName>,
    /// The claimed status.
    pub status: Status,
    /// The incarnation that the claim refers to.
    pub incarnation: Incarnation,
    /// The time since the claim arrived.
    pub ago: Duration,
}

/// The refutation of a suspicion or verdict.
#[derive(Clone, PartialEq, Debug)]
pub struct RefutationReport {
    /// The proof that refuted a suspicion or verdict.
    pub how: Refutation,
    /// The member that delivered the proof, or `None` if the subject did.
    pub by: Option<NodeName>,
    /// The refuted status.
    pub lifted: Status,
    /// The resulting incarnation.
    pub incarnation: Incarnation,
    /// The time since the refutation.
    pub ago: Duration,
}

/// The latest verdict that this node itself reached about a member.
#[derive(Clone, PartialEq, Debug)]
pub struct VerdictReport {
    /// The declared status.
    pub status: Status,
    /// The member's generation.
    pub generation: Generation,
    /// The time since the verdict. Times in `evidence` are relative to the verdict.
    pub ago: Duration,
    /// The evidence for a verdict.
    pub evidence: Evidence,
}

/// The arrivals of a member's heartbeats.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct HeartbeatReport {
    /// The time since the member produced its latest known heartbeat.
    pub ago: Duration,
    /// Mean of the intervals.
    pub mean: Duration,
    /// Their standard deviation, at least a tenth of the mean.
    pub deviation: Duration,
    /// The current phi of that silence (see `ArrivalWindow`), or 0 for a dead or left member.
    pub phi: f64,
}

/// The application's own traffic with a member. It never changes a status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TrafficReport {
    /// The number of successful requests.
    pub answered: u64,
    /// The number of failed requests.
    pub failed: u64,
    /// The time since the latest success.
    pub last_answered: Option<Duration>,
    /// The time since the latest failure.
    pub last_failed: Option<Duration>,
}

/// The condition of this node.
#[derive(Clone, PartialEq, Debug)]
pub struct OwnReport {
    /// Whether the node has lost contact with all members.
    pub isolated: bool,
    /// The local health score, from 0 (healthy) to 8 (timers are always late).
    pub local_health: u32,
    /// The share of probes of live members that time out.
    pub miss_rate: f64,
    /// The time since the latest reply from any member, if there ever was one.
    pub contact: Option<Duration>,
    /// The local stalls, oldest first, each as the time since it and its length.
    pub lateness: Vec<(Duration, Duration)>,
}

/// The reason for a member's status, with all recorded evidence.
#[derive(Clone, PartialEq, Debug)]
pub struct Explanation {
    /// The member's name.
    pub name: NodeName,
    /// The rule behind the status, such as `self`, `answered` (it answered this node), `told`
    /// (received through gossip), `own`, `exited` or `isolated`.
    pub rule: Cow<'static, str>,
    /// The time since the rule applied.
    pub rule_ago: Option<Duration>,
    /// For a received status: the deciding node if known, or else the sender if still recorded.
    pub told_by: Option<NodeName>,
    /// The open suspicion.
    pub case: Option<CaseReport>,
    /// The latest local verdict, even if it was refuted.
    pub verdict: Option<VerdictReport>,
    /// The latest probes, oldest first.
    pub probes: Vec<ProbeReport>,
    /// The phi samples of the latest suspicion, oldest first.
    pub phi: Vec<PhiSample>,
    /// The received claims that the member is suspect or dead, oldest first.
    pub accusers: Vec<Accusation>,
    /// The refutations, oldest first.
    pub refutations: Vec<RefutationReport>,
    /// The member's heartbeats, or `None` for this node.
    pub heartbeats: Option<HeartbeatReport>,
    /// The traffic that the application reported, if any.
    pub traffic: Option<TrafficReport>,
    /// The condition of this node.
    pub own: OwnReport,
    /// The thresholds for a verdict.
    pub thresholds: Thresholds,
}
