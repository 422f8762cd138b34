//! Warmed-up clusters for experiments.

use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rumord::protocol::Config;

use crate::engine::process::ProcessId;
use crate::engine::world::{Checking, Keeping, Options, World};
use crate::net::link::Link;
use crate::rng::{Consumer, fork};

/// Warm-up time, long enough for every member to be probed.
const WARM_UP: Duration = Duration::from_secs(1);

/// A cluster whose members have known each other from the start.
pub(crate) struct Settled {
    pub(crate) world: World,
    pub(crate) nodes: Vec<ProcessId>,
    /// The generator for the experiment's choices.
    pub(crate) rng: Xoshiro256PlusPlus,
}

impl Settled {
    /// Creates a cluster. Each combination of seed, size and loss gives a different one.
    pub(crate) fn new(config: Config, nodes: usize, loss: f64, seed: u64) -> Self {
        let seed = seed ^ (nodes as u64).rotate_left(32) ^ loss.to_bits();
        let mut world = World::new(Options {
            config,
            link: Link::LAN.losing(loss),
            keeping: Keeping::Nothing,
            checking: Checking::Nothing,
            ..Options::seeded(seed)
        });
        let nodes = world.start_full(nodes);
        world.run_for(WARM_UP);
        let rng = fork(seed, Consumer::Scenario);
        Settled { world, nodes, rng }
    }
}
