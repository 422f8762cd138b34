//! State transitions and the fault budget.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use rumord::protocol::{Input, MetadataChange};

use super::cluster::{Cluster, RestartKind};
use super::in_flight::InFlightMessage;
use super::violation::Violation;
use crate::engine::world::datagrams::kind_of;

/// The time for which a leaving node waits for acks.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A state transition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Step {
    /// Deliver the message at this index.
    Deliver(usize),
    /// Drop the message at this index.
    Lose(usize),
    /// Deliver the message at this index and keep a copy in flight.
    Duplicate(usize),
    /// The next deadline is reached.
    Wake,
    /// Crash this node.
    Crash(usize),
    /// Restart this node.
    Restart(usize, RestartKind),
    /// Make this node leave.
    Leave(usize),
    /// Make the first node forget the second.
    Forget(usize, usize),
    /// Change one of this node's tags.
    Tag(usize),
}

/// The remaining number of each kind of fault and command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budget {
    counts: [u8; WORDS.len()],
}

const WORDS: [&str; 5] = ["lose", "duplicate", "crash", "restart", "command"];
/// Maximum count per kind.
const MOST: u8 = 15;

impl Budget {
    /// One fault of each kind.
    pub const ONE_OF_EACH: Budget = Budget {
        counts: [1; WORDS.len()],
    };
    /// Messages arrive, in any order, and nothing else happens.
    pub const NONE: Budget = Budget {
        counts: [0; WORDS.len()],
    };

    fn kind(step: Step) -> Option<usize> {
        match step {
            Step::Deliver(_) | Step::Wake => None,
            Step::Lose(_) => Some(0),
            Step::Duplicate(_) => Some(1),
            Step::Crash(_) => Some(2),
            Step::Restart(..) => Some(3),
            Step::Leave(_) | Step::Forget(..) | Step::Tag(_) => Some(4),
        }
    }

    /// The budget after `step`; `None` if the step is not allowed.
    #[must_use]
    pub fn after(mut self, step: Step) -> Option<Budget> {
        if let Some(kind) = Self::kind(step) {
            self.counts[kind] = self.counts[kind].checked_sub(1)?;
        }
        Some(self)
    }

    /// Whether whatever `other` allows is allowed here.
    #[must_use]
    pub fn covers(self, other: Budget) -> bool {
        let mut pairs = self.counts.iter().zip(other.counts);
        pairs.all(|(&own, other)| own >= other)
    }
}

impl FromStr for Budget {
    type Err = String;

    /// Parses `lose=1,crash=2`. Omitted kinds are 0.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut budget = Budget::NONE;
        for part in text
            .split(',')
            .filter(|part| !part.is_empty() && *part != "none")
        {
            let (word, count) = part.split_once('=').unwrap_or((part, "1"));
            let place = WORDS.iter().position(|known| *known == word);
            let count = count.parse().ok().filter(|count| *count <= MOST);
            let (Some(place), Some(count)) = (place, count) else {
                let known = WORDS.join(", ");
                return Err(format!(
                    "invalid fault {part:?}: expected KIND=COUNT with a kind of {known} and \
                     a count up to {MOST}"
                ));
            };
            budget.counts[place] = count;
        }
        Ok(budget)
    }
}

impl fmt::Display for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = WORDS.iter().zip(self.counts);
        let words: Vec<String> = named
            .map(|(word, count)| format!("{word}={count}"))
            .collect();
        f.write_str(&words.join(","))
    }
}

impl Cluster {
    /// All steps that the budget allows, in a deterministic order.
    #[must_use]
    pub fn steps(&self, budget: Budget) -> Vec<Step> {
        let mut steps = Vec::new();
        for (place, flight) in self.flights.different() {
            let arrives = self.seat_at(flight.to).is_some_and(|seat| self.runs(seat));
            if arrives || flight.stream().is_some() {
                steps.push(Step::Deliver(place));
                steps.push(Step::Lose(place));
            }
            if arrives && flight.stream().is_none() {
                steps.push(Step::Duplicate(place));
            }
        }
        steps.push(Step::Wake);
        for seat in 0..self.seats.len() {
            if self.runs(seat) {
                steps.extend([Step::Crash(seat), Step::Leave(seat), Step::Tag(seat)]);
                let others = (0..self.seats.len()).filter(|&other| other != seat);
                steps.extend(others.map(|other| Step::Forget(seat, other)));
            } else {
                steps.push(Step::Restart(seat, RestartKind::Kept));
                steps.push(Step::Restart(seat, RestartKind::Fresh));
            }
        }
        steps.retain(|&step| budget.after(step).is_some());
        steps
    }

