//! Derives Serf's member events by comparing successive member tables.
//!
//! The event log does not map onto them. It has no entry for this node's own join or for an expired
//! member, it can report a join before the member's tags have arrived, and it reports updates that
//! are invisible to Serf, such as a refuted suspicion.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::json::full_name;
use crate::member::{Generation, NameHash, NodeName, Status, Tags};
use crate::node::MemberView;

/// The events, in the order in which those of one comparison are delivered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Event {
    Leave,
    Failed,
    Reap,
    Join,
    Update,
}

impl Event {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Event::Leave => "member-leave",
            Event::Failed => "member-failed",
            Event::Reap => "member-reap",
            Event::Join => "member-join",
            Event::Update => "member-update",
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    /// Alive or suspect. The generation changes when the member restarts, so two of these states then differ.
    Running(Generation),
    /// Running when this agent last stopped, and not seen since.
    Awaited,
    Failed,
    Left,
}

/// The members as they were last reported to the handlers.
#[derive(Default)]
pub(super) struct Reported(BTreeMap<NameHash, (State, Member)>);

impl Reported {
    /// Continues from an earlier run, in which these members were running.
    pub(super) fn resume(running: impl Iterator<Item = Member>) -> Self {
        let entry = |member: Member| {
            let name = NodeName::shorten(&member.name).ok()?;
            Some((name.hash(), (State::Awaited, member)))
        };
        Reported(running.filter_map(entry).collect())
    }

    /// Whether any member of the earlier run has not been seen yet.
    pub(super) fn is_waiting(&self) -> bool {
        self.0.values().any(|(state, _)| *state == State::Awaited)
    }

    pub(super) fn running(&self) -> Vec<Member> {
        let members = self.0.values();
        let running = members.filter(|(state, _)| matches!(state, State::Running(_)));
        running.map(|(_, member)| member.clone()).collect()
    }

    /// Returns the events that lead from the reported members to `table`, and counts them as reported.
    ///
    /// `is_complete` says that the table has had time to fill since this agent's start. Only then has an awaited member
    /// failed if the table lacks it.
    pub(super) fn advance(
        &mut self,
        table: &[MemberView],
        is_complete: bool,
    ) -> BTreeMap<Event, Vec<Member>> {
        let mut events: BTreeMap<Event, Vec<Member>> = BTreeMap::new();
        let mut emit =
            |event, member: &Member| events.entry(event).or_default().push(member.clone());
        let mut previous = std::mem::take(&mut self.0);

        // A `stored` member is known only from the data directory, and is listed as dead until it is heard of. That
        // counts as a failure only once the table is complete.
        for view in table.iter().filter(|view| is_complete || !view.stored) {
            let state = match view.status {
                Status::Alive | Status::Suspect => State::Running(view.generation),
                Status::Dead => State::Failed,
                Status::Left => State::Left,
            };
            let before = previous.remove(&view.name.hash());
            let after = match (state, &before) {
                // A join waits for the member's tags.
                (State::Running(_), _) => Member::of(view).map(|member| (state, member)),
                // A member that has ended is described as the handlers last saw it.
                (_, Some((_, member))) => Some((state, member.clone())),
                // The handlers never saw it join.
                (_, None) => None,
            };

            if let Some(after) = &after {
                compare(before.as_ref(), after, &mut emit);
            }
            if let Some(entry) = after.or(before) {
                self.0.insert(view.name.hash(), entry);
            }
        }

        // The table no longer lists these, which Serf calls reaping. It reports the end of a member before that.
        for (name, (state, member)) in previous {
            match state {
                State::Awaited if !is_complete => {
                    self.0.insert(name, (state, member));
                    continue;
                }
                State::Awaited => emit(Event::Failed, &member),
                State::Running(_) => emit(Event::Leave, &member),
                State::Failed | State::Left => {}
            }
            emit(Event::Reap, &member);
        }
        events
    }
}

