//! Recognises saved peers that have returned under another name, as a container does on its old volume.
//!
//! Suppose that this node has saved `web-1`, and `web-2` becomes active with the same node id. This node then stops
//! waiting for `web-1`: its search expects `web-2` instead, and it no longer awaits a restart of `web-1`. It also
//! hides `web-1` from readers, in later runs too. It still pings that peer's address, because `web-2` may instead run
//! on a copy of the disk, while the original is out of reach.
//!
//! Hosts that were made from one image with a data directory all have the same node id. One of them would pass for
//! all the others under a new name. An id that two names had at the end of the last run therefore proves no rename,
//! and this node waits for each of those peers.

use std::collections::BTreeMap;

use super::left_together::LeftTogether;
use super::peer_cache::PeerCache;
use super::search::Search;
use crate::member::{NodeId, Remembered};
use crate::protocol::context::Context;
use crate::util::situation;
use crate::util::sorted::SortedSet;

/// Matches saved peers with active members by their node ids.
#[derive(Clone, Debug, Default)]
pub(super) struct Renames {
    /// The node ids that several members had at the end of the last run.
    shared_ids: SortedSet<NodeId>,
}

impl Renames {
    /// Finds the node ids that are shared among this node and the peers that were `last_active`.
    pub(super) fn note_shared_ids<'a>(
        &mut self,
        cx: &Context,
        last_active: impl Iterator<Item = &'a Remembered>,
    ) {
        let mut first_names = BTreeMap::from([(cx.local.node_id, cx.local.hash)]);
        for peer in last_active {
            let member = peer.name.hash();
            let first_name = *first_names.entry(peer.node_id).or_insert(member);
            if first_name != member {
                self.shared_ids.insert(peer.node_id);
            }
        }
    }

    /// Whether several members had `node_id`, so that it identifies none of them.
    pub(super) fn is_shared(&self, node_id: NodeId) -> bool {
        self.shared_ids.contains(&node_id)
    }

    /// Replaces each of the `missing` peers by the active member that has its node id.
    pub(super) fn follow(
        &self,
        cx: &mut Context,
        cache: &mut PeerCache,
        left_together: &mut LeftTogether,
        search: &mut Search,
        missing: &[Remembered],
    ) {
        if missing.is_empty() {
            return;
        }

        let active = cx.table.active().iter().chain([&cx.local.hash]);
        let active_by_id: BTreeMap<_, _> = active
            .filter_map(|&member| Some((cx.table.get(member)?.record.claim.node_id, member)))
            .filter(|&(node_id, _)| !self.is_shared(node_id))
            .collect();

        for peer in missing {
            let former = peer.name.hash();
            let Some(&successor) = active_by_id.get(&peer.node_id) else {
                continue;
            };
            if successor == former {
                continue;
            }

            situation::note("saved-peer-was-renamed");
            search.replace_peer(former, successor);
            left_together.remove(&peer.name);

            // `Rejoin::awaited` gives up on missing peers only after this node has met some stored peer again. The
            // cache knows this peer only by its former name, so the meeting is recorded under that name. If the
            // successor is this node itself, it has met nobody.
            if successor != cx.local.hash {
                cache.note_active(|member| member == former);
            }
            cache.note_renamed(former);

            // Readers no longer see the former name, so the table needs a new revision although no record has changed.
            cx.table.note_seen_change();
        }
    }
}
