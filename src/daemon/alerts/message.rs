//! The JSON document that a target of problems receives.

use std::time::SystemTime;

use serde::Serialize;
use serde_json::json;

use super::key::Key;
use super::schedule::State;
use super::text::inert;
use crate::api::{Problem, ProblemKind};
use crate::json::timestamp;
use crate::node::Snapshot;
use crate::store::digest::delivery_key;
use crate::store::outbox::PROBLEM_KIND;

/// The text describes this many problems, and counts the rest.
const LINES_MAX: usize = 8;

/// The change of one problem.
#[derive(Serialize)]
pub(super) struct Item {
    pub(super) key: Key,
    pub(super) state: State,
    /// Counts the changes of the key.
    pub(super) sequence: u32,
    #[serde(flatten)]
    pub(super) problem: Problem,
}

/// Describes an ended problem by its key, because another agent may have sent its beginning.
pub(super) fn ended(key: &Key, snapshot: &Snapshot) -> Option<Problem> {
    let kind = key.kind()?;
    let subject = key.subject();
    let detail = match (kind, snapshot.member(subject)) {
        // Maintenance can end a member's problem without repairing anything, so the message names it.
        (_, Some(member)) if !kind.is_about_service() && member.maintenance_until.is_some() => {
            format!("{subject} is in maintenance")
        }
        (ProblemKind::MemberDead, Some(member)) => {
            format!("{subject} is {}", member.status.as_str())
        }
        (ProblemKind::MemberDead, None) => format!("{subject} is no longer listed"),
        _ => String::new(),
    };

    let mut problem = Problem::new(kind, &key.0, detail, "");
    if kind.is_about_service() {
        problem.service = Some(subject.into());
    } else {
        // The subject can name several members, as the two ends of a broken path do.
        problem.members = subject.split_terminator('/').map(String::from).collect();
    }
    Some(problem)
}

pub(super) fn body(target: &str, mut items: Vec<Item>, snapshot: &Snapshot) -> String {
    // Open problems sort before ended ones, and urgent kinds before the others.
    items.sort_by_cached_key(|item| (item.state, item.problem.kind()));
    let origin = format!(
        "Cluster {}, reported by {}",
        snapshot.cluster, snapshot.local
    );
    let mut body = json!({
        "kind": PROBLEM_KIND,
        "time": timestamp(SystemTime::now()),
        "cluster": snapshot.cluster,
        "reporter": snapshot.local.as_str(),
        "text": text(&items, origin),
        "problems": items,
    });
    let key = delivery_key(snapshot.node.node_id, target, body.to_string().as_bytes());
    body["idempotency_key"] = key.into();
    body.to_string()
}

/// A notification shows only the first line, so the most urgent problem comes first and the `origin` last.
fn text(items: &[Item], origin: String) -> String {
    let mut lines = Vec::from_iter(items.iter().map(|Item { state, problem, .. }| match state {
        State::Open if problem.severity == "critical" => format!("Critical: {problem}"),
        State::Open => format!("Warning: {problem}"),
        State::Ended if problem.detail.is_empty() => format!("Ended: {}", problem.title),
        State::Ended => format!("Ended: {} ({})", problem.title, problem.detail),
    }));
    // A partition yields one item for each member, all with the same description.
    lines.dedup();

    if lines.len() > LINES_MAX {
        let omitted = lines.drain(LINES_MAX..).count();
        lines.push(format!("{omitted} more are not shown"));
    }
    lines.push(origin);
    // Text from members and checks must not create mentions or links in a chat.
    Vec::from_iter(lines.iter().map(|line| inert(line))).join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::daemon::http::tests::snapshot;

    #[test]
    fn the_text_stays_short_and_the_list_complete() {
        let snapshot = snapshot();
        let item = |number| {
            let key = Key(format!("member-dead/gone-{number:02}"));
            Item {
                problem: ended(&key, &snapshot).unwrap(),
                key,
                state: State::Ended,
                sequence: 2,
            }
        };
        let body = body("ops", (0..20).map(item).collect(), &snapshot);
        let body: Value = serde_json::from_str(&body).unwrap();

        let lines = Vec::from_iter(body["text"].as_str().unwrap().lines());
        assert_eq!(
            lines[0],
            "Ended: member-dead/gone-00 (gone-00 is no longer listed)"
        );
        assert_eq!(lines[LINES_MAX], "12 more are not shown");
        assert_eq!(body["problems"][19]["members"], json!(["gone-19"]));
    }
}
