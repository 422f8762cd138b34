//! An agent's problems and history.

use serde_json::Value;

use crate::tools::clean;
use crate::{Agent, poll};

/// The current problems.
pub fn problems(agent: &Agent) -> Vec<Value> {
    let body = agent.json("/v1/problems");
    body["problems"].as_array().expect("a list").clone()
}

/// The problems, except the stalls and the slow disk of a busy test machine.
pub fn lasting(agent: &Agent) -> Vec<Value> {
    let of_load = |it: &Value| it["kind"] == "agent-stalling" || it["kind"] == "voter-impaired";
    problems(agent)
        .into_iter()
        .filter(|it| !of_load(it))
        .collect()
}

/// Whether a problem of `kind` is listed.
pub fn has_problem(agent: &Agent, kind: &str) -> bool {
    problems(agent).iter().any(|it| it["kind"] == kind)
}

/// Waits until the list and its metric have a problem of `kind` whose title contains `title`.
#[track_caller]
pub fn await_problem(agent: &Agent, kind: &str, title: &str) -> Value {
    poll(&format!("{kind}: {title}"), || {
        let is_counted = agent.metric("rumord_problems", &[&format!("kind=\"{kind}\"")]) >= 1.0;
        problems(agent)
            .into_iter()
            .find(|it| is_counted && it["kind"] == kind && it["title"].to_string().contains(title))
    })
}

/// Waits until none of `agents` lists a problem of this kind.
pub fn await_absence(agents: &[Agent], kind: &str) {
    let is_listed = |agent| has_problem(agent, kind);
    poll(kind, || (!agents.iter().any(is_listed)).then_some(()));
}

/// The output of `rumord history` with these space-separated flags.
#[track_caller]
pub fn history(agent: &Agent, flags: &str) -> String {
    let output = agent.command(&Vec::from_iter(
        ["history"].into_iter().chain(flags.split_whitespace()),
    ));
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into()
}

/// The FAIL lines of `rumord doctor`, except that about the stalls of a busy test machine.
pub fn failed_checks(agent: &Agent) -> String {
    let output = agent.command(&["doctor"]);
    let text = String::from_utf8_lossy(&output.stdout);
    let failed = Vec::from_iter(
        text.split_inclusive('\n')
            .filter(|it| it.starts_with("FAIL")),
    );
    if failed.is_empty() {
        clean(&output);
    }
    String::from_iter(failed.into_iter().filter(|it| !is_about_stalls(it)))
}

/// Whether a line of `rumord doctor` reports the agent's stalls, which it does for up to 30 minutes.
pub fn is_about_stalls(line: &str) -> bool {
    line.contains("keeps stalling")
}
