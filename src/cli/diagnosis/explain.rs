//! `rumord explain`: why a member has its status.
//!
//! - *Phi* is the suspicion level, on a logarithmic scale. It adds up this node's missed probes, those of peers (the
//!   *witnesses*, shown as confirmations), and overdue heartbeats.
//! - A *case* is this node's evidence while its probes of the member are failing. It is shown as `suspicion`.
//! - A *verdict* is the decision that a member is suspect or dead. The row `decision` shows this node's own latest one,
//!   which may be older than another node's.
//! - The *allowance* is the silence that a stall could explain. Until it has passed, the member stays alive even if
//!   phi is above the threshold.
//! - The *pause tolerance* is how long a member may be silent before it can be declared dead. A part of phi must come
//!   after it (`late_phi`, shown as `AFTER TOLERANCE`), which rules out a short pause.

use clap::Args;
use serde_json::Value;

use crate::api::{
    Case, Explanation, LocalHealth, Parts, PhiSample, Probe, Refutation, SuspicionReport,
    Thresholds, Verdict,
};
use crate::cli::client::requests::{Member, link_fault, read};
use crate::cli::client::{Client, Target, member_path};
use crate::cli::display::table::align;
use crate::cli::output::{Format, escape, local_health, or_dash};
use crate::cli::{Failure, print};

/// Arguments of `rumord explain`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord explain n3")]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Member name
    #[arg(value_name = "NAME")]
    name: String,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Prints why the member has its status.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    match arguments.format {
        Format::Json => print(&format!("{:#}\n", fetch(&client, &arguments.name)?)),
        Format::Text => print(&fetch_text(&client, &arguments.name)?),
    }
}

fn fetch(client: &Client, name: &str) -> Result<Value, Failure> {
    client.get(&format!("{}/explain", member_path(name)?))
}

/// Fetches an explanation and formats it as a summary followed by the evidence.
pub(crate) fn fetch_text(client: &Client, name: &str) -> Result<String, Failure> {
    let body = fetch(client, name)?;
    // A member that is no longer listed may still have an explanation.
    let member = client.get(&member_path(name)?).ok();
    text(&body, member.as_ref())
}

fn text(body: &Value, member: Option<&Member>) -> Result<String, Failure> {
    let explanation: Explanation = read(body)?;
    let mut text = format!(
        "{}\n\n{}",
        escape(&explanation.summary),
        facts(&explanation, member)
    );
    let decided = explanation.verdict.as_ref();
    // The witnesses come from the current suspicion, or else from the one behind this node's last verdict.
    let report = explanation.case.as_ref();
    let report = report.or(decided.and_then(|verdict| verdict.evidence.report.as_ref()));
    if let Some(report) = report {
        section(&mut text, witnesses(report));
    }
    section(&mut text, probes(&explanation.probes));
    section(&mut text, samples(&explanation.phi_history));
    section(&mut text, accusers(&explanation.accusers));
    section(&mut text, refutations(&explanation.refutations));
    Ok(text)
}

/// Appends a table, unless it has only a heading.
fn section<const N: usize>(text: &mut String, rows: Vec<[String; N]>) {
    if rows.len() > 1 {
        text.push('\n');
        text.push_str(&align(&rows));
    }
}

fn facts(explanation: &Explanation, member: Option<&Member>) -> String {
    let status = format!("{} since {}", explanation.status, explanation.since);
    let rule = at(
        describe(&explanation.rule),
        explanation.rule_time.as_deref(),
    );
    let mut rows = vec![
        fact("status", status),
        fact("rule", rule),
        fact("phi", current_phi(explanation)),
    ];

    if let Some(member) = member.filter(|member| member.display_name() != member.name) {
        rows.insert(0, fact("full name", member.display_name().into()));
    }
    if let Some(window) = member.and_then(|member| member.maintenance.as_ref()) {
        rows.push(fact("maintenance", format!("until {}", window.until)));
    }

    if let Some(fault) = &explanation.link_fault {
        let text = format!("{}, so lookups prefer other instances", link_fault(fault));
        rows.push(fact("link", text));
    }

    if let Some(limits) = &explanation.thresholds {
        rows.push(fact("thresholds", thresholds(limits)));
    }
    if let Some(allowance) = &explanation.allowance {
        let silence = seconds(allowance.silence_ms);
        let text = format!("{silence:.2} s of silence, because {}", allowance.reason);
        rows.push(fact("allowance", text));
    }

    if let Some(case) = &explanation.case {
        let case = format!("{} since {}, {}", case.phase, case.began, lateness(case));
        rows.push(fact("suspicion", case));
    }
    if let Some(verdict) = &explanation.verdict {
        rows.push(fact("decision", decided(verdict)));
    }

    if let Some(beats) = &explanation.heartbeats {
        let beats = format!(
            "last {}, every {:.1} s (deviation {:.1} s), phi {:.1}",
            beats.last,
            seconds(beats.mean_ms),
            seconds(beats.deviation_ms),
            beats.phi
        );
        rows.push(fact("heartbeats", beats));
    }
    if let Some(own) = &explanation.own {
        rows.push(fact("this node", condition(own)));
    }

    align(&rows)
}

