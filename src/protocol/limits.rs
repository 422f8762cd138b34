//! Everything that a node keeps, waits for or does for others has a limit with a name.
//!
//! Whoever fills one loses what he sent, and nothing else happens: what does not fit is counted in
//! [`Stats::dropped`](super::Stats::dropped) under the word in the last column (and where it came
//! in a message, as rejected for a limit too); how full it is, `NodeState::queues` says.
//!
//! | of what | most | beyond | counted as |
//! |---|---|---|---|
//! | members, the dead included | 100,000 | not learnt | `members` |
//! | addresses of members of earlier times | 256 | the longest unheard goes | `remembered` |
//! | join addresses | 256 | one tried in vain makes room, else refused | `join` |
//! | joins that wait for the holder of their name | 64 | refused as unavailable | `admission` |
//! | pings for others at a time | 128 | request dropped | `relays` |
//! | pings for one member, then 128/s | 512 | request dropped | `relays` |
//! | pings for all members, then 2,000/s | 2,000 | request dropped | `relays` |
//! | members whose pace is kept | 4,096 | who rested makes room, else dropped | `relays` |
//! | questions | 4,096 | the oldest is waited for no longer | `probes` |
//! | open streams, when a ping would add one | 512 | no ping | `streams` |
//! | open cases | 64 | not opened; the next miss tries again | `cases` |
//! | open cases of members in maintenance | 1,024 | not opened | `cases` |
//! | verdicts of a healing partition | 16,384 | dropped; an exchange repeats it | `held-verdicts` |
//! | members being forgotten | 64 | the done make room, else not begun | `forget` |
//! | tables being sent by stream | 8 | sent elsewhere, counted as busy | |
//! | joins served in a second | 20 | sent elsewhere, counted as busy | |
//! | records compared for others in a second | 2,000,000 | no answer | `digest` |
//! | requests in parts | 256 | only the last part is counted | `adopting` |
//! | members whose metadata is wanted | 4,096 | told again later | `metadata-pulls` |
//! | lives whose events are numbered | 32,768 | the oldest goes | |
//! | events kept for others | 16,384 | the settled go, then the oldest: expired | |
//! | own events to be told | 16,384 | asked for later | `event-own` |
//! | events to be told on | 8,192 | asked for later | `event-told-on` |
//! | events wanted | 4,096 | told or compared again | `event-pulls` |
//! | announced events to be told on | 256 | not told on | `event-announced` |
//! | origins that asked who has theirs | 1,024 | one goes; it asks again | `event-questions` |
//! | origins whose receivers are collected | 64 | the oldest goes | `event-collections` |
//! | members of which evidence is kept | 256 | the oldest goes | |
//! | members of which the program's reports are kept | 256 | the oldest goes | |
//! | probes brought forward in a period | 4 | the next one in turn tells | |
//! | members asked for their keys in a round | 200 | asked in a later one | |
//! | members asked by every way at a time | 64 | asked in a later turn | |
//! | streams to members that asked for one | 16 | request dropped | `relays` |
//!
//! What rides on a message, and how large names, tags, services, events, records and whole
//! messages may be, the layers below bound: see [`wire`](crate::wire) and
//! [`member`](crate::member). Contacts, leases, news and orders of probing hold at most one entry
//! for each member of the table.

#[cfg(test)]
mod tests {
    use super::super::{MEMBERS_MAX, context, events, keyring, lifecycle, membership, probe, sync};
    use crate::protocol::Queue;

    const TEXT: &str = include_str!("limits.rs");

    /// What the table says, in its order, and the code.
    const LIMITS: [(&str, u64); 33] = [
        ("members, the dead included", MEMBERS_MAX as u64),
        (
            "addresses of members of earlier times",
            lifecycle::ADDRESSES_MAX as u64,
        ),
        ("join addresses", lifecycle::JOIN_ADDRESSES_MAX as u64),
        (
            "joins that wait for the holder of their name",
            lifecycle::ADMISSIONS_MAX as u64,
        ),
        ("pings for others at a time", probe::RELAYING_MAX as u64),
        (
            "pings for one member, then 128/s",
            probe::ASKER_BURST as u64,
        ),
        (
            "pings for all members, then 2,000/s",
            probe::TOTAL_BURST as u64,
        ),
        ("members whose pace is kept", probe::ASKERS_MAX as u64),
        ("questions", probe::PROBES_MAX as u64),
        (
            "open streams, when a ping would add one",
            probe::STREAMS_MAX as u64,
        ),
        ("open cases", membership::CASES_MAX as u64),
        (
            "open cases of members in maintenance",
            membership::EXCUSED_CASES_MAX as u64,
        ),
        (
            "verdicts of a healing partition",
            membership::KEPT_MAX as u64,
        ),
        ("members being forgotten", lifecycle::FORGETTINGS_MAX as u64),
        (
            "tables being sent by stream",
            sync::TABLES_SERVED_MAX as u64,
        ),
        (
            "joins served in a second",
            lifecycle::JOINS_PER_SECOND as u64,
        ),
        (
            "records compared for others in a second",
            sync::HASHED_PER_SECOND as u64,
        ),
        ("requests in parts", sync::ADOPTING_MAX as u64),
        (
            "members whose metadata is wanted",
            context::WANTED_MAX as u64,
        ),
        ("lives whose events are numbered", events::SERIES_MAX as u64),
        ("events kept for others", events::CACHE_MAX as u64),
        ("own events to be told", events::OWN_MAX as u64),
        ("events to be told on", events::FORWARDED_MAX as u64),
        ("events wanted", events::WANTED_MAX as u64),
        (
            "announced events to be told on",
            events::ANNOUNCED_MAX as u64,
        ),
        (
            "origins that asked who has theirs",
            events::ACK_REQUESTS_MAX as u64,
        ),
        (
            "origins whose receivers are collected",
            events::COLLECTIONS_MAX as u64,
        ),
        (
            "members of which evidence is kept",
            membership::LEDGERS_MAX as u64,
        ),
        (
            "members of which the program's reports are kept",
            membership::TRAFFIC_MAX as u64,
        ),
        (
            "probes brought forward in a period",
            probe::PROMPTS_MAX as u64,
        ),
        (
            "members asked for their keys in a round",
            keyring::ROUND_MEMBERS_MAX as u64,
        ),
        (
            "members asked by every way at a time",
            probe::EXAMINED_MAX as u64,
        ),
        (
            "streams to members that asked for one",
            probe::CALL_BACKS_MAX as u64,
        ),
    ];

    /// The values of the table are those of the code.
    #[test]
    fn the_table_says_what_is_so() {
        let rows = TEXT
            .lines()
            .filter(|line| line.starts_with("//! | "))
            .skip(1);
        let rows: Vec<Vec<&str>> = rows.map(|row| row.split(" | ").collect()).collect();
        assert_eq!(rows.len(), LIMITS.len());
        for (row, (what, value)) in rows.iter().zip(LIMITS) {
            assert_eq!(row[1], what);
            assert_eq!(row[2].replace(',', ""), value.to_string(), "{what}");
        }
    }

    #[test]
    fn every_queue_has_its_row() {
        // Two are a matter of bytes, which their modules say.
        let elsewhere = [Queue::Pulls, Queue::EventPull];
        for queue in Queue::ALL {
            let row = format!("`{}` |", queue.as_str());
            let told = TEXT.lines().any(|line| line.ends_with(&row));
            assert!(told || elsewhere.contains(queue), "{row}");
        }
    }
}
