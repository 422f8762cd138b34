//! The bounds on a node's state and on the work it does for others.
//!
//! Each limit is a constant in the module that enforces it, and a test compares this table with those constants.
//! Exceeding a limit affects only the excess. It is counted in [`Stats::dropped`](super::Stats::dropped) under the
//! label in the last column, and also as a rejection if it arrived in a message. `NodeState::queues` shows the current
//! usage.
//!
//! | Resource | Limit | At the limit | Label |
//! |---|---|---|---|
//! | members, including dead ones | 100,000 | not added | `members` |
//! | cached peer addresses | 256 | the least recently seen is dropped | `remembered` |
//! | saved peers that left with this node | 256 | the first to leave is dropped | |
//! | join addresses | 256 | a failing one is dropped, else refused | `join` |
//! | waiting joins, per cause of the wait | 64 | refused as unavailable | `admission` |
//! | concurrent relayed pings | 128 | request dropped | `relays` |
//! | relay burst per member, then 128/s | 512 | request dropped | `relays` |
//! | relay burst in total, then 2,000/s | 2,000 | request dropped | `relays` |
//! | tracked relay requesters | 4,096 | idle ones are evicted, else dropped | `relays` |
//! | probe burst, then 32/s | 704 | shed by priority | |
//! | pending probes | 4,096 | the oldest is dropped | `probes` |
//! | open streams before a TCP ping | 512 | ping skipped | `streams` |
//! | accepted watches | 16 | refused; the watcher retries | `streams` |
//! | open suspicions | 64 | retried at the next miss | `cases` |
//! | suspicions during maintenance | 1,024 | not opened | `cases` |
//! | deferred verdicts | 16,384 | dropped until the next sync | `held-verdicts` |
//! | members being forgotten | 4,096 | finished ones are evicted, else refused | `forget` |
//! | of those, being probed | 64 | refused | `forget` |
//! | table streams being served | 8 | answered as busy | |
//! | joins per second | 20 | redirected, counted as busy | |
//! | records hashed per second | 2,000,000 | no answer | `digest` |
//! | multi-frame deltas | 256 | only the last frame is counted | `adopting` |
//! | pending metadata fetches | 4,096 | left to anti-entropy | `metadata-pulls` |
//! | faulty patches per second | 10 | patches are ignored and metadata is fetched | |
//! | event sequences | 32,768 | the oldest is dropped | |
//! | events cached in memory | 16,384 | acknowledged, then oldest are evicted | |
//! | local events to push | 16,384 | fetched later | `event-own` |
//! | events to forward | 8,192 | fetched later | `event-told-on` |
//! | pending event fetches | 4,096 | left to anti-entropy | `event-pulls` |
//! | announced events to forward | 256 | not forwarded | `event-announced` |
//! | origins waiting for an ack | 1,024 | one is dropped and retries | `event-questions` |
//! | ack aggregations | 64 | the oldest is dropped | `event-collections` |
//! | open queries | 32 | refused | |
//! | query burst, then 20/s | 100 | refused | |
//! | queries being handled | 64 | answered with a failure | |
//! | cached query results | 256 | the oldest is dropped | |
//! | evidence ledgers | 256 | the oldest is dropped | |
//! | samples of this host's loss | 136 | the oldest is dropped | |
//! | members with traffic reports | 256 | the oldest is dropped | |
//! | early probes per period | 4 | left to the schedule | |
//! | members per key poll round | 200 | asked in a later round | |
//! | members per path diagnosis | 64 | tested in a later diagnosis | |
//! | concurrent TCP call-backs | 16 | request dropped | `relays` |
//!
//! [`wire`](crate::wire) and [`member`](crate::member) bound the sizes of names, tags, services,
//! events, records and messages. Contacts, coordinates, windows, announced restarts, queued
//! updates, broadcasts, probe schedules and query replay windows hold at most one entry per member.

#[cfg(test)]
mod tests {
    use super::super::{
        MEMBERS_MAX, context, events, keyring, lifecycle, membership, metadata, probe, queries,
        sync, watch,
    };
    use crate::protocol::Queue;

    const TEXT: &str = include_str!("limits.rs");