/// Plain terms for the API's rule, probe and refutation codes.
fn describe(code: &str) -> &str {
    match code {
        "own" => "own (decided by this node)",
        "told" => "told (reported by another member)",
        "exited" => "exited (its process ended)",
        // An `asked-for` probe is one that another member has requested.
        "direct" | "asked-for" => "udp",
        "stream" => "tcp",
        "relayed" => "indirect",
        "answered-relay" => "answered an indirect probe",
        "answered-witness" => "answered a peer",
        "answered-as-relay" => "relayed a probe",
        "incarnation" => "raised its incarnation",
        other => other,
    }
}

fn fact(name: &str, value: String) -> [String; 2] {
    [name.to_owned(), escape(&value)]
}

fn at(what: &str, time: Option<&str>) -> String {
    match time {
        Some(time) => format!("{what}, at {time}"),
        None => what.to_owned(),
    }
}

fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

fn current_phi(explanation: &Explanation) -> String {
    let Explanation { phi, parts, .. } = explanation;
    // Without a case there are no probes to add up. The agent then reuses the field `witnesses` for the phi at which
    // the member was declared suspect or dead.
    if explanation.case.is_none() && parts.witnesses > 0.0 {
        let verdict = parts.witnesses;
        let heartbeats = parts.heartbeats;
        return format!("{phi:.1} = verdict {verdict:.1} + heartbeats {heartbeats:.1}");
    }

    // If another member reported the status, that member's evidence may be stronger than the phi shown here.
    let is_partial = explanation.case.is_some() && explanation.told_by.is_some();
    let scope = if is_partial {
        " (this node's evidence only)"
    } else {
        ""
    };
    format!("{phi:.1} = {}{scope}", sum(parts))
}

fn sum(parts: &Parts) -> String {
    format!(
        "missed probes {:.1} + confirmations {:.1} + heartbeats {:.1}",
        parts.own_misses, parts.witnesses, parts.heartbeats
    )
}

fn thresholds(limits: &Thresholds) -> String {
    format!(
        "suspect {:.1}; dead {:.1}, including {:.1} after the {:.1} s pause tolerance",
        limits.phi_suspect,
        limits.phi_dead,
        limits.phi_late,
        seconds(limits.pause_tolerance_ms)
    )
}

fn lateness(case: &Case) -> String {
    match case.own_lateness_ms {
        0 => "no local stalls".to_owned(),
        ms => format!("this node stalled for {:.1} s", seconds(ms)),
    }
}

fn decided(verdict: &Verdict) -> String {
    let evidence = &verdict.evidence;
    let mut text = format!(
        "{} at {}, rule {}, phi {:.1}, after {:.1} s of silence",
        verdict.status,
        verdict.time,
        evidence.rule,
        evidence.phi,
        seconds(evidence.silence_ms)
    );
    if let Some(report) = &evidence.report {
        let more = format!("; {}; {}", sum(&report.parts), lateness(report));
        text.push_str(&more);
        // The phase `final` begins when the pause tolerance ends.
        if report.phase == "final" {
            text.push_str(&format!(
                "; phi after the pause tolerance {:.1}",
                report.late_phi
            ));
        }
    }
    text
}

fn condition(own: &LocalHealth) -> String {
    let contact = own.contact.as_deref().unwrap_or("never");
    let mut text = format!(
        "{}, probe loss {:.1} %, last ack {contact}",
        local_health(own.local_health),
        100.0 * own.miss_rate
    );
    if own.isolated {
        text.push_str(", ISOLATED");
    }
    if let Some(late) = own.lateness.last() {
        let late = format!(", stalled for {:.1} s at {}", seconds(late.ms), late.time);
        text.push_str(&late);
    }
    text
}

fn heading<const N: usize>(words: [&str; N]) -> Vec<[String; N]> {
    vec![words.map(str::to_owned)]
}

/// A nack is a witness's report of a failed probe, and `decades` is what that witness adds to phi.
fn witnesses(report: &Case) -> Vec<[String; 5]> {
    let mut rows = heading(["CONFIRMED BY", "PHI", "NACKS", "PROBE LOSS", "LAST"]);
    rows.extend(report.witnessed_by.iter().map(|witness| {
        [
            or_dash(witness.name.as_deref()),
            format!("{:.1}", witness.decades),
            witness.answers.to_string(),
            format!("{:.1} %", 100.0 * witness.miss_rate),
            escape(&witness.time),
        ]
    }));
    rows
}

fn probes(probes: &[Probe]) -> Vec<[String; 5]> {
    let mut rows = heading(["PROBE", "BY", "SENT", "OUTCOME", "RTT"]);
    rows.extend(probes.iter().map(|probe| {
        let requester = probe.asked_by.as_deref();
        let requester = requester.map_or_else(String::new, |requester| {
            format!(" for {}", escape(requester))
        });
        [
            escape(describe(&probe.kind)),
            format!("{}{requester}", or_dash(probe.observer.as_deref())),
            escape(&probe.sent),
            escape(&probe.outcome),
            probe
                .rtt_ms
                .map_or_else(|| "-".to_owned(), |ms| format!("{ms:.1} ms")),
        ]
    }));
    rows
}

