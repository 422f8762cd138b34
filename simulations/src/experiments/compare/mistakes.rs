//! False positives, measured as in Chen, Toueg and Aguilera, "On the Quality of Service of Failure
//! Detectors", IEEE Transactions on Computers 51, 2002.
//!
//! A mistake lasts from the first observer's verdict about a live member until the last observer
//! clears it. Its length is T_M, and the time between mistakes is T_MR. P_A is the probability that
//! a random observer is right about a random member.

use std::collections::{BTreeMap, BTreeSet};

use rumord::time::Instant;
use serde::{Deserialize, Serialize};

use crate::experiments::compare::implementation::{Change, Member, View};

/// Maximum false positives recorded individually per run.
const EXAMPLES_MAX: usize = 20;

/// Mistakes of one kind in one run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mistakes {
    /// Verdicts that observers reached from their own evidence.
    pub accusations: u64,
    /// The duration of each mistake in seconds.
    pub lengths: Vec<f64>,
    /// Seconds spent in error, summed over all observer-member pairs.
    pub pair_seconds: f64,
}

/// One false positive.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FalsePositive {
    /// Seconds since the start of the run.
    pub at: f64,
    /// The observer's number, counted from 1.
    pub observer: usize,
    /// The live member's number, counted from 1.
    pub subject: usize,
    /// Whether it was declared dead, not only suspected.
    pub dead: bool,
    /// The evidence.
    pub why: String,
}

/// A mistake about one member that some observers have not cleared yet.
#[derive(Debug)]
struct OpenMistake {
    since: Instant,
    observers: usize,
}

/// Tracks the mistakes of one kind: false suspicions or false deaths.
#[derive(Debug, Default)]
struct Tracker {
    totals: Mistakes,
    /// Since when an observer has been wrong about a subject, keyed by `(subject, observer)`.
    pairs: BTreeMap<(Member, Member), Instant>,
    /// The open mistake about each subject.
    open: BTreeMap<Member, OpenMistake>,
    /// The number of mistakes about each subject, including those that have ended.
    counts: BTreeMap<Member, usize>,
}

impl Tracker {
    fn begin(&mut self, subject: Member, observer: Member, at: Instant) {
        if self.pairs.contains_key(&(subject, observer)) {
            return;
        }
        self.pairs.insert((subject, observer), at);

        if !self.open.contains_key(&subject) {
            *self.counts.entry(subject).or_default() += 1;
        }
        let mistake = self.open.entry(subject).or_insert(OpenMistake {
            since: at,
            observers: 0,
        });
        mistake.observers += 1;
    }

    fn end(&mut self, subject: Member, observer: Member, at: Instant) {
        let Some(since) = self.pairs.remove(&(subject, observer)) else {
            return;
        };
        self.totals.pair_seconds += at.since(since).as_secs_f64();

        let Some(mistake) = self.open.get_mut(&subject) else {
            return;
        };
        mistake.observers -= 1;
        if mistake.observers == 0 {
            self.totals
                .lengths
                .push(at.since(mistake.since).as_secs_f64());
            self.open.remove(&subject);
        }
    }

    /// Ends the mistakes whose subject and observer satisfy `matches`.
    fn end_matching(&mut self, at: Instant, matches: impl Fn(Member, Member) -> bool) {
        let pairs = self.pairs.keys().copied();
        let ended: Vec<_> = pairs
            .filter(|&(subject, observer)| matches(subject, observer))
            .collect();
        for (subject, observer) in ended {
            self.end(subject, observer, at);
        }
    }
}

/// Compares observers' views with the true state.
#[derive(Debug, Default)]
pub struct Ledger {
    suspicions: Tracker,
    deaths: Tracker,
    crashed: BTreeSet<Member>,
    examples: Vec<FalsePositive>,
}

impl Ledger {
    /// Records a status change. Changes must be passed in chronological order.
    pub fn note(&mut self, change: &Change) {
        let Change {
            at,
            observer,
            subject,
            to,
            ref why,
        } = *change;
        if self.crashed.contains(&subject) || observer == subject {
            return;
        }

        // A false death also counts as a false suspicion, because `Dead` ranks above `Suspect`.
        for (tracker, threshold) in [
            (&mut self.suspicions, View::Suspect),
            (&mut self.deaths, View::Dead),
        ] {
            if to >= threshold {
                tracker.begin(subject, observer, at);
            } else {
                tracker.end(subject, observer, at);
            }
        }

        // Only a verdict from the observer's own evidence is an accusation.
        let Some(why) = why else { return };
        match to {
            View::Alive => return,
            View::Suspect => self.suspicions.totals.accusations += 1,
            View::Dead => self.deaths.totals.accusations += 1,
        }
        self.record_example(FalsePositive {
            at: at.since(Instant::ORIGIN).as_secs_f64(),
            observer: observer.0 + 1,
            subject: subject.0 + 1,
            dead: to == View::Dead,
            why: why.clone(),
        });
    }

