//! Offers the retained events of origins that the table no longer lists.
//!
//! The main checksum covers only listed origins, because nodes stop retaining the others at
//! different times. These have a second checksum. It need not become equal: a node compares heads
//! once for each value that it sees.

use std::collections::{BTreeMap, VecDeque};

use super::UserEvents;
use super::sequencer::SERIES_MAX;
use crate::member::{NameHash, NodeName};
use crate::protocol::context::Context;
use crate::time::Instant;

/// Maximum checksums remembered as compared.
const COMPARED_MAX: usize = 64;

/// The origins of the retained events.
#[derive(Clone, Debug, Default)]
pub struct Origins {
    /// Each one's name, and the time at which its last event expires.
    retained: BTreeMap<NameHash, (NodeName, Instant)>,
    /// Peers' checksums behind which this node lacks nothing, oldest first.
    compared: VecDeque<u64>,
    /// The peer's checksum in the running comparison.
    pub comparing: Option<u64>,
}

impl Origins {
    pub fn contains(&self, origin: NameHash) -> bool {
        self.retained.contains_key(&origin)
    }

    pub fn has_compared(&self, sum: u64) -> bool {
        self.compared.contains(&sum)
    }

    /// Records that the running comparison found nothing to fetch.
    pub fn finish_comparison(&mut self) {
        self.compared.extend(self.comparing.take());
        if self.compared.len() > COMPARED_MAX {
            self.compared.pop_front();
        }
    }
}

/// Whether the table lists `origin`, in any status.
pub fn is_listed(cx: &Context, origin: NameHash) -> bool {
    cx.table.get(origin).is_some_and(|entry| entry.listed)
}

impl UserEvents {
    /// Records that this node retains an event of `origin` from now on.
    pub fn retain_origin(&mut self, cx: &Context, origin: &NodeName) {
        let until = cx.now + cx.config.event_retention;
        let retained = &mut self.origins.retained;
        if let Some((_, expires)) = retained.get_mut(&origin.hash()) {
            *expires = until;
        } else if retained.len() < SERIES_MAX {
            retained.insert(origin.hash(), (origin.clone(), until));
            self.sums = None;
        }
    }

    pub(super) fn expire_origins(&mut self, cx: &Context) {
        let retained = &mut self.origins.retained;
        let count = retained.len();
        retained.retain(|_, (_, until)| *until > cx.now);
        if retained.len() < count {
            self.sums = None;
        }
    }

    /// Whether peers are told of the events of `origin`.
    pub(super) fn is_offered(&self, cx: &Context, origin: NameHash) -> bool {
        is_listed(cx, origin) || self.origins.contains(origin)
    }

    /// The name of an origin that is in the table or has retained events.
    pub fn origin_name(&self, cx: &Context, origin: NameHash) -> Option<NodeName> {
        let retained = || Some(self.origins.retained.get(&origin)?.0.clone());
        cx.name_of(origin).or_else(retained)
    }
}
