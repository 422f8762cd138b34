//! Decides whether a node returns to the cluster of its previous run.
//!
//! A stop and a start needs the saved peers, in case the seeds are down. A host that has moved must not
//! contact them, or it would merge two clusters. The join list tells the two apart.

use std::net::SocketAddr;

use super::Lifecycle;
use crate::member::Status;
use crate::protocol::context::Context;
use crate::protocol::saved::{LastRun, SavedState};
use crate::protocol::startup::JoinEntry;

impl Lifecycle {
    /// Sets the join list of this run. The node's own address is omitted beside others, because it is in
    /// the lists of any cluster.
    pub fn set_join_list(&mut self, cx: &Context, mut entries: Vec<JoinEntry>) {
        if entries.len() > 1 {
            entries.retain(|it| it.address != own_address(cx));
        }
        self.awaits_lookup = entries.iter().any(|it| it.address.is_none());
        self.join_list = entries;
    }

    /// Whether the node has left the cluster of its `saved` state, and is told to join another.
    pub fn is_changing_cluster(&self, saved: &SavedState) -> bool {
        let leads_back = |entry: &JoinEntry| {
            saved.last_run.join.contains(&entry.text)
                || saved
                    .members
                    .iter()
                    .any(|it| Some(it.address) == entry.address)
        };
        (saved.last_run.has_left || saved.members.is_empty())
            && !self.join_list.is_empty()
            && !self.join_list.iter().any(leads_back)
    }

    /// The node's place in its cluster, to be saved for the next run.
    pub fn last_run(&self, cx: &Context) -> LastRun {
        let mut join = Vec::from_iter(self.join_list.iter().map(|it| it.text.clone()));
        if join.is_empty() {
            // The first node of a cluster is its own seed.
            join.extend(own_address(cx).map(|it| it.to_string()));
        }
        LastRun {
            view: self.last_view(cx),
            has_left: cx.own_standing().status == Status::Left,
            join,
        }
    }
}

fn own_address(cx: &Context) -> Option<SocketAddr> {
    cx.address_of(cx.local.hash)
}
