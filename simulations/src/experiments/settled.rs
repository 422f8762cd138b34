//! Warmed-up clusters for experiments.

use rand::rngs::Xoshiro256PlusPlus;
use rumord::protocol::Config;

use crate::engine::process::ProcessId;
use crate::engine::world::{Checking, Keeping, Options, World};
use crate::environment::Environment;
use crate::rng::{Consumer, fork};

/// A cluster whose members have known each other from the start.
pub(crate) struct Settled {
    pub(crate) world: World,
    pub(crate) nodes: Vec<ProcessId>,
    /// The generator for the experiment's choices.
    pub(crate) rng: Xoshiro256PlusPlus,
}

impl Settled {
    /// Creates a cluster. Each combination of seed, size and loss gives a different one.
    pub(crate) fn new(
        environment: &Environment,
        config: Config,
        nodes: usize,
        loss: f64,
        seed: u64,
    ) -> Self {
        let seed = seed ^ (nodes as u64).rotate_left(32) ^ loss.to_bits();
        // Long enough for every member to be probed.
        let warm_up = config.probe_period;
        let mut world = environment.world(
            nodes,
            Options {
                config,
                keeping: Keeping::Nothing,
                checking: Checking::Nothing,
                ..environment.options(loss, seed)
            },
        );
        let nodes = world.start_full(nodes);
        world.run_for(warm_up);
        let rng = fork(seed, Consumer::Scenario);
        Settled { world, nodes, rng }
    }
}
