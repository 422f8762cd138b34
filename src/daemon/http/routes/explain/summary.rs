//! One or two sentences that say why a member has its status, for whoever reads nothing else.

use std::fmt::Write;
use std::time::{Duration, SystemTime};

use crate::daemon::json::{before, timestamp};
use crate::member::Status;
use crate::node::{Explained, MemberView, Snapshot};
use crate::protocol::{
    CaseReport, Evidence, Explanation, PhiSample, ProbeOutcome, ProbeReport, ProbeWay, Refutation,
};

/// Own lateness is worth a word for so long.
const SICK_WITHIN: Duration = Duration::from_secs(60);
/// And from so much on.
const SICK_FROM: Duration = Duration::from_millis(200);
/// So is a refutation.
const REFUTED_WITHIN: Duration = Duration::from_secs(600);

/// Why `member` has the status that `snapshot` shows.
pub(super) fn of(snapshot: &Snapshot, member: &MemberView, known: Option<&Explained>) -> String {
    let mut text = verdict(snapshot, member, known);
    if let Some(until) = member.maintenance_until {
        let until = timestamp(until);
        let _ = write!(
            text,
            " It has announced maintenance until {until}, and is not declared dead before."
        );
    }
    let Some(Explained { at, what }) = known else {
        return text;
    };
    if let Some(last) = what.refutations.last() {
        let after = what.verdict.as_ref().is_none_or(|it| it.ago >= last.ago);
        if member.status == Status::Alive && last.ago <= REFUTED_WITHIN && after {
            let (status, at) = (last.lifted.as_str(), timestamp(before(*at, last.ago)));
            let how = refuted(last.how, last.by.as_ref().map(|name| name.as_str()));
            let _ = write!(text, " That it was {status} was refuted at {at}: {how}.");
        }
    }
    text.push_str(&own_fault(what, *at));
    text
}

fn verdict(snapshot: &Snapshot, member: &MemberView, known: Option<&Explained>) -> String {
    let (name, since) = (member.name.as_str(), timestamp(member.since));
    if member.local {
        let alone = match snapshot.node.isolated {
            true => " It gets no answer from anybody: its network fails, or all others are gone.",
            false => "",
        };
        if known.is_some_and(|it| it.what.rule == "degraded") {
            return format!(
                "{name} is the node that was asked. The others have evicted it because most \
                 packets to or from it are lost; it comes back when it is answered again."
            );
        }
        return format!("{name} is the node that was asked.{alone}");
    }
    if member.stored {
        return format!(
            "{name} was known to an earlier run of this node, last at {since}; nothing has been \
             heard of it in this run."
        );
    }
    let Some(Explained { at, what }) = known else {
        return format!(
            "{name} is {} because others said so at {since}; this node does not ask it itself, \
             and who said so is not kept any more.",
            member.status.as_str()
        );
    };
    match (&*what.rule, what.verdict.as_ref()) {
        ("isolated", _) => cut_off(name, what, *at),
        ("told", _) => told(name, member, what, *at),
        ("answered", _) => answered(name, what, *at),
        (_, Some(verdict)) => {
            let time = before(*at, verdict.ago);
            decided(member, &verdict.evidence, what, time)
        }
        (rule, None) => {
            let status = member.status.as_str();
            format!("{name} is {status} by the rule {rule:?}.")
        }
    }
}

/// "I am the sick one."
fn cut_off(name: &str, what: &Explanation, at: SystemTime) -> String {
    let contact = match what.own.contact {
        Some(ago) => format!("since {}", timestamp(before(at, ago))),
        None => "ever".to_owned(),
    };
    format!(
        "{name} is unreachable, not known to be dead: this node has had no answer from anybody \
         {contact}, so its own network fails, or all others are gone. It tells nobody, and takes \
         it back at the first answer."
    )
}

fn told(name: &str, member: &MemberView, what: &Explanation, at: SystemTime) -> String {
    // Who joins through this node says itself that it is alive.
    let unnamed = match member.status {
        Status::Alive => "it or others",
        _ => "others",
    };
    let who = what.told_by.as_ref().map_or(unnamed, |by| by.as_str());
    let time = match what.rule_ago {
        Some(ago) => timestamp(before(at, ago)),
        None => timestamp(member.since),
    };
    let own = match (&what.case, member.status) {
        (Some(case), _) => format!(" This node's own case: {}.", weighed(case)),
        (None, Status::Left) => String::new(),
        (None, _) if what.probes.is_empty() => " This node has not asked it itself.".to_owned(),
        (None, Status::Dead) => found(what),
        (None, _) => String::new(),
    };
    match member.status {
        Status::Left => format!("{name} has left on its own, as {who} said at {time}."),
        status => format!(
            "{name} is {} because {who} said so at {time}.{own}",
            status.as_str()
        ),
    }
}

/// What this node itself had found until it took over what it was told.
fn found(what: &Explanation) -> String {
    let told = what.rule_ago.unwrap_or_default();
    let recent = |sample: &&PhiSample| sample.ago <= told + what.thresholds.pause_tolerance;
    let Some(last) = what.phi.last().filter(recent) else {
        return String::new();
    };
    let others = match last.witnesses {
        0 => String::new(),
        1 => ", nor had 1 other that it asked".to_owned(),
        count => format!(", nor had {count} others that it asked"),
    };
    format!(
        " This node had got no answer either{others} (phi {:.1}, dead from {:.1}).",
        last.phi, what.thresholds.phi_dead
    )
}

