//! The checks, as text and as JSON.

use std::io;

use serde::Serialize;
use serde_json::json;

use super::super::colours::{self, Colour};
use super::super::output::escape;
use super::super::table::align;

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

    /// A line for each check.
    pub(super) fn text(&self) -> String {
        let rows: Vec<[String; 4]> = self.checks.iter().map(row).collect();
        let text = align(&rows);
        if !colours::enabled(&io::stdout()) {
            return text;
        }
        let lines = text.lines().zip(&self.checks);
        lines
            .map(|(line, check)| painted(line, check.outcome) + "\n")
            .collect()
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
