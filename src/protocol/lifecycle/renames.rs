//! Recognises saved peers that have returned under another name, as a container does on its old volume.
//!
//! The active member with a missing peer's node id takes that peer's place in every wait. The former name is
//! no longer shown, in later runs either. It is still probed, because the member may instead be a renamed clone
//! whose original is out of reach.
//!
//! An id that two names had at the end of the last run identifies neither. Hosts that were made from one image
//! with a data directory all have the same id, and each of them is awaited.

use std::collections::BTreeMap;

use super::Lifecycle;
use crate::member::{NameHash, NodeName, Remembered};
use crate::protocol::context::Context;
use crate::situation;

impl Lifecycle {
    /// Hides the cached peers whose rename an earlier run has seen.
    pub(super) fn restore_renames(&mut self) {
        if let Some(view) = &mut self.last_view {
            for name in std::mem::take(&mut view.renamed) {
                self.peer_cache.note_renamed(name.hash());
            }
        }
    }

    /// Finds the ids that several names had at once. The search for the saved `peers` must have begun.
    pub(super) fn note_shared_ids(&mut self, cx: &Context, peers: &[Remembered]) {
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

    /// Replaces each missing saved peer by the active member that has its node id.
    pub(super) fn follow_renames(&mut self, cx: &mut Context) {
        let shown = self.remembered(cx, cx.now).filter(|peer| peer.stored);
        let missing = Vec::from_iter(shown.chain(self.left_together.peers.iter().cloned()));
        if missing.is_empty() {
            return;
        }

        let active = cx.table.active().iter().chain([&cx.local.hash]);
        let active_by_id: BTreeMap<_, _> = active
            .filter_map(|&member| Some((cx.table.get(member)?.record.standing.node_id, member)))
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

    fn replace_peer(&mut self, cx: &mut Context, name: &NodeName, successor: NameHash) {
        situation::note("saved-peer-was-renamed");
        let former = name.hash();

        if let Some(search) = &mut self.search {
            search.replace_peer(former, successor);
        }
        self.left_together.peers.retain(|peer| peer.name != *name);

        // A peer that is active under its new name counts as met again. This node itself is no such peer.
        if successor != cx.local.hash {
            self.peer_cache.note_active(|member| member == former);
        }
        self.peer_cache.note_renamed(former);
        cx.table.note_seen_change();
    }
}
