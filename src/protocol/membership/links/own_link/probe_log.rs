//! Decides which of this node's scheduled probes were lost on the network.
//!
//! A probe is lost if its ack never arrives, although UDP soon shows that the member is running. A failed
//! member shows nothing, and a stalled one answers all probes late, so neither causes a loss.

use std::collections::VecDeque;

use crate::member::NameHash;
use crate::protocol::context::Context;
use crate::protocol::membership::links::member_loss::MATURITY;
use crate::protocol::probe::{Probe, Purpose};
use crate::protocol::stats::ProbeOutcome;
use crate::time::Instant;
use crate::wire::Target;

/// The number of probes kept, which the schedule sends in about 120 periods.
pub const SAMPLES_MAX: usize = 136;
/// The probe periods within which a member must be heard for a miss to count as a loss. After a longer silence, the
/// member itself may have been down.
const PROOF_PERIODS: u32 = 5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    Answered,
    /// No ack has come, and the member may have failed.
    Missed,
    /// No ack has come, although the member has since proved to be running.
    Lost,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub target: Target,
    pub sent_at: Instant,
    pub fate: Fate,
}

/// The outcomes of the latest scheduled probes, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct ProbeLog(VecDeque<Sample>);

impl ProbeLog {
    /// Records the outcome of a probe. A late ack amends its miss.
    pub fn record(&mut self, probe: &Probe, outcome: ProbeOutcome) {
        match outcome {
            _ if probe.purpose != Purpose::Scheduled => {}
            ProbeOutcome::Acked => self.push(probe, Fate::Answered),
            ProbeOutcome::Missed => self.push(probe, Fate::Missed),
            ProbeOutcome::Late => {
                for sample in &mut self.0 {
                    if sample.target == probe.target && sample.sent_at == probe.sent_at {
                        sample.fate = Fate::Answered;
                    }
                }
            }
            _ => {}
        }
    }

    fn push(&mut self, probe: &Probe, fate: Fate) {
        if self.0.len() == SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Sample {
            target: probe.target,
            sent_at: probe.sent_at,
            fate,
        });
    }

    /// Counts the recent misses of `member` as lost, because it is running.
    pub fn on_heard(&mut self, cx: &Context, member: NameHash) {
        let since = cx.now.before(PROOF_PERIODS * cx.config.probe_period);
        let latest_first = self.0.iter_mut().rev();
        for sample in latest_first.take_while(|sample| sample.sent_at >= since) {
            if sample.fate == Fate::Missed && cx.target(member) == Some(sample.target) {
                sample.fate = Fate::Lost;
            }
        }
    }

    /// The probes of the last `periods` that are known to be answered or lost. The latest ones are left out, because
    /// the acks that a member sends after a stall can overtake each other.
    pub fn settled(&self, cx: &Context, periods: u32) -> impl Iterator<Item = &Sample> {
        let until = cx.now.before(MATURITY);
        let window = until.before(periods * cx.config.probe_period)..=until;
        let samples = self.0.iter();
        samples
            .filter(move |sample| sample.fate != Fate::Missed && window.contains(&sample.sent_at))
    }

    /// Drops the answered probes. Only the [report](super::report) to operators reads them, so no decision changes.
    pub fn forget_answers(&mut self) {
        self.0.retain(|sample| sample.fate != Fate::Answered);
    }
}
