//! The checks, as text and as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::Serialize;
use serde_json::json;

use super::super::colours::{self, Colour};
use super::super::output::{count, escape};
use super::super::table::align;
use super::causes::{self, Fault, Role};
use crate::api::FindingKind;

/// The number of similar checks from which the text shows them as one line.
const SIMILAR_MIN: usize = 3;
/// The maximum number of members that such a line names.
const NAMES_MAX: usize = 10;
const PERHAPS_LOSS: &str = "perhaps because of packet loss, ";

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
    /// The `cause` of a failure that explains this result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) follows_from: Option<&'static str>,
    #[serde(skip)]
    pub(super) role: Option<Role>,
    #[serde(skip)]
    group: Option<Group>,
    /// The address concerned, if it is not known to be a member's. A group names it instead.
    #[serde(skip)]
    pub(super) address: Option<String>,
}

/// The wording for several members with the same result.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Group {
    /// The number of checks from which they take one line.
    size_min: usize,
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
            follows_from: None,
            role: None,
            group: None,
            address: None,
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

    /// Lets the text show this check in one line with several others that have the same wording here.
    pub(super) fn grouped(self, detail: impl Into<String>, remedy: impl Into<String>) -> Self {
        self.in_group(SIMILAR_MIN, detail.into(), remedy.into())
    }

    /// Like [`grouped`](Self::grouped), for checks that show one fault. They never take two lines.
    pub(super) fn shared(self, detail: impl Into<String>, remedy: impl Into<String>) -> Self {
        self.in_group(2, detail.into(), remedy.into())
    }

    fn in_group(self, size_min: usize, detail: String, remedy: String) -> Self {
        let group = Group {
            size_min,
            detail,
            remedy,
        };
        Check {
            group: Some(group),
            ..self
        }
    }

    pub(super) fn with_role(self, role: Role) -> Self {
        Check {
            role: Some(role),
            ..self
        }
    }

    fn fault(&self) -> Option<Fault> {
        self.role.as_ref().map(|role| role.fault)
    }

    /// The form in which the text shows this check, if it does.
    fn shown(&self) -> Option<Check> {
        match (self.follows_from, self.fault()) {
            (None, _) => Some(self.clone()),
            (Some(_), Some(Fault::Outage)) => Some(Check {
                peer: self.peer.clone(),
                ..Check::note(self.check, format!("as a result: {}", self.detail), "")
            }),
            // Loss fails these tests at random, but so would a second fault.
            (Some(cause), Some(Fault::Mtu | Fault::Streams))
                if cause == FindingKind::PacketLoss.as_str() =>
            {
                let mut note = self.clone();
                note.outcome = Outcome::Note;
                note.detail.insert_str(0, PERHAPS_LOSS);
                if let Some(group) = &mut note.group {
                    group.detail.insert_str(0, PERHAPS_LOSS);
                }
                Some(note)
            }
            (Some(_), _) => None,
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
    node: String,
    pub(super) checks: Vec<Check>,
}

impl Report {
    pub(super) fn new(node: &str, mut checks: Vec<Check>) -> Self {
        causes::trace(&mut checks);
        Report {
            node: node.to_owned(),
            checks,
        }
    }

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

    /// One check for each line of the text: the faults, the notes on their consequences, and the rest.
    fn lines(&self) -> Vec<Check> {
        let mut checks = Vec::from_iter(&self.checks);
        checks.sort_by_key(|check| match check.outcome {
            Outcome::Fail => (false, check.follows_from.is_some(), check.fault()),
            Outcome::Ok | Outcome::Note => (true, false, None),
        });
        merge_groups(&Vec::from_iter(checks.into_iter().filter_map(Check::shown)))
    }

    /// Counts the FAIL lines of the text, and the failures that follow from them.
    pub(super) fn summary(&self) -> String {
        let is_failure = |check: &&Check| check.outcome == Outcome::Fail;
        let faults = self.lines().iter().filter(is_failure).count();
        let found = format!(
            "found {}; each FAIL line suggests a fix",
            count(faults, "fault")
        );

        let failures = self.checks.iter().filter(is_failure);
        match failures
            .filter(|check| check.follows_from.is_some())
            .count()
        {
            0 => found,
            following => format!(
                "{found}, and --format json also lists {}",
                count(following, "resulting failure")
            ),
        }
    }

    pub(super) fn text(&self) -> String {
        let checks = self.lines();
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
    let mut listed = BTreeSet::new();
    for check in checks {
        if let Some(group) = &check.group
            && let Some(peer) = check.peer.as_ref().or(check.address.as_ref())
            && listed.insert((group, peer))
        {
            groups.entry(group).or_default().push(peer);
        }
    }
    groups.retain(|group, peers| peers.len() >= group.size_min);

    let mut shown = BTreeSet::new();
    let merge = |check: &Check| {
        let group = check.group.as_ref();
        let Some((&group, peers)) = group.and_then(|group| groups.get_key_value(group)) else {
            return Some(check.clone());
        };
        let noun = match check.address {
            Some(_) => "addresses",
            None => "members",
        };
        shown.insert(group).then(|| Check {
            peer: None,
            detail: format!(
                "{} {noun} ({}): {}",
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
