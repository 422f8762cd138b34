//! Decides whether a node returns to the cluster of its previous run, and saves this run's.
//!
//! A stop and a start needs the saved peers, in case the seeds are down. A host that has moved must not
//! contact them, or it would merge two clusters. The join list tells the two apart.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::discovery::resolve;
use super::events::store::{LastRun, Store};
use super::options::NodeConfig;
use super::snapshot::Remembered;
use crate::member::{Status, keyed_hash};
use crate::protocol::Node;

/// The hash domain of a join command, which may contain a secret.
const COMMAND_DOMAIN: u64 = 40;

/// Keeps the store's [`LastRun`] up to date.
pub(super) struct RunRecorder {
    /// The join list at the start.
    configured: BTreeSet<String>,
    address: SocketAddr,
    saved: Option<LastRun>,
}

impl RunRecorder {
    /// The node's own `address` is omitted beside others, because it is in the lists of any cluster.
    pub(super) fn new(options: &NodeConfig, address: SocketAddr) -> Self {
        let is_other = |it: &&String| resolve::literals(std::slice::from_ref(it)) != [address];
        let hash = |it: &String| format!("{:016x}", keyed_hash(COMMAND_DOMAIN, it.as_bytes()));
        let addresses = options
            .join
            .iter()
            .filter(|it| options.join.len() == 1 || is_other(it))
            .cloned();
        RunRecorder {
            configured: addresses
                .chain(options.join_command.iter().map(hash))
                .collect(),
            address,
            saved: None,
        }
    }

    /// Whether the node has left the cluster of the `last` run, and is told to join another.
    pub(super) fn has_moved(&self, last: &LastRun, peers: &[Remembered]) -> bool {
        let seeds = resolve::literals(&Vec::from_iter(self.configured.iter().cloned()));
        (last.has_left || peers.is_empty())
            && !self.configured.is_empty()
            && !last.join.iter().any(|it| self.configured.contains(it))
            && !peers.iter().any(|it| seeds.contains(&it.address))
    }

    /// Passes the state of `core`, whose join list is now `join`, to `store` if it has changed.
    pub(super) fn record<'a>(
        &mut self,
        store: &dyn Store,
        core: &Node,
        join: impl Iterator<Item = &'a String>,
    ) {
        let mut entries = self.configured.clone();
        entries.extend(join.cloned());
        if entries.is_empty() {
            // The first node of a cluster is its own seed.
            entries.insert(self.address.to_string());
        }
        let run = LastRun {
            view: core.last_view(),
            has_left: core.own_status() == Status::Left,
            join: entries.into_iter().collect(),
        };
        // A start with a wrong join list must not erase the way back.
        if run.view.is_some() && self.saved.as_ref() != Some(&run) {
            store.record_last_run(self.saved.insert(run));
        }
    }
}
