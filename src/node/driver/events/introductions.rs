//! Keeps a member's new process out of the event log until its metadata has arrived.
//!
//! The core lists a member as soon as it is announced, because probes must not wait for a fetch.
//!
//! A member's join is logged only once its tags and services have arrived.

use std::collections::BTreeMap;

use crate::member::NameHash;
use crate::node::snapshot::{MemberView, Snapshot};
use crate::protocol::{EventKind, MemberEvent};

/// The first withheld event of each member that awaits its metadata.
#[derive(Default)]
pub(super) struct Introductions(BTreeMap<NameHash, MemberEvent>);

impl Introductions {
    /// The events to log for `event`, whose effects are in `snapshot`: none yet, or `event` after any
    /// withheld one. That is dropped if the member has ended without its metadata.
    pub(super) fn pass(
        &mut self,
        event: MemberEvent,
        snapshot: &Snapshot,
    ) -> [Option<MemberEvent>; 2] {
        let name = event.member.hash();
        let member = snapshot.member(&event.member);
        if event.to.is_active() && member.is_some_and(MemberView::awaits_metadata) {
            self.0.entry(name).or_insert(event);
            return [None, None];
        }

        let address = member.and_then(|member| Some(member.metadata.as_ref()?.address));
        let withheld = self.0.remove(&name);
        if address.is_none() {
            return [None, Some(event)];
        }

        match withheld.map(|first| MemberEvent { address, ..first }) {
            // A restart is one event, whatever the size of the metadata.
            Some(first)
                if first.kind == EventKind::MemberRestarted
                    && event.kind == EventKind::MemberUpdated
                    && (first.generation, first.to) == (event.generation, event.to) =>
            {
                [None, Some(first)]
            }
            first => [first, Some(event)],
        }
    }
}