fn answered(name: &str, what: &Explanation, at: SystemTime) -> String {
    let itself = |probe: &&ProbeReport| matches!(probe.way, ProbeWay::Direct | ProbeWay::Stream);
    let mut probes = what.probes.iter().rev().filter(itself);
    let trip = probes.find_map(|probe| probe.round_trip);
    let trip = trip.map_or_else(String::new, |trip| {
        format!(" after {:.1} ms", trip.as_secs_f64() * 1000.0)
    });
    let time = timestamp(before(at, what.rule_ago.unwrap_or_default()));
    let since = match (reached_by(what), &what.case) {
        (Some((relay, ago)), _) => format!(
            " Since then it answers {relay}, whom this node asks, the last time at {}.",
            timestamp(before(at, ago))
        ),
        (None, Some(case)) => format!(" Since then it is silent: {}.", weighed(case)),
        (None, None) => String::new(),
    };
    format!("{name} is alive: it last answered this node at {time}{trip}.{since}")
}

/// The relay that last said whether the member answers, if it does and has done so after this node
/// last had an answer itself; and how long ago.
fn reached_by(what: &Explanation) -> Option<(&str, Duration)> {
    let said = |probe: &&ProbeReport| {
        let known = matches!(probe.outcome, ProbeOutcome::Acked | ProbeOutcome::Nacked);
        probe.way == ProbeWay::Relayed && known
    };
    let last = what.probes.iter().rev().find(said)?;
    let later = what.rule_ago.is_none_or(|ago| last.ago < ago);
    let relay = last.observer.as_ref()?;
    (later && last.outcome == ProbeOutcome::Acked).then_some((relay.as_str(), last.ago))
}

fn decided(
    member: &MemberView,
    evidence: &Evidence,
    what: &Explanation,
    time: SystemTime,
) -> String {
    let (name, status) = (&member.name, member.status);
    if evidence.rule == "degraded" {
        return format!(
            "{name} is {}: this node evicted it at {} because most packets to or from it are lost, \
             as {} relays found (phi {:.1}). It comes back when it is answered again.",
            status.as_str(),
            timestamp(time),
            evidence.witnesses,
            evidence.phi
        );
    }
    let silence = evidence.silence.as_secs_f64();
    let mut text = format!(
        "{name} is {}: this node decided so at {} by the rule {:?}, after {silence:.1} s without \
         an answer",
        status.as_str(),
        timestamp(time),
        evidence.rule
    );
    if let Some(report) = &evidence.report {
        let _ = write!(text, "; {}", weighed(report));
    }
    text.push('.');
    if status == Status::Suspect && member.maintenance_until.is_none() {
        let tolerance = what.thresholds.pause_tolerance.as_secs_f64();
        let _ = write!(
            text,
            " Unless it answers it is declared dead {tolerance:.1} s after that."
        );
    }
    text
}

fn weighed(report: &CaseReport) -> String {
    let witnesses = match report.witness_count {
        0 => "nobody else could be asked".to_owned(),
        1 => "1 other that this node reaches gets no answer either".to_owned(),
        count => format!("{count} others that this node reaches get no answer either"),
    };
    format!(
        "{witnesses} (phi {:.1}; suspect from {:.1}, dead from {:.1})",
        report.phi, report.thresholds.phi_suspect, report.thresholds.phi_dead
    )
}

fn refuted(how: Refutation, by: Option<&str>) -> String {
    let other = by.unwrap_or("another member");
    match how {
        Refutation::Answered => "it answered this node".to_owned(),
        Refutation::Relayed => format!("it answered {other}, whom this node had asked"),
        Refutation::Witnessed => format!("it had answered {other} meanwhile"),
        Refutation::Relaying => "it answered this node when asked about another".to_owned(),
        Refutation::Incarnation => match by {
            Some(by) => format!("it said so itself, as {by} told"),
            None => "it said so itself".to_owned(),
        },
    }
}

/// This node may be the slow one.
fn own_fault(what: &Explanation, at: SystemTime) -> String {
    let late = what.own.lateness.iter();
    let late = late.filter(|&&(ago, by)| ago <= SICK_WITHIN && by >= SICK_FROM);
    let Some(&(ago, by)) = late.max_by_key(|(_, by)| *by) else {
        return String::new();
    };
    format!(
        " Mind that this node itself stood still for {:.1} s at {}; what it misses then accuses \
         nobody.",
        by.as_secs_f64(),
        timestamp(before(at, ago))
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{OwnReport, Thresholds};

    #[test]
    fn who_is_reached_only_through_others_is_said_to_be() {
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
        let mut what = Explanation {
            name: "n2".parse().expect("valid"),
            rule: "answered".into(),
            rule_ago: Some(10 * second),
            told_by: None,
            case: None,
            verdict: None,
            probes: vec![
                probe(ProbeWay::Direct, "n1", 10, ProbeOutcome::Acked, trip(2)),
                probe(ProbeWay::Relayed, "n3", 4, ProbeOutcome::Acked, trip(7)),
                probe(ProbeWay::Direct, "n1", 3, ProbeOutcome::Missed, None),
            ],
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
        };
        let now = SystemTime::UNIX_EPOCH + 60 * second;
        let said = answered("n2", &what, now);
        let expected = "n2 is alive: it last answered this node at 1970-01-01T00:00:50.000Z after \
                        2.0 ms. Since then it answers n3, whom this node asks, the last time at \
                        1970-01-01T00:00:56.000Z.";
        assert_eq!(said, expected);
        let nack = probe(ProbeWay::Relayed, "n4", 1, ProbeOutcome::Nacked, trip(9));
        what.probes.push(nack);
        assert!(!answered("n2", &what, now).contains("answers n3"));
    }
}
