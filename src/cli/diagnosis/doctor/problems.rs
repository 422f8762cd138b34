//! Shows the agent's problems as checks.
//!
//! The agent keeps a list of what it knows to be wrong, and `doctor` also tests some of the same things itself. This
//! module converts the rest of that list, and says which problems can explain which.
//!
//! A *seed* is a join address, and the *voters* are the agents that grant locks. A member is *out of sight* if it is
//! listed as dead only because this node has no contact with its cluster.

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

/// Converts the agent's problems to checks. It skips those that `tests`, the checks that `doctor` has made itself,
/// already report in more detail.
pub(super) fn checks(facts: &Facts, tests: &[Check]) -> Vec<Check> {
    let failed = Vec::from_iter(tests.iter().filter(|test| test.outcome == Outcome::Fail));
    let is_reported = |problem: &Problem| match problem.kind() {
        // `node::checks` reports every peer whose key does not match.
        Some(Kind::KeyMismatch) => true,
        Some(Kind::ClockSkew) => failed.iter().any(|test| test.check == "clock"),
        Some(Kind::AddressUnreachable) => failed.iter().any(|test| test.check == "advertise"),
        // `doctor` tests only this node's own paths. It has reported one if a test of the other end has failed.
        Some(Kind::PathBroken) if problem.members.contains(&facts.own.name) => failed
            .iter()
            .filter_map(|test| test.peer.as_ref())
            .any(|peer| problem.members.contains(peer)),
        // `address::checks` reports this node's own loopback address.
        _ => is_own_loopback(problem, facts),
    };

    let problems = facts.problems.iter();
    problems
        .filter(|problem| !is_reported(problem))
        .flat_map(|problem| convert(problem, facts))
        .collect()
}

/// The `check` and `cause` labels in the output, which scripts depend on. A kind without a cause is only a note, and
/// does not fail the command.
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

/// Relates `problem` to the other checks, so that the text can show causes and hide their consequences.
///
/// The problem is hidden if other failures affect every subject that it depends `on`. In turn, it can hide the checks
/// that depend on the subjects that it is `affecting`. `Role::of` gives one subject both parts, and `Role::new` starts
/// with no subjects. See [`causes`](super::causes) for the whole rule.
fn role(problem: &Problem, facts: &Facts) -> Option<Role> {
    let members = || problem.members.iter().map(|name| Subject::member(name));
    let this_node = |fault| Role::of(fault, Subject::ThisNode);
    let of_members = |fault| Role::new(fault).on(members()).affecting(members());
    // Checks of the agent's own state depend on `ThisNode`. Checks that name this node as a member, such as the outage
    // of one of its services, depend on its row in the member table.
    let own_row = Subject::member(&facts.own.name);
    let everybody = || facts.others(|_| true);

    let role = match problem.kind()? {
        // A refused node is no part of the cluster, which explains any trouble with any member.
        Kind::NotJoined | Kind::NameConflict if is_refusal(problem, facts) => {
            this_node(Fault::Refused)
                .affecting([own_row])
                .affecting(everybody())
                .affecting(facts.seeds(|attempt| attempt.outcome == "refused"))
        }
        // These two explain the members that this node cannot see, but not a death that the cluster has reported.
        Kind::NotJoined => this_node(Fault::NotJoined).affecting(facts.others(is_out_of_sight)),
        Kind::Isolated => this_node(Fault::Isolated).affecting(
            facts.others(|member| is_out_of_sight(member) || member.status == "suspect"),
        ),
        // The cluster has declared this node dead for packet loss, so its own row is dead too.
        Kind::Evicted => this_node(Fault::Evicted).affecting([own_row]),
        // These two are mistakes in the settings. No other failure explains them, so they depend on nothing.
        Kind::JoinCommandFailing => Role::new(Fault::Join).affecting([Subject::ThisNode]),
        Kind::LoopbackAddress => Role::new(Fault::UnusableAddress).affecting(members()),
        Kind::AddressUnreachable => this_node(Fault::Unprobed),
        Kind::UdpSendsFailing => this_node(Fault::FailedSends).affecting(everybody()),
        // A firewall that blocks UDP looks like packet loss to the agent. Depending on all tested members means that
        // such a failure hides this problem only if it affects every one of them.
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
        // A broken path is only a symptom, so it affects nothing. It depends on its two ends, except this node: a
        // failed test of this node's path affects only the peer, and must be enough to explain it.
        Kind::PathBroken => Role::new(Fault::Silence).on(members().filter(|end| *end != own_row)),
        Kind::VoterUnreachable => of_members(Fault::SilentVoter),
        Kind::ServiceDown => of_members(Fault::Outage),
        // The locks need a majority of the agents that vote on them, so the outage depends on the missing voters.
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

/// Whether `problem` says why the cluster refuses this node: its name is taken, or its clock is ahead.
fn is_refusal(problem: &Problem, facts: &Facts) -> bool {
    let kind = match &*facts.own.readiness {
        "conflict" => Kind::NameConflict,
        "clock-ahead" => Kind::NotJoined,
        // This includes the winner of a name conflict, which lists the problem but stays ready.
        _ => return false,
    };
    // The agent can list `NotJoined` twice: first for the refusal, and then because it is still waiting for the
    // cluster's member table. Only the first is the refusal.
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
        // For these, the title would only repeat the detail.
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
    // A check has room for one member. A broken path lists its unreachable end first, and a partition is split below.
    check.peer = members.first().cloned();
    check.role = role(problem, facts);

    // The text can merge similar checks into one line. A partition is a single fault, so `shared` merges even two of
    // its members. Deaths and broken paths may be unrelated, so `grouped` waits until there are several.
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

/// Whether this node has joined through an address that no member advertises, which suggests NAT.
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
