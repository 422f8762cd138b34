//! The delay of changes per zone, and their traffic between zones.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::engine::process::ProcessId;
use crate::engine::world::World;
use crate::net::topology::ZoneTraffic;

/// The results of one run by zone. `delays` is empty if the cluster has no zones.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ZoneResults {
    /// One entry per change and zone: the origin's zone, the receiving zone, and the milliseconds
    /// until that zone's last member had the change.
    pub delays: Vec<(usize, usize, f64)>,
    pub traffic: ZoneTraffic,
}

impl ZoneResults {
    /// Records a change of `origin`, given how long it took to reach each process.
    pub fn record(
        &mut self,
        world: &World,
        origin: ProcessId,
        receipts: impl IntoIterator<Item = (ProcessId, Duration)>,
    ) {
        let mut latest_by_zone = BTreeMap::new();
        for (id, after) in receipts {
            let latest = latest_by_zone.entry(world.zone_of(id)).or_default();
            *latest = after.max(*latest);
        }

        let delay = |(zone, after): (Option<_>, Duration)| {
            Some((world.zone_of(origin)?, zone?, after.as_secs_f64() * 1000.0))
        };
        self.delays
            .extend(latest_by_zone.into_iter().filter_map(delay));
    }
}
