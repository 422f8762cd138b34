//! The phi shown to readers, which agrees with the member's status. Phi is the suspicion level: -log10 of the
//! probability that a running member would be so silent.
//!
//! Only a few observers probe a given member. While one of them holds a suspicion, it shows the
//! phi that it has accrued. All other nodes have only forwarded heartbeats, which are weak
//! evidence, and the observers' verdict, which carries their phi or at least proves a threshold.
//!
//! The phi of an alive member stays below `phi_suspect` during its
//! [allowance](crate::protocol::membership::status::allowance), the silence that a stall could explain. Missing
//! heartbeats alone raise it to at most half of `phi_suspect`.
//!
//! | Status | Phi on every node |
//! |---|---|
//! | `alive` | Packet loss takes phi above x in at most about 10^-x of samples |
//! | `suspect` | At least `phi_suspect`, and possibly above the threshold for `dead` |
//! | `dead` | At least the threshold for `dead`, and rising |
//! | `left` | 0 |

use std::f64::consts::LOG10_E;

use crate::member::{NameHash, Status};
use crate::protocol::common::heartbeat_phi::{ArrivalWindow, PHI_MAX};
use crate::protocol::context::{Context, miss_phi};
use crate::protocol::membership::Membership;
use crate::protocol::membership::status::detector::death_threshold;
use crate::protocol::table::Entry;
use crate::time::Instant;

/// Heartbeats per period that come from random pings and their acks rather than by forwarding. The schedule sends one
/// random ping in eight periods, and both the ping and its ack carry a heartbeat.
const DIRECT_HEARTBEATS: f64 = 0.25;

impl Membership {
    /// The phi shown for another member.
    pub fn phi(
        &self,
        cx: &Context,
        member: NameHash,
        entry: &Entry<ArrivalWindow>,
        now: Instant,
    ) -> f64 {
        let status = entry.shown_status();
        let threshold = match status {
            Status::Left => return 0.0,
            Status::Alive => 0.0,
            Status::Suspect => cx.config.phi_suspect,
            Status::Dead => death_threshold(cx),
        };

        // A status proves its threshold, or the phi that came with the verdict if that is higher.
        let decided = cx.verdict_origin(member).map_or(0.0, |origin| origin.phi());
        let floor = decided.max(threshold);

        let phi = match self.suspicions.get(&member) {
            // Packet loss may be ruled out while a stall could still explain the silence. The likelier cause counts,
            // which is the one with the lower phi.
            Some(suspicion) if status == Status::Alive => suspicion
                .phi()
                .min(self.stall_phi(cx, member, suspicion, now)),
            Some(suspicion) => suspicion.phi().max(floor),
            // Each heartbeat that a dead member has not sent counts like one more missed ping. `cx.loss` is the share
            // of this node's probes that time out.
            None if status == Status::Dead => {
                let per_heartbeat = miss_phi(cx.loss.share());
                let dead_for = now.since(entry.since);
                floor + entry.arrivals.phi_far(dead_for, per_heartbeat)
            }
            // Missing heartbeats alone never make a member suspect.
            None => floor + silence_phi(cx, entry, now).min(cx.config.phi_suspect / 2.0),
        };
        phi.min(PHI_MAX)
    }
}

/// The phi of the age of a member's latest heartbeat.
///
/// Forwarded heartbeats arrive at random, so their age has an exponential tail. With `k` heartbeats
/// per period shared among `n` members, one hop takes `n / k` periods and a path has about `ln n`
/// hops. Lost messages lengthen that in proportion. This estimate of the mean needs no samples, so it holds from the
/// first second. The measured interval between the member's heartbeats replaces it if that is longer.
pub(super) fn silence_phi(cx: &Context, entry: &Entry<ArrivalWindow>, now: Instant) -> f64 {
    let members = cx.table.size() as f64;
    let sent = cx.config.heartbeats_per_message as f64 + DIRECT_HEARTBEATS;
    let periods = (members / sent * libm::log(members)).max(1.0) / (1.0 - cx.loss.share());
    let (interval, _) = entry.arrivals.intervals();
    let mean_age = (periods * cx.config.probe_period.as_secs_f64()).max(interval.as_secs_f64());

    // With an exponential tail, P(age > t) = exp(-t / mean), so phi = log10(e) * t / mean.
    (LOG10_E * now.since(entry.counted_at).as_secs_f64() / mean_age).min(PHI_MAX)
}
