//! The checks, as text and as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde_json::json;

use super::causes;
use super::check::Group;
use super::check::{Check, Outcome};
use crate::cli::display::colours::{self, Colour};
use crate::cli::display::table::align;
use crate::cli::output::{count, escape};

/// The maximum number of members that one line names when it merges similar checks.
const NAMES_MAX: usize = 10;

/// All checks of one node.
#[derive(Debug)]
pub(super) struct Report {
    node: String,
    pub(super) checks: Vec<Check>,
}

impl Report {
    pub(super) fn new(node: &str, mut checks: Vec<Check>) -> Self {
        // This sets `follows_from` in each check that is only a consequence of another failure.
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
        let failed = self.failed();
        let checks = &self.checks;
        let body = json!({
            "node": self.node, "ok": failed == 0, "failed": failed, "checks": checks,
        });
        format!("{body:#}\n")
    }

    /// One check for each line of the text: the faults, the notes on their consequences, and the rest.
    fn lines(&self) -> Vec<Check> {
        let mut checks = Vec::from_iter(&self.checks);
        // Failures come first, and among them causes before consequences, which is also the order of `Fault`. The
        // other checks keep their order. `shown` then drops most consequences, and turns the rest into notes.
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

/// Merges the checks with the same `Group` into one, at the position of the first. A group with fewer members than its
/// `size_min` keeps its separate checks.
fn merge_groups(checks: &[Check]) -> Vec<Check> {
    let mut groups: BTreeMap<&Group, Vec<&str>> = BTreeMap::new();
    let mut listed = BTreeSet::new();
    // `listed` makes a member count once, even if it has several checks in one group.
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
        // The first check of a group becomes the merged line, and the later ones are dropped.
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

pub(crate) fn names(peers: &[&str]) -> String {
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
