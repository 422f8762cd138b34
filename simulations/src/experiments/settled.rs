//! The cluster that an experiment starts from: all members know each other and have been probed.

use rand::rngs::Xoshiro256PlusPlus;
use rumord::protocol::Config;

use crate::engine::process::ProcessId;
use crate::engine::world::{Checking, Options, Recording, World};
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
        Self::prepared(environment, config, nodes, loss, seed, |_, _| {})
    }

    /// Like [`new`](Self::new), but calls `prepare` before the members start.
    pub(crate) fn prepared(
        environment: &Environment,
        config: Config,
        nodes: usize,
        loss: f64,
        seed: u64,
        prepare: impl FnOnce(&mut World, &mut Xoshiro256PlusPlus),
    ) -> Self {
        // The size goes into the upper half, so that it cannot cancel out a small seed.
        let seed = seed ^ (nodes as u64).rotate_left(32) ^ loss.to_bits();
        // Long enough for every member to be probed.
        let warm_up = config.probe_period;
        let mut world = environment.world(
            nodes,
            Options {
                config,
                recording: Recording::Nothing,
                checking: Checking::Nothing,
                ..environment.options(loss, seed)
            },
        );

        let mut rng = fork(seed, Consumer::Scenario);
        prepare(&mut world, &mut rng);

        let nodes = world.start_full(nodes);
        world.run_for(warm_up);
        // The traffic of the warm-up is not measured.
        world.network.topology.traffic = Default::default();
        Settled { world, nodes, rng }
    }
}
