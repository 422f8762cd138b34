//! The row labels of the `compare` table, and what a missing value means in each row.
//!
//! A figure's own name is its key in exported data, and the table shows the label instead. Some keys
//! use the notation of Chen, Toueg and Aguilera: T_D is the detection time, T_MR the time between
//! mistakes, T_M the duration of a mistake, and P_A the probability that a view is correct.

/// The meaning of a run without a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Missing {
    /// The awaited state did not arise in time, which is the worst result.
    Timeout,
    /// There was no mistake, so the interval between mistakes is infinite, which is the best result.
    NoRecurrence,
    /// There was no mistake to measure.
    NoMistake,
}

/// The key and the label of every figure.
const LABELS: &[(&str, &str)] = &[
    (
        "one change, known to all",
        "a change reaches all members, s",
    ),
    ("one joins, known to all", "a join reaches all members, s"),
    (
        "T_D, one crashes, held dead by one",
        "one host fails: first dead verdict, s",
    ),
    (
        "T_D, one crashes, held dead by all",
        "one host fails: dead on all members, s",
    ),
    (
        "25 % crash, one held dead by one",
        "25 % of hosts fail: first dead verdict, s",
    ),
    (
        "25 % crash, all held dead by all",
        "25 % of hosts fail: dead on all members, s",
    ),
    (
        "25 % crash, healthy ones held dead",
        "25 % of hosts fail: false deaths",
    ),
    (
        "one restarts, new life known to all",
        "a process restart reaches all members, s",
    ),
    (
        "5 s pause, held dead meanwhile",
        "5 s pause: paused member declared dead",
    ),
    (
        "5 s pause, healthy ones held dead",
        "5 s pause: other members declared dead",
    ),
    ("5 s pause, forced to rejoin", "5 s pause: forced rejoins"),
    (
        "30 s in halves, one view again after",
        "recovery from a 30 s partition, s",
    ),
    (
        "3 minutes, healthy ones held dead",
        "idle: members falsely declared dead",
    ),
    (
        "T_MR, suspicions of one member",
        "false suspicions: interval per member, s",
    ),
    ("T_M, suspicions", "false suspicions: duration, s"),
    ("1 - P_A, suspicions", "false suspicions: wrong views, %"),
    (
        "T_MR, deaths of one member",
        "false deaths: interval per member, s",
    ),
    ("T_M, deaths", "false deaths: duration, s"),
    ("1 - P_A, deaths", "false deaths: wrong views, %"),
    ("3 minutes, forced to rejoin", "idle: forced rejoins"),
    (
        "datagrams per member and second",
        "idle: datagrams per member and second",
    ),
    (
        "bytes per member and second",
        "idle: bytes per member and second",
    ),
];

/// The label of the figure with this key.
pub fn label(key: &'static str) -> &'static str {
    let found = LABELS.iter().find(|(candidate, _)| *candidate == key);
    found.map_or(key, |(_, label)| label)
}

/// The meaning of a missing value for the figure with this `key`.
pub fn missing(key: &str) -> Missing {
    match key.split_once(", ") {
        Some(("T_MR", _)) => Missing::NoRecurrence,
        Some(("T_M", _)) => Missing::NoMistake,
        _ => Missing::Timeout,
    }
}

pub fn is_about_suspicions(key: &str) -> bool {
    key.contains(", suspicions")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::experiments::compare::measures;

    #[test]
    fn every_figure_has_a_label() {
        let figures = measures::ALL.iter().flat_map(|measure| measure.figures);
        let keys: Vec<&str> = figures.map(|figure| figure.what).collect();
        let labelled: Vec<&str> = LABELS.iter().map(|(key, _)| *key).collect();
        assert_eq!(keys, labelled);
    }

    #[test]
    fn the_keys_are_classified_like_their_labels() {
        for (key, label) in LABELS {
            let expected = match label.rsplit_once(": ") {
                Some((_, "interval per member, s")) => Missing::NoRecurrence,
                Some((_, "duration, s")) => Missing::NoMistake,
                _ => Missing::Timeout,
            };
            assert_eq!(missing(key), expected, "{key}");
            assert_eq!(
                is_about_suspicions(key),
                label.starts_with("false suspicions")
            );
        }
    }
}
