//! Lifeguard's interval experiment in short: see [`crate::experiments::interval`].

use std::time::Duration;

use rumord::protocol::Config;

use super::Scenario;
use super::stage::{Stage, milliseconds, seconds, tolerance};
use crate::experiments::compare::measure::Protocol;
use crate::experiments::interval::{Anomaly, Experiment, interval};

/// The cluster size.
const MEMBERS: usize = 128;
/// The number of slow members, the stall length and the interval between stalls, in milliseconds.
const COMBINATIONS: [(usize, u64, u64); 3] = [(4, 512, 64), (16, 2048, 64), (32, 8192, 4096)];
/// The time beyond the pause tolerance that a verdict may take if the crashed member's observers are running.
const VERDICT: Duration = Duration::from_millis(1200);

pub(super) const SCENARIO: Scenario = Scenario {
    name: "slow-node",
    story: "Lifeguard's experiment: some of 128 members stall repeatedly: no healthy one dies",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    for anomaly in [Anomaly::Blocked, Anomaly::Pause] {
        for (slow, length, between) in COMBINATIONS {
            let mut broken = None;
            for protocol in [Protocol::Rumord, Protocol::Lifeguard] {
                let found = interval(&Experiment {
                    protocol,
                    anomaly,
                    nodes: MEMBERS,
                    slow,
                    length: milliseconds(length),
                    between: milliseconds(between),
                    lasting: seconds(60),
                    apart: false,
                    seed: stage.seed(),
                });
                let (name, word) = (protocol.word(), anomaly.as_str());
                let what = format!("{slow} {word} {length} ms, not {between} ms: {name}");
                let declared = found.declared;
                let after = declared.map_or("never".to_owned(), |after| format!("{after:.3} s"));
                let (wrong, healthy) = (found.wrong, found.held_healthy);
                let figure = format!("{wrong} wrong, {healthy} about others; crash: {after}");
                let label = format!(
                    "{}, {slow} members stall ({word}) for {length} ms with gaps of {between} ms",
                    protocol.as_str()
                );
                stage.record_as(&what, &label, figure);
                let bound = detection_bound(milliseconds(length)).as_secs_f64();
                if protocol == Protocol::Rumord && healthy > 0 {
                    broken = Some("a member that never stalled was declared dead".to_owned());
                } else if protocol == Protocol::Rumord && declared.is_none_or(|it| it > bound) {
                    broken = Some(format!("a crash was declared after {after}"));
                }
            }
            broken.map_or(Ok(()), Err)?;
        }
    }
    Ok(())
}

/// The time allowed from a crash to its first verdict. It includes one missed turn: if the observer has stalled,
/// the first probe waits for the end of that stall or for the next observer.
fn detection_bound(stall: Duration) -> Duration {
    let probe_delay = stall.min(Config::lan().probe_period);
    probe_delay + tolerance() + VERDICT
}
