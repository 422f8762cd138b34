//! Derives Serf's member events by comparing successive member tables.
//!
//! The event log does not map onto them. It has no entry for this node's own join or for an expired
//! member, it can report a join before the member's tags have arrived, and it reports updates that
//! are invisible to Serf, such as a refuted suspicion.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::daemon::handlers::{Enqueue, Subject, Target};
use crate::daemon::json::full_name;
use crate::member::{Generation, NameHash, Status, Tags};
use crate::node::{MemberView, Node, Readiness};

/// Minimum time between comparisons, and between attempts to queue a batch.
const INTERVAL: Duration = Duration::from_millis(100);

/// A member as a Serf handler sees it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) name: String,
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

/// The body of one delivery: an event and the members that it applies to.
#[derive(Serialize, Deserialize)]
pub(super) struct Batch {
    pub(super) kind: String,
    pub(super) members: Vec<Member>,
}

/// The events, in the order in which those of one comparison are delivered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Event {
    Leave,
    Failed,
    Reap,
    Join,
    Update,
}

impl Event {
    fn as_str(self) -> &'static str {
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
    /// Alive or suspect.
    Running(Generation),
    Failed,
    Left,
}

/// The members as they were last reported to a handler.
#[derive(Default)]
struct Reported(BTreeMap<NameHash, (State, Member)>);

impl Reported {
    /// Returns the events that lead to `table`.
    fn advance(&mut self, table: &[MemberView]) -> BTreeMap<Event, Vec<Member>> {
        let mut events: BTreeMap<Event, Vec<Member>> = BTreeMap::new();
        let mut emit =
            |event, member: &Member| events.entry(event).or_default().push(member.clone());
        let mut previous = std::mem::take(&mut self.0);
        for view in table {
            let state = match view.status {
                Status::Alive | Status::Suspect => State::Running(view.generation),
                Status::Dead => State::Failed,
                Status::Left => State::Left,
            };
            let before = previous.remove(&view.name.hash());
            let after = match (state, &before) {
                (State::Running(_), _) => Member::of(view).map(|member| (state, member)),
                (_, Some((_, member))) => Some((state, member.clone())),
                (_, None) => None,
            };
            if let Some((_, member)) = &after
                && after != before
            {
                let event = match state {
                    _ if before.as_ref().is_some_and(|(was, _)| *was == state) => Event::Update,
                    State::Running(_) => Event::Join,
                    State::Failed => Event::Failed,
                    State::Left => Event::Leave,
                };
                emit(event, member);
            }
            if let Some(entry) = after.or(before) {
                self.0.insert(view.name.hash(), entry);
            }
        }
        for (state, member) in previous.values() {
            if matches!(state, State::Running(_)) {
                emit(Event::Leave, member);
            }
            emit(Event::Reap, member);
        }
        events
    }
}

/// Queues the member events for `target`, starting with a join of all running members.
pub(in crate::daemon::handlers) async fn watch(
    target: Target,
    node: Node,
    outbox: Arc<dyn Enqueue>,
) {
    let mut reported = Reported::default();
    let mut changes = node.changes();
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        let snapshot = node.snapshot();
        // This node's own leave would stay in the outbox and be delivered after the next start.
        if snapshot.node.readiness == Readiness::Leaving {
            return;
        }
        let events = reported.advance(&snapshot.members);
        drop(snapshot);
        for (event, mut members) in events {
            let kind = event.as_str();
            members.retain(|Member { name, tags, .. }| {
                target.filter.takes(&Subject {
                    kind,
                    name,
                    tags: Some(tags),
                })
            });
            if members.is_empty() {
                continue;
            }
            let batch = Batch {
                kind: kind.into(),
                members,
            };
            let body = json!(batch).to_string();
            while outbox.enqueue(&target.name, &body).await.is_err() {
                tokio::time::sleep(INTERVAL).await;
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::http::tests::snapshot;

    fn events(reported: &mut Reported, view: Option<&MemberView>) -> Vec<Event> {
        reported
            .advance(view.cloned().as_slice())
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
        let (mut reported, mut view) = (Reported::default(), alive());
        for generation in [1, 2] {
            view.generation = Generation(generation);
            let pending = MemberView {
                metadata: None,
                ..view.clone()
            };
            assert!(events(&mut reported, Some(&pending)).is_empty());
            assert_eq!(events(&mut reported, Some(&view)), [Event::Join]);
        }
        assert_eq!(events(&mut reported, None), [Event::Leave, Event::Reap]);
    }
}
