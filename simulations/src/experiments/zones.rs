//! The delay of changes per zone, and their traffic between zones.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::engine::process::ProcessId;
use crate::engine::world::World;
use crate::net::topology::ZoneTraffic;

/// The results of one run by zone. Without zones it has no delays.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ZoneResults {
    /// For each change and zone: the origin's zone, that zone, and the milliseconds until its last member
    /// had the change.
    pub delays: Vec<(usize, usize, f64)>,
    pub traffic: ZoneTraffic,
}

impl ZoneResults {
    /// Records a change of `origin`, given the time after which each process had it.
    pub fn record(
        &mut self,
        world: &World,
        origin: ProcessId,
        receipts: impl IntoIterator<Item = (ProcessId, Duration)>,
    ) {
        let mut last = BTreeMap::new();
        for (id, after) in receipts {
            let latest = last.entry(world.zone_of(id)).or_default();
            *latest = after.max(*latest);
        }
        let delay = |(zone, after): (Option<_>, Duration)| {
            Some((world.zone_of(origin)?, zone?, after.as_secs_f64() * 1000.0))
        };
        self.delays.extend(last.into_iter().filter_map(delay));
    }
}
