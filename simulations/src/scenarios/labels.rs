//! Display labels for the results of built-in scenarios.
//!
//! A scenario records each result under a key. The keys appear in exported data and so cannot change;
//! this module rewords them for display.

/// Parts of keys and their wording in labels. The first match applies.
const WORDING: &[(&str, &str)] = &[
    (
        "a year ahead, refused and told so",
        "restart with a clock a year ahead is refused",
    ),
    ("after a minute of it", "after the 60 s block"),
    ("after 4.5 s of it", "after the 4.5 s block"),
    ("after its waking", "after the pause"),
    ("after their waking", "after the pause"),
    ("after they came", "after the delayed datagrams"),
    ("all have all after", "all members have all events after"),
    ("all have it after", "all members have the event after"),
    ("all know all after", "all members list each other after"),
    (
        "all ready after another",
        "all members ready after a further",
    ),
    (
        "and the sender knows after",
        "the sender has all acks after",
    ),
    ("announced as", "events of kind"),
    (
        "bytes a second of the busiest",
        "bytes per second of the busiest",
    ),
    (
        "bytes sent by each per second",
        "bytes per member and second",
    ),
    ("clocks right, all alive", "clocks corrected, all alive"),
    ("datagrams kept back", "datagrams delayed"),
    (
        "evictions of one, seen by a healthy one",
        "most evictions of one member on a healthy member",
    ),
    (
        "exchanges for each (needless)",
        "anti-entropy syncs per update (needless)",
    ),
    ("exchanges", "anti-entropy syncs"),
    (
        "frames of the late member that two others could not open",
        "frames of the late member that two peers could not decrypt",
    ),
    (
        "have some, all at its death",
        "members with some, and with all events at the crash",
    ),
    ("it is back after", "the restarted member is alive after"),
    (
        "its new life is known after",
        "the new generation is known after",
    ),
    ("kept back until", "datagrams delayed until"),
    (
        "members asked directly",
        "members asked directly for an ack",
    ),
    (
        "members owed an event across",
        "acks pending across the partition",
    ),
    ("nothing reaches it", "inbound cut"),
    ("nothing reaches them", "outbound cut"),
    ("one has all after", "one member has all events after"),
    ("one has it", "repair when only the origin has the update"),
    ("one lacks it", "repair when one member lacks the update"),
    ("sent by the one over streams", "sent by the seed over TCP"),
    (
        "sent elsewhere by the one",
        "joins that the seed redirected",
    ),
    (
        "set by less than a day, back after",
        "clock stepped by less than a day, rejoined after",
    ),
    (
        "slowest known to all after",
        "slowest change reached all members after",
    ),
    (
        "strangers a minute later",
        "members listed by the other cluster a minute later",
    ),
    ("suspicions said, by all", "suspicions raised"),
    (
        "the former owner is buried after",
        "the former owner is dead on all members after",
    ),
    (
        "the restarted one has all after",
        "the restarted member has all events after",
    ),
    ("the sender knows after", "the sender has all acks after"),
];

/// Prefixes of keys that name an event, and their wording.
const EVENT_PREFIXES: &[(&str, &str)] = &[
    ("after:", "event after the restarts:"),
    ("at first:", "events before the replay:"),
    ("before:", "event before a restart:"),
    ("never told:", "event unsent at the crash:"),
    ("of one side:", "events of one side:"),
    ("of the new life:", "event of the new generation:"),
    ("of the other:", "events of the other side:"),
    ("told to some:", "event sent during the partition:"),
];

/// The label for the result with this key. An event prefix is reworded first, then one more part.
pub fn reword(key: &str) -> String {
    let event = EVENT_PREFIXES
        .iter()
        .find_map(|(in_key, in_label)| Some(format!("{in_label}{}", key.strip_prefix(in_key)?)));
    let label = event.unwrap_or_else(|| key.to_owned());
    match WORDING.iter().find(|(in_key, _)| label.contains(in_key)) {
        Some((in_key, in_label)) => label.replacen(in_key, in_label, 1),
        None => label,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_parts_of_a_key_are_reworded() {
        assert_eq!(
            reword("never told: and the sender knows after"),
            "event unsent at the crash: the sender has all acks after"
        );
        assert_eq!(reword("false deaths"), "false deaths");
    }
}
