//! The steps that lead from one search state to the next, and the budget that limits the faults on
//! a path.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use rumord::protocol::{Command, MetadataChange};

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
    /// Fire deadlines until a message is sent.
    Wake,
    /// Crash this node.
    Crash(usize),
    /// Restart this node.
    Restart(usize, RestartKind),
    /// Make this node leave.
    Leave(usize),
    /// Make the node at the first index forget the node at the second.
    Forget(usize, usize),
    /// Change one of this node's tags.
    Tag(usize),
}

/// The remaining number of each kind of fault and command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budget {
    counts: [u8; KINDS.len()],
}

/// The kinds of fault, as the command line names them, in the order of a budget's counts.
const KINDS: [&str; 5] = ["lose", "duplicate", "crash", "restart", "command"];
/// Maximum count per kind.
const COUNT_MAX: u8 = 15;

impl Budget {
    /// One fault of each kind.
    pub const ONE_OF_EACH: Budget = Budget {
        counts: [1; KINDS.len()],
    };
    /// No faults or commands. Messages still arrive in any order.
    pub const NONE: Budget = Budget {
        counts: [0; KINDS.len()],
    };

    /// The index in [`KINDS`] of the count that `step` uses up; `None` if the step is free.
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

    /// Whether this budget allows everything that `other` does.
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
            let (kind, count) = part.split_once('=').unwrap_or((part, "1"));
            let index = KINDS.iter().position(|known| *known == kind);
            let count = count.parse().ok().filter(|count| *count <= COUNT_MAX);
            let (Some(index), Some(count)) = (index, count) else {
                let known = KINDS.join(", ");
                return Err(format!(
                    "invalid fault {part:?}: expected KIND=COUNT with a kind of {known} and \
                     a count up to {COUNT_MAX}"
                ));
            };
            budget.counts[index] = count;
        }
        Ok(budget)
    }
}

impl fmt::Display for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = KINDS.iter().zip(self.counts);
        let parts: Vec<String> = named
            .map(|(kind, count)| format!("{kind}={count}"))
            .collect();
        f.write_str(&parts.join(","))
    }
}

impl Cluster {
    /// All steps that the budget allows, in a deterministic order.
    #[must_use]
    pub fn steps(&self, budget: Budget) -> Vec<Step> {
        let mut steps = Vec::new();

        for (index, message) in self.flights.different() {
            let receiver_runs = self.seat_at(message.to).is_some_and(|node| self.runs(node));
            // A connection attempt to a node that is down still has an effect: it is refused.
            if receiver_runs || message.stream().is_some() {
                steps.push(Step::Deliver(index));
                steps.push(Step::Lose(index));
            }
            if receiver_runs && message.stream().is_none() {
                steps.push(Step::Duplicate(index));
            }
        }

        steps.push(Step::Wake);

        for node in 0..self.seats.len() {
            if self.runs(node) {
                steps.extend([Step::Crash(node), Step::Leave(node), Step::Tag(node)]);
                let others = (0..self.seats.len()).filter(|&other| other != node);
                steps.extend(others.map(|other| Step::Forget(node, other)));
            } else {
                steps.push(Step::Restart(node, RestartKind::Kept));
                steps.push(Step::Restart(node, RestartKind::Fresh));
            }
        }

        steps.retain(|&step| budget.after(step).is_some());
        steps
    }

    /// Takes `step`.
    ///
    /// # Errors
    /// An invariant does not hold afterwards.
    pub fn take(&mut self, step: Step) -> Result<(), Violation> {
        match step {
            Step::Deliver(index) => {
                let message = self.flights.take(index);
                self.deliver(&message)
            }
            Step::Lose(index) => {
                let message = self.flights.take(index);
                self.lose(&message)
            }
            Step::Duplicate(index) => match self.flights.get(index).cloned() {
                Some(message) => self.deliver(&message),
                None => Ok(()),
            },
            Step::Wake => self.wake_until_sent(),
            Step::Crash(node) => self.crash(node),
            Step::Restart(node, kind) => self.restart(node, kind),
            Step::Leave(node) => self.feed(
                node,
                Command::Leave {
                    timeout: LEAVE_TIMEOUT,
                },
            ),
            Step::Forget(node, other) => {
                let name = self.seats[other].name.clone();
                self.feed(node, Command::Forget { name: &name })
            }
            Step::Tag(node) => {
                let value = self.now.as_nanos().to_string();
                let change = MetadataChange::Tags(BTreeMap::from([("at".to_owned(), value)]));
                self.change_metadata(node, &change)
            }
        }
    }

    /// Describes `step`. Call this before taking it.
    #[must_use]
    pub fn describe(&self, step: Step) -> String {
        let name = |node: usize| self.seats[node].name.as_str();
        let message_at = |index: usize| match self.flights.get(index) {
            Some(message) => self.describe_message(message),
            None => "nothing".into(),
        };

        match step {
            Step::Deliver(index) => format!("deliver {}", message_at(index)),
            Step::Lose(index) => format!("lose {}", message_at(index)),
            Step::Duplicate(index) => format!("deliver and keep {}", message_at(index)),
            Step::Wake => format!("reach the deadline at {:?}", self.next_at()),
            Step::Crash(node) => format!("crash {}", name(node)),
            Step::Restart(node, RestartKind::Kept) => format!("restart {}", name(node)),
            Step::Restart(node, RestartKind::Fresh) => {
                format!("restart {} without its data", name(node))
            }
            Step::Leave(node) => format!("have {} leave", name(node)),
            Step::Forget(node, other) => format!("have {} forget {}", name(node), name(other)),
            Step::Tag(node) => format!("change a tag of {}", name(node)),
        }
    }

    fn describe_message(&self, message: &InFlightMessage) -> String {
        let name = |node: Option<usize>| match node {
            Some(node) => self.seats[node].name.as_str(),
            None => "nobody",
        };
        let kinds: Vec<&str> = message.bytes().map(kind_of).collect();
        let kinds = if kinds.is_empty() {
            "no answer".into()
        } else {
            kinds.join("+")
        };

        let from = self.seat_at(message.from());
        let to = self.seat_at(message.to);
        let transport = if message.stream().is_some() {
            " by stream"
        } else {
            ""
        };
        format!("{kinds} {}>{}{transport}", name(from), name(to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budgets_parse_print_and_run_out() {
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
