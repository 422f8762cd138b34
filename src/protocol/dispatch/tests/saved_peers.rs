//! Whole clusters that stop, and start again from their saved state.

use super::*;
use crate::member::NodeId;

const SEED: usize = 0;
/// The join address of another cluster.
const OTHER_SEED: usize = 3;

/// Starts a node on host `index`.
fn start(cluster: &mut Cluster, index: usize, own: Identity, saved: SavedState, seed: usize) {
    let seeds = Vec::from_iter((seed != index).then(|| address(seed)));
    let startup = Startup {
        join: seeds.iter().copied().map(JoinEntry::from).collect(),
        saved,
        ..Startup::new(index as u64, Duration::ZERO)
    };

    let effects = &mut Effects::new();
    let node = Node::start(own, Config::lan(), startup, cluster.now, effects).unwrap();
    cluster.hosts[index].node = node;
    cluster.hosts[index].state = HostState::Online;
    cluster.feed(index, Input::Join { addresses: &seeds });
}

/// The identity of host `index` in a later run, in which it has the name of member `number`.
fn later_run(index: usize, number: usize, generation: u64) -> Identity {
    Identity {
        name: name(number),
        generation: Generation(generation),
        ..identity(index as u8)
    }
}

/// Runs the first `size` of five hosts as one cluster.
fn running(size: usize, node_id: impl Fn(usize) -> NodeId) -> Cluster {
    let mut cluster = Cluster::unjoined(5);
    stop_all(&mut cluster);

    for index in 0..size {
        let own = Identity {
            node_id: node_id(index),
            ..identity(index as u8)
        };
        start(&mut cluster, index, own, SavedState::default(), SEED);
    }
    cluster.run(10);
    cluster
}

fn own_id(index: usize) -> NodeId {
    identity(index as u8).node_id
}

/// Takes all hosts offline, and returns their saved states.
fn stop_all(cluster: &mut Cluster) -> Vec<SavedState> {
    let now = cluster.now;
    let stop = |host: &mut Host| {
        host.state = HostState::CutOff;
        host.node.saved_state(now)
    };
    cluster.hosts.iter_mut().map(stop).collect()
}

/// Makes the first `size` members leave, so that each sees the leave of all others.
fn leave_together(cluster: &mut Cluster, size: usize) -> Vec<SavedState> {
    let timeout = Duration::from_secs(5);
    for index in 0..size {
        cluster.feed(index, Command::Leave { timeout });
    }
    cluster.run(1);

    let saved = stop_all(cluster);
    assert!(saved[..size].iter().all(|state| state.members.is_empty()));
    saved
}

/// The names that host `index` lists, in any status.
fn listed(cluster: &Cluster, index: usize) -> String {
    let node = &cluster.hosts[index].node;
    let stored = node.remembered(cluster.now).filter(|peer| peer.stored);
    let members = node.members(cluster.now).map(|member| member.name);

    let names = members.chain(stored.map(|peer| peer.name));
    let mut names = Vec::from_iter(names.map(|name| name.to_string()));
    names.sort();
    names.join(" ")
}

fn is_waiting(cluster: &Cluster, index: usize) -> bool {
    let node = &cluster.hosts[index].node;
    node.view() != ClusterView::Whole || node.subsystems.lifecycle.rejoin.limits.awaits_restarts()
}

#[test]
fn renamed_peers_are_neither_awaited_nor_listed() {
    let mut cluster = running(3, own_id);

    for (generation, expected) in [(2, "n20 n21 n22"), (3, "n30 n31 n32")] {
        let saved = stop_all(&mut cluster);
        for (index, saved) in saved.into_iter().enumerate().take(3) {
            let own = later_run(index, 10 * generation + index, generation as u64);
            start(&mut cluster, index, own, saved, SEED);
        }
        cluster.run(3);

        for index in 0..3 {
            assert!(!is_waiting(&cluster, index), "host {index}");
            assert_eq!(listed(&cluster, index), expected);
        }
    }

    // The former names stay hidden without their successors.
    let saved = stop_all(&mut cluster).remove(SEED);
    start(&mut cluster, SEED, later_run(SEED, 30, 4), saved, SEED);
    assert_eq!(listed(&cluster, SEED), "n30 n31 n32");
}

#[test]
fn an_absent_peer_is_awaited_beside_a_renamed_one() {
    let mut cluster = running(3, own_id);
    let saved = stop_all(&mut cluster);

    for (index, saved) in saved.into_iter().enumerate().take(2) {
        start(
            &mut cluster,
            index,
            later_run(index, 20 + index, 2),
            saved,
            SEED,
        );
    }
    cluster.run(5);

    for index in 0..2 {
        assert!(is_waiting(&cluster, index));
        assert_eq!(listed(&cluster, index), "n2 n20 n21");
    }
}

#[test]
fn an_absent_peer_is_awaited_if_all_hosts_share_a_node_id() {
    let mut cluster = running(3, |_| NodeId(7));
    let saved = stop_all(&mut cluster);

    for (index, saved) in saved.into_iter().enumerate().take(2) {
        let own = Identity {
            node_id: NodeId(7),
            ..later_run(index, index, 2)
        };
        start(&mut cluster, index, own, saved, SEED);
    }
    cluster.run(5);

    for index in 0..2 {
        assert!(is_waiting(&cluster, index));
        assert_eq!(listed(&cluster, index), "n0 n1 n2");
    }
}

