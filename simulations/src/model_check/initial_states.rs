//! Initial states of the search, chosen where ordering matters most.

use std::time::Duration;

use rumord::member::Status;
use rumord::protocol::Input;

use super::cluster::{Cluster, RestartKind};
use super::in_flight::InFlightMessage;
use super::violation::Violation;
pub use crate::compat::initial_states::*;
use crate::engine::world::InjectedBug;

/// Longer than anything takes that an opening waits for.
const BOUND: Duration = Duration::from_secs(60);
/// After this time a cluster that came together is quiet.
const REST: Duration = Duration::from_secs(3);

/// An initial state and its setup.
#[derive(Clone, Copy, Debug)]
pub struct InitialState {
    /// The name used on the command line.
    pub name: &'static str,
    /// A one-line description.
    pub story: &'static str,
    play: fn(&mut Cluster) -> Result<(), Violation>,
}

/// All initial states.
pub const INITIAL_STATES: [InitialState; 9] = [
    InitialState {
        name: "joining",
        story: "the first node is running and the others start to join",
        play: joining,
    },
    InitialState {
        name: "settled",
        story: "the cluster has converged and no message is in flight",
        play: settled,
    },
    InitialState {
        name: "accused",
        story: "the last node is alive but suspected",
        play: accused,
    },
    InitialState {
        name: "buried",
        story: "the last node was declared dead in a partition that has just healed",
        play: buried,
    },
    InitialState {
        name: "crashed",
        story: "the last node has crashed and all others have detected it",
        play: crashed,
    },
    InitialState {
        name: "restarted",
        story: "the last node has restarted before its crash was detected",
        play: restarted,
    },
    InitialState {
        name: "leaving",
        story: "the last node starts to leave",
        play: leaving,
    },
    InitialState {
        name: "removing",
        story: "the last node is dead and the first is asked to forget it",
        play: removing,
    },
    InitialState {
        name: "forgotten",
        story: "the last node was forgotten in a partition that has just healed",
        play: forgotten,
    },
];

impl InitialState {
    /// The opening of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<InitialState> {
        INITIAL_STATES
            .into_iter()
            .find(|opening| opening.name == name)
    }

    /// Builds a cluster of `nodes` nodes in this state.
    ///
    /// # Errors
    /// An invariant does not hold on the way.
    pub fn play(&self, nodes: usize, tampering: InjectedBug) -> Result<Cluster, Violation> {
        let mut cluster = Cluster::new(nodes, tampering);
        (self.play)(&mut cluster)?;
        cluster.refresh_hashes();
        Ok(cluster)
    }
}

fn joining(cluster: &mut Cluster) -> Result<(), Violation> {
    cluster.start(0, RestartKind::Fresh, &[])?;
    cluster.now = cluster.now + Duration::from_millis(1);
    (1..cluster.seats.len()).try_for_each(|seat| cluster.restart(seat, RestartKind::Fresh))
}

fn settled(cluster: &mut Cluster) -> Result<(), Violation> {
    joining(cluster)?;
    wait(cluster, nothing, |cluster| cluster.trouble().is_none())?;
    let rested = cluster.now + REST;
    wait(cluster, nothing, |cluster| {
        cluster.now >= rested && cluster.flights.is_empty()
    })
}

fn accused(cluster: &mut Cluster) -> Result<(), Violation> {
    settled(cluster)?;
    wait(cluster, the_last, |cluster| {
        others_show(cluster, Status::Suspect) > 0
    })
}

fn buried(cluster: &mut Cluster) -> Result<(), Violation> {
    settled(cluster)?;
    wait(cluster, the_last, is_buried)
}

fn crashed(cluster: &mut Cluster) -> Result<(), Violation> {
    settled(cluster)?;
    cluster.crash(last(cluster))?;
    wait(cluster, nothing, is_buried)
}

fn restarted(cluster: &mut Cluster) -> Result<(), Violation> {
    settled(cluster)?;
    cluster.crash(last(cluster))?;
    cluster.restart(last(cluster), RestartKind::Kept)
}

fn leaving(cluster: &mut Cluster) -> Result<(), Violation> {
    settled(cluster)?;
    let timeout = Duration::from_secs(5);
    cluster.feed(last(cluster), Input::Leave { timeout })
}

fn removing(cluster: &mut Cluster) -> Result<(), Violation> {
    crashed(cluster)?;
    forget_the_last(cluster)
}

fn forgotten(cluster: &mut Cluster) -> Result<(), Violation> {
    buried(cluster)?;
    forget_the_last(cluster)?;
    wait(cluster, the_last, |cluster| {
        let others = cluster.seats[..last(cluster)].iter();
        let mut others = others.filter_map(|seat| seat.node.as_deref());
        others.all(|node| cluster.shown(node, last(cluster)).is_none())
    })
}

fn forget_the_last(cluster: &mut Cluster) -> Result<(), Violation> {
    let name = cluster.seats[last(cluster)].name.clone();
    cluster.feed(0, Input::Forget { name: &name })
}

fn last(cluster: &Cluster) -> usize {
    cluster.seats.len() - 1
}

fn wait(
    cluster: &mut Cluster,
    cut: impl Fn(&Cluster, &InFlightMessage) -> bool,
    holds: impl Fn(&Cluster) -> bool,
) -> Result<(), Violation> {
    if cluster.pass_until(BOUND, cut, holds)? {
        return Ok(());
    }
    let detail = format!("the initial state was not reached within {BOUND:?}");
    Err(Violation::new("the-opening-can-be-played", detail))
}

fn nothing(_: &Cluster, _: &InFlightMessage) -> bool {
    false
}

/// Matches all messages to or from the last node.
fn the_last(cluster: &Cluster, flight: &InFlightMessage) -> bool {
    let address = cluster.seats[last(cluster)].address;
    flight.from() == address || flight.to == address
}

/// The number of other nodes that list the last node with `status`.
fn others_show(cluster: &Cluster, status: Status) -> usize {
    let last = last(cluster);
    let others = cluster.seats[..last].iter();
    let shown = others.filter_map(|seat| cluster.shown(seat.node.as_deref()?, last));
    shown.filter(|shown| *shown == status).count()
}

fn is_buried(cluster: &Cluster) -> bool {
    others_show(cluster, Status::Dead) == last(cluster) && cluster.flights.is_empty()
}
