//! Iterative deepening search, so that the first failure has a shortest path.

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
    pub tampering: InjectedBug,
}

/// Statistics of a search to one depth.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Found {
    /// Steps from the opening, at most.
    pub depth: usize,
    /// Different states.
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
    /// The name of the opening.
    pub opening: String,
    /// The steps.
    pub places: Vec<usize>,
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places: Vec<String> = self.places.iter().map(ToString::to_string).collect();
        write!(f, "{}:{}", self.opening, places.join("."))
    }
}

impl FromStr for Path {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (opening, places) = text.split_once(':').unwrap_or((text, ""));
        let places = places.split('.').filter(|place| !place.is_empty());
        let places: Result<Vec<usize>, _> = places.map(str::parse).collect();
        match (InitialState::named(opening), places) {
            (Some(_), Ok(places)) => Ok(Path {
                opening: opening.to_owned(),
                places,
            }),
            _ => Err(format!(
                "invalid path {text:?}: expected one printed by a failed check"
            )),
        }
    }
}

/// A counterexample.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Broken {
    /// The invariant.
    pub violation: Violation,
    /// The path to the violation.
    pub path: Path,
    /// A description of each step.
    pub story: Vec<String>,
}

impl fmt::Display for Broken {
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
pub fn search(search: &Search, depth: usize) -> Result<Found, Box<Broken>> {
    let begun = Instant::now();
    let mut explorer = Explorer {
        search,
        seen: HashMap::new(),
        places: Vec::new(),
        found: Found {
            depth,
            ..Found::default()
        },
    };
    let outcome = explorer.begin(depth);
    outcome.map_err(|violation| Box::new(explorer.broken(violation)))?;
    explorer.found.wall = begun.elapsed();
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
    let nowhere = || Violation::new("the-path-exists", path.to_string());
    let mut cluster = search.opening.play(search.nodes, search.tampering)?;
    show(search.opening.story, &cluster);
    let mut budget = search.budget;
    for &place in &path.places {
        let step = cluster
            .steps(budget)
            .get(place)
            .copied()
            .ok_or_else(nowhere)?;
        budget = budget.after(step).ok_or_else(nowhere)?;
        let words = cluster.describe(step);
        let outcome = cluster.take(step);
        show(&words, &cluster);
        outcome?;
    }
    let healed = cluster.clone().heal()?;
    show(&format!("(heals after {healed:?})"), &cluster);
    Ok(())
}

/// The budget and depth that remained when a state was visited.
type Left = (Budget, usize);

struct Explorer<'a> {
    search: &'a Search,
    seen: HashMap<u64, Vec<Left>>,
    places: Vec<usize>,
    found: Found,
}

