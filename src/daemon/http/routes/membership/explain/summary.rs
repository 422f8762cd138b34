//! The plain-language summary of why a member has its status.
//!
//! It has two sources. The [`Explanation`] has this node's own probes, with times as ages before the moment `at`, so a
//! larger `ago` is earlier. Its `rule` names the source of the status, and its `case` exists while this node's probes
//! are failing. The [`Decision`] has the reasons of the node that decided the status.
//!
//! A *refutation* is a proof of life that lifts a suspect or dead status. *Phi* is the level of suspicion, and the
//! *witnesses* are the peers whose probes have failed too.

use std::fmt::Write;
use std::time::{Duration, SystemTime};

use crate::json::{before, timestamp};
use crate::member::Status;
use crate::node::{Explained, MemberView, Snapshot};
use crate::protocol::{
    CaseReport, Decision, Evidence, Explanation, PhiSample, ProbeOutcome, ProbeReport, ProbeWay,
    Refutation,
};

/// The maximum age of a local stall that is mentioned.
const STALL_AGE_MAX: Duration = Duration::from_secs(60);
/// The minimum length of such a stall.
const STALL_MIN: Duration = Duration::from_millis(200);
/// The maximum age of a refutation that is mentioned.
const REFUTED_WITHIN: Duration = Duration::from_secs(600);

/// Why `member` has the status that `snapshot` shows.
pub(super) fn of(
    snapshot: &Snapshot,
    member: &MemberView,
    explained: Option<&Explained>,
    decision: Option<&Decision>,
) -> String {
    let mut text = opening(snapshot, member, explained, decision);
    if decision.is_some_and(|decision| decision.exited) {
        text.push_str(" Its process exited: its host closed a connection and refused a new one.");
    }
    if let Some(until) = member.maintenance_until {
        let until = timestamp(until);
        let _ = write!(
            text,
            " It is in maintenance until {until} and will not be declared dead before then."
        );
    }

    let Some(Explained {
        at,
        what: explanation,
    }) = explained
    else {
        return text;
    };
    if let Some(last) = explanation.refutations.last() {
        // A refutation from before this node's last verdict does not explain the present status.
        let follows_verdict = explanation
            .verdict
            .as_ref()
            .is_none_or(|verdict| verdict.ago >= last.ago);
        if member.status == Status::Alive && last.ago <= REFUTED_WITHIN && follows_verdict {
            let status = last.lifted.as_str();
            let at = timestamp(before(*at, last.ago));
            let how = refuted(last.how, last.by.as_ref().map(|name| name.as_str()));
            let _ = write!(text, " Its {status} status was refuted at {at}: {how}.");
        }
    }
    text.push_str(&local_stall(explanation, *at));
    text
}

/// The first sentences of the summary: the status, and how this node has learnt it.
fn opening(
    snapshot: &Snapshot,
    member: &MemberView,
    explained: Option<&Explained>,
    decision: Option<&Decision>,
) -> String {
    let name = member.name.as_str();
    let since = timestamp(member.since);

    if member.local {
        let alone = if snapshot.node.isolated {
            " It is isolated: either its network has failed or all other members are down."
        } else {
            ""
        };
        if explained.is_some_and(|explained| explained.what.rule == "degraded") {
            return format!(
                "{name} is the local node. It was evicted because most packets to or from it are \
                 lost, and will rejoin once its probes succeed."
            );
        }
        return format!("{name} is the local node.{alone}");
    }

    if member.stored {
        return format!(
            "{name} was last seen at {since}, before this node restarted, and has not been heard \
             from since."
        );
    }

    // For a status from another node, that node's reasons say more than this node's own evidence.
    let explanation = explained.map(|explained| &explained.what);
    if let Some(decision) = decision
        && explanation.is_none_or(is_received)
    {
        let local =
            explanation.map_or_else(String::new, |explanation| local_view(member, explanation));
        return decided_elsewhere(member, decision) + &local;
    }

    let Some(Explained {
        at,
        what: explanation,
    }) = explained
    else {
        return format!(
            "{name} is {} according to gossip received at {since}. This node has no probe \
             history for it.",
            member.status.as_str()
        );
    };
    match (&*explanation.rule, explanation.verdict.as_ref()) {
        ("isolated", _) => isolated(name, explanation, *at),
        _ if is_received(explanation) => received(name, member, explanation, *at),
        ("answered", _) => answered(name, explanation, *at),
        (_, Some(verdict)) => {
            let time = before(*at, verdict.ago);
            decided(member, &verdict.evidence, explanation, time)
        }
        (rule, None) => {
            let status = member.status.as_str();
            format!("{name} is {status} (rule {rule:?}).")
        }
    }
}