    /// Does `step`.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn take(&mut self, step: Step) -> Result<(), Violation> {
        match step {
            Step::Deliver(place) => {
                let flight = self.flights.take(place);
                self.deliver(&flight)
            }
            Step::Lose(place) => {
                let flight = self.flights.take(place);
                self.lose(&flight)
            }
            Step::Duplicate(place) => match self.flights.get(place).cloned() {
                Some(flight) => self.deliver(&flight),
                None => Ok(()),
            },
            Step::Wake => self.wake_until_sent(),
            Step::Crash(seat) => self.crash(seat),
            Step::Restart(seat, again) => self.restart(seat, again),
            Step::Leave(seat) => self.feed(
                seat,
                Input::Leave {
                    timeout: LEAVE_TIMEOUT,
                },
            ),
            Step::Forget(seat, other) => {
                let name = self.seats[other].name.clone();
                self.feed(seat, Input::Forget { name: &name })
            }
            Step::Tag(seat) => {
                let value = self.now.as_nanos().to_string();
                let change = MetadataChange::Tags(BTreeMap::from([("at".to_owned(), value)]));
                self.feed(seat, Input::Describe { change: &change })
            }
        }
    }

    /// Describes `step`. Call this before taking it.
    #[must_use]
    pub fn describe(&self, step: Step) -> String {
        let name = |seat: usize| self.seats[seat].name.as_str();
        let flight = |place: usize| match self.flights.get(place) {
            Some(flight) => self.describe_flight(flight),
            None => "nothing".into(),
        };
        match step {
            Step::Deliver(place) => format!("deliver {}", flight(place)),
            Step::Lose(place) => format!("lose {}", flight(place)),
            Step::Duplicate(place) => format!("deliver and keep {}", flight(place)),
            Step::Wake => format!("reach the deadline at {:?}", self.next_at()),
            Step::Crash(seat) => format!("crash {}", name(seat)),
            Step::Restart(seat, RestartKind::Kept) => format!("restart {}", name(seat)),
            Step::Restart(seat, RestartKind::Fresh) => {
                format!("restart {} without its data", name(seat))
            }
            Step::Leave(seat) => format!("have {} leave", name(seat)),
            Step::Forget(seat, other) => format!("have {} forget {}", name(seat), name(other)),
            Step::Tag(seat) => format!("change a tag of {}", name(seat)),
        }
    }

    fn describe_flight(&self, flight: &InFlightMessage) -> String {
        let name = |seat: Option<usize>| match seat {
            Some(seat) => self.seats[seat].name.as_str(),
            None => "nobody",
        };
        let kinds: Vec<&str> = flight.bytes().map(kind_of).collect();
        let kinds = match kinds.is_empty() {
            true => "no answer".into(),
            false => kinds.join("+"),
        };
        let (from, to) = (self.seat_at(flight.from()), self.seat_at(flight.to));
        let by = if flight.stream().is_some() {
            " by stream"
        } else {
            ""
        };
        format!("{kinds} {}>{}{by}", name(from), name(to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budgets_are_read_and_shown_and_run_out() {
        let budget: Budget = "lose=2,crash".parse().expect("valid");
        let shown = "lose=2,duplicate=0,crash=1,restart=0,command=0";
        assert_eq!(budget.to_string(), shown);
        assert_eq!(shown.parse(), Ok(budget));
        assert_eq!("none".parse(), Ok(Budget::NONE));
        assert!("loss=1".parse::<Budget>().is_err() && "lose=16".parse::<Budget>().is_err());
        let left = budget.after(Step::Crash(0)).expect("one is left");
        assert!(left.after(Step::Crash(1)).is_none() && left.after(Step::Wake) == Some(left));
        assert!(budget.covers(left) && !left.covers(budget));
    }
}
