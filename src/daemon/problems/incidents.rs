//! Problems that come and go: pauses, crashes and failed sends.

use crate::api::{Finding, FindingKind as Kind};
use crate::daemon::telemetry::incidents::{Incident, Incidents, WINDOW};
use crate::member::{NodeName, Status};
use crate::node::{SendFailures, Snapshot};

/// The number of equal incidents that make a problem.
const REPEATS_MIN: usize = 3;
/// Failed sends are a problem from this number and this percentage.
const FAILED_SENDS_MIN: u64 = 5;
const FAILED_PERCENT_MIN: u64 = 5;
const STALL_REMEDY: &str = "check the host for CPU limits, swapping and VM pauses";

pub(in crate::daemon) fn find(incidents: &Incidents, snapshot: &Snapshot) -> Vec<Finding> {
    let frequent = incidents
        .counts()
        .into_iter()
        .filter(|&(_, count)| count >= REPEATS_MIN);
    let repeated = frequent.filter_map(|(incident, count)| repeated(incident, count, snapshot));
    repeated
        .chain(incidents.send_failures().and_then(failed_sends))
        .collect()
}

fn repeated(incident: &Incident, count: usize, snapshot: &Snapshot) -> Option<Finding> {
    let often = format!(
        "{count} times in the last {} minutes",
        WINDOW.as_secs() / 60
    );
    let history = |name| format!("`rumord history --member {name}` shows when");
    Some(match incident {
        Incident::Stall => Finding::new(
            Kind::AgentStalling,
            "This agent keeps stalling",
            format!("it was paused for over a second {often}"),
            format!("{STALL_REMEDY}; {}", history(&snapshot.local)),
        ),
        Incident::Pause(name) | Incident::Crash(name) if !is_expected(name, snapshot) => {
            return None;
        }
        Incident::Pause(name) => Finding::new(
            Kind::MemberFlapping,
            format!("{name} is flapping"),
            format!("it stopped answering and came back {often}"),
            format!("{STALL_REMEDY}, then its network; {}", history(name)),
        )
        .about(name),
        Incident::Crash(name) => Finding::new(
            Kind::MemberCrashing,
            format!("{name} keeps crashing"),
            format!("it restarted without a shutdown {often}"),
            format!(
                "check its log, and the kernel's for out-of-memory kills; {}",
                history(name)
            ),
        )
        .about(name),
    })
}

/// Whether the member is meant to be running without interruption.
fn is_expected(name: &NodeName, snapshot: &Snapshot) -> bool {
    snapshot.member(name.as_str()).is_some_and(|it| {
        it.status != Status::Left && it.maintenance_until.is_none() && !it.is_ephemeral()
    })
}

fn failed_sends(
    SendFailures {
        sends,
        failed,
        error,
    }: SendFailures,
) -> Option<Finding> {
    (failed >= FAILED_SENDS_MIN && failed * 100 >= sends * FAILED_PERCENT_MIN).then(|| {
        Finding::new(
            Kind::UdpSendsFailing,
            "UDP sends fail in this host's kernel",
            format!("{failed} of {sends} recent sends failed: {error}"),
            "check this host's firewall, routes and conntrack table",
        )
    })
}