/// Describes a member that appears dead because this node is isolated.
fn isolated(name: &str, explanation: &Explanation, at: SystemTime) -> String {
    let contact = match explanation.own.contact {
        Some(ago) => timestamp(before(at, ago)),
        None => "it started".to_owned(),
    };
    format!(
        "{name} is unreachable, not known to be dead: no member has answered this node since \
         {contact}, so either its own network has failed or all other members are down. This \
         status is not gossiped and is cleared by the first ack."
    )
}

/// Describes a status that came from another node without its reasons.
fn received(name: &str, member: &MemberView, explanation: &Explanation, at: SystemTime) -> String {
    let who = explanation
        .told_by
        .as_ref()
        .map_or("gossip", |by| by.as_str());
    let time = match explanation.rule_ago {
        Some(ago) => timestamp(before(at, ago)),
        None => timestamp(member.since),
    };
    let own = local_view(member, explanation);
    match member.status {
        Status::Left => format!("{name} has left gracefully, as reported by {who} at {time}."),
        status => format!(
            "{name} is {}, as reported by {who} at {time}.{own}",
            status.as_str()
        ),
    }
}

/// Whether the status came from another node. A report that the process has exited has the rule `exited` instead of
/// `told`, and is recognized by its sender.
fn is_received(explanation: &Explanation) -> bool {
    explanation.rule == "told" || explanation.told_by.is_some()
}

fn decided_elsewhere(member: &MemberView, decision: &Decision) -> String {
    let by = decision
        .by
        .as_ref()
        .map_or("a former member", |by| by.as_str());
    let names: Vec<&str> = decision
        .witnesses
        .iter()
        .map(|name| name.as_str())
        .collect();
    // A decision names at most three of its witnesses.
    let unnamed = decision.witness_count.saturating_sub(names.len());
    let witnesses = match (names.len(), unnamed) {
        (0, 0) => "no peer".to_owned(),
        (0, 1) => "1 peer".to_owned(),
        (0, count) => format!("{count} peers"),
        (_, 0) => names.join(", "),
        (_, more) => format!("{} and {more} more", names.join(", ")),
    };

    format!(
        "{} is {}: {by} decided this at phi {:.1}, confirmed by {witnesses}.",
        member.name, member.status, decision.phi
    )
}

/// Describes what this node's own probes add to a received status. Their phi is left out, because it
/// may be below the threshold that the deciding node has reached.
fn local_view(member: &MemberView, explanation: &Explanation) -> String {
    match (&explanation.case, member.status) {
        (Some(case), _) => format!(" This node's probes are failing; {}.", witnesses(case)),
        (None, _) if explanation.probes.is_empty() => " This node has not probed it.".to_owned(),
        (None, Status::Dead) => local_evidence(explanation),
        (None, _) => String::new(),
    }
}

/// Describes this node's own evidence at the time it accepted a peer's report of a death. Phi is sampled during a
/// suspicion, so a sample means that probes were failing. One that precedes the report by more than the pause
/// tolerance, the silence that a member may keep before it is declared dead, is too old to mention.
fn local_evidence(explanation: &Explanation) -> String {
    let received_ago = explanation.rule_ago.unwrap_or_default();
    let recent =
        |sample: &&PhiSample| sample.ago <= received_ago + explanation.thresholds.pause_tolerance;
    let Some(last) = explanation.phi.last().filter(recent) else {
        return String::new();
    };
    let others = match last.witnesses {
        0 => String::new(),
        1 => ", as did those of 1 peer".to_owned(),
        count => format!(", as did those of {count} peers"),
    };
    format!(" This node's probes also failed{others}.")
}

