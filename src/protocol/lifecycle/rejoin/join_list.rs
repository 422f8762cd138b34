//! Decides whether a node returns to the cluster of its previous run.
//!
//! A node that is stopped and started again needs its saved peers, in case the seeds are down. A host that has moved
//! to another cluster must not contact them, or it would merge the two. The join list tells these cases apart.

use std::net::SocketAddr;

use crate::member::Status;
use crate::protocol::context::Context;
use crate::protocol::interface::saved::{LastRun, SavedState};
use crate::protocol::interface::startup::JoinEntry;
use crate::protocol::lifecycle::Lifecycle;

impl Lifecycle {
    /// Sets the join list of this run. The node's own address is omitted unless it is the only entry. It could be in
    /// both the old and the new list of a host that has moved, and would make them look like lists of one cluster.
    pub fn set_join_list(&mut self, cx: &Context, mut entries: Vec<JoinEntry>) {
        if entries.len() > 1 {
            entries.retain(|entry| entry.address != own_address(cx));
        }

        // An entry without an address is a name that the caller still has to resolve.
        self.awaits_lookup = entries.iter().any(|entry| entry.address.is_none());
        self.join_list = entries;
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
        is_free_to_move && !self.join_list.is_empty() && !self.join_list.iter().any(leads_back)
    }

    /// What the next run needs to know about this one: its [last view](super::last_view), whether it has left, and
    /// its join list.
    pub fn last_run(&self, cx: &Context) -> LastRun {
        let mut join = Vec::from_iter(self.join_list.iter().map(|entry| entry.text.clone()));
        if join.is_empty() {
            // The first node of a cluster is its own seed.
            join.extend(own_address(cx).map(|address| address.to_string()));
        }

        LastRun {
            view: self.last_view(cx),
            has_left: cx.own_claim().status == Status::Left,
            join,
        }
    }
}

fn own_address(cx: &Context) -> Option<SocketAddr> {
    cx.address_of(cx.local.hash)
}
