//! Checks of the agent's state, clock, version and keys.
//!
//! The `Role` of a check says which other failures can explain it, and which it can explain. See
//! [`causes`](super::causes). `Fault::Alone` marks a note that is hidden if a failure explains why this node has no
//! peers to compare itself with. `shared` gives the wording of one line for several checks with the same result.
//!
//! A *seed* is a join address, `sealing` is gossip encryption, and a *stranger* is an address whose gossip the agent
//! rejects because its encryption does not match.

use super::check::Check;
use super::facts::{Facts, is_out_of_sight};
use super::fault::{Fault, Role, Subject};
use super::problems::identify;
use crate::api::{JoinAttempt, Keys, RejectedSource};
use crate::cli::output::local_health;
use crate::daemon::diagnostics::problems::named;
use crate::daemon::diagnostics::problems::node::{
    CLOCK_OFF_FROM, CLOCK_REMEDY, key_mismatch, rejection,
};

pub(super) fn checks(facts: &Facts) -> Vec<Check> {
    let mut all = vec![daemon(facts)];
    all.extend(state(facts));
    all.extend(joins(facts));
    all.extend(agreement(facts));
    all.extend(reload(facts));
    all.extend(clocks(facts));
    all.extend(versions(facts));
    all.extend(keys(facts));
    let strangers = facts.own.sealing.strangers.iter();
    all.extend(strangers.map(|stranger| rejected_peer(stranger, facts)));
    all
}

fn daemon(facts: &Facts) -> Check {
    let own = &facts.own;
    let name = &own.name;
    let cluster = &own.cluster;
    let version = &own.version;
    let detail = format!(
        "{name} in cluster {cluster} responds at {}, version {version}",
        facts.url
    );

    match env!("CARGO_PKG_VERSION") {
        this if this == version => Check::ok("daemon", detail),
        this => Check::note(
            "daemon",
            format!("{detail}, but this client is version {this}"),
            "use matching versions, or some fields may be missing",
        ),
    }
}

/// Reports that the agent's state is fine, unless one of its problems is shown as the check `state` instead.
fn state(facts: &Facts) -> Option<Check> {
    let health = local_health(facts.own.local_health);
    let detail = format!("{}, {health}, store ok", facts.own.readiness);

    let mut problem_labels = facts
        .problems
        .iter()
        .filter_map(|problem| problem.kind().map(identify));
    problem_labels
        .all(|(check, _)| check != "state")
        .then(|| Check::ok("state", detail))
}

/// Reports the join addresses that did not admit the agent. They fail the command only while it is not ready.
fn joins(facts: &Facts) -> Vec<Check> {
    // These two can differ: an agent can be ready although none of its own join addresses has admitted it.
    let has_joined = matches!(&*facts.own.readiness, "ready" | "leaving");
    let is_admitted = !facts
        .seeds(|attempt| attempt.outcome == "joined")
        .is_empty();

    // A failed attempt is harmless if that address is an alive member by now. It may have started later, and joined
    // through this agent instead.
    let is_member = |attempt: &JoinAttempt| {
        attempt
            .resolved
            .is_some_and(|seed| facts.is_at(seed, |member| member.status == "alive"))
    };
    let is_settled = |attempt: &JoinAttempt| {
        matches!(&*attempt.outcome, "joined" | "itself") || (has_joined && is_member(attempt))
    };

    let check = |attempt: &JoinAttempt| {
        let address = &attempt.address;
        // An agent of release 0.10 sends only `detail`, which includes the remedy.
        let cause = attempt.cause.as_ref().unwrap_or(&attempt.detail);
        let remedy = &attempt.remedy;
        let detail = match attempt.resolved {
            Some(resolved) if resolved.to_string() != *address => {
                format!("{address} ({resolved}): {cause}")
            }
            _ => format!("{address}: {cause}"),
        };
        let check = if has_joined {
            Check::note("join", detail, remedy)
        } else {
            Check::fail("join", "state", detail, remedy)
        };

        // Once any join address has admitted this node, a failed one no longer explains the node's state.
        let role = Role::new(Fault::Join)
            .on(attempt.resolved.map(Subject::Seed))
            .affecting((!is_admitted).then_some(Subject::ThisNode));
        let mut check = check.shared(cause, remedy).with_role(role);
        check.address = Some(address.clone());
        check
    };
    let attempts = facts.own.join_attempts.iter();
    attempts
        .filter(|attempt| !is_settled(attempt))
        .map(check)
        .collect()
}

