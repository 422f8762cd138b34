//! Problems that come and go: pauses, crashes and failed sends.
//!
//! A *stall* is a time in which this agent did not run. A *pause* is one in which another member did not answer, and a
//! member that pauses repeatedly is *flapping*.
//!
//! `agent-stalling` is listed if the agent has stalled for over a second three times in 30 minutes, or if repeated
//! stalls of over 0.25 s add up to 5 s in two minutes. `udp-sends-failing` is listed if the kernel has refused five
//! sends to members in 30 s, and at least 5 % of all sends while that lasted.

use std::collections::BTreeSet;
use std::time::Duration;

use super::named;
use super::planned::{Plans, Symptom};
use crate::api::{Problem, ProblemKind as Kind};
use crate::member::Status;
use crate::node::{MemberView, Snapshot};
use crate::telemetry::incidents::{Incident, Incidents, STALLS_WINDOW, WINDOW};

/// The number of equal incidents that make a problem. One or two may be chance.
const REPEATS_MIN: usize = 3;
/// Failed sends are a problem from this number and this percentage. The number excuses a few failures on a quiet node,
/// and the percentage those on a busy one.
const FAILED_SENDS_MIN: u64 = 5;
const FAILED_PERCENT_MIN: u64 = 5;
/// Stalls that are too short to count as incidents are a problem once they add up to this.
const STALLED_MIN: Duration = Duration::from_secs(5);
const STALL_TITLE: &str = "This agent keeps stalling";
const STALL_REMEDY: &str = "check the host for CPU limits, swapping and VM pauses";

pub(crate) fn find(incidents: &Incidents, snapshot: &Snapshot) -> Vec<Problem> {
    let frequent = incidents
        .counts()
        .into_iter()
        .filter(|&(_, count)| count >= REPEATS_MIN);
    let repeated =
        frequent.filter_map(|(incident, count)| repeated(incident, count, incidents, snapshot));
    let (flapping, mut all): (Vec<_>, Vec<_>) =
        repeated.partition(|problem| problem.kind() == Some(Kind::MemberFlapping));

    let is_stalling = |problem: &Problem| problem.kind() == Some(Kind::AgentStalling);
    // Long and short stalls are the same problem, which is listed once.
    if !all.iter().any(is_stalling) {
        all.extend(frequent_stalls(incidents));
    }
    all.extend(merge_flapping(flapping));
    all.extend(overdue_restarts(incidents, snapshot));
    all.extend(failed_sends(incidents, snapshot));
    all
}

/// Peers learn to tolerate short stalls, so only this agent can report them.
fn frequent_stalls(incidents: &Incidents) -> Option<Problem> {
    let stalled = incidents.stalled_for();
    (stalled >= STALLED_MIN).then(|| {
        let detail = format!(
            "it was paused for at least {} s of the last {} s",
            stalled.as_secs(),
            STALLS_WINDOW.as_secs()
        );
        Problem::new(Kind::AgentStalling, STALL_TITLE, detail, STALL_REMEDY)
    })
}

/// Several members that flap probably have a common cause.
fn merge_flapping(mut each: Vec<Problem>) -> Option<Problem> {
    if each.len() < 2 {
        return each.pop();
    }
    let names = Vec::from_iter(
        each.iter()
            .flat_map(|problem| &problem.members)
            .map(String::as_str),
    );
    let problem = Problem::new(
        Kind::MemberFlapping,
        format!("{} members are flapping", names.len()),
        format!(
            "{} stopped answering and came back repeatedly",
            named(&names)
        ),
        "check the network between them and this host, then their load; `rumord history` shows when",
    );
    Some(names.iter().fold(problem, Problem::about))
}

