//! Tells the lost ones among this node's missed probes.
//!
//! A probe is lost if its ack never arrives, although the member soon answers a later one. A failed member
//! answers none and a stalled one answers all, so a network without loss starts no test.

use std::collections::VecDeque;

use crate::member::NameHash;
use crate::protocol::context::Context;
use crate::protocol::membership::links::member_loss::MATURITY;
use crate::protocol::probe::{Probe, Prober};
use crate::protocol::stats::ProbeOutcome;
use crate::time::Instant;
use crate::util::sorted::SortedSet;
use crate::wire::Target;

/// The maximum number of misses kept.
pub const MISSES_MAX: usize = 128;
/// The probe periods for which a lost probe counts.
const WINDOW_PERIODS: u32 = 60;
/// The probe periods within which the member must answer a later probe.
const PROOF_PERIODS: u32 = 5;

#[derive(Clone, Copy, Debug)]
struct Miss {
    target: Target,
    sent_at: Instant,
    is_lost: bool,
}

/// The recent misses, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Misses(VecDeque<Miss>);

impl Misses {
    pub fn record(&mut self, probe: &Probe, outcome: ProbeOutcome) {
        match outcome {
            _ if !probe.purpose.measures_loss() => {}
            ProbeOutcome::Missed => {
                if self.0.len() == MISSES_MAX {
                    self.0.pop_front();
                }
                self.0.push_back(Miss {
                    target: probe.target,
                    sent_at: probe.sent_at,
                    is_lost: false,
                });
            }
            ProbeOutcome::Late => self
                .0
                .retain(|miss| (miss.target, miss.sent_at) != (probe.target, probe.sent_at)),
            _ => {}
        }
    }

    /// Decides which misses are losses, and drops those that no longer matter.
    pub fn review(&mut self, cx: &Context, prober: &Prober) {
        self.0.retain_mut(|miss| {
            let member = miss.target.member;
            let age = cx.now.since(miss.sent_at);

            // The acks that a member sends after a stall can overtake each other.
            miss.is_lost |= age >= MATURITY
                && cx.answered_at(member) > Some(miss.sent_at)
                && cx.target(member) == Some(miss.target);

            let periods = if miss.is_lost {
                WINDOW_PERIODS
            } else {
                PROOF_PERIODS
            };
            age <= MATURITY + periods * cx.config.probe_period && !prober.is_udp_blocked(member)
        });
    }

    /// The peers to which a probe was lost `since` that time.
    pub fn lossy_peers(&self, since: Instant) -> SortedSet<NameHash> {
        let is_new_loss = |miss: &&Miss| miss.is_lost && miss.sent_at >= since;
        let losses = self.0.iter().filter(is_new_loss);
        losses.map(|miss| miss.target.member).collect()
    }
}