/// Describes a member that is alive because it has answered this node.
fn answered(name: &str, explanation: &Explanation, at: SystemTime) -> String {
    let is_direct = |probe: &&ProbeReport| matches!(probe.way, ProbeWay::Direct | ProbeWay::Stream);
    let mut probes = explanation.probes.iter().rev().filter(is_direct);
    let trip = probes.find_map(|probe| probe.round_trip);
    let trip = trip.map_or_else(String::new, |trip| {
        format!(" (round trip {:.1} ms)", trip.as_secs_f64() * 1000.0)
    });
    let time = timestamp(before(at, explanation.rule_ago.unwrap_or_default()));

    let since = match (relayed_ack(explanation), &explanation.case) {
        (Some((relay, ago)), _) => format!(
            " Since then only indirect probes have succeeded, most recently through {relay} at {}.",
            timestamp(before(at, ago))
        ),
        // Phi is high enough for a suspicion, but the member stays alive while one of its usual stalls could explain
        // the silence.
        (None, Some(case)) if case.phi >= case.thresholds.phi_suspect && case.witness_count > 0 => {
            format!(
                " Later probes have failed, but it may only be stalled; {}.",
                witnesses(case)
            )
        }
        (None, Some(case)) => format!(" Later probes have failed; {}.", confirmations(case)),
        (None, None) => String::new(),
    };
    format!("{name} is alive: it last answered this node at {time}{trip}.{since}")
}

/// The peer and age of the latest indirect probe, if it succeeded after the last direct ack.
fn relayed_ack(explanation: &Explanation) -> Option<(&str, Duration)> {
    let is_relayed_result = |probe: &&ProbeReport| {
        let has_result = matches!(probe.outcome, ProbeOutcome::Acked | ProbeOutcome::Nacked);
        probe.way == ProbeWay::Relayed && has_result
    };
    let last = explanation.probes.iter().rev().find(is_relayed_result)?;
    // The rule here is `answered`, so `rule_ago` is the age of the member's last answer to this node.
    let later = explanation.rule_ago.is_none_or(|ago| last.ago < ago);
    let relay = last.observer.as_ref()?;
    (later && last.outcome == ProbeOutcome::Acked).then_some((relay.as_str(), last.ago))
}

/// Describes a status that this node has decided itself, at `time`.
fn decided(
    member: &MemberView,
    evidence: &Evidence,
    explanation: &Explanation,
    time: SystemTime,
) -> String {
    let name = &member.name;
    let status = member.status;
    // The rules `degraded` (heavy packet loss) and `version` apply to members that are still running.
    if evidence.rule == "degraded" {
        return format!(
            "{name} is {}: this node evicted it at {} because most packets to or from it are \
             lost, as confirmed by {} peers (phi {:.1}). It will rejoin once its probes succeed.",
            status.as_str(),
            timestamp(time),
            evidence.witnesses,
            evidence.phi
        );
    }
    if evidence.rule == "version" {
        return format!(
            "{name} is {}: this node refused it at {} because they have no wire version in common. \
             Run the same release on both.",
            status.as_str(),
            timestamp(time)
        );
    }

    let silence = evidence.silence.as_secs_f64();
    let mut text = format!(
        "{name} is {}: this node decided this at {} after {silence:.1} s without an ack",
        status.as_str(),
        timestamp(time)
    );
    // The usual rule needs no mention, and an exit gets a sentence of its own.
    if evidence.rule != "own" && !evidence.is_exit() {
        let _ = write!(text, " (rule {:?})", evidence.rule);
    }
    if let Some(report) = &evidence.report {
        let _ = write!(text, "; {}", confirmations(report));
    }
    text.push('.');

    if status == Status::Suspect && member.maintenance_until.is_none() {
        let tolerance = explanation.thresholds.pause_tolerance.as_secs_f64();
        let _ = write!(
            text,
            " It will be declared dead if it is still silent {tolerance:.1} s after its first missed probe."
        );
    }
    text
}

fn witnesses(report: &CaseReport) -> String {
    match report.witness_count {
        0 => "no peer has confirmed the failure".to_owned(),
        1 => "1 peer confirmed the failure".to_owned(),
        count => format!("{count} peers confirmed the failure"),
    }
}

fn confirmations(report: &CaseReport) -> String {
    format!(
        "{} (phi {:.1}; suspect at {:.1}, dead at {:.1})",
        witnesses(report),
        report.phi,
        report.thresholds.phi_suspect,
        report.thresholds.phi_dead
    )
}

