//! Initial states of the search, chosen where ordering matters most.

use std::time::Duration;

use rumord::member::Status;
use rumord::protocol::Command;

use super::cluster::{Cluster, RestartKind};
use super::in_flight::InFlightMessage;
use super::violation::Violation;
use crate::engine::world::InjectedBug;

/// The time limit for each phase of building an initial state.
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);
/// The time that a converged cluster needs to become quiet.
const SETTLING_TIME: Duration = Duration::from_secs(3);

/// An initial state and its setup.
#[derive(Clone, Copy, Debug)]
pub struct InitialState {
    /// The name used on the command line.
    pub name: &'static str,
    /// A one-line description.
    pub story: &'static str,
    build: fn(&mut Cluster) -> Result<(), Violation>,
}

/// All initial states.
pub const INITIAL_STATES: [InitialState; 9] = [
    InitialState {
        name: "joining",
        story: "the first node is running and the others start to join",
        build: joining,
    },
    InitialState {
        name: "settled",
        story: "the cluster has converged and no message is in flight",
        build: settled,
    },
    InitialState {
        name: "accused",
        story: "the last node is alive but suspected",
        build: suspected,
    },
    InitialState {
        name: "buried",
        story: "the last node was declared dead in a partition that has just healed",
        build: declared_dead,
    },
    InitialState {
        name: "crashed",
        story: "the last node has crashed and all others have detected it",
        build: crashed,
    },
    InitialState {
        name: "restarted",
        story: "the last node has restarted before its crash was detected",
        build: restarted,
    },
    InitialState {
        name: "leaving",
        story: "the last node starts to leave",
        build: leaving,
    },
    InitialState {
        name: "removing",
        story: "the last node is dead and the first is asked to forget it",
        build: removing,
    },
    InitialState {
        name: "forgotten",
        story: "the last node was forgotten in a partition that has just healed",
        build: forgotten,
    },
];

impl InitialState {
    /// The initial state with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<InitialState> {
        INITIAL_STATES.into_iter().find(|state| state.name == name)
    }

    /// Builds a cluster of `nodes` nodes in this state.
    ///
    /// # Errors
    /// An invariant was violated, or the state was not reached in time.
    pub fn play(&self, nodes: usize, injected_bug: InjectedBug) -> Result<Cluster, Violation> {
        let mut cluster = Cluster::new(nodes, injected_bug);
        (self.build)(&mut cluster)?;
        cluster.refresh_hashes();
        Ok(cluster)
    }
}

fn joining(cluster: &mut Cluster) -> Result<(), Violation> {
    cluster.start(0, RestartKind::Fresh, &[])?;
    cluster.now = cluster.now + Duration::from_millis(1);
    (1..cluster.seats.len()).try_for_each(|index| cluster.restart(index, RestartKind::Fresh))
}

fn settled(cluster: &mut Cluster) -> Result<(), Violation> {
    joining(cluster)?;
    run_until(cluster, no_loss, |cluster| cluster.trouble().is_none())?;
    let quiet_at = cluster.now + SETTLING_TIME;
    run_until(cluster, no_loss, |cluster| {
        cluster.now >= quiet_at && cluster.flights.is_empty()
    })
}

fn suspected(cluster: &mut Cluster) -> Result<(), Violation> {
    settled(cluster)?;
    run_until(cluster, isolate_last, |cluster| {
        count_listing_last_as(cluster, Status::Suspect) > 0
    })
}

fn declared_dead(cluster: &mut Cluster) -> Result<(), Violation> {
    settled(cluster)?;
    run_until(cluster, isolate_last, is_last_marked_dead)
}

fn crashed(cluster: &mut Cluster) -> Result<(), Violation> {
    settled(cluster)?;
    cluster.crash(last(cluster))?;
    run_until(cluster, no_loss, is_last_marked_dead)
}

fn restarted(cluster: &mut Cluster) -> Result<(), Violation> {
    settled(cluster)?;
    cluster.crash(last(cluster))?;
    cluster.restart(last(cluster), RestartKind::Kept)
}

fn leaving(cluster: &mut Cluster) -> Result<(), Violation> {
    settled(cluster)?;
    let timeout = Duration::from_secs(5);
    cluster.feed(last(cluster), Command::Leave { timeout })
}

fn removing(cluster: &mut Cluster) -> Result<(), Violation> {
    crashed(cluster)?;
    forget_last(cluster)
}

fn forgotten(cluster: &mut Cluster) -> Result<(), Violation> {
    declared_dead(cluster)?;
    forget_last(cluster)?;
    run_until(cluster, isolate_last, |cluster| {
        let others = cluster.seats[..last(cluster)].iter();
        let mut others = others.filter_map(|slot| slot.node.as_deref());
        others.all(|node| cluster.shown(node, last(cluster)).is_none())
    })
}

fn forget_last(cluster: &mut Cluster) -> Result<(), Violation> {
    let name = cluster.seats[last(cluster)].name.clone();
    cluster.feed(0, Command::Forget { name: &name })
}

/// The index of the last node, which suffers the faults of every initial state.
fn last(cluster: &Cluster) -> usize {
    cluster.seats.len() - 1
}

/// Runs the cluster until `holds` is true, dropping the messages that match `is_lost`.
fn run_until(
    cluster: &mut Cluster,
    is_lost: impl Fn(&Cluster, &InFlightMessage) -> bool,
    holds: impl Fn(&Cluster) -> bool,
) -> Result<(), Violation> {
    if cluster.pass_until(SETUP_TIMEOUT, is_lost, holds)? {
        return Ok(());
    }
    let detail = format!("the initial state was not reached within {SETUP_TIMEOUT:?}");
    Err(Violation::new("the-opening-can-be-played", detail))
}

fn no_loss(_: &Cluster, _: &InFlightMessage) -> bool {
    false
}

/// Drops all messages to or from the last node.
fn isolate_last(cluster: &Cluster, message: &InFlightMessage) -> bool {
    let address = cluster.seats[last(cluster)].address;
    message.from() == address || message.to == address
}

/// The number of other nodes that list the last node with `status`.
fn count_listing_last_as(cluster: &Cluster, status: Status) -> usize {
    let last = last(cluster);
    let others = cluster.seats[..last].iter();
    let shown = others.filter_map(|slot| cluster.shown(slot.node.as_deref()?, last));
    shown.filter(|shown| *shown == status).count()
}

/// Whether all other nodes list the last node as dead, and no message is in flight.
fn is_last_marked_dead(cluster: &Cluster) -> bool {
    count_listing_last_as(cluster, Status::Dead) == last(cluster) && cluster.flights.is_empty()
}
