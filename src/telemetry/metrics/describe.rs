//! Help texts of the metrics.

use metrics::Unit;

use super::{
    AGREEMENT_RATIO, BUILD_INFO, BUSY, BYTES, CLOCK_SKEW, CONVERGENCE, DETECTION, DROPPED, EVENTS,
    EVENTS_LOST, EVICTIONS, EXCHANGED, EXCHANGES, FAILED, FALSE_DEATHS, IDEMPOTENCY_KEYS, LATENESS,
    LOCAL_HEALTH, MEMBERS, MESSAGES, MISTAKE, NEEDLESS, PLAIN_ACCEPTED, PROBE_RTT, PROBES,
    QUEUE_LENGTH, REFUTATIONS, REJECTED, RELOAD_FAILING, SEND_FAILURES, STORE_COMMIT,
    STORE_FAILING, STORE_FAILURES, STORE_WORK, STREAM_ANSWERED, STREAMS_FAILED, SUSPICIONS,
    UNREACHED,
};

fn describe_mistakes() {
    use metrics::{describe_counter, describe_histogram};
    describe_histogram!(
        MISTAKE,
        Unit::Seconds,
        "Time for which a live member was wrongly listed as suspect or dead."
    );
    describe_counter!(
        FALSE_DEATHS,
        "Members declared dead that returned without having restarted."
    );
}

fn describe_store() {
    use metrics::{describe_counter, describe_gauge, describe_histogram};
    describe_gauge!(IDEMPOTENCY_KEYS, "Stored idempotency keys.");
    describe_histogram!(
        STORE_WORK,
        Unit::Seconds,
        "Time spent executing the statements of an event or request transaction."
    );
    describe_histogram!(
        STORE_COMMIT,
        Unit::Seconds,
        "Time spent committing an event or request transaction, including the disk sync."
    );
    describe_gauge!(STORE_FAILING, "1 while the store cannot be written.");
    describe_counter!(STORE_FAILURES, "Writes to the store that failed.");
}

fn describe_exchanges() {
    use metrics::describe_counter;
    describe_counter!(EXCHANGES, "Anti-entropy syncs started by this node.");
    describe_counter!(NEEDLESS, "Anti-entropy syncs that found no differences.");
    describe_counter!(FAILED, "Anti-entropy syncs that failed.");
    describe_counter!(
        EXCHANGED,
        "Member records sent or received in anti-entropy syncs."
    );
    describe_counter!(
        BUSY,
        "Join and sync requests declined because too many were in progress."
    );
}

/// Registers the help texts with the current recorder.
pub(super) fn all() {
    use metrics::{describe_counter, describe_gauge, describe_histogram};

    describe_mistakes();
    describe_store();
    describe_gauge!(RELOAD_FAILING, "1 if the last reload failed.");
    describe_exchanges();

    describe_gauge!(MEMBERS, "Listed members by status, this node included.");
    describe_counter!(PROBES, "Completed probes by kind and outcome.");
    describe_histogram!(
        PROBE_RTT,
        Unit::Seconds,
        "Round-trip time of acknowledged probes."
    );
    describe_counter!(SUSPICIONS, "Suspicions raised by this node, by outcome.");
    describe_counter!(
        REFUTATIONS,
        "Claims that this node is suspect or dead that it refuted."
    );
    describe_counter!(
        EVICTIONS,
        "Members evicted by this node for sustained packet loss."
    );
    describe_histogram!(
        DETECTION,
        Unit::Seconds,
        "Time for which a member was silent before this node declared it dead."
    );
    describe_histogram!(
        CONVERGENCE,
        Unit::Seconds,
        "Time from a member table change until all members were known to have it."
    );

    describe_counter!(MESSAGES, "Messages by direction, kind and transport.");
    describe_counter!(BYTES, "Payload bytes by direction and transport.");
    describe_counter!(REJECTED, "Received messages that were rejected, by reason.");
    describe_counter!(DROPPED, "Items dropped because a queue was full, by queue.");
    describe_counter!(
        PLAIN_ACCEPTED,
        "Unencrypted messages accepted while encryption is configured but not required."
    );
    describe_counter!(SEND_FAILURES, "UDP sends that failed in the kernel.");
    describe_counter!(
        STREAMS_FAILED,
        "Outgoing TCP exchanges that ended without a response."
    );
    describe_gauge!(
        STREAM_ANSWERED,
        Unit::Seconds,
        "Unix time of the last response to an outgoing TCP exchange, or 0 if there was none."
    );

    describe_histogram!(
        LATENESS,
        Unit::Seconds,
        "Delay in handling this node's protocol timers."
    );
    describe_gauge!(
        LOCAL_HEALTH,
        "Local health score, from 0 (healthy) to 8 (timers are always late)."
    );
    describe_gauge!(
        CLOCK_SKEW,
        Unit::Seconds,
        "Offset of the system clock from the cluster median; positive means ahead."
    );
    describe_gauge!(
        AGREEMENT_RATIO,
        "Fraction of live members known to have this node's member table."
    );
    describe_gauge!(
        UNREACHED,
        "Pairs of members in which one cannot reach the other, by transport."
    );

    describe_gauge!(QUEUE_LENGTH, "Entries waiting, by queue.");
    describe_counter!(EVENTS, "Event log entries by kind.");
    describe_counter!(
        EVENTS_LOST,
        "At-least-once events that this node could not obtain and logged as gaps."
    );
    describe_gauge!(BUILD_INFO, "Always 1; the label names the version.");
}
