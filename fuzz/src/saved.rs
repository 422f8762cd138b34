//! The saved states from which the harness restarts a node.

use std::time::Duration;

use rumord::internals::member::{NodeId, Remembered};
use rumord::internals::protocol::{LastView, PeerRole, Peers, SavedState};

use super::cluster::{GENERATION, address, event, name};

/// A saved state of `node`. `number` varies its peers, and is each of its ages in seconds.
pub fn saved_state(node: u16, number: u8) -> SavedState {
    let seconds = Duration::from_secs(number.into());

    // Members 7 to 9 belong to no harness's cluster, so the node knows them only from this state.
    let mut view = LastView::default();
    view.peers = [Peers::Running, Peers::Departed, Peers::None][usize::from(number % 3)];
    view.add(PeerRole::Left, [name(2)]);
    view.add(PeerRole::Ephemeral(seconds), [name(9)]);
    view.add(PeerRole::Restarting(seconds), [name(9)]);
    view.add(PeerRole::InMaintenance(seconds), [name(9)]);
    // The message in `wire/golden.txt` that announces a return has this node id.
    let returning = saved_peer(6, NodeId(0x0102_0304_0506_0708));
    view.add_seen(PeerRole::LeftTogether, [returning]);
    view.add(PeerRole::Renamed, [name(7)]);

    let mut saved = SavedState::default();
    saved.has_known_others = true;
    saved.last_run.view = Some(view);
    if number > 0 {
        // A small number gives the second peer the id of a running member.
        saved.members = vec![
            saved_peer(7, NodeId(7)),
            saved_peer(8, NodeId(number.into())),
        ];
    }

    let mut handed_over = event(node, number.into(), Vec::new()).event_ref();
    handed_over.generation.0 -= 1;
    saved.handed_over = Some(handed_over);
    saved.origins.push(name(number.into()));
    saved.ages.member = Some(seconds);
    saved
        .ages
        .events
        .push((event(2, 1, Vec::new()).event_ref(), seconds));
    saved.ages.peers.push((name(7), seconds));
    saved
}

fn saved_peer(number: u16, node_id: NodeId) -> Remembered {
    Remembered {
        name: name(number),
        address: address(number),
        node_id,
        generation: GENERATION,
        silence: Duration::ZERO,
        stored: true,
    }
}