#[test]
fn the_original_of_a_renamed_clone_is_found() {
    let mut cluster = running(2, own_id);
    let saved = stop_all(&mut cluster);
    let clone = Identity {
        node_id: own_id(1),
        ..later_run(2, 2, 2)
    };
    start(
        &mut cluster,
        SEED,
        later_run(SEED, 0, 2),
        saved[0].clone(),
        SEED,
    );
    start(&mut cluster, 2, clone, saved[1].clone(), SEED);
    cluster.run(60);
    assert_eq!(listed(&cluster, SEED), "n0 n2");

    // The original knows nobody, so only a probe can find it.
    start(
        &mut cluster,
        1,
        later_run(1, 1, 2),
        SavedState::default(),
        1,
    );
    cluster.run(10);
    for index in 0..3 {
        assert_eq!(listed(&cluster, index), "n0 n1 n2");
    }
}

#[test]
fn peers_that_left_together_meet_without_their_seed() {
    // The second case has new names.
    for (first, expected) in [(0, "n1 n2"), (20, "n21 n22")] {
        let mut cluster = running(4, own_id);
        let saved = leave_together(&mut cluster, 4);
        let restart = |cluster: &mut Cluster, index: usize| {
            let own = later_run(index, first + index, 2);
            start(cluster, index, own, saved[index].clone(), SEED);
        };

        restart(&mut cluster, 1);
        restart(&mut cluster, 2);
        cluster.run(4);
        for index in [1, 2] {
            assert_eq!(listed(&cluster, index), expected);
            assert!(!is_waiting(&cluster, index));
        }

        cluster.run(600);
        restart(&mut cluster, 3);
        cluster.run(4);
        assert_eq!(listed(&cluster, 3), format!("{expected} n{}", first + 3));
    }
}

#[test]
fn renamed_peers_meet_without_their_seed_if_only_one_saw_the_other_leave() {
    let mut cluster = running(3, own_id);
    let timeout = Duration::from_secs(5);
    let saved = [2, 1].map(|index| {
        cluster.feed(index, Command::Leave { timeout });
        cluster.run(1);
        (index, cluster.hosts[index].node.saved_state(cluster.now))
    });
    stop_all(&mut cluster);

    for (index, saved) in saved {
        start(
            &mut cluster,
            index,
            later_run(index, 20 + index, 2),
            saved,
            SEED,
        );
    }
    cluster.run(4);

    // Both still await the seed, which has not left.
    for index in [1, 2] {
        assert_eq!(listed(&cluster, index), "n0 n21 n22");
    }
}

#[test]
fn a_start_that_meets_nobody_keeps_the_peers_that_left_together() {
    let mut cluster = running(3, own_id);
    let saved = leave_together(&mut cluster, 3);
    start(&mut cluster, 1, later_run(1, 1, 2), saved[1].clone(), SEED);
    cluster.run(60);
    assert_eq!(listed(&cluster, 1), "n1");

    let again = leave_together(&mut cluster, 2).remove(1);
    start(&mut cluster, 1, later_run(1, 1, 3), again, SEED);
    start(&mut cluster, 2, later_run(2, 2, 2), saved[2].clone(), SEED);
    cluster.run(4);
    assert_eq!(listed(&cluster, 1), "n1 n2");
}

#[test]
fn neither_a_moved_nor_a_new_host_joins_a_peer_that_left_together() {
    for is_moved in [true, false] {
        let mut cluster = running(3, own_id);
        let saved = leave_together(&mut cluster, 3);
        let kept = is_moved.then(|| saved[2].clone());
        start(&mut cluster, 1, later_run(1, 1, 2), saved[1].clone(), SEED);

        // A node that is still joining would follow any ping for its name.
        let own = later_run(2, 2, 2);
        start(&mut cluster, 2, own, kept.unwrap_or_default(), OTHER_SEED);
        cluster.run(60);
        assert_eq!(listed(&cluster, 2), "n2");

        let own = later_run(OTHER_SEED, 3, 2);
        start(
            &mut cluster,
            OTHER_SEED,
            own,
            SavedState::default(),
            OTHER_SEED,
        );
        cluster.run(60);
        assert_eq!(listed(&cluster, 1), "n1");
        assert_eq!(listed(&cluster, 2), "n2 n3");
    }
}

#[test]
fn a_host_that_another_seed_has_admitted_ignores_the_peers_that_left_together() {
    let mut cluster = running(3, own_id);
    let saved = leave_together(&mut cluster, 3);
    let own = later_run(OTHER_SEED, 3, 2);
    start(
        &mut cluster,
        OTHER_SEED,
        own,
        SavedState::default(),
        OTHER_SEED,
    );
    start(&mut cluster, 2, later_run(2, 2, 2), saved[2].clone(), SEED);

    let addresses = &[address(OTHER_SEED)];
    cluster.feed(2, Input::SeedsResolved(addresses));
    cluster.feed(2, Input::Join { addresses });
    cluster.run(5);
    start(&mut cluster, 1, later_run(1, 1, 2), saved[1].clone(), SEED);
    cluster.run(60);

    assert_eq!(listed(&cluster, 1), "n1");
    assert_eq!(listed(&cluster, 2), "n2 n3");
}