    /// The constant for each row of the table, in order.
    const LIMITS: &[(&str, u64)] = &[
        ("members, including dead ones", MEMBERS_MAX as u64),
        ("cached peer addresses", lifecycle::ADDRESSES_MAX as u64),
        (
            "saved peers that left with this node",
            lifecycle::LEFT_TOGETHER_MAX as u64,
        ),
        ("join addresses", lifecycle::JOIN_ADDRESSES_MAX as u64),
        (
            "waiting joins, per cause of the wait",
            lifecycle::ADMISSIONS_MAX as u64,
        ),
        ("concurrent relayed pings", probe::RELAYING_MAX as u64),
        (
            "relay burst per member, then 128/s",
            probe::ASKER_BURST as u64,
        ),
        (
            "relay burst in total, then 2,000/s",
            probe::TOTAL_BURST as u64,
        ),
        ("tracked relay requesters", probe::ASKERS_MAX as u64),
        ("probe burst, then 32/s", probe::BURST as u64),
        ("pending probes", probe::PROBES_MAX as u64),
        ("open streams before a TCP ping", probe::STREAMS_MAX as u64),
        ("accepted watches", watch::WATCHERS_MAX as u64),
        ("open suspicions", membership::SUSPICIONS_MAX as u64),
        (
            "suspicions during maintenance",
            membership::MAINTENANCE_SUSPICIONS_MAX as u64,
        ),
        ("deferred verdicts", membership::KEPT_MAX as u64),
        ("members being forgotten", lifecycle::REMOVALS_MAX as u64),
        (
            "of those, being probed",
            lifecycle::LIVENESS_CHECKS_MAX as u64,
        ),
        ("table streams being served", sync::TABLES_SERVED_MAX as u64),
        ("joins per second", lifecycle::JOINS_PER_SECOND as u64),
        ("records hashed per second", sync::HASHED_PER_SECOND as u64),
        ("multi-frame deltas", sync::PARTIAL_DELTAS_MAX as u64),
        ("pending metadata fetches", context::WANTED_MAX as u64),
        (
            "faulty patches per second",
            metadata::FAULTY_PATCHES_PER_SECOND as u64,
        ),
        ("event sequences", events::SERIES_MAX as u64),
        ("events cached in memory", events::CACHE_MAX as u64),
        ("local events to push", events::OWN_MAX as u64),
        ("events to forward", events::FORWARDED_MAX as u64),
        ("pending event fetches", events::WANTED_MAX as u64),
        ("announced events to forward", events::ANNOUNCED_MAX as u64),
        (
            "origins waiting for an ack",
            events::ACK_REQUESTS_MAX as u64,
        ),
        ("ack aggregations", events::COLLECTIONS_MAX as u64),
        ("open queries", queries::OPEN_MAX as u64),
        ("query burst, then 20/s", queries::BURST as u64),
        ("queries being handled", queries::RUNNING_MAX as u64),
        ("cached query results", queries::CACHED_MAX as u64),
        ("evidence ledgers", membership::LEDGERS_MAX as u64),
        (
            "samples of this host's loss",
            membership::SAMPLES_MAX as u64,
        ),
        (
            "members with traffic reports",
            membership::TRAFFIC_MAX as u64,
        ),
        ("early probes per period", probe::EARLY_PROBES_MAX as u64),
        (
            "members per key poll round",
            keyring::ROUND_MEMBERS_MAX as u64,
        ),
        ("members per path diagnosis", probe::DIAGNOSED_MAX as u64),
        ("concurrent TCP call-backs", probe::CALL_BACKS_MAX as u64),
    ];

    #[test]
    fn the_table_matches_the_constants() {
        let rows = TEXT
            .lines()
            .filter(|line| line.starts_with("//! | "))
            .skip(1);
        let rows: Vec<Vec<&str>> = rows.map(|row| row.split(" | ").collect()).collect();
        assert_eq!(rows.len(), LIMITS.len());
        for (row, &(what, value)) in rows.iter().zip(LIMITS) {
            assert_eq!(row[1], what);
            assert_eq!(row[2].replace(',', ""), value.to_string(), "{what}");
        }
    }

    #[test]
    fn every_queue_has_its_row() {
        // These two are byte budgets, documented in their modules.
        let elsewhere = [Queue::Pulls, Queue::EventPull];
        for queue in Queue::ALL {
            let row = format!("`{}` |", queue.as_str());
            let listed = TEXT.lines().any(|line| line.ends_with(&row));
            assert!(listed || elsewhere.contains(queue), "{row}");
        }
    }
}
