//! A short form of Lifeguard's interval experiment ([`crate::experiments::interval`]): some members
//! stall repeatedly. No healthy member may be declared dead, and a crash must be detected in time.
//!
//! Lifeguard runs for comparison only; the bounds apply to rumord.

use std::time::Duration;

use rumord::protocol::Config;

use super::Scenario;
use super::stage::{Stage, milliseconds, pause_tolerance, seconds};
use crate::experiments::compare::measure::Protocol;
use crate::experiments::interval::{Anomaly, Experiment, Finding, interval};

/// The cluster size.
const MEMBERS: usize = 128;
const STALL_PATTERNS: [StallPattern; 3] = [
    StallPattern {
        slow_members: 4,
        stall_ms: 512,
        gap_ms: 64,
    },
    StallPattern {
        slow_members: 16,
        stall_ms: 2048,
        gap_ms: 64,
    },
    StallPattern {
        slow_members: 32,
        stall_ms: 8192,
        gap_ms: 4096,
    },
];
/// The time beyond the pause tolerance that a verdict may take if the crashed member's observers are running.
const VERDICT_MARGIN: Duration = Duration::from_millis(1200);

/// How many members stall, for how long, and how long they run between stalls.
struct StallPattern {
    slow_members: usize,
    stall_ms: u64,
    gap_ms: u64,
}

pub(super) const SCENARIO: Scenario = Scenario {
    name: "slow-node",
    story: "Lifeguard's experiment: some of 128 members stall repeatedly: no healthy one dies",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    for anomaly in [Anomaly::Blocked, Anomaly::Pause] {
        for pattern in STALL_PATTERNS {
            let rumord = run_and_record(stage, Protocol::Rumord, anomaly, &pattern);
            run_and_record(stage, Protocol::Lifeguard, anomaly, &pattern);

            if rumord.held_healthy > 0 {
                return Err("a member that never stalled was declared dead".to_owned());
            }
            let bound = detection_bound(milliseconds(pattern.stall_ms)).as_secs_f64();
            if rumord.declared.is_none_or(|after| after > bound) {
                return Err(format!(
                    "a crash was declared after {}",
                    detection_time(&rumord)
                ));
            }
        }
    }
    Ok(())
}

fn run_and_record(
    stage: &mut Stage,
    protocol: Protocol,
    anomaly: Anomaly,
    pattern: &StallPattern,
) -> Finding {
    let StallPattern {
        slow_members,
        stall_ms,
        gap_ms,
    } = *pattern;
    let finding = interval(&Experiment {
        protocol,
        anomaly,
        nodes: MEMBERS,
        slow: slow_members,
        length: milliseconds(stall_ms),
        between: milliseconds(gap_ms),
        lasting: seconds(60),
        apart: false,
        seed: stage.seed(),
    });

    let kind = anomaly.as_str();
    let label = format!(
        "{}, {slow_members} members stall ({kind}) for {stall_ms} ms with gaps of {gap_ms} ms",
        protocol.as_str()
    );
    let figure = format!(
        "{} wrong, {} about others; crash: {}",
        finding.wrong,
        finding.held_healthy,
        detection_time(&finding)
    );
    stage.record(&label, figure);
    finding
}

/// Formats the time from the crash to its first verdict.
fn detection_time(finding: &Finding) -> String {
    finding
        .declared
        .map_or("never".to_owned(), |after| format!("{after:.3} s"))
}

/// The time allowed from a crash to its first verdict.
///
/// The observer that is due to probe the crashed member may be stalled. The first probe then waits
/// for the end of that stall or for the next observer, whichever comes first.
fn detection_bound(stall: Duration) -> Duration {
    let probe_delay = stall.min(Config::lan().probe_period);
    probe_delay + pause_tolerance() + VERDICT_MARGIN
}
