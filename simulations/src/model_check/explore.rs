//! The depth-first search over cluster states, and the replay of a path that it has found.
//!
//! Callers deepen the search one step at a time, so that the first failure has a shortest path.

use std::collections::HashMap;
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, Instant};

use super::cluster::Cluster;
use super::initial_states::InitialState;
use super::steps::{Budget, Step};
use super::violation::Violation;
use crate::engine::world::InjectedBug;

/// Search parameters.
#[derive(Clone, Copy, Debug)]
pub struct Search {
    /// The initial state.
    pub opening: InitialState,
    /// The number of nodes.
    pub nodes: usize,
    /// The allowed faults and commands.
    pub budget: Budget,
    /// Liveness is checked from one in this many states, chosen by hash.
    pub heal_one_in: u64,
    /// The injected bug, if any.
    pub injected_bug: InjectedBug,
}

/// Statistics of a search to one depth.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SearchStats {
    /// The maximum number of steps from the initial state.
    pub depth: usize,
    /// Distinct states visited.
    pub states: u64,
    /// Steps taken.
    pub transitions: u64,
    /// Transitions to states that were already explored.
    pub repeated: u64,
    /// States from which liveness was checked.
    pub healed: u64,
    /// The longest convergence, in virtual time.
    pub slowest: Duration,
    /// The wall-clock duration of the search.
    pub wall: Duration,
}

/// A replayable path: an initial state and the index of each step taken.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Path {
    /// The name of the initial state.
    pub opening: String,
    /// The index of each step in the list that [`Cluster::steps`] returns at that point.
    pub places: Vec<usize>,
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let indexes: Vec<String> = self.places.iter().map(ToString::to_string).collect();
        write!(f, "{}:{}", self.opening, indexes.join("."))
    }
}

impl FromStr for Path {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, indexes) = text.split_once(':').unwrap_or((text, ""));
        let indexes: Result<Vec<usize>, _> = indexes
            .split('.')
            .filter(|index| !index.is_empty())
            .map(str::parse)
            .collect();

        match (InitialState::named(name), indexes) {
            (Some(_), Ok(indexes)) => Ok(Path {
                opening: name.to_owned(),
                places: indexes,
            }),
            _ => Err(format!(
                "invalid path {text:?}: expected one printed by a failed check"
            )),
        }
    }
}

/// A counterexample.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Counterexample {
    /// The violated invariant.
    pub violation: Violation,
    /// The path to the violation.
    pub path: Path,
    /// A description of each step.
    pub story: Vec<String>,
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.violation)?;
        writeln!(f, "  after {}", self.path)?;
        let mut steps = (1..).zip(&self.story);
        steps.try_for_each(|(number, step)| writeln!(f, "  {number:>3} {step}"))
    }
}

/// Searches to `depth`.
///
/// # Errors
/// An invariant was violated.
pub fn search(search: &Search, depth: usize) -> Result<SearchStats, Box<Counterexample>> {
    let started_at = Instant::now();
    let mut explorer = Explorer {
        search,
        visited: HashMap::new(),
        path: Vec::new(),
        found: SearchStats {
            depth,
            ..SearchStats::default()
        },
    };

    let outcome = explorer.run(depth);
    outcome.map_err(|violation| Box::new(explorer.counterexample(violation)))?;
    explorer.found.wall = started_at.elapsed();
    Ok(explorer.found)
}

/// Replays `path`, passing each step and resulting state to `show`.
///
/// # Errors
/// An invariant was violated, or the path is invalid.
pub fn follow(
    search: &Search,
    path: &Path,
    mut show: impl FnMut(&str, &Cluster),
) -> Result<(), Violation> {
    let invalid_path = || Violation::new("the-path-exists", path.to_string());
    let mut cluster = search.opening.play(search.nodes, search.injected_bug)?;
    show(search.opening.story, &cluster);

    let mut budget = search.budget;
    for &index in &path.places {
        let step = cluster
            .steps(budget)
            .get(index)
            .copied()
            .ok_or_else(invalid_path)?;
        budget = budget.after(step).ok_or_else(invalid_path)?;

        let description = cluster.describe(step);
        let outcome = cluster.take(step);
        show(&description, &cluster);
        outcome?;
    }

    let healed = cluster.clone().heal()?;
    show(&format!("(heals after {healed:?})"), &cluster);
    Ok(())
}

