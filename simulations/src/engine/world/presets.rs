//! Per-member settings that apply whenever a process starts or restarts: protocol parameters, tags,
//! services and zones.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU8;
use std::sync::Arc;

use rumord::internals::member::ring::ZONE_TAG;
use rumord::member::{Metadata, NodeName, Service, Tags};
use rumord::protocol::Config;

use super::World;
use crate::engine::process::ProcessId;

/// Maximum size of one padding tag.
const TAG_BYTES: usize = 250;

/// The settings with which members start.
#[derive(Default)]
pub(crate) struct Presets {
    /// The number of peers in the first push round; adaptive if absent.
    pub fanout: Option<NonZeroU8>,
    /// The size of each member's tags and services, by name.
    pub metadata_bytes: BTreeMap<String, usize>,
    /// The tags and services of members, by name. They take precedence over `metadata_bytes`.
    pub metadata: BTreeMap<String, Arc<Metadata>>,
    /// The `zone` tags of members, by name.
    pub zones: BTreeMap<String, String>,
    /// The protocol parameters of members that do not use the world's, by name.
    pub configs: BTreeMap<String, Config>,
    /// The names of the members that expect scale-downs.
    pub expecting_scale_downs: BTreeSet<String>,
}

impl World {
    /// Sets the protocol parameters with which the member `name` starts from now on. A running
    /// process keeps its own until it restarts.
    pub fn set_config(&mut self, name: &str, config: Config) {
        self.presets.configs.insert(name.into(), config);
    }

    /// Makes the member `name` expect scale-downs from its next start on.
    pub fn expect_scale_downs(&mut self, name: &str) {
        self.presets.expecting_scale_downs.insert(name.into());
    }

    /// The zone of the network in which a process runs, whatever its tags say.
    pub(crate) fn zone_of(&self, id: ProcessId) -> Option<usize> {
        self.network.topology.zone(self.address(id))
    }

    /// Sets the `zone` tag with which the member `name` starts from now on.
    pub fn set_zone(&mut self, name: &str, zone: &str) {
        self.presets.zones.insert(name.into(), zone.into());
    }
}

impl Presets {
    /// The tags and services with which a member starts.
    pub(super) fn initial_metadata(&self, name: &NodeName) -> (Tags, Vec<Service>) {
        let (mut tags, services) = match self.metadata.get(name.as_str()) {
            Some(metadata) => (Tags::from(&metadata.tags), metadata.services.clone()),
            None => (self.padding(name), Vec::new()),
        };
        tags.extend(self.zone_tag(name));
        (tags, services)
    }

    /// The key and value of the `zone` tag of a member, if it has one.
    pub fn zone_tag(&self, name: &NodeName) -> Option<(String, String)> {
        Some((ZONE_TAG.into(), self.zones.get(name.as_str())?.clone()))
    }

    /// Filler tags that add up to the member's metadata size.
    fn padding(&self, name: &NodeName) -> Tags {
        let bytes = self.metadata_bytes.get(name.as_str()).copied().unwrap_or(0);
        let tag = |offset: usize| {
            let key = format!("t{}", offset / TAG_BYTES);
            let length = (bytes - offset).min(TAG_BYTES).saturating_sub(key.len());
            (key, "x".repeat(length))
        };
        (0..bytes).step_by(TAG_BYTES).map(tag).collect()
    }
}
