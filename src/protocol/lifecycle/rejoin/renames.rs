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

use crate::member::{NameHash, NodeName, Remembered};
use crate::protocol::context::Context;
use crate::protocol::lifecycle::Lifecycle;
use crate::util::situation;

impl Lifecycle {
    /// Hides the cached peers that an earlier run has found to be renamed.
    pub(super) fn restore_renames(&mut self) {
        if let Some(view) = &mut self.last_view {
            for name in std::mem::take(&mut view.renamed) {
                self.peer_cache.note_renamed(name.hash());
            }
        }
    }

    /// Finds the node ids that several members had at the end of the last run. The search for the saved `peers` must
    /// have begun, because it determines which of them were active then.
    pub(super) fn note_shared_ids(&mut self, cx: &Context, peers: &[Remembered]) {
        // Peers that left at the same time as this node were also active until the end.
        let expected = peers.iter().filter(|peer| self.expects(peer.name.hash()));
        let last_active = Vec::from_iter(expected.chain(&self.left_together.peers));

        let mut first_names = BTreeMap::from([(cx.local.node_id, cx.local.hash)]);
        for peer in last_active {
            let member = peer.name.hash();
            let first_name = *first_names.entry(peer.node_id).or_insert(member);
            if first_name != member {
                self.shared_ids.insert(peer.node_id);
            }
        }
    }

    /// Replaces each missing saved peer by the active member that has its node id. This covers the stored peers, and
    /// those that [left together](super::left_together) with this node, which are not cached.
    pub(super) fn follow_renames(&mut self, cx: &mut Context) {
        let stored = self.remembered(cx, cx.now).filter(|peer| peer.stored);
        let missing = Vec::from_iter(stored.chain(self.left_together.peers.iter().cloned()));
        if missing.is_empty() {
            return;
        }

        let active = cx.table.active().iter().chain([&cx.local.hash]);
        let active_by_id: BTreeMap<_, _> = active
            .filter_map(|&member| Some((cx.table.get(member)?.record.claim.node_id, member)))
            .filter(|(node_id, _)| !self.shared_ids.contains(node_id))
            .collect();

        for peer in missing {
            if let Some(&successor) = active_by_id.get(&peer.node_id)
                && successor != peer.name.hash()
            {
                self.replace_peer(cx, &peer.name, successor);
            }
        }
    }

    /// Stops waiting for the saved peer `name`, which now runs as `successor`.
    fn replace_peer(&mut self, cx: &mut Context, name: &NodeName, successor: NameHash) {
        situation::note("saved-peer-was-renamed");
        let former = name.hash();

        if let Some(search) = &mut self.search {
            search.replace_peer(former, successor);
        }
        self.left_together.peers.retain(|peer| peer.name != *name);

        // `Lifecycle::awaited` gives up on missing peers only after this node has met some stored peer again. The
        // cache knows this peer only by its former name, so the meeting is recorded under that name. If the successor
        // is this node itself, it has met nobody.
        if successor != cx.local.hash {
            self.peer_cache.note_active(|member| member == former);
        }
        self.peer_cache.note_renamed(former);

        // Readers no longer see the former name, so the table needs a new revision although no record has changed.
        cx.table.note_seen_change();
    }
}
