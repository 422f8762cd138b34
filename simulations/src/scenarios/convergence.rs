//! Measures how fast a single change, the refutation of a suspicion, reaches a large cluster.

use std::time::Duration;

use super::Scenario;
use super::stage::{Stage, seconds};

/// The cluster size.
const MEMBERS: usize = 1000;
/// The number of consecutive changes.
const CHANGES: usize = 5;
/// The deadline for a change to reach all members.
const SPREAD_WITHIN: Duration = Duration::from_millis(20);

pub(super) const SCENARIO: Scenario = Scenario {
    name: "convergence",
    story: "five consecutive changes among 1000 members: each reaches all within 20 ms",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    let nodes = stage.start_preloaded(MEMBERS);
    let since = stage.world.now();
    let sent_before = stage.world.tally().sent;

    let mut slowest = Duration::ZERO;
    for change in 0..CHANGES {
        // The arbitrary strides give each change another pair of members.
        let accuser = nodes[7 * change];
        let subject = nodes[MEMBERS - 1 - 31 * change];
        // The subject refutes the accusation. The watch records when that has reached all members.
        let watch = stage.world.accuse(accuser, subject);
        let watch = watch.ok_or("the accused does not list itself")?;
        stage.world.run_for(seconds(1));
        let spread_time = stage.world.known_after(watch);
        slowest = slowest.max(spread_time.ok_or("a change is not known after a second")?);
    }

    // Each change ran for one second, so this is a rate per member and second.
    let sent = (stage.world.tally().sent - sent_before) as f64 / (MEMBERS * CHANGES) as f64;
    stage.record(
        "slowest change reached all members after",
        format!("{:.3} ms", millis(slowest)),
    );
    stage.record("datagrams per member and second", format!("{sent:.1}"));

    if slowest > SPREAD_WITHIN {
        return Err(format!("it took {slowest:?}, more than {SPREAD_WITHIN:?}"));
    }
    stage.no_deaths(since)
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
