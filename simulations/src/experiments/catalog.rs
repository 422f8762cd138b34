//! The service instances whose health the experiments change.
//!
//! Every member starts with the whole catalog. Each service has ten instances, and each instance has a
//! UUID, two Traefik tags, a commit hash and a check.

use std::sync::Arc;

use rand::rngs::Xoshiro256PlusPlus;
use rumord::internals::member::{Metadata, ServiceChange, ServiceInstance};

use crate::engine::instances::{instance, toggle};
use crate::engine::process::ProcessId;
use crate::engine::world::{Options, Start, World};

const INSTANCES_PER_SERVICE: usize = 10;

/// Makes each of the `nodes` members start with `instances` service instances.
pub fn preload(world: &mut World, nodes: usize, instances: usize, rng: &mut Xoshiro256PlusPlus) {
    let services = (nodes * instances).div_ceil(INSTANCES_PER_SERVICE);
    for member in 0..nodes {
        let numbers = (member * instances..).take(instances);
        let metadata = encode(numbers.map(|number| instance(number % services, rng)));
        let name = format!("n{}", member + 1);
        world.presets.metadata.insert(name, metadata);
    }
}

/// The metadata of a node that has registered `instances`.
///
/// rumord's encoder for instances is private, so this registers them on a temporary node and takes
/// that node's metadata.
fn encode(instances: impl Iterator<Item = ServiceInstance>) -> Arc<Metadata> {
    let mut world = World::new(Options::seeded(0));
    let id = world.start(Start::named("encoder"));
    let changes: Vec<ServiceChange> = instances.map(ServiceChange::Put).collect();
    world
        .change_services(id, &changes)
        .expect("the instances are within the limits");
    Arc::clone(own_metadata(&world, id))
}

pub fn own_metadata(world: &World, id: ProcessId) -> &Arc<Metadata> {
    let metadata = world.process(id).node.own_metadata();
    metadata.expect("a running member has metadata")
}

/// The change that makes the instance at `index` of `owner` fail or recover.
pub fn health_change(world: &World, owner: ProcessId, index: usize) -> ServiceChange {
    let services = own_metadata(world, owner).service_set();
    let mut instance = services.instances()[index].clone();
    instance.checks.iter_mut().for_each(toggle);
    ServiceChange::Put(instance)
}