    /// Records an example. When the list is full, a death replaces a suspicion.
    fn record_example(&mut self, example: FalsePositive) {
        if self.examples.len() == EXAMPLES_MAX {
            let suspicion = self.examples.iter().rposition(|example| !example.dead);
            match suspicion {
                Some(index) if example.dead => self.examples.remove(index),
                _ => return,
            };
        }
        self.examples.push(example);
    }

    /// Whether an observer wrongly suspects `member` at present.
    pub(crate) fn is_suspected(&self, member: Member) -> bool {
        self.suspicions.open.contains_key(&member)
    }

    /// The number of false suspicions of `member` so far.
    pub(crate) fn suspicions_of(&self, member: Member) -> usize {
        self.suspicions.counts.get(&member).copied().unwrap_or(0)
    }

    /// Records a crash, which ends the mistakes about and by that member.
    pub fn crashed(&mut self, member: Member, at: Instant) {
        self.crashed.insert(member);
        for tracker in [&mut self.suspicions, &mut self.deaths] {
            tracker.end_matching(at, |subject, observer| {
                subject == member || observer == member
            });
        }
    }

    /// Records that all crashed members have restarted.
    pub fn returned(&mut self) {
        self.crashed.clear();
    }

    /// Ends the run and returns the false suspicions, false deaths and examples.
    pub fn close(mut self, at: Instant) -> (Mistakes, Mistakes, Vec<FalsePositive>) {
        for tracker in [&mut self.suspicions, &mut self.deaths] {
            tracker.end_matching(at, |_, _| true);
        }
        (self.suspicions.totals, self.deaths.totals, self.examples)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    fn change(seconds: u64, observer: usize, subject: usize, to: View) -> Change {
        Change {
            at: at(seconds),
            observer: Member(observer),
            subject: Member(subject),
            to,
            why: (observer == 0).then(String::new),
        }
    }

    #[test]
    fn a_mistake_lasts_until_the_last_observer_clears_it() {
        let mut ledger = Ledger::default();
        for (seconds, observer, to) in [
            (10, 0, View::Suspect),
            (11, 1, View::Suspect),
            (12, 0, View::Dead),
            (13, 0, View::Alive),
            (15, 1, View::Alive),
            (20, 0, View::Suspect),
        ] {
            ledger.note(&change(seconds, observer, 2, to));
        }
        let (suspicions, deaths, examples) = ledger.close(at(21));
        assert_eq!(suspicions.accusations, 2);
        assert_eq!(suspicions.lengths, [5.0, 1.0]);
        assert_eq!(suspicions.pair_seconds, 3.0 + 4.0 + 1.0);
        assert_eq!((deaths.accusations, deaths.lengths), (1, vec![1.0]));
        assert_eq!(examples.len(), 3);
    }

    #[test]
    fn suspecting_a_crashed_member_is_no_mistake() {
        let mut ledger = Ledger::default();
        ledger.note(&change(1, 0, 2, View::Suspect));
        ledger.crashed(Member(2), at(3));
        ledger.note(&change(4, 1, 2, View::Dead));
        ledger.returned();
        let (suspicions, deaths, _) = ledger.close(at(9));
        assert_eq!(suspicions.lengths, [2.0]);
        assert_eq!(deaths, Mistakes::default());
    }

    #[test]
    fn a_death_replaces_a_suspicion_in_a_full_list_of_examples() {
        let mut ledger = Ledger::default();
        for second in 0..EXAMPLES_MAX as u64 + 5 {
            ledger.note(&change(second, 0, 2, View::Suspect));
        }
        ledger.note(&change(90, 0, 2, View::Dead));
        let (_, _, examples) = ledger.close(at(91));
        assert_eq!(examples.len(), EXAMPLES_MAX);
        assert!(examples.last().is_some_and(|example| example.dead));
    }
}
