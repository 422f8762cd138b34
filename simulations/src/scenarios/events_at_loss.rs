//! Measures the time, retries and traffic until a thousand members have acknowledged one event, at
//! several loss rates.

use super::Scenario;
use super::stage::Stage;
use crate::experiments::events::{Spread, Trial, spread};
use crate::report::fit::Sample;

/// The number of trials at each loss rate.
const RUNS: u64 = 5;
/// With a single ack path, 10 % loss would cause hundreds of retries.
const LIMITS: [Limit; 3] = [
    Limit {
        loss: 0.0,
        median_ms: 100.0,
        mean_retries: 0.0,
    },
    Limit {
        loss: 0.1,
        median_ms: 500.0,
        mean_retries: 60.0,
    },
    Limit {
        loss: 0.3,
        median_ms: 2000.0,
        mean_retries: 300.0,
    },
];
/// The limit on the mean bytes that a member sends in one trial.
const BYTES_MAX: f64 = 10_000.0;

/// The worst acceptable results at one loss rate.
struct Limit {
    loss: f64,
    /// The median time until the sender has all acks.
    median_ms: f64,
    /// The mean number of retries to members that have not acknowledged.
    mean_retries: f64,
}

pub(super) const SCENARIO: Scenario = Scenario {
    name: "events-at-loss",
    story: "1000 members acknowledge an event quickly, at 0 to 30 % loss",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    for limit in LIMITS {
        let trial = |n: u64| Trial {
            nodes: 1000,
            loss: limit.loss,
            seed: stage.seed() + n,
        };
        let runs: Vec<Spread> = (0..RUNS).map(|n| spread(&trial(n))).collect();

        let percent = limit.loss * 100.0;
        let times: Vec<f64> = runs.iter().filter_map(|run| run.milliseconds).collect();
        if times.len() < runs.len() {
            return Err(format!("{percent} %: not acknowledged by all"));
        }

        let mean = |field: fn(&Spread) -> f64| runs.iter().map(field).sum::<f64>() / RUNS as f64;
        let retries = mean(|run| run.asked as f64);
        let bytes = mean(|run| run.bytes_mean);
        let median = Sample::new(times).quantile(0.5);
        let text = format!("{median:.1} ms, {retries:.1} asked, {bytes:.0} bytes each");
        stage.record(&format!("{percent} % loss"), text);

        if median > limit.median_ms || retries > limit.mean_retries || bytes > BYTES_MAX {
            return Err(format!(
                "{percent} %: above {} ms or {} asked",
                limit.median_ms, limit.mean_retries
            ));
        }
    }
    Ok(())
}
