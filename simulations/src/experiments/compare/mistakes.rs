//! False positives, measured as in Chen, Toueg and Aguilera, "On the Quality of Service of Failure
//! Detectors", IEEE Transactions on Computers 51, 2002.
//!
//! A mistake lasts from the first observer's verdict about a live member until the last observer
//! clears it. Its length is T_M, and the time between mistakes is T_MR. P_A is the probability that
//! a random observer is right about a random member.

use std::collections::{BTreeMap, BTreeSet};

use rumord::time::Instant;
use serde::{Deserialize, Serialize};

pub use crate::compat::mistakes::*;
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
    /// The observer's index.
    pub observer: usize,
    /// The live member's index.
    pub subject: usize,
    /// Whether it was declared dead, not only suspected.
    pub dead: bool,
    /// The evidence.
    pub why: String,
}

/// Ongoing mistakes.
#[derive(Debug, Default)]
struct Held {
    found: Mistakes,
    /// The start time for each subject and observer.
    pairs: BTreeMap<(Member, Member), Instant>,
    /// The start time and number of mistaken observers for each subject.
    about: BTreeMap<Member, (Instant, usize)>,
    /// The number of mistakes about each subject, including those that have ended.
    counts: BTreeMap<Member, usize>,
}

impl Held {
    fn begin(&mut self, subject: Member, observer: Member, at: Instant) {
        if self.pairs.contains_key(&(subject, observer)) {
            return;
        }
        self.pairs.insert((subject, observer), at);
        if !self.about.contains_key(&subject) {
            *self.counts.entry(subject).or_default() += 1;
        }
        self.about.entry(subject).or_insert((at, 0)).1 += 1;
    }

    fn end(&mut self, subject: Member, observer: Member, at: Instant) {
        let Some(since) = self.pairs.remove(&(subject, observer)) else {
            return;
        };
        self.found.pair_seconds += at.since(since).as_secs_f64();
        let Some((since, observers)) = self.about.get_mut(&subject) else {
            return;
        };
        *observers -= 1;
        if *observers == 0 {
            self.found.lengths.push(at.since(*since).as_secs_f64());
            self.about.remove(&subject);
        }
    }

    /// Ends the mistakes that match `ends`.
    fn end_all(&mut self, at: Instant, ends: impl Fn(Member, Member) -> bool) {
        let pairs = self.pairs.keys().copied();
        let ended: Vec<_> = pairs.filter(|pair| ends(pair.0, pair.1)).collect();
        for (subject, observer) in ended {
            self.end(subject, observer, at);
        }
    }
}

/// Compares observers' views with the true state.
#[derive(Debug, Default)]
pub struct Ledger {
    suspicions: Held,
    deaths: Held,
    down: BTreeSet<Member>,
    told: Vec<FalsePositive>,
}

impl Ledger {
    /// A view has changed. Changes come in the order of time.
    pub fn note(&mut self, change: &Change) {
        let Change {
            at,
            observer,
            subject,
            to,
            ref why,
        } = *change;
        if self.down.contains(&subject) || observer == subject {
            return;
        }
        for (held, from) in [
            (&mut self.suspicions, View::Suspect),
            (&mut self.deaths, View::Dead),
        ] {
            if to >= from {
                held.begin(subject, observer, at);
            } else {
                held.end(subject, observer, at);
            }
        }
        let Some(why) = why else { return };
        match to {
            View::Alive => return,
            View::Suspect => self.suspicions.found.accusations += 1,
            View::Dead => self.deaths.found.accusations += 1,
        }
        self.tell(FalsePositive {
            at: at.since(Instant::ORIGIN).as_secs_f64(),
            observer: observer.0 + 1,
            subject: subject.0 + 1,
            dead: to == View::Dead,
            why: why.clone(),
        });
    }

    /// Records an example. When the list is full, a death replaces a suspicion.
    fn tell(&mut self, wrong: FalsePositive) {
        if self.told.len() == EXAMPLES_MAX {
            let suspicion = self.told.iter().rposition(|told| !told.dead);
            match suspicion {
                Some(place) if wrong.dead => self.told.remove(place),
                _ => return,
            };
        }
        self.told.push(wrong);
    }

    /// Whether an observer wrongly suspects `member` at present.
    pub(crate) fn is_suspected(&self, member: Member) -> bool {
        self.suspicions.about.contains_key(&member)
    }

    /// The number of false suspicions of `member` so far.
    pub(crate) fn suspicions_of(&self, member: Member) -> usize {
        self.suspicions.counts.get(&member).copied().unwrap_or(0)
    }

    /// Records a crash, which ends the mistakes about and by that member.
    pub fn crashed(&mut self, member: Member, at: Instant) {
        self.down.insert(member);
        for held in [&mut self.suspicions, &mut self.deaths] {
            held.end_all(at, |subject, observer| {
                subject == member || observer == member
            });
        }
    }

    /// Records that all crashed members have restarted.
    pub fn returned(&mut self) {
        self.down.clear();
    }

    /// Ends the run and returns the false suspicions, false deaths and examples.
    pub fn close(mut self, at: Instant) -> (Mistakes, Mistakes, Vec<FalsePositive>) {
        for held in [&mut self.suspicions, &mut self.deaths] {
            held.end_all(at, |_, _| true);
        }
        (self.suspicions.found, self.deaths.found, self.told)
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
        let (suspicions, deaths, told) = ledger.close(at(21));
        assert_eq!(suspicions.accusations, 2);
        assert_eq!(suspicions.lengths, [5.0, 1.0]);
        assert_eq!(suspicions.pair_seconds, 3.0 + 4.0 + 1.0);
        assert_eq!((deaths.accusations, deaths.lengths), (1, vec![1.0]));
        assert_eq!(told.len(), 3);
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
    fn deaths_are_listed_before_suspicions() {
        let mut ledger = Ledger::default();
        for second in 0..EXAMPLES_MAX as u64 + 5 {
            ledger.note(&change(second, 0, 2, View::Suspect));
        }
        ledger.note(&change(90, 0, 2, View::Dead));
        let (_, _, told) = ledger.close(at(91));
        assert_eq!(told.len(), EXAMPLES_MAX);
        assert!(told.last().is_some_and(|wrong| wrong.dead));
    }
}