fn samples(samples: &[PhiSample]) -> Vec<[String; 7]> {
    let mut rows = heading([
        "PHI",
        "AT",
        "MISSED PROBES",
        "CONFIRMATIONS",
        "HEARTBEATS",
        "AFTER TOLERANCE",
        "RAW HEARTBEAT PHI",
    ]);
    rows.extend(samples.iter().map(|sample| {
        [
            format!("{:.1}", sample.phi),
            escape(&sample.time),
            format!("{:.1}", sample.parts.own_misses),
            format!("{:.1} from {}", sample.parts.witnesses, sample.witnesses),
            format!("{:.1}", sample.parts.heartbeats),
            format!("{:.1}", sample.late_phi),
            format!("{:.1}", sample.heartbeat_phi),
        ]
    }));
    rows
}

fn accusers(accusers: &[SuspicionReport]) -> Vec<[String; 4]> {
    let mut rows = heading(["REPORTED BY", "STATUS", "INCARNATION", "AT"]);
    rows.extend(accusers.iter().map(|accuser| {
        [
            or_dash(accuser.by.as_deref()),
            escape(&accuser.status),
            accuser.incarnation.to_string(),
            escape(&accuser.time),
        ]
    }));
    rows
}

fn refutations(refutations: &[Refutation]) -> Vec<[String; 4]> {
    let mut rows = heading(["REFUTED", "EVIDENCE", "VIA", "AT"]);
    rows.extend(refutations.iter().map(|refutation| {
        [
            escape(&refutation.lifted),
            escape(describe(&refutation.how)),
            or_dash(refutation.by.as_deref()),
            escape(&refutation.time),
        ]
    }));
    rows
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const AT: &str = "2026-11-30T15:20:04.512Z";

    fn explanation() -> Value {
        let parts = json!({"own_misses": 4.0, "witnesses": 10.0, "heartbeats": 0.0});
        let thresholds = json!({
            "phi_suspect": 4.0, "phi_late": 3.0, "phi_dead": 9.4, "pause_tolerance_ms": 5000,
        });
        let report = json!({
            "phase": "final", "began": AT, "parts": parts, "late_phi": 3.5,
            "witnessed_by": [
                {"name": "n\u{1b}2", "decades": 2.0, "answers": 3, "miss_rate": 0.01, "time": AT},
            ],
            "own_lateness_ms": 1200, "reachable": 3, "cluster": 5, "contact": AT,
            "thresholds": thresholds, "probes": [],
        });
        let mut evidence = json!({"phi": 14.0, "rule": "own", "witnesses": 5, "silence_ms": 5600});
        let fields = evidence.as_object_mut().expect("an object");
        fields.extend(report.as_object().expect("an object").clone());
        json!({
            "name": "n3", "status": "dead", "summary": "n3 is dead: it is silent.", "rule": "own",
            "rule_time": AT, "since": AT, "phi": 0.0, "parts": parts, "case": null,
            "thresholds": thresholds, "generation": 1, "incarnation": 0,
            "verdict": {"status": "dead", "generation": 1, "time": AT, "evidence": evidence},
            "probes": [{"kind": "asked-for", "observer": "n1", "asked_by": "n2", "sent": AT,
                        "outcome": "missed", "rtt_ms": null},
                       {"kind": "relayed", "observer": "n4", "sent": AT, "outcome": "nacked",
                        "rtt_ms": null}],
            "phi_history": [{"time": AT, "phi": 6.0, "parts": parts, "late_phi": 0.0,
                             "witnesses": 3, "heartbeat_phi": 0.4}],
            "accusers": [], "refutations": [],
            "heartbeats": {"last": AT, "mean_ms": 1500, "deviation_ms": 400, "phi": 0.4},
            "own": {"isolated": true, "local_health": 1, "miss_rate": 0.02, "contact": AT,
                    "lateness": [{"time": AT, "ms": 1200}]},
        })
    }

    #[test]
    fn the_summary_precedes_the_evidence() {
        let text = text(&explanation(), None).expect("an explanation");
        let mut lines = text.lines();
        assert_eq!(lines.next(), Some("n3 is dead: it is silent."));
        for part in [
            "status      dead since 2026-11-30T15:20:04.512Z",
            "suspect 4.0; dead 9.4, including 3.0 after the 5.0 s pause tolerance",
            "rule own, phi 14.0, after 5.6 s of silence; missed probes 4.0 + confirmations 10.0",
            "this node stalled for 1.2 s; phi after the pause tolerance 3.5",
            "local health: degraded (1/8), probe loss 2.0 %",
            "ISOLATED",
            "n\\u{1b}2      2.0  3      1.0 %",
            "udp       n1 for n2",
            "indirect  n4         2026-11-30T15:20:04.512Z  nacked",
            "10.0 from 3",
        ] {
            assert!(text.contains(part), "{part} in\n{text}");
        }
        assert!(!text.contains("REPORTED BY"), "no empty tables\n{text}");
        assert!(super::text(&json!({"status": "dead"}), None).is_err());
    }
}
