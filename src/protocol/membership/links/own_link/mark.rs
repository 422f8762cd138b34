//! The lifetime of the *mark* that a node publishes when its own network link has proved faulty. Lookups prefer the
//! instances of unmarked members.
//!
//! A fault that is proved again renews its mark. One that returns within an hour after its mark has ended is a
//! *relapse*, and doubles the length. A mark lasts at most 32 minutes after a repair.

use std::time::Duration;

use crate::time::{Instant, doubled};

/// The lengths of the first and of the longest mark. A mark ends only by expiring, so a short one ends soon after a
/// repair, and a long one keeps an intermittent fault from flapping.
const SHORTEST: Duration = Duration::from_mins(2);
const LONGEST: Duration = Duration::from_mins(32);
/// The time before its end from which a mark is renewed. It allows for a test that has to be repeated.
const RENEWAL: Duration = Duration::from_secs(75);
/// The time without a mark after which the relapses are forgotten.
const MEMORY: Duration = Duration::from_hours(1);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    /// The link has failed a test for packet loss.
    Loss,
    /// The link has repeatedly dropped out altogether.
    Outages,
}

impl Fault {
    /// The name of the fault in the published mark.
    pub fn word(self) -> &'static str {
        match self {
            Fault::Loss => "loss",
            Fault::Outages => "outages",
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Mark {
    /// The cause of the latest mark, and its end.
    latest: Option<(Fault, Instant)>,
    relapses: u32,
}

impl Mark {
    /// Sets or renews the mark. A renewal keeps the cause, so that nothing has to be gossiped.
    pub fn set(&mut self, fault: Fault, now: Instant) {
        self.relapses = match self.latest {
            Some((_, end)) if now < end => self.relapses,
            Some((_, end)) if now.since(end) <= MEMORY => self.relapses.saturating_add(1),
            _ => 0,
        };

        let fault = self.fault(now).unwrap_or(fault);
        self.latest = Some((fault, now + doubled(SHORTEST, self.relapses, LONGEST)));
    }

    /// The cause of the mark, while it lasts.
    pub fn fault(&self, now: Instant) -> Option<Fault> {
        let (fault, end) = self.latest?;
        (now < end).then_some(fault)
    }

    /// Whether the mark needs no renewal yet.
    pub fn is_fresh(&self, now: Instant) -> bool {
        self.fault(now + RENEWAL).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Sets the mark, and advances `now` to its end. Returns its length in minutes.
    fn set_and_expire(mark: &mut Mark, now: &mut Instant) -> u32 {
        mark.set(Fault::Loss, *now);
        let minutes = (0..).find(|&minutes| mark.fault(*now + minutes * MINUTE).is_none());
        *now = *now + minutes.unwrap() * MINUTE;
        minutes.unwrap()
    }

    #[test]
    fn relapses_double_the_length_until_an_hour_has_passed_without_one() {
        let mut mark = Mark::default();
        let mut now = Instant::ORIGIN;
        let lengths = [(); 6].map(|()| set_and_expire(&mut mark, &mut now));
        assert_eq!(lengths, [2, 4, 8, 16, 32, 32]);

        now = now + 61 * MINUTE;
        assert_eq!(set_and_expire(&mut mark, &mut now), 2);
    }

    #[test]
    fn a_renewal_keeps_the_cause_and_the_length() {
        let mut mark = Mark::default();
        mark.set(Fault::Outages, Instant::ORIGIN);
        assert!(mark.is_fresh(Instant::ORIGIN));

        let now = Instant::ORIGIN + MINUTE;
        assert!(!mark.is_fresh(now));
        mark.set(Fault::Loss, now);
        assert_eq!(mark.fault(now + MINUTE), Some(Fault::Outages));
        assert_eq!(mark.fault(now + 2 * MINUTE), None);
    }
}