/// The faults and steps that a path may still take.
#[derive(Clone, Copy)]
struct Remaining {
    budget: Budget,
    depth: usize,
}

impl Remaining {
    /// Whether every continuation that `other` allows is allowed here.
    fn covers(self, other: Remaining) -> bool {
        self.budget.covers(other.budget) && self.depth >= other.depth
    }
}

/// A search in progress.
struct Explorer<'a> {
    search: &'a Search,
    /// The remaining search limits at each earlier visit to a state, by the state's hash. No entry
    /// covers another.
    visited: HashMap<u64, Vec<Remaining>>,
    /// The index of each step from the initial state to the current one. After a violation it
    /// leads to the violating state.
    path: Vec<usize>,
    found: SearchStats,
}

impl Explorer<'_> {
    fn run(&mut self, depth: usize) -> Result<(), Violation> {
        let search = self.search;
        let cluster = search.opening.play(search.nodes, search.injected_bug)?;
        let budget = search.budget;
        self.visit(cluster, Remaining { budget, depth })
    }

    /// Explores everything that is reachable from `cluster`, unless an earlier visit has done so.
    fn visit(&mut self, cluster: Cluster, remaining: Remaining) -> Result<(), Violation> {
        let hash = cluster.hash();
        let visits = self.visited.entry(hash).or_default();
        if visits.iter().any(|earlier| earlier.covers(remaining)) {
            self.found.repeated += 1;
            return Ok(());
        }
        let is_new = visits.is_empty();
        visits.retain(|&earlier| !remaining.covers(earlier));
        visits.push(remaining);

        if is_new {
            self.found.states += 1;
            // Healing runs the cluster until it converges, so it is done only for a sample of
            // states.
            if hash.is_multiple_of(self.search.heal_one_in.max(1)) {
                let convergence_time = cluster.clone().heal()?;
                self.found.healed += 1;
                self.found.slowest = self.found.slowest.max(convergence_time);
            }
        }

        if remaining.depth == 0 {
            return Ok(());
        }
        for (index, step) in cluster.steps(remaining.budget).into_iter().enumerate() {
            self.path.push(index);
            self.visit_successor(&cluster, step, remaining)?;
            self.path.pop();
        }
        Ok(())
    }

    /// Takes `step` in a copy of `cluster` and visits the result.
    fn visit_successor(
        &mut self,
        cluster: &Cluster,
        step: Step,
        remaining: Remaining,
    ) -> Result<(), Violation> {
        let Some(budget) = remaining.budget.after(step) else {
            return Ok(());
        };
        let depth = remaining.depth - 1;

        let mut successor = cluster.clone();
        self.found.transitions += 1;
        successor.take(step)?;
        successor.refresh_hashes();
        self.visit(successor, Remaining { budget, depth })
    }

    /// Builds the counterexample for the current path.
    fn counterexample(&self, violation: Violation) -> Counterexample {
        let path = Path {
            opening: self.search.opening.name.to_owned(),
            places: self.path.clone(),
        };

        let mut descriptions = Vec::new();
        let _same_violation = follow(self.search, &path, |description, _| {
            descriptions.push(description.to_owned())
        });
        Counterexample {
            violation,
            path,
            story: descriptions,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::in_flight::{Content, InFlightMessage};
    use super::super::initial_states::INITIAL_STATES;
    use super::*;

    fn search_from(initial_state: &str, injected_bug: InjectedBug) -> Search {
        Search {
            opening: InitialState::named(initial_state).expect("listed"),
            nodes: 3,
            budget: Budget::ONE_OF_EACH,
            heal_one_in: 1,
            injected_bug,
        }
    }

    #[test]
    fn invariants_hold_for_two_steps_from_every_initial_state() {
        for state in INITIAL_STATES {
            let found = search(&search_from(state.name, InjectedBug::None), 2);
            let found = found.unwrap_or_else(|broken| panic!("{broken}"));
            assert!(
                found.states > 20 && found.healed == found.states,
                "{found:?}"
            );
            assert!(found.repeated > 0, "{}: orders meet: {found:?}", state.name);
        }
    }

    #[test]
    fn searches_are_repeatable_and_grow_with_depth() {
        let settled = search_from("settled", InjectedBug::None);
        let statistics = |depth| {
            let found = search(&settled, depth).expect("holds");
            (
                found.states,
                found.transitions,
                found.repeated,
                found.slowest,
            )
        };
        assert_eq!(statistics(2), statistics(2));
        assert!(statistics(1).0 < statistics(2).0);
    }

    /// Checks that the search catches an injected bug and gives a reproducible path.
    fn assert_caught(initial_state: &str, injected_bug: InjectedBug, invariant: &str) {
        let parameters = search_from(initial_state, injected_bug);
        let depths = 0..=2;
        let broken = depths
            .filter_map(|depth| search(&parameters, depth).err())
            .next();
        let broken = broken.unwrap_or_else(|| panic!("{injected_bug:?} was not noticed"));

        assert_eq!(broken.violation.invariant, invariant, "{broken}");
        assert_eq!(broken.path.to_string().parse(), Ok(broken.path.clone()));

        let replayed = follow(&parameters, &broken.path, |_, _| ());
        assert_eq!(replayed, Err(broken.violation.clone()));
        assert_eq!(broken.story.len(), broken.path.places.len() + 1);
    }

    #[test]
    fn heartbeats_that_revive_the_dead_are_caught() {
        let invariant = "only-the-owner-refutes";
        assert_caught("buried", InjectedBug::HeartbeatsReviveTheDead, invariant);
    }

    #[test]
    fn refutations_that_raise_nothing_are_caught() {
        let invariant = "healing-ends-in-the-truth";
        assert_caught("accused", InjectedBug::RefutationsRaiseNothing, invariant);
    }

    #[test]
    fn a_forged_update_is_caught() {
        let parameters = search_from("settled", InjectedBug::None);
        let mut cluster = parameters
            .opening
            .play(3, InjectedBug::None)
            .expect("holds");
        cluster.flights.send(forged_refutation(&cluster));
        let steps = cluster.steps(Budget::NONE);
        let outcome = cluster.take(steps[0]);
        let invariant = outcome.map_err(|violation| violation.invariant);
        assert_eq!(invariant, Err("only-the-owner-refutes"));
    }

    /// Gossip from the first node to the second with a forged refutation by the third.
    fn forged_refutation(cluster: &Cluster) -> InFlightMessage {
        use rumord::internals::wire::{
            self, Age, ClusterTag, Gossip, Message, News, Sender, StatusUpdate,
        };
        use rumord::member::Incarnation;

        let [first, second, third] = [0, 1, 2].map(|index| &cluster.seats[index]);
        let node = first.node.as_deref().expect("runs");
        let stored = |name| node.record_of(name).expect("listed").claim;
        let claim = rumord::internals::member::StatusClaim {
            incarnation: Incarnation(3),
            ..stored(&third.name)
        };
        let update = StatusUpdate::of(third.name.hash(), &claim, Age(0));

        let sender = Sender {
            member: first.name.hash(),
            generation: stored(&first.name).generation,
            version: rumord::member::Version(1),
        };
        let gossip = Gossip {
            updates: vec![wire::Update::Status(update)].into(),
            ..Gossip::default()
        };
        let news = Message::News(News { sender, gossip });
        let payload = wire::encode(ClusterTag::of("default"), &news);
        let from = first.address;
        InFlightMessage::new(second.address, Content::Datagram { from, payload })
    }

    #[test]
    fn a_path_is_read_as_it_is_printed() {
        let path: Path = "settled:3.0.12".parse().expect("valid");
        assert_eq!(path.places, [3, 0, 12]);
        assert_eq!(path.to_string(), "settled:3.0.12");
        for text in ["nowhere:1", "settled:x"] {
            assert!(text.parse::<Path>().is_err(), "{text}");
        }
    }
}
