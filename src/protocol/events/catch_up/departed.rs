//! Keeps offering the retained events of a member after it has gone from the table.
//!
//! The member that sent an event is its *origin*. The table *lists* an origin, in any status, until
//! its tombstone expires. After that the origin is *departed*.
//!
//! [`anti_entropy`](super::anti_entropy) compares checksums of *heads*, the positions up to which a
//! node has each origin's events. The main checksum covers only listed origins, because nodes stop
//! retaining the others at different times. Departed origins have a second checksum, which may differ
//! between nodes for good. A node therefore compares heads only once for each value of it that it sees.

use std::collections::{BTreeMap, VecDeque};

use crate::member::{NameHash, NodeName};
use crate::protocol::context::Context;
use crate::protocol::events::UserEvents;
use crate::protocol::events::series::sequencer::SERIES_MAX;
use crate::time::Instant;

/// Maximum checksums remembered as compared.
const COMPARED_MAX: usize = 64;

/// The origins of the retained events.
#[derive(Clone, Debug, Default)]
pub struct Origins {
    retained: BTreeMap<NameHash, RetainedOrigin>,
    /// Peers' checksums for which an exchange of heads found nothing to fetch, oldest first.
    compared: VecDeque<u64>,
    /// The peer's checksum that started the running exchange of heads.
    pub pending_checksum: Option<u64>,
}

#[derive(Clone, Debug)]
struct RetainedOrigin {
    name: NodeName,
    /// When the origin's last event expires.
    expires: Instant,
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
        self.compared.extend(self.pending_checksum.take());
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
        let expires = cx.now + cx.config.event_retention;
        let retained = &mut self.origins.retained;
        if let Some(known) = retained.get_mut(&origin.hash()) {
            known.expires = expires;
        } else if retained.len() < SERIES_MAX {
            let name = origin.clone();
            retained.insert(origin.hash(), RetainedOrigin { name, expires });
            // The checksum of departed origins depends on which origins are retained.
            self.cached_checksums = None;
        }
    }

    pub(crate) fn expire_origins(&mut self, cx: &Context) {
        let retained = &mut self.origins.retained;
        let count = retained.len();
        retained.retain(|_, origin| origin.expires > cx.now);
        if retained.len() < count {
            self.cached_checksums = None;
        }
    }

    /// Whether the heads that this node sends to peers include those of `origin`.
    pub(super) fn is_offered(&self, cx: &Context, origin: NameHash) -> bool {
        is_listed(cx, origin) || self.origins.contains(origin)
    }

    /// The name of an origin that is in the table or has retained events.
    pub fn origin_name(&self, cx: &Context, origin: NameHash) -> Option<NodeName> {
        let retained = || Some(self.origins.retained.get(&origin)?.name.clone());
        cx.name_of(origin).or_else(retained)
    }
}
