//! Shows the agent's problems as checks.

use std::net::SocketAddr;

use super::address::is_own_loopback;
use super::check::{Check, Outcome};
use super::facts::{Facts, is_out_of_sight};
use super::fault::{Fault, Role, Subject};
use super::paths::NAT_REMEDY;
use crate::api::{Problem, ProblemKind as Kind};
use crate::daemon::diagnostics::problems::members::partition_summary;
use crate::node::LOOPBACK_REMEDY;

const DEAD_MEMBERS_REMEDY: &str = "check their hosts and the network, and `rumord forget` only those \
                                   that are gone for good; start hosts that never return with \
                                   --ephemeral";

/// One check for each of the agent's problems, except those that the `tests` of this run report with more detail.
/// Such a duplicate is left out of the JSON too, unlike a consequence of another failure.
pub(super) fn checks(facts: &Facts, tests: &[Check]) -> Vec<Check> {
    let failed = Vec::from_iter(tests.iter().filter(|test| test.outcome == Outcome::Fail));
    let is_reported = |problem: &Problem| match problem.kind() {
        // The checks of the node report every rejected peer.
        Some(Kind::KeyMismatch) => true,
        Some(Kind::ClockSkew) => failed.iter().any(|test| test.check == "clock"),
        Some(Kind::AddressUnreachable) => failed.iter().any(|test| test.check == "advertise"),
        Some(Kind::PathBroken) if problem.members.contains(&facts.own.name) => failed
            .iter()
            .filter_map(|test| test.peer.as_ref())
            .any(|peer| problem.members.contains(peer)),
        _ => is_own_loopback(problem, facts),
    };

    let problems = facts.problems.iter();
    problems
        .filter(|problem| !is_reported(problem))
        .flat_map(|problem| convert(problem, facts))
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

/// The relation of `problem` to the other checks: what it depends on, and what it can explain. See
/// [`causes`](super::causes) for the rule.
fn role(problem: &Problem, facts: &Facts) -> Option<Role> {
    let members = || problem.members.iter().map(|name| Subject::member(name));
    let this_node = |fault| Role::of(fault, Subject::ThisNode);
    let of_members = |fault| Role::new(fault).on(members()).affecting(members());
    let own_row = Subject::member(&facts.own.name);
    let everybody = || facts.others(|_| true);

    let role = match problem.kind()? {
        Kind::NotJoined | Kind::NameConflict if is_refusal(problem, facts) => {
            this_node(Fault::Refused)
                .affecting([own_row])
                .affecting(everybody())
                .affecting(facts.seeds(|attempt| attempt.outcome == "refused"))
        }
        Kind::NotJoined => this_node(Fault::NotJoined).affecting(facts.others(is_out_of_sight)),
        Kind::Isolated => this_node(Fault::Isolated).affecting(
            facts.others(|member| is_out_of_sight(member) || member.status == "suspect"),
        ),
        Kind::Evicted => this_node(Fault::Evicted).affecting([own_row]),
        Kind::JoinCommandFailing => Role::new(Fault::Join).affecting([Subject::ThisNode]),
        Kind::LoopbackAddress => Role::new(Fault::UnusableAddress).affecting(members()),
        Kind::AddressUnreachable => this_node(Fault::Unprobed),
        Kind::UdpSendsFailing => this_node(Fault::FailedSends).affecting(everybody()),
        Kind::PacketLoss => Role::new(Fault::PacketLoss)
            .on(facts.tested())
            .affecting([Subject::ThisNode])
            .affecting(everybody()),
        Kind::ReloadFailed => this_node(Fault::Reload),
        // One invalid file fails both the reload and the next start.
        Kind::StartBlocked if is_reload_error(problem, facts) => this_node(Fault::NextStart),
        Kind::MemberDead => of_members(Fault::Dead),
        Kind::MemberSuspect => of_members(Fault::Suspect),
        Kind::MemberFlapping => of_members(Fault::Flapping),
        Kind::EventsStalled => of_members(Fault::Silence),
        Kind::PathBroken => Role::new(Fault::Silence).on(members().filter(|end| *end != own_row)),
        Kind::VoterUnreachable => of_members(Fault::SilentVoter),
        Kind::ServiceDown => of_members(Fault::Outage),
        // The locks depend on the voters that are missing.
        Kind::LocksUnavailable => {
            let problems = facts.problems.iter();
            let voters = problems
                .filter(|problem| {
                    matches!(
                        problem.kind(),
                        Some(Kind::VoterUnreachable | Kind::VoterFailed)
                    )
                })
                .flat_map(|problem| &problem.members);
            Role::new(Fault::Outage).on(voters.map(|name| Subject::member(name)))
        }
        _ => return None,
    };
    Some(role)
}

/// Whether `problem` says why the cluster refuses this node. The agent lists that reason before a missing
/// member table, which has the same kind. The winner of a name conflict is not refused.
fn is_refusal(problem: &Problem, facts: &Facts) -> bool {
    let kind = match &*facts.own.readiness {
        "conflict" => Kind::NameConflict,
        "clock-ahead" => Kind::NotJoined,
        _ => return false,
    };
    facts
        .problems
        .iter()
        .find(|listed| listed.kind() == Some(kind))
        == Some(problem)
}

fn is_reload_error(problem: &Problem, facts: &Facts) -> bool {
    let mut errors = facts.own.reload.iter().flat_map(|reload| &reload.errors);
    errors.any(|error| error.contains(&problem.detail))
}

/// The checks for `problem`. A partition gets one for each member, so that each can explain that member's symptoms.
fn convert(problem: &Problem, facts: &Facts) -> Vec<Check> {
    // A kind that only a newer agent knows fails the command.
    let (name, cause) = problem.kind().map_or(("other", Some("other")), identify);
    let Problem {
        title,
        detail,
        members,
        ..
    } = problem;

    let detail = match (name, problem.kind()) {
        // The title would only repeat these.
        ("state" | "voter" | "events", _) | (_, Some(Kind::MemberDead | Kind::MemberSuspect)) => {
            detail.clone()
        }
        _ => format!("{title}: {detail}"),
    };
    let remedy = remedy(problem, facts);
    let mut check = match cause {
        Some(cause) => Check::fail(name, cause, detail, &remedy),
        None => Check::note(name, detail, &remedy),
    };
    check.peer = members.first().cloned();
    check.role = role(problem, facts);

    match problem.kind() {
        Some(Kind::Partition) => {
            let check = check.shared(partition_summary(members, &facts.table.members), remedy);
            let about = |member: &String| {
                let role = Role::of(Fault::Dead, Subject::member(member));
                check.clone().about(member).with_role(role)
            };
            members.iter().map(about).collect()
        }
        Some(Kind::MemberDead) => vec![check.grouped("dead", DEAD_MEMBERS_REMEDY)],
        Some(Kind::PathBroken) => {
            vec![check.grouped("not reached by all", "see `rumord reachability`")]
        }
        _ => vec![check],
    }
}

/// The agent's remedy, and a likely cause that the members' addresses reveal.
fn remedy(problem: &Problem, facts: &Facts) -> String {
    let remedy = &problem.remedy;
    match problem.kind() {
        Some(Kind::Isolated) if has_translated_seed(facts) => format!("{remedy}; {NAT_REMEDY}"),
        Some(Kind::MemberDead) if is_on_foreign_loopback(problem, facts) => format!(
            "{remedy}. It advertises a loopback address, so if it is on another host, {LOOPBACK_REMEDY}"
        ),
        _ => remedy.clone(),
    }
}

/// Whether a seed has admitted this node at an address that no member advertises.
fn has_translated_seed(facts: &Facts) -> bool {
    let attempts = facts.own.join_attempts.iter();
    attempts
        .filter(|attempt| attempt.outcome == "joined")
        .filter_map(|attempt| attempt.resolved)
        .any(|seed| !facts.is_at(seed, |_| true))
}

/// Whether the member of `problem` advertises a loopback address, although this node does not.
fn is_on_foreign_loopback(problem: &Problem, facts: &Facts) -> bool {
    let is_loopback = |address: SocketAddr| address.ip().is_loopback();
    let member = problem.members.first().and_then(|name| facts.member(name));
    member
        .and_then(|member| member.address)
        .is_some_and(is_loopback)
        && !facts.paths.advertised.is_some_and(is_loopback)
}