/// Emits the events for one member.
fn compare(
    before: Option<&(State, Member)>,
    (state, member): &(State, Member),
    emit: &mut impl FnMut(Event, &Member),
) {
    match (before, state) {
        // The member has restarted, or may have while this agent was down, and has a new address. The handlers must
        // drop the old one.
        (Some((was @ (State::Running(_) | State::Awaited), old)), State::Running(_))
            if was != state && old.ip != member.ip =>
        {
            emit(Event::Failed, old);
            emit(Event::Join, member);
        }
        // The member has kept running, or has restarted without the handlers seeing a failure. Neither is a join.
        (Some((State::Running(_), old)), State::Running(_)) => {
            if old != member {
                emit(Event::Update, member);
            }
        }
        (Some((was, _)), _) if was == state => {}
        (_, State::Running(_)) => emit(Event::Join, member),
        (_, State::Failed) => emit(Event::Failed, member),
        (_, State::Left) => emit(Event::Leave, member),
        (_, State::Awaited) => {}
    }
}

/// A member as a Serf handler sees it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Member {
    pub(crate) name: String,
    pub(super) ip: IpAddr,
    pub(super) tags: Tags,
}

impl Member {
    /// Returns `None` until the member's metadata has arrived.
    pub(super) fn of(view: &MemberView) -> Option<Self> {
        let tags = view.metadata.as_ref()?.user_tags();
        Some(Member {
            name: full_name(view).unwrap_or(view.name.as_str()).into(),
            ip: view.address?.ip(),
            tags,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::http::tests::snapshot;

    fn events(reported: &mut Reported, view: Option<&MemberView>) -> Vec<Event> {
        reported
            .advance(view.cloned().as_slice(), true)
            .into_keys()
            .collect()
    }

    fn alive() -> MemberView {
        let mut members = snapshot().members.into_iter();
        members
            .find(|member| member.local)
            .expect("the local member")
    }

    #[test]
    fn suspicions_and_members_that_never_joined_are_not_reported() {
        let mut reported = Reported::default();
        for (status, expected) in [
            (Status::Dead, None),
            (Status::Alive, Some(Event::Join)),
            (Status::Suspect, None),
            (Status::Alive, None),
            (Status::Dead, Some(Event::Failed)),
            (Status::Suspect, Some(Event::Join)),
            (Status::Left, Some(Event::Leave)),
        ] {
            let view = MemberView { status, ..alive() };
            assert_eq!(
                events(&mut reported, Some(&view)),
                expected.as_slice(),
                "{status}"
            );
        }
        assert_eq!(events(&mut reported, None), [Event::Reap]);
    }

    #[test]
    fn a_join_waits_for_the_metadata() {
        let (mut reported, view) = (Reported::default(), alive());
        let pending = MemberView {
            metadata: None,
            ..view.clone()
        };
        assert!(events(&mut reported, Some(&pending)).is_empty());
        assert_eq!(events(&mut reported, Some(&view)), [Event::Join]);
        assert_eq!(events(&mut reported, None), [Event::Leave, Event::Reap]);
    }

    #[test]
    fn a_quick_restart_is_reported_only_at_another_address() {
        let (mut reported, mut view) = (Reported::default(), alive());
        assert_eq!(events(&mut reported, Some(&view)), [Event::Join]);
        for (restarts, host, expected) in [
            (1, None, &[][..]),
            (1, Some(77), &[Event::Failed, Event::Join]),
            (0, Some(78), &[Event::Update]),
        ] {
            view.generation.0 += restarts;
            view.address = host.map(|it| ([10, 0, 0, it], 1).into()).or(view.address);
            assert_eq!(events(&mut reported, Some(&view)), expected);
        }
    }

    #[test]
    fn a_member_of_the_earlier_run_fails_once_the_table_is_complete() {
        let stored = MemberView {
            status: Status::Dead,
            stored: true,
            ..alive()
        };
        for (last, expected) in [
            (Some(alive()), &[Event::Join][..]),
            (Some(stored.clone()), &[Event::Failed]),
            (None, &[Event::Failed, Event::Reap]),
        ] {
            let mut reported = Reported::resume(Member::of(&alive()).into_iter());
            let table = std::slice::from_ref(&stored);
            assert!(reported.advance(table, false).is_empty());
            assert_eq!(events(&mut reported, last.as_ref()), expected);
            assert!(!reported.is_waiting());
        }
    }
}
