//! What the metrics are, in words.

use metrics::Unit;

use super::{
    AGREEMENT_RATIO, BUILD_INFO, BUSY, BYTES, CLOCK_SKEW, CONVERGENCE, DETECTION, DROPPED, EVENTS,
    EVENTS_LOST, EVICTIONS, EXCHANGED, EXCHANGES, FAILED, FALSE_DEATHS, IDEMPOTENCY,
    IDEMPOTENCY_KEYS, LATENESS, LOCAL_HEALTH, MEMBERS, MESSAGES, MISTAKE, NEEDLESS, PLAIN_ACCEPTED,
    PROBE_RTT, PROBES, QUEUE_LENGTH, REFUTATIONS, REJECTED, STORE_COMMIT, STORE_FAILING,
    STORE_FAILURES, STORE_WORK, STREAM_ANSWERED, STREAMS_FAILED, SUSPICIONS, UNREACHED,
};

fn describe_mistakes() {
    use metrics::{describe_counter, describe_histogram};
    describe_histogram!(
        MISTAKE,
        Unit::Seconds,
        "How long a member was shown as suspect or dead that then proved to be alive."
    );
    describe_counter!(
        FALSE_DEATHS,
        "Members shown as dead that came back in the same life."
    );
}

fn describe_store() {
    use metrics::{describe_counter, describe_gauge, describe_histogram};
    describe_counter!(
        IDEMPOTENCY,
        "Requests with an idempotency key, by how they ended."
    );
    describe_gauge!(IDEMPOTENCY_KEYS, "Idempotency keys that are remembered.");
    describe_histogram!(
        STORE_WORK,
        Unit::Seconds,
        "Statements of a transaction that answers clients or takes events, before its commit."
    );
    describe_histogram!(
        STORE_COMMIT,
        Unit::Seconds,
        "Commits of such transactions: with a data directory, the wait for the disk."
    );
    describe_gauge!(STORE_FAILING, "1 while the store cannot be written.");
    describe_counter!(STORE_FAILURES, "Writes to the store that failed.");
}

fn describe_exchanges() {
    use metrics::describe_counter;
    describe_counter!(EXCHANGES, "Exchanges of tables this node began.");
    describe_counter!(NEEDLESS, "Those that found nothing to move.");
    describe_counter!(FAILED, "Those that were given up.");
    describe_counter!(EXCHANGED, "Records that exchanges moved, either way.");
    describe_counter!(
        BUSY,
        "Joins and exchanges sent elsewhere: too many were served."
    );
}

/// Says what every metric is.
pub(super) fn all() {
    use metrics::{describe_counter, describe_gauge, describe_histogram};
    describe_mistakes();
    describe_store();
    describe_exchanges();
    describe_gauge!(MEMBERS, "Listed members by status, this node included.");
    describe_counter!(PROBES, "Probes ended, by kind and outcome.");
    describe_histogram!(PROBE_RTT, Unit::Seconds, "Round trips of answered probes.");
    describe_counter!(
        SUSPICIONS,
        "Suspicions this node raised, by what became of them."
    );
    describe_counter!(
        REFUTATIONS,
        "Accusations against this node that it refuted."
    );
    describe_counter!(
        EVICTIONS,
        "Members that this node evicted because they lose most packets."
    );
    describe_histogram!(
        DETECTION,
        Unit::Seconds,
        "Silence until this node declared a death."
    );
    describe_histogram!(
        CONVERGENCE,
        Unit::Seconds,
        "From a change of this node's table until all members were known to hold it."
    );
    describe_counter!(MESSAGES, "Messages by direction, kind and transport.");
    describe_counter!(BYTES, "Payload bytes by direction and transport.");
    describe_counter!(REJECTED, "Received input dropped, by reason.");
    describe_counter!(DROPPED, "What found no room, by what was full.");
    describe_counter!(
        PLAIN_ACCEPTED,
        "Messages accepted unsealed although there are keys: sealing is being switched on."
    );
    describe_counter!(
        STREAMS_FAILED,
        "Streams this node opened that ended without an answer."
    );
    describe_gauge!(
        STREAM_ANSWERED,
        Unit::Seconds,
        "When a stream this node opened was last answered, since the unix epoch; 0 before."
    );
    describe_histogram!(LATENESS, Unit::Seconds, "How late own timers were handled.");
    describe_gauge!(
        LOCAL_HEALTH,
        "0 is healthy, 8 is a node whose timers are always late."
    );
    describe_gauge!(
        CLOCK_SKEW,
        Unit::Seconds,
        "How far the wall clock is ahead of the middle one of the members' heard of."
    );
    describe_gauge!(
        AGREEMENT_RATIO,
        "Share of the live members that are known to have held this node's table."
    );
    describe_gauge!(
        UNREACHED,
        "Pairs of members of which one does not reach the other, by transport."
    );
    describe_gauge!(QUEUE_LENGTH, "Entries waiting, by queue.");
    describe_counter!(EVENTS, "Entries of the log, by kind.");
    describe_counter!(
        EVENTS_LOST,
        "At-least-once events that this node could not obtain and logged as gaps."
    );
    describe_gauge!(BUILD_INFO, "Always 1; the label names the version.");
}
