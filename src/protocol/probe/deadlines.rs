//! The times for which a probe waits for an ack, and for a relay.
//!
//! Both start from configured values, and grow with the measured round trips and under overload. A member's *path
//! delay* is the part of its round trip that persists: the shorter of the last two independent samples. Probes that
//! were in flight together give only one such sample, so a long path raises the delay, but a single stall does not.

use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::config::Schedule;
use crate::protocol::context::{Contact, Context};

/// The longest wait for a distant member's ack, in path delays. A round trip that takes longer counts as an outlier
/// rather than as jitter.
pub(super) const ACK_DELAYS: u32 = 3;
/// The wait for a relay, in path delays. It must exceed the relay's own wait for the ack, so that its report can
/// arrive.
pub(super) const RELAY_DELAYS: u32 = 4;
/// The lifetime of a round-trip estimate in probe periods. A member's regular probers refresh it every eight periods,
/// so it survives a few lost probes. Any other node may have only one slow sample from its start, which must not last
/// forever.
const MEASURED_PERIODS: u32 = 32;
/// The longest wait that a path can justify, in configured ack timeouts. On a LAN, a member that answers more slowly is
/// faulty rather than distant. This is 0.5 s with the `lan` profile.
const DISTANT_TIMEOUTS: u32 = 25;
/// The wait for a random ping on an unmeasured path, in configured ack timeouts. It is generous: 0.2 s with the `lan`
/// profile, and 2 s with `wan`.
const UNMEASURED_TIMEOUTS: u32 = 10;

/// The time to wait for an ack from `member`, which follows its round trips. They raise it above half a period only if
/// the member is always slow, so that one stall does not delay the detection of a later failure. Congestion can raise
/// it further, through the back-off factor.
pub fn ack_timeout(cx: &Context, member: NameHash) -> Duration {
    let floor = scale(cx, cx.config.ack_timeout);
    let ceiling = path_delays(cx, member, ACK_DELAYS).max(cx.config.probe_period / 2);
    measured(cx, member).map_or(floor, |contact| contact.round_trip.timeout(floor, ceiling))
}

/// The time to wait for a relay's report on `member` before asking more relays.
pub fn relay_timeout(cx: &Context, member: NameHash) -> Duration {
    scale(cx, cx.config.relay_timeout).max(path_delays(cx, member, RELAY_DELAYS))
}

/// The timeout of the ping that a node sends at the start of a probe period. In the [slotted
/// schedule](super::schedule::slots), other members probe `member` regularly, and this ping to a random member is only
/// a backup. It can therefore wait longer, in case the path is long and this node has not measured it yet.
pub(super) fn period_ping_timeout(cx: &Context, member: NameHash) -> Duration {
    let timeout = ack_timeout(cx, member);

    // The path delay is zero until there are two independent samples.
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

/// The contact state of `member`, unless its latest answer is too old. A member that has never answered passes too, but
/// its estimates are empty, so they raise no timeout.
pub(super) fn measured(cx: &Context, member: NameHash) -> Option<&Contact> {
    let lifetime = MEASURED_PERIODS * cx.config.probe_period;
    cx.contact(member)
        .filter(|contact| contact.answered_at.map(|at| cx.now.since(at)) <= Some(lifetime))
}

/// Extends a timeout by the local health score (Dadgar, Phillips and Currey, "Lifeguard", DSN 2018, section IV-A) or
/// the back-off factor. Otherwise retries would sustain an overload. The health score rises while this node's own
/// timers are late, and extends the timeout to at most half a period. The back-off factor rises while acks are late. It
/// needs no cap here, because it stops rising before the ack timeout exceeds half the pause tolerance.
pub(super) fn scale(cx: &Context, timeout: Duration) -> Duration {
    let slowed = timeout * (1 + cx.health.score());
    slowed
        .min(cx.config.probe_period / 2)
        .max(timeout * cx.backoff.factor())
}
