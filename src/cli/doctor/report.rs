//! The checks, as text and as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::Serialize;
use serde_json::json;

use super::super::colours::{self, Colour};
use super::super::output::escape;
use super::super::table::align;

/// The number of checks of one group from which the text shows them as one line.
const GROUPED_MIN: usize = 3;
/// The maximum number of members that such a line names.
const NAMES_MAX: usize = 10;

/// The result of a check.
#[derive(Serialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(super) enum Outcome {
    Ok,
    /// Informational; does not affect the exit code.
    Note,
    Fail,
}

/// One check.
#[derive(Serialize, Clone, PartialEq, Eq, Debug)]
pub(super) struct Check {
    /// The check's name.
    pub(super) check: &'static str,
    /// The member concerned, if not this node.
    pub(super) peer: Option<String>,
    pub(super) outcome: Outcome,
    /// A machine-readable cause of the failure.
    pub(super) cause: Option<&'static str>,
    pub(super) detail: String,
    pub(super) remedy: Option<String>,
    #[serde(skip)]
    group: Option<Group>,
}

/// The wording for several members with the same result.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Group {
    detail: String,
    remedy: String,
}

impl Check {
    pub(super) fn ok(check: &'static str, detail: impl Into<String>) -> Self {
        Check {
            check,
            peer: None,
            outcome: Outcome::Ok,
            cause: None,
            detail: detail.into(),
            remedy: None,
            group: None,
        }
    }

    /// An informational result. An empty `remedy` is omitted.
    pub(super) fn note(
        check: &'static str,
        detail: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Check {
            outcome: Outcome::Note,
            remedy: Some(remedy.into()).filter(|remedy| !remedy.is_empty()),
            ..Check::ok(check, detail)
        }
    }

    pub(super) fn fail(
        check: &'static str,
        cause: &'static str,
        detail: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Check {
            outcome: Outcome::Fail,
            cause: Some(cause),
            remedy: Some(remedy.into()),
            ..Check::ok(check, detail)
        }
    }

    /// Lets the text show this check in one line with others that have the same wording here.
    pub(super) fn grouped(self, detail: impl Into<String>, remedy: impl Into<String>) -> Self {
        let (detail, remedy) = (detail.into(), remedy.into());
        Check {
            group: Some(Group { detail, remedy }),
            ..self
        }
    }

    /// Attributes the result to the member `peer`.
    pub(super) fn about(self, peer: &str) -> Self {
        Check {
            peer: Some(peer.to_owned()),
            ..self
        }
    }
}

/// All checks of one node.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) node: String,
    /// In display order.
    pub(super) checks: Vec<Check>,
}

impl Report {
    /// How many checks failed.
    pub(super) fn failed(&self) -> usize {
        let failed = |check: &&Check| check.outcome == Outcome::Fail;
        self.checks.iter().filter(failed).count()
    }

    /// `{"node":"n1","ok":false,"failed":1,"checks":[..]}`
    pub(super) fn json(&self) -> String {
        let (failed, checks) = (self.failed(), &self.checks);
        let body = json!({
            "node": self.node, "ok": failed == 0, "failed": failed, "checks": checks,
        });
        format!("{body:#}\n")
    }

    /// A line for each check, or for each large group.
    pub(super) fn text(&self) -> String {
        let checks = merge_groups(&self.checks);
        let rows: Vec<[String; 4]> = checks.iter().map(row).collect();
        let text = align(&rows);
        if !colours::enabled(&io::stdout()) {
            return text;
        }
        let lines = text.lines().zip(&checks);
        lines
            .map(|(line, check)| painted(line, check.outcome) + "\n")
            .collect()
    }
}

/// Replaces each large group by one check, at the position of its first.
fn merge_groups(checks: &[Check]) -> Vec<Check> {
    let mut groups: BTreeMap<&Group, Vec<&str>> = BTreeMap::new();
    let (mut listed, mut shown) = (BTreeSet::new(), BTreeSet::new());
    for check in checks {
        if let (Some(group), Some(peer)) = (&check.group, &check.peer)
            && listed.insert((group, peer))
        {
            groups.entry(group).or_default().push(peer);
        }
    }
    groups.retain(|_, peers| peers.len() >= GROUPED_MIN);
    let merge = |check: &Check| {
        let Some((group, peers)) = check.group.as_ref().and_then(|it| groups.get_key_value(it))
        else {
            return Some(check.clone());
        };
        shown.insert(Group::clone(group)).then(|| Check {
            peer: None,
            detail: format!(
                "{} members ({}): {}",
                peers.len(),
                names(peers),
                group.detail
            ),
            remedy: Some(group.remedy.clone()).filter(|remedy| !remedy.is_empty()),
            ..check.clone()
        })
    };
    checks.iter().filter_map(merge).collect()
}

fn names(peers: &[&str]) -> String {
    match peers.split_at_checked(NAMES_MAX) {
        Some((first, [_, ..])) => format!("{} and more; see --format json", first.join(", ")),
        _ => peers.join(", "),
    }
}

fn word(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Ok => "ok",
        Outcome::Note => "note",
        Outcome::Fail => "FAIL",
    }
}

fn row(check: &Check) -> [String; 4] {
    let message = match &check.remedy {
        Some(remedy) => format!("{}; {remedy}", check.detail),
        None => check.detail.clone(),
    };
    [
        word(check.outcome).to_owned(),
        check.check.to_owned(),
        check.peer.as_deref().map_or("-".into(), escape),
        escape(&message),
    ]
}

/// The line with its first word in the colour of its outcome.
fn painted(line: &str, outcome: Outcome) -> String {
    let colour = match outcome {
        Outcome::Ok => Colour::Green,
        Outcome::Note => Colour::Yellow,
        Outcome::Fail => Colour::Red,
    };
    let word = word(outcome);
    match line.strip_prefix(word) {
        Some(rest) => colour.paint(word) + rest,
        None => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_appears_once_and_names_each_member_once() {
        let check = Check::note("reachability", "", "").grouped("not reached by all", "");
        let merged = merge_groups(&["n5", "n5", "n1", "n3"].map(|it| check.clone().about(it)));
        let details = Vec::from_iter(merged.iter().map(|it| &it.detail));
        assert_eq!(details, ["3 members (n5, n1, n3): not reached by all"]);
    }
}
