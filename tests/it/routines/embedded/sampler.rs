//! Samples an embedded node through the library.

use std::time::Duration;

use rumord::{EventKind, Logged, Node, Readiness, Selection, Status};
use tokio::time::timeout;

use crate::routines::observer::Observer;
use crate::routines::observer::sample::{
    Entry, Failure, Instance, Interface, Lookup, Problem, Questions, Sample, owners,
};

const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Samples `node` at every change of its table or readiness, and regularly in between, until it stops.
pub async fn run(observer: Observer, member: String, node: Node) {
    let (mut cursor, mut changes) = (0, node.changes());
    while node.stop_cause().is_none() {
        observer.observe(&member, |questions| sample(&node, questions, &mut cursor));
        if let Ok(Err(_stopped)) = timeout(PAUSE_MAX, changes.changed()).await {
            return;
        }
    }
}

fn sample(node: &Node, questions: &Questions, cursor: &mut u64) -> Sample {
    // A program uses its node from the time that it serves until it has left.
    let snapshot = node.snapshot();
    let is_usable = snapshot.is_serving() || snapshot.node.readiness == Readiness::Leaving;
    let lookups = questions.services.iter().map(|service| {
        let found = node.instances(&Selection::all().with_service(service));
        let found = found
            .iter()
            .map(|it| Instance::new(it.member.as_str(), service, it.instance.port));
        let answer = is_usable.then(|| found.collect()).ok_or(Failure::Error);
        (Lookup::new(Interface::Library, service), answer)
    });
    let page = node.events().read(*cursor, 1000);
    *cursor = page.next;
    Sample {
        lookups: lookups.collect(),
        owners: owners(&node.ring(&Selection::all())),
        log: page
            .entries
            .iter()
            .filter_map(|it| entry(&it.what))
            .collect(),
        problems: if questions.wants_problems {
            problems(node)
        } else {
            Vec::new()
        },
    }
}

fn entry(logged: &Logged) -> Option<Entry> {
    match logged {
        Logged::User(event) => Some(Entry::Event {
            name: event.name.as_str().into(),
        }),
        Logged::Gap(range) => Some(Entry::Gap {
            origin: range.origin.to_string(),
        }),
        Logged::Member(event) if event.kind == EventKind::MemberDead => Some(Entry::Death {
            member: event.member.to_string(),
        }),
        _ => None,
    }
}

/// An embedded node has no list of problems, so these come from its snapshot.
fn problems(node: &Node) -> Vec<Problem> {
    let snapshot = node.snapshot();
    let members = snapshot.members.iter();
    let failed = members.filter(|it| matches!(it.status, Status::Suspect | Status::Dead));
    let failed = failed.map(|it| Problem {
        title: format!("{} is {}", it.name, it.status),
        members: vec![it.name.to_string()],
    });
    let own = [
        snapshot.node.isolated.then_some("the node is isolated"),
        snapshot
            .node
            .rival
            .is_some()
            .then_some("the node's name is in conflict"),
    ];
    let own = own.into_iter().flatten().map(|title| Problem {
        title: title.into(),
        members: Vec::new(),
    });
    failed.chain(own).collect()
}