fn refuted(how: Refutation, by: Option<&str>) -> String {
    let other = by.unwrap_or("another member");
    match how {
        Refutation::Answered => "it answered a direct probe".to_owned(),
        Refutation::Relayed => format!("it answered an indirect probe through {other}"),
        Refutation::Witnessed => format!("it had recently answered {other}"),
        Refutation::Relaying => "it answered a request to probe another member".to_owned(),
        Refutation::Incarnation => match by {
            Some(by) => format!("it raised its incarnation number, as reported by {by}"),
            None => "it raised its incarnation number".to_owned(),
        },
    }
}

/// Mentions the longest recent stall of this node.
fn local_stall(explanation: &Explanation, at: SystemTime) -> String {
    // Each stall is a pair of its age and its length.
    let late = explanation.own.lateness.iter();
    let late = late.filter(|&&(ago, by)| ago <= STALL_AGE_MAX && by >= STALL_MIN);
    let Some(&(ago, by)) = late.max_by_key(|(_, by)| *by) else {
        return String::new();
    };
    format!(
        " This node itself stalled for {:.1} s at {}; acks missed during a stall are not counted \
         as failures.",
        by.as_secs_f64(),
        timestamp(before(at, ago))
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{OwnReport, Thresholds};

    fn explanation(probes: Vec<ProbeReport>) -> Explanation {
        let second = Duration::from_secs(1);
        Explanation {
            name: "n2".parse().expect("valid"),
            rule: "answered".into(),
            rule_ago: Some(10 * second),
            told_by: None,
            case: None,
            verdict: None,
            probes,
            phi: Vec::new(),
            accusers: Vec::new(),
            refutations: Vec::new(),
            heartbeats: None,
            traffic: None,
            own: OwnReport {
                isolated: false,
                local_health: 0,
                miss_rate: 0.0,
                contact: None,
                lateness: Vec::new(),
            },
            thresholds: Thresholds {
                phi_suspect: 4.0,
                phi_late: 3.0,
                phi_dead: 9.0,
                pause_tolerance: 5 * second,
            },
        }
    }

    #[test]
    fn the_summary_mentions_indirect_only_reachability() {
        let second = Duration::from_secs(1);
        let probe = |way, observer: &str, ago: u32, outcome, round_trip| ProbeReport {
            way,
            observer: Some(observer.parse().expect("valid")),
            asked_by: None,
            ago: ago * second,
            outcome,
            round_trip,
        };
        let trip = |milliseconds| Some(Duration::from_millis(milliseconds));
        let mut explanation = explanation(vec![
            probe(ProbeWay::Direct, "n1", 10, ProbeOutcome::Acked, trip(2)),
            probe(ProbeWay::Relayed, "n3", 4, ProbeOutcome::Acked, trip(7)),
            probe(ProbeWay::Direct, "n1", 3, ProbeOutcome::Missed, None),
        ]);
        let now = SystemTime::UNIX_EPOCH + 60 * second;
        let said = answered("n2", &explanation, now);
        let expected = "n2 is alive: it last answered this node at 1970-01-01T00:00:50.000Z \
                        (round trip 2.0 ms). Since then only indirect probes have succeeded, most \
                        recently through n3 at 1970-01-01T00:00:56.000Z.";
        assert_eq!(said, expected);
        let nack = probe(ProbeWay::Relayed, "n4", 1, ProbeOutcome::Nacked, trip(9));
        explanation.probes.push(nack);
        assert!(!answered("n2", &explanation, now).contains("through n3"));
    }

    #[test]
    fn a_received_death_does_not_quote_a_lower_local_phi() {
        let mut explanation = explanation(Vec::new());
        explanation.phi.push(PhiSample {
            ago: Duration::from_secs(11),
            phi: 7.8,
            own_misses: 4.0,
            witnessed: 3.8,
            heartbeats: 0.0,
            late_phi: 0.0,
            witnesses: 1,
            heartbeat_phi: 0.0,
        });
        let expected = " This node's probes also failed, as did those of 1 peer.";
        assert_eq!(local_evidence(&explanation), expected);
    }
}