impl Explorer<'_> {
    fn begin(&mut self, depth: usize) -> Result<(), Violation> {
        let Search {
            opening,
            nodes,
            tampering,
            budget,
            ..
        } = *self.search;
        let cluster = opening.play(nodes, tampering)?;
        self.visit(cluster, budget, depth)
    }

    /// Goes on from a state with `left` steps.
    fn visit(&mut self, cluster: Cluster, budget: Budget, left: usize) -> Result<(), Violation> {
        let hash = cluster.hash();
        let known = self.seen.entry(hash).or_default();
        if known
            .iter()
            .any(|&(had, steps)| had.covers(budget) && steps >= left)
        {
            self.found.repeated += 1;
            return Ok(());
        }
        let is_new = known.is_empty();
        known.retain(|&(had, steps)| !(budget.covers(had) && left >= steps));
        known.push((budget, left));
        if is_new {
            self.found.states += 1;
            if hash.is_multiple_of(self.search.heal_one_in.max(1)) {
                let healed = cluster.clone().heal()?;
                self.found.healed += 1;
                self.found.slowest = self.found.slowest.max(healed);
            }
        }
        if left == 0 {
            return Ok(());
        }
        for (place, step) in cluster.steps(budget).into_iter().enumerate() {
            self.places.push(place);
            self.go(&cluster, budget, step, left - 1)?;
            self.places.pop();
        }
        Ok(())
    }

    fn go(
        &mut self,
        cluster: &Cluster,
        budget: Budget,
        step: Step,
        left: usize,
    ) -> Result<(), Violation> {
        let Some(budget) = budget.after(step) else {
            return Ok(());
        };
        let mut next = cluster.clone();
        self.found.transitions += 1;
        next.take(step)?;
        next.refresh_hashes();
        self.visit(next, budget, left)
    }

    /// Builds the counterexample for the current path.
    fn broken(&self, violation: Violation) -> Broken {
        let path = Path {
            opening: self.search.opening.name.to_owned(),
            places: self.places.clone(),
        };
        let mut story = Vec::new();
        // The replay ends in the same violation.
        let _again = follow(self.search, &path, |words, _| story.push(words.to_owned()));
        Broken {
            violation,
            path,
            story,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::in_flight::{Content, InFlightMessage};
    use super::super::initial_states::INITIAL_STATES;
    use super::*;

    fn from(opening: &str, tampering: InjectedBug) -> Search {
        Search {
            opening: InitialState::named(opening).expect("listed"),
            nodes: 3,
            budget: Budget::ONE_OF_EACH,
            heal_one_in: 1,
            tampering,
        }
    }

    #[test]
    fn everything_holds_two_steps_from_every_opening() {
        for opening in INITIAL_STATES {
            let found = search(&from(opening.name, InjectedBug::None), 2);
            let found = found.unwrap_or_else(|broken| panic!("{broken}"));
            assert!(
                found.states > 20 && found.healed == found.states,
                "{found:?}"
            );
            assert!(
                found.repeated > 0,
                "{}: orders meet: {found:?}",
                opening.name
            );
        }
    }

    #[test]
    fn searches_are_repeatable_and_grow_with_depth() {
        let settled = from("settled", InjectedBug::None);
        let seen = |depth| {
            let found = search(&settled, depth).expect("holds");
            (
                found.states,
                found.transitions,
                found.repeated,
                found.slowest,
            )
        };
        assert_eq!(seen(2), seen(2));
        assert!(seen(1).0 < seen(2).0);
    }

    /// Checks that the search catches an injected bug and gives a reproducible path.
    fn is_found_out(opening: &str, tampering: InjectedBug, invariant: &str) {
        let searched = from(opening, tampering);
        let depths = 0..=2;
        let broken = depths
            .filter_map(|depth| search(&searched, depth).err())
            .next();
        let broken = broken.unwrap_or_else(|| panic!("{tampering:?} was not noticed"));
        assert_eq!(broken.violation.invariant, invariant, "{broken}");
        assert_eq!(broken.path.to_string().parse(), Ok(broken.path.clone()));
        let again = follow(&searched, &broken.path, |_, _| ());
        assert_eq!(again, Err(broken.violation.clone()));
        assert_eq!(broken.story.len(), broken.path.places.len() + 1);
    }

    #[test]
    fn heartbeats_that_revive_the_dead_are_found_out() {
        let invariant = "only-the-owner-refutes";
        is_found_out("buried", InjectedBug::HeartbeatsReviveTheDead, invariant);
    }

    #[test]
    fn refutations_that_raise_nothing_are_found_out() {
        let invariant = "healing-ends-in-the-truth";
        is_found_out("accused", InjectedBug::RefutationsRaiseNothing, invariant);
    }

    /// The network delivers a forged update.
    #[test]
    fn a_forged_update_is_found_out() {
        let searched = from("settled", InjectedBug::None);
        let mut cluster = searched.opening.play(3, InjectedBug::None).expect("holds");
        cluster.flights.send(forged(&cluster));
        let steps = cluster.steps(Budget::NONE);
        let outcome = cluster.take(steps[0]);
        let invariant = outcome.map_err(|violation| violation.invariant);
        assert_eq!(invariant, Err("only-the-owner-refutes"));
    }

    /// Gossip from the first node to the second with a forged refutation by the third.
    fn forged(cluster: &Cluster) -> InFlightMessage {
        use rumord::member::Incarnation;
        use rumord::wire::{self, Age, ClusterTag, Gossip, Message, News, Sender, StatusUpdate};

        let [first, second, third] = [0, 1, 2].map(|seat| &cluster.seats[seat]);
        let node = first.node.as_deref().expect("runs");
        let held = |name| node.record_of(name).expect("listed").standing;
        let claim = rumord::member::Standing {
            incarnation: Incarnation(3),
            ..held(&third.name)
        };
        let update = StatusUpdate::of(third.name.hash(), &claim, Age(0));
        let sender = Sender {
            member: first.name.hash(),
            generation: held(&first.name).generation,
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
