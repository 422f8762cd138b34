//! Encrypted clusters and key rotation.

use std::time::Duration;

use rumord::internals::member::KeyringChange;
use rumord::internals::wire::SealingMode;
use rumord_sim::engine::world::{Options, World, ring_key};

use crate::support::printed;

/// hashicorp/serf#194, hashicorp/memberlist#11: a member that missed a rotation could not decrypt
/// afterwards, and some messages were rejected during the switch.
#[test]
fn an_absent_member_catches_up_after_a_lossy_key_rotation() {
    for seed in 11..=14 {
        let seed = seed.to_string();
        let (told, trouble) = printed(&["scenario", "key-rotation", "--seed", &seed]);
        assert_eq!(trouble, None, "seed {seed}: {told}");
    }
}

/// Two operators change the keyring on different members at once.
#[test]
fn concurrent_keyring_changes_converge() {
    let mut world = World::new(Options::seeded(5));
    let nodes = world.start_cluster(8);
    world.run_for(Duration::from_secs(60));
    world.change_keyring(nodes[0], &KeyringChange::Install(ring_key(1)));
    world.change_keyring(nodes[7], &KeyringChange::Install(ring_key(2)));
    let sums = |world: &World| -> Vec<u64> {
        let rings = nodes.iter().map(|&id| world.process(id).node.keyring());
        rings.map(|ring| ring.unwrap().sum()).collect()
    };
    let begun = world.now();
    while sums(&world).iter().any(|&sum| sum != sums(&world)[0]) {
        assert!(world.now().since(begun) < Duration::from_secs(30));
        world.run_for(Duration::from_millis(100));
    }
    let ring = world.process(nodes[3]).node.keyring().unwrap();
    assert_eq!(ring.keys().count(), 3);
}

/// An encrypted cluster forms, detects a crash and idles like any other.
#[test]
fn encryption_does_not_change_behaviour() {
    let mut world = World::new(Options {
        sealing: SealingMode::Require,
        ..Options::seeded(6)
    });
    let nodes = world.start_cluster(10);
    world.run_for(Duration::from_secs(20));
    world.crash(nodes[9]);
    world.run_for(Duration::from_secs(10));
    assert!(
        world.all_alive(),
        "all running members must be alive everywhere"
    );
    for &id in &nodes[..9] {
        assert_eq!(world.unopened(id), 0);
    }
}
