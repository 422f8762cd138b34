//! Carries a node's state from one run to the next. It converts what the store has restored into the protocol
//! core's startup options, and saves this run's cluster and join list for the next start.

use std::collections::BTreeSet;
use std::time::SystemTime;

use super::events::store::{Restored, Store};
use super::options::NodeConfig;
use super::seeds::resolve;
use crate::member::{Remembered, keyed_hash};
use crate::protocol::{JoinEntry, LastRun, Node, SavedState};

/// Separates the hash of a join command from other uses of `keyed_hash`.
const COMMAND_DOMAIN: u64 = 40;
/// Maximum former peers that a warning names.
const NAMED_MAX: usize = 5;

/// The configured join addresses and join command. The core compares them with those of the last run, to notice a
/// move to another cluster. The command appears only as a hash, because the list is stored and a command may
/// contain a secret.
pub(super) fn join_list(options: &NodeConfig) -> Vec<JoinEntry> {
    let addresses = options.join.iter().map(|text| {
        // This is `None` for an entry that needs a lookup, such as a host name.
        let literal_address = resolve::literals(std::slice::from_ref(text)).pop();
        JoinEntry::new(text.clone(), literal_address)
    });
    let hash = |word: &String| format!("{:016x}", keyed_hash(COMMAND_DOMAIN, word.as_bytes()));
    let command = options
        .join_command
        .iter()
        .map(|word| JoinEntry::new(hash(word), None));
    addresses.chain(command).collect()
}

/// The part of `restored` that the protocol core needs, given the wall-clock time `now`.
pub(super) fn saved_state(
    options: &NodeConfig,
    restored: &Restored,
    now: SystemTime,
) -> SavedState {
    let members = restored.members.iter().map(|member| Remembered {
        name: member.name.clone(),
        address: member.address,
        node_id: member.node_id,
        generation: member.generation,
        silence: now.duration_since(member.last_seen).unwrap_or_default(),
        stored: true,
    });
    SavedState {
        members: members.collect(),
        last_run: restored.last_run.clone(),
        has_known_others: restored.has_known_others(&options.name),
        events: restored.user_events.clone(),
        marks: restored.marks.clone(),
        gaps: restored.gaps.clone(),
        origins: restored.origins.clone(),
        handed_over: restored.handed_over,
        ages: restored.ages.clone(),
    }
}

/// Warns that the node takes its new join list for a move to another cluster. The operator may only have replaced a
/// seed, so the warning says how to return to the `former` peers.
pub(super) fn warn_of_move(mut former: Vec<Remembered>) {
    // The warning names the peers that were heard from most recently.
    former.sort_by_key(|peer| peer.silence);
    let (names, addresses): (Vec<_>, Vec<_>) = former
        .iter()
        .take(NAMED_MAX)
        .map(|peer| (peer.name.as_str(), peer.address.to_string()))
        .unzip();
    tracing::warn!(
        peers = former.len(),
        "this node left its cluster and has a new join list, so it does not contact its former \
         peers, such as {}; if it was not meant to move to another cluster, run `rumord join {}`",
        names.join(", "),
        addresses.join(" ")
    );
}

/// Keeps the store's [`LastRun`] up to date.
#[derive(Default)]
pub(super) struct RunRecorder {
    saved: Option<LastRun>,
}

impl RunRecorder {
    /// Passes the state of `core`, whose join list is now `join`, to `store` if it has changed.
    pub(super) fn record<'a>(
        &mut self,
        store: &dyn Store,
        core: &Node,
        join: impl Iterator<Item = &'a String>,
    ) {
        let mut run = core.last_run();
        // The core knows only the join list that it started with, so the entries configured since are added.
        let entries = BTreeSet::from_iter(join.cloned().chain(run.join));
        run.join = entries.into_iter().collect();
        // `view` describes the cluster, and is `None` if the node has never been a member. Nothing is saved then, so
        // that a start with a wrong join list does not erase the previous record.
        if run.view.is_some() && self.saved.as_ref() != Some(&run) {
            store.record_last_run(self.saved.insert(run));
        }
    }
}
