//! The times for which a probe waits for an ack, and for a relay.

use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::config::Schedule;
use crate::protocol::context::{Contact, Context};

/// The longest wait for a distant member's ack, and the wait for a relay, in path delays.
pub(super) const ACK_DELAYS: u32 = 3;
pub(super) const RELAY_DELAYS: u32 = 4;
/// The lifetime of a round-trip estimate in periods. Observers refresh it every eight; others may
/// have only one sample from a cold start.
const MEASURED_PERIODS: u32 = 32;
/// The longest wait that a path can justify, in configured ack timeouts. On a LAN, a member that
/// answers more slowly is faulty rather than distant.
const DISTANT_TIMEOUTS: u32 = 25;
/// The wait for a random ping on an unmeasured path, in configured ack timeouts.
const UNMEASURED_TIMEOUTS: u32 = 10;

/// The time to wait for an ack from `member`. It exceeds half a period only if the member is
/// always slow, so that one stall does not delay the detection of a later failure.
pub fn ack_timeout(cx: &Context, member: NameHash) -> Duration {
    let floor = scale(cx, cx.config.ack_timeout);
    let ceiling = path_delays(cx, member, ACK_DELAYS).max(cx.config.probe_period / 2);
    measured(cx, member).map_or(floor, |contact| contact.round_trip.timeout(floor, ceiling))
}

/// The time to wait for a relay's report on `member` before asking more relays.
pub fn relay_timeout(cx: &Context, member: NameHash) -> Duration {
    scale(cx, cx.config.relay_timeout).max(path_delays(cx, member, RELAY_DELAYS))
}

/// The timeout of the ping that starts a period. In the slotted schedule that only backs up the
/// member's observers, so it can allow for a long path that this node has not measured.
pub(super) fn period_ping_timeout(cx: &Context, member: NameHash) -> Duration {
    let timeout = ack_timeout(cx, member);
    let is_measured =
        measured(cx, member).is_some_and(|contact| !contact.path_delay.get().is_zero());
    if is_measured || cx.config.schedule != Schedule::Slots {
        return timeout;
    }

    let patient = UNMEASURED_TIMEOUTS * cx.config.ack_timeout;
    timeout.max(patient.min(cx.config.pause_tolerance / 2))
}

/// A multiple of the path delay to `member`, limited so that the pause tolerance spans several
/// probes.
pub(super) fn path_delays(cx: &Context, member: NameHash, count: u32) -> Duration {
    let delay = measured(cx, member).map_or(Duration::ZERO, |contact| contact.path_delay.get());
    let longest = DISTANT_TIMEOUTS * cx.config.ack_timeout;
    (delay * count).min(longest.min(cx.config.pause_tolerance / 2))
}

/// The contact state of `member`, unless its measurements are outdated.
pub(super) fn measured(cx: &Context, member: NameHash) -> Option<&Contact> {
    let lifetime = MEASURED_PERIODS * cx.config.probe_period;
    cx.contact(member)
        .filter(|contact| contact.answered_at.map(|at| cx.now.since(at)) <= Some(lifetime))
}

/// Extends a timeout by the local health score (Dadgar, Phillips and Currey, "Lifeguard", DSN
/// 2018, section IV-A) or the back-off factor. Otherwise retries would sustain an overload.
pub(super) fn scale(cx: &Context, timeout: Duration) -> Duration {
    let slowed = timeout * (1 + cx.health.score());
    slowed
        .min(cx.config.probe_period / 2)
        .max(timeout * cx.backoff.factor())
}