/// The problem of an `incident` that has happened `count` times. There is none for a member that is unknown, has left,
/// or is excused, as by maintenance.
fn repeated(
    incident: &Incident,
    count: usize,
    incidents: &Incidents,
    snapshot: &Snapshot,
) -> Option<Problem> {
    let often = format!(
        "{count} times in the last {} minutes",
        WINDOW.as_secs() / 60
    );
    let history = |name| format!("`rumord history --member {name}` shows when");

    let problem = match incident {
        Incident::Stall => Problem::new(
            Kind::AgentStalling,
            STALL_TITLE,
            format!("it was paused for over a second {often}"),
            format!("{STALL_REMEDY}; {}", history(&snapshot.local)),
        ),
        Incident::Pause(name) | Incident::Crash(name)
            if !snapshot
                .member(name.as_str())
                .is_some_and(|member| should_be_running(member, incidents)) =>
        {
            return None;
        }
        Incident::Pause(name) => Problem::new(
            Kind::MemberFlapping,
            format!("{name} is flapping"),
            format!("it stopped answering and came back {often}"),
            format!("{STALL_REMEDY}, then its network; {}", history(name)),
        )
        .about(name),
        Incident::Crash(name) => Problem::new(
            Kind::MemberCrashing,
            format!("{name} keeps crashing"),
            format!("it restarted without a shutdown {often}"),
            format!(
                "check its log, and the kernel's for out-of-memory kills; {}",
                history(name)
            ),
        )
        .about(name),
    };
    Some(problem)
}

/// Whether the member is meant to be running without interruption.
fn should_be_running(member: &MemberView, incidents: &Incidents) -> bool {
    member.status != Status::Left && !Plans::of(member, incidents).explain(Symptom::Interruptions)
}

/// The members that announced a restart and have not returned. A member that was scaled down looks the same and never
/// returns, so `is_awaited`, and with it this warning, ends after ten minutes.
fn overdue_restarts(incidents: &Incidents, snapshot: &Snapshot) -> Option<Problem> {
    let overdue = snapshot.members.iter().filter(|member| {
        let plans = Plans::of(member, incidents);
        member.status != Status::Alive && plans.is_awaited && !plans.explain(Symptom::Interruptions)
    });
    let names = Vec::from_iter(overdue.map(|member| member.name.as_str()));
    let problem = Problem::new(
        Kind::RestartOverdue,
        "An announced restart is overdue",
        format!("{} did not come back", named(&names)),
        "check the rollout; after a scale-down, this warning ends within ten minutes",
    );
    (!names.is_empty()).then(|| names.iter().fold(problem, Problem::about))
}

/// The problem of UDP sends that the kernel refuses. Once the node has joined, only sends to members that should be
/// running count, because the route to a host may vanish when that host is shut down.
fn failed_sends(incidents: &Incidents, snapshot: &Snapshot) -> Option<Problem> {
    let error = &incidents.send_failures().last()?.error;
    let members = snapshot.members.iter();
    let running = members.filter(|member| {
        // A member that this node declared dead while isolated may well run, and the failed sends may be the cause.
        member.status == Status::Alive
            || member.isolated_verdict
            || should_be_running(member, incidents)
    });
    let addresses = BTreeSet::from_iter(running.filter_map(|member| member.address));

    // Each report covers an interval with failures. Its `sends` include the successful ones.
    let sends: u64 = incidents.send_failures().map(|failure| failure.sends).sum();
    let has_joined = snapshot.is_complete();
    let failed: u64 = incidents
        .send_failures()
        .flat_map(|failure| &failure.destinations)
        .filter(|(to, _)| addresses.contains(to) || !has_joined)
        .map(|(_, failed)| failed)
        .sum();

    let is_frequent = failed >= FAILED_SENDS_MIN && failed * 100 >= sends * FAILED_PERCENT_MIN;
    is_frequent.then(|| {
        Problem::new(
            Kind::UdpSendsFailing,
            "UDP sends fail in this host's kernel",
            format!("{failed} of {sends} recent sends failed: {error}"),
            "check this host's firewall, routes and conntrack table",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_long_stalls_add_up_to_a_problem() {
        for (count, millis, is_problem) in [
            (17, 300, true),
            (16, 300, false),
            (500, 200, false),
            (1, 30_000, false),
        ] {
            let mut incidents = Incidents::default();
            for _ in 0..count {
                incidents.on_late_timer(Duration::from_millis(millis));
            }
            assert_eq!(
                frequent_stalls(&incidents).is_some(),
                is_problem,
                "{count} of {millis} ms"
            );
        }
    }
}
