//! Metrics of the probe budget, metadata and event transfers, traffic between zones, queries and coordinates.
//!
//! The *probe budget* limits the rate of probes. A member's network *coordinate* predicts its round-trip times.

use metrics::{counter, describe_counter, describe_gauge, gauge};

use crate::member::{Coordinate, QueryOutcome};
use crate::protocol::{Event, EventStall, Stats};

const PROBES_SHED: &str = "rumord_probes_shed_total";
const PROBE_BACKOFF: &str = "rumord_probe_backoff_factor";
const PATCHES: &str = "rumord_metadata_patches_total";
const FETCHES: &str = "rumord_metadata_fetches_total";
const CROSS_ZONE_BYTES: &str = "rumord_cross_zone_bytes_total";
const QUERIES: &str = "rumord_queries_total";
const RATE_LIMITED: &str = "rumord_queries_rate_limited_total";
const REPLIES: &str = "rumord_query_replies_total";
const STALLS: &str = "rumord_event_stalls";
const COORDINATE_ERROR: &str = "rumord_coordinate_error_ratio";

/// Registers every series in the current recorder. Each gets a value, so that it is exported before its first event.
pub(super) fn register() {
    describe_counter!(
        PROBES_SHED,
        "Probes and probe rounds skipped or postponed by the probe budget."
    );
    describe_gauge!(
        PROBE_BACKOFF,
        "Factor by which probing slows down because acks are late; normally 1."
    );
    counter!(PROBES_SHED).absolute(0);
    gauge!(PROBE_BACKOFF).set(1.0);

    describe_counter!(PATCHES, "Changes of tags and services received as patches.");
    describe_counter!(
        FETCHES,
        "Complete copies of a member's tags and services fetched over TCP."
    );
    counter!(PATCHES).absolute(0);
    counter!(FETCHES).absolute(0);

    describe_counter!(
        CROSS_ZONE_BYTES,
        "Payload bytes sent to members of other zones."
    );
    counter!(CROSS_ZONE_BYTES).absolute(0);

    describe_counter!(QUERIES, "Queries sent and received, without retries.");
    describe_counter!(RATE_LIMITED, "Local queries refused by the rate limit.");
    describe_counter!(
        REPLIES,
        "Per-member results of this node's queries, by status."
    );
    describe_gauge!(
        COORDINATE_ERROR,
        "Moving average of the relative error of predicted round-trip times."
    );

    export(&Stats::default());
    for outcome in [
        QueryOutcome::Response(Vec::new()),
        QueryOutcome::Failed(String::new()),
        QueryOutcome::NoHandler,
        QueryOutcome::TimedOut,
        QueryOutcome::Unreachable,
    ] {
        counter!(REPLIES, "status" => outcome.as_str()).absolute(0);
    }
    gauge!(COORDINATE_ERROR).set(Coordinate::INITIAL.error());

    describe_gauge!(
        STALLS,
        "Alive members that do not acknowledge events, and origins whose events cannot be fetched."
    );
    record_stalls(&[]);
}

/// Copies the core's counters to the current recorder.
pub(super) fn export(stats: &Stats) {
    counter!(QUERIES, "direction" => "sent").absolute(stats.queries_sent);
    counter!(QUERIES, "direction" => "received").absolute(stats.queries_received);
    counter!(RATE_LIMITED).absolute(stats.queries_rate_limited);
}

/// Counts the stuck transfers of user events. Either this node cannot fetch the events that a member has published,
/// or a member does not acknowledge the delivery of this node's events.
fn record_stalls(stalls: &[EventStall]) {
    let is_fetch = |stall: &&EventStall| matches!(stall, EventStall::Fetch(_));
    let fetches = stalls.iter().filter(is_fetch).count();
    gauge!(STALLS, "transfer" => "fetch").set(fetches as f64);
    gauge!(STALLS, "transfer" => "delivery").set((stalls.len() - fetches) as f64);
}

/// Updates the current recorder.
pub(super) fn record(event: &Event) {
    match event {
        Event::ProbeLoad(load) => {
            counter!(PROBES_SHED).absolute(load.shed);
            gauge!(PROBE_BACKOFF).set(load.backoff);
        }
        Event::EventStalls(stalls) => record_stalls(stalls),
        Event::SentToOtherZones(bytes) => counter!(CROSS_ZONE_BYTES).increment(*bytes),
        Event::MetadataPatched => counter!(PATCHES).increment(1),
        Event::MetadataFetched => counter!(FETCHES).increment(1),
        Event::QueryReplied { reply, .. } => {
            counter!(REPLIES, "status" => reply.outcome.as_str()).increment(1)
        }
        Event::CoordinateMoved(coordinate) => gauge!(COORDINATE_ERROR).set(coordinate.error()),
        _ => {}
    }
}