/// Notes that the members' tables differ. This is no failure, because it is either transient or a symptom of another.
fn agreement(facts: &Facts) -> Option<Check> {
    let agreement = &facts.own.agreement;
    let detail = format!(
        "{} of {} members have the same table",
        agreement.agree, agreement.alive
    );
    let check = Check::note("agreement", detail, "/v1/agreement lists the rest");
    (!agreement.converged).then(|| check.with_role(Role::of(Fault::Alone, Subject::ThisNode)))
}

/// Reports the settings that a reload has left waiting for a restart.
fn reload(facts: &Facts) -> Option<Check> {
    let last = facts.own.reload.as_ref()?;
    (!last.needs_restart.is_empty()).then(|| {
        let detail = format!("not applied yet: {}", last.needs_restart.join(", "));
        Check::note("reload", detail, "restart the agent")
    })
}

/// Compares clocks, and blames those that differ from the majority.
fn clocks(facts: &Facts) -> Vec<Check> {
    let paths = facts.paths.paths.iter();
    let offsets =
        Vec::from_iter(paths.filter_map(|path| Some((&*path.member, path.clock_ahead_s?))));
    if offsets.is_empty() {
        let check = Check::note("clock", "no member has reported its time yet", "");
        return vec![check.with_role(Role::of(Fault::Alone, Subject::ThisNode))];
    }

    let is_off = |seconds: i32| seconds.unsigned_abs() >= CLOCK_OFF_FROM;
    let wrong = Vec::from_iter(offsets.iter().filter(|(_, ahead)| is_off(*ahead)));
    if wrong.is_empty() {
        let detail = format!("within {CLOCK_OFF_FROM} s of {}", counted(offsets.len()));
        return vec![Check::ok("clock", detail)];
    }

    // With only one other member, there is no majority that tells which clock is wrong.
    let has_majority = offsets.len() > 1;
    // This is the offset from the members' median. If it is large, this node's clock is the odd one.
    let own_skew = facts.own.clock_skew_s;
    if has_majority && is_off(own_skew) {
        let names = Vec::from_iter(wrong.iter().map(|(member, _)| *member));
        let detail = format!(
            "this node's clock is {} those of {}",
            differs(own_skew),
            named(&names)
        );
        return vec![Check::fail("clock", "clock", detail, CLOCK_REMEDY)];
    }

    let remedy = if has_majority {
        CLOCK_REMEDY.to_owned()
    } else {
        format!("check which of the two is wrong and {CLOCK_REMEDY}")
    };
    let blame = |&(member, ahead): &(&str, i32)| {
        let detail = format!("its clock is {} this node's", differs(ahead));
        Check::fail("clock", "clock", detail, &remedy).about(member)
    };
    wrong.into_iter().map(blame).collect()
}

fn differs(seconds: i32) -> String {
    match seconds {
        0.. => format!("{seconds} s ahead of"),
        _ => format!("{} s behind", seconds.unsigned_abs()),
    }
}

fn counted(members: usize) -> String {
    match members {
        1 => "one other member".to_owned(),
        members => format!("{members} other members"),
    }
}

