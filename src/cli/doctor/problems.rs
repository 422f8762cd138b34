//! Shows the agent's problems as checks.

use super::facts::Facts;
use super::report::{Check, Outcome};
use crate::api::{Finding, FindingKind as Kind};

const DEAD_MEMBERS_REMEDY: &str = "check their hosts and the network, and `rumord forget` only those \
                                   that are gone for good; start hosts that never return with \
                                   --ephemeral";

/// Omits the problems that one of the `tests` of this run has found, with more detail.
pub(super) fn checks(facts: &Facts, tests: &[Check]) -> Vec<Check> {
    let failed = Vec::from_iter(tests.iter().filter(|test| test.outcome == Outcome::Fail));
    let is_covered = |problem: &Finding| match problem.kind() {
        Some(Kind::ClockSkew) => failed.iter().any(|test| test.check == "clock"),
        Some(Kind::AddressUnreachable) => failed.iter().any(|test| test.check == "advertise"),
        Some(Kind::LoopbackAddress) if problem.members.contains(&facts.own.name) => {
            failed.iter().any(|test| test.check == "address")
        }
        Some(Kind::PathBroken) if problem.members.contains(&facts.own.name) => failed
            .iter()
            .filter_map(|test| test.peer.as_ref())
            .any(|peer| problem.members.contains(peer)),
        _ => false,
    };

    facts
        .problems
        .iter()
        .filter(|problem| !is_covered(problem))
        .flat_map(convert)
        .collect()
}

/// The name of the check, and its cause if it fails the command. Scripts depend on both.
pub(super) fn identify(kind: Kind) -> (&'static str, Option<&'static str>) {
    let (check, cause) = match kind {
        Kind::NotJoined
        | Kind::NameConflict
        | Kind::Isolated
        | Kind::Evicted
        | Kind::StoreFailing => ("state", "state"),
        Kind::ReloadFailed => ("reload", "reload"),
        Kind::StartBlocked | Kind::KeyFileStale => ("start", kind.as_str()),
        Kind::DataDiscarded => ("data", kind.as_str()),
        Kind::AddressUnreachable | Kind::LoopbackAddress => ("address", "advertise"),
        Kind::DefinitionSkipped => ("definitions", "definitions"),
        Kind::JoinCommandFailing => ("join", kind.as_str()),
        Kind::ListenerMissing => ("listener", kind.as_str()),
        Kind::RecursorsFailing => ("dns", kind.as_str()),
        Kind::KeyMismatch => ("key", "key"),
        Kind::ClockSkew => ("clock", "clock"),
        Kind::Partition | Kind::MemberDead => ("member", "dead"),
        Kind::MemberSuspect => ("member", "suspect"),
        Kind::EventsStalled => ("events", "stalled"),
        Kind::LocksUnavailable => ("locks", "no-quorum"),
        Kind::LockGroupConflict => ("locks", "group-conflict"),
        Kind::VoterUnreachable | Kind::VoterFailed | Kind::VoterImpaired => {
            ("voter", kind.as_str())
        }
        Kind::MemberCrashing | Kind::MemberFlapping => ("member", kind.as_str()),
        Kind::CertificateExpired | Kind::CertificateExpiring => ("tls", kind.as_str()),
        Kind::AgentStalling | Kind::UdpSendsFailing | Kind::PacketLoss => ("host", kind.as_str()),
        Kind::ServiceDown | Kind::ServiceFlapping => ("service", kind.as_str()),
        Kind::RestartOverdue | Kind::MemberUnhealthy => return ("member", None),
        Kind::ImportOutdated => return ("import", None),
        Kind::ServiceDegraded => return ("service", None),
        Kind::LockGroupChanging => return ("locks", None),
        Kind::PathBroken => return ("reachability", None),
        Kind::DeliveriesFailing => return ("outbox", None),
    };
    (check, Some(cause))
}

fn convert(problem: &Finding) -> Vec<Check> {
    let (name, cause) = problem.kind().map_or(("other", Some("other")), identify);
    let Finding {
        title,
        detail,
        remedy,
        members,
        ..
    } = problem;

    let detail = match (name, problem.kind()) {
        // The title would only repeat these.
        ("state" | "key" | "voter" | "events", _)
        | (_, Some(Kind::MemberDead | Kind::MemberSuspect)) => detail.clone(),
        _ => format!("{title}: {detail}"),
    };
    let mut check = match cause {
        Some(cause) => Check::fail(name, cause, detail, remedy),
        None => Check::note(name, detail, remedy),
    };
    check.peer = members.first().cloned();

    match problem.kind() {
        Some(Kind::Partition) => {
            // The line of a group already begins with the number of members.
            let summary = title
                .split_once(" members ")
                .map_or(&**title, |(_, rest)| rest);
            let check = check.grouped(summary, remedy);
            members
                .iter()
                .map(|member| check.clone().about(member))
                .collect()
        }
        Some(Kind::MemberDead) => vec![check.grouped("dead", DEAD_MEMBERS_REMEDY)],
        Some(Kind::PathBroken) => {
            vec![check.grouped("not reached by all", "see `rumord reachability`")]
        }
        _ => vec![check],
    }
}
