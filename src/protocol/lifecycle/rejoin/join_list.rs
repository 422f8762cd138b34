//! Decides whether a node returns to the cluster of its previous run.
//!
//! A node that is stopped and started again needs its saved peers, in case the seeds are down. A host that has moved
//! to another cluster must not contact them, or it would merge the two. The join list tells these cases apart.

use std::net::SocketAddr;

use crate::protocol::context::Context;
use crate::protocol::interface::saved::SavedState;
use crate::protocol::interface::startup::JoinEntry;

/// The join list with which this run started.
#[derive(Clone, Debug, Default)]
pub struct JoinList {
    entries: Vec<JoinEntry>,
}

impl JoinList {
    /// Sets the join list of this run. The node's own address is omitted unless it is the only entry. It could be in
    /// both the old and the new list of a host that has moved, and would make them look like lists of one cluster.
    pub fn set(&mut self, cx: &Context, mut entries: Vec<JoinEntry>) {
        if entries.len() > 1 {
            entries.retain(|entry| entry.address != own_address(cx));
        }
        self.entries = entries;
    }

    /// Whether the list has a host name, which the caller must resolve.
    pub fn needs_lookup(&self) -> bool {
        self.entries.iter().any(|entry| entry.address.is_none())
    }

    /// Whether the node is moving to another cluster, and must ignore the members and the last view in `saved`.
    ///
    /// That takes a join list in which no entry is from the previous list or is the address of a saved member. A node
    /// that has saved members must also have left them. Otherwise it contacts both them and its new seeds.
    pub fn is_changing_cluster(&self, saved: &SavedState) -> bool {
        let leads_back = |entry: &JoinEntry| {
            let mut addresses = saved.members.iter().map(|member| member.address);
            saved.last_run.join.contains(&entry.text)
                || addresses.any(|address| Some(address) == entry.address)
        };

        // A node without saved members has nobody to return to, whether or not it has left. If it restored its last
        // view, it would answer queries as a former member before the new cluster had admitted it.
        let is_free_to_move = saved.last_run.has_left || saved.members.is_empty();
        is_free_to_move && !self.entries.is_empty() && !self.entries.iter().any(leads_back)
    }

    /// The entries with which the next run compares its own.
    pub(super) fn to_save(&self, cx: &Context) -> Vec<String> {
        if self.entries.is_empty() {
            // The first node of a cluster is its own seed.
            return Vec::from_iter(own_address(cx).map(|address| address.to_string()));
        }
        Vec::from_iter(self.entries.iter().map(|entry| entry.text.clone()))
    }
}

fn own_address(cx: &Context) -> Option<SocketAddr> {
    cx.address_of(cx.local.hash)
}