/// Reports traffic from other versions or clusters. It fails the command only while it keeps arriving, because the
/// counters never decrease.
fn versions(facts: &Facts) -> Vec<Check> {
    let mut all = Vec::new();
    for (reason, what, remedy) in [
        (
            "version",
            "messages with an unsupported wire version",
            "upgrade or stop the node that runs another release; the agent's log names a refused member",
        ),
        (
            "cluster",
            "messages from another cluster",
            "look for a node with another --cluster that has this one in its join list",
        ),
    ] {
        let rejected = &facts.own.counters.rejected;
        let total = rejected.get(reason).copied().unwrap_or(0);
        let new = facts.newly_rejected.get(reason).copied().unwrap_or(0);
        match (total, new) {
            (0, _) => {}
            (total, 0) => {
                let detail =
                    format!("{total} {what} were dropped since startup, none during this check");
                all.push(Check::note("version", detail, remedy));
            }
            (total, _) => {
                let detail =
                    format!("{total} {what} were dropped since startup, and more are arriving");
                all.push(Check::fail("version", "version", detail, remedy));
            }
        }
    }

    // A checksum covers the cluster's name, so another cluster's datagram looks like a damaged one.
    if let Some(count) = facts
        .newly_rejected
        .get("malformed")
        .filter(|&&count| count > 0)
    {
        let detail = format!("{count} unreadable messages were dropped during this check");
        let remedy = "look for another cluster that still lists this address, or a link that damages packets";
        all.push(Check::note("version", detail, remedy));
    }

    if all.is_empty() {
        let detail = "all members have a wire version in common";
        all.push(Check::ok("version", detail));
    }
    all
}

/// Reports missing keys.
fn keys(facts: &Facts) -> Vec<Check> {
    let sealing = &facts.own.sealing;
    let mut all = Vec::new();
    match &facts.keys {
        None => {
            let detail = "gossip is not encrypted";
            let remedy = "use --key-file unless the network is trusted";
            all.push(Check::note("key", detail, remedy));
        }
        Some(Err(failure)) => {
            let detail = format!("cannot list the members' keys ({})", failure.message);
            all.push(Check::note("key", detail, "see `rumord keys list`"));
        }
        Some(Ok(ring)) => all.extend(missing_keys(ring)),
    }

    if all.is_empty() && sealing.strangers.is_empty() {
        let primary = sealing.primary.as_deref().unwrap_or("-");
        let detail = format!(
            "encryption mode {}, all members have key {primary}",
            sealing.mode
        );
        all.push(Check::ok("key", detail));
    }
    all
}

fn missing_keys(ring: &Keys) -> Vec<Check> {
    let mut all = Vec::new();
    for key in &ring.keys {
        for member in &key.missing_at {
            let id = &key.id;
            let detail = format!("does not have key {id}");
            let remedy = format!("install {id} again: `rumord keys install -`");
            // Gossip is encrypted only with the primary key, so another one is not missed yet.
            let check = if key.primary {
                Check::fail("key", "key", detail, remedy)
            } else {
                Check::note("key", detail, remedy)
            };
            all.push(check.about(member));
        }
    }
    for member in &ring.silent {
        let detail = "did not report its keys";
        let role = Role::of(Fault::Silence, Subject::member(member));
        let check = Check::note("key", detail, "see its path check").about(member);
        all.push(check.with_role(role));
    }
    all
}

/// Reports a peer with another key. This replaces the agent's own problem about it, which may lack the peer's address.
/// The address is needed to find the failed joins and dead members that the key explains.
fn rejected_peer(stranger: &RejectedSource, facts: &Facts) -> Check {
    let address = stranger.address;
    let is_seed = !facts
        .seeds(|attempt| attempt.resolved == Some(address))
        .is_empty();
    // The key explains this node's own state only if the node needs that peer: as a join address, or as a member that
    // it has lost sight of. Any other stranger may belong to an unrelated cluster.
    let is_needed = is_seed || facts.is_at(address, is_out_of_sight);
    let role = Role::new(Fault::Key)
        .affecting([Subject::Seed(address)])
        .affecting(facts.others(|member| member.address == Some(address)))
        .affecting(is_needed.then_some(Subject::ThisNode));

    let problem = key_mismatch(stranger, &facts.own);
    let summary = format!("their gossip {}", rejection(stranger));
    let mut check = Check::fail("key", "key", problem.detail, &problem.remedy);
    check.peer = problem.members.into_iter().next();
    check.address = stranger.member.is_none().then(|| address.to_string());
    check.shared(summary, problem.remedy).with_role(role)
}
