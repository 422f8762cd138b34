//! Turns table changes into [`MemberEvent`]s.
//!
//! *Readers* are the users of the member list, such as the API. A *process* is one run of a member.

use std::net::SocketAddr;

use crate::member::{NameHash, Status};
use crate::protocol::context::Context;
use crate::protocol::interface::effects::{Event, EventKind, Evidence, MemberEvent};
use crate::protocol::table::Change;

impl Context {
    /// Reports a change of `member`, if it is visible to readers. Only a suspicion or a death carries `evidence`.
    pub fn emit_change(&mut self, member: NameHash, change: &Change, evidence: Option<Evidence>) {
        let (Some(kind), Some(entry)) = (event_kind(change), self.table.get(member)) else {
            return;
        };
        let is_verdict = matches!(kind, EventKind::MemberSuspect | EventKind::MemberDead);
        self.emit(Event::Member(MemberEvent {
            kind,
            member: entry.record.name.clone(),
            address: self.address_of(member),
            rival: None,
            generation: change.after.generation,
            incarnation: change.after.incarnation,
            from: change.before.map(|before| before.status),
            to: change.after.status,
            evidence: evidence.filter(|_| is_verdict),
        }));
    }

    /// Builds an event about this node that leaves its status unchanged. `rival` is the address of another process
    /// that claims its name.
    pub fn own_event(
        &self,
        kind: EventKind,
        rival: Option<SocketAddr>,
        evidence: Option<Evidence>,
    ) -> Event {
        let own = self.own_claim();
        Event::Member(MemberEvent {
            kind,
            member: self.local.name.clone(),
            address: self.address_of(self.local.hash),
            rival,
            generation: own.generation,
            incarnation: own.incarnation,
            from: Some(own.status),
            to: own.status,
            evidence,
        })
    }
}

/// The kind of event for `change`, if readers should see one.
fn event_kind(change: &Change) -> Option<EventKind> {
    let after = change.after;
    // A forgotten member was removed from the cluster. That is news only to readers who could still see it.
    if after.forgotten {
        let was_shown = change.before.is_some_and(|before| !before.forgotten);
        return was_shown.then_some(EventKind::MemberForgotten);
    }

    // Readers have never seen an unknown member up, so its death or leave is no news to them.
    let Some(before) = change.before else {
        return match after.status {
            Status::Alive => Some(EventKind::MemberUp),
            Status::Suspect => Some(EventKind::MemberSuspect),
            Status::Dead | Status::Left => None,
        };
    };

    let new_process = before.process() != after.process();
    match (before.status, after.status) {
        (Status::Alive | Status::Suspect, Status::Alive | Status::Suspect) if new_process => {
            Some(EventKind::MemberRestarted)
        }
        (Status::Dead | Status::Left, Status::Alive) => Some(EventKind::MemberUp),
        // With the same status and process, only new metadata is news. A higher incarnation alone is not.
        (from, to) if from == to && !new_process => {
            change.metadata.then_some(EventKind::MemberUpdated)
        }
        (_, Status::Suspect) => Some(EventKind::MemberSuspect),
        (_, Status::Dead) => Some(EventKind::MemberDead),
        (_, Status::Left) => Some(EventKind::MemberLeft),
        // The member has refuted a suspicion.
        (Status::Alive | Status::Suspect, Status::Alive) => Some(EventKind::MemberUpdated),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{Generation, Incarnation, NodeId, StatusClaim};
    use crate::time::Instant;

    fn change(before: Option<(u64, Status)>, after: (u64, Status)) -> Change {
        let claim = |(generation, status)| {
            StatusClaim::alive(Generation(generation), NodeId(1)).with_status(status)
        };
        Change {
            before: before.map(claim),
            after: claim(after),
            metadata: false,
            is_routine: false,
            since: Instant::ORIGIN,
        }
    }

    /// weaveworks/mesh#13, akkadotnet/akka.net#2419: a quick restart was seen as a mere update.
    #[test]
    fn each_change_is_one_event() {
        use EventKind::{
            MemberDead, MemberLeft, MemberRestarted, MemberSuspect, MemberUp, MemberUpdated,
        };
        use Status::{Alive, Dead, Left, Suspect};
        let table = [
            (None, (1, Alive), Some(MemberUp)),
            (None, (1, Dead), None),
            (None, (1, Left), None),
            (Some((1, Alive)), (1, Suspect), Some(MemberSuspect)),
            (Some((1, Suspect)), (1, Alive), Some(MemberUpdated)),
            (Some((1, Suspect)), (1, Dead), Some(MemberDead)),
            (Some((1, Dead)), (1, Alive), Some(MemberUp)),
            (Some((1, Dead)), (1, Left), Some(MemberLeft)),
            (Some((1, Alive)), (1, Left), Some(MemberLeft)),
            (Some((1, Alive)), (2, Alive), Some(MemberRestarted)),
            (Some((1, Suspect)), (2, Alive), Some(MemberRestarted)),
            (Some((1, Dead)), (2, Alive), Some(MemberUp)),
            (Some((1, Left)), (2, Alive), Some(MemberUp)),
            (Some((1, Alive)), (1, Alive), None),
        ];
        for (before, after, expected) in table {
            assert_eq!(
                event_kind(&change(before, after)),
                expected,
                "{before:?} to {after:?}"
            );
        }
        let mut retagged = change(Some((1, Alive)), (1, Alive));
        retagged.metadata = true;
        retagged.after.incarnation = Incarnation(1);
        assert_eq!(event_kind(&retagged), Some(MemberUpdated));
    }
}
