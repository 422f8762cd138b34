//! Keeps a member's new process out of the event log until its metadata has arrived.
//!
//! The core lists a member as soon as it hears of it, because probing must not wait until the metadata has been
//! fetched. Readers of the log, however, expect a member that is up to have its tags and services.

use std::collections::BTreeMap;

use crate::member::NameHash;
use crate::node::snapshot::{MemberView, Snapshot};
use crate::protocol::{EventKind, MemberEvent};

/// The first withheld event of each member that awaits its metadata.
#[derive(Default)]
pub(super) struct Introductions(BTreeMap<NameHash, MemberEvent>);

/// A member event that can be logged now.
pub(super) struct Released {
    /// An earlier event of the same member, which goes first.
    pub(super) withheld: Option<MemberEvent>,
    pub(super) event: MemberEvent,
}

impl Introductions {
    /// Returns `None` while the member of `event` awaits its metadata. `snapshot` has the effects of the event.
    pub(super) fn pass(&mut self, event: MemberEvent, snapshot: &Snapshot) -> Option<Released> {
        let name = event.member.hash();
        let member = snapshot.member(&event.member);
        if event.to.is_active() && member.is_some_and(MemberView::awaits_metadata) {
            self.0.entry(name).or_insert(event);
            return None;
        }

        // The withheld event gets its address from the metadata. It is dropped if the member has ended without any.
        let address = member.and_then(|member| Some(member.metadata.as_ref()?.address));
        let withheld = self.0.remove(&name).filter(|_| address.is_some());

        Some(
            match withheld.map(|first| MemberEvent { address, ..first }) {
                // Large metadata arrives after the restart, as an update. The update is dropped, so that a restart is
                // one event whatever the size of the metadata.
                Some(first)
                    if first.kind == EventKind::MemberRestarted
                        && event.kind == EventKind::MemberUpdated
                        && (first.generation, first.to) == (event.generation, event.to) =>
                {
                    Released {
                        withheld: None,
                        event: first,
                    }
                }
                withheld => Released { withheld, event },
            },
        )
    }
}
