//! Every process pauses once a minute for just under the pause tolerance. Nobody may be declared
//! dead.

use std::time::Duration;

use rand::RngExt;

use super::Scenario;
use super::stage::{Stage, milliseconds, pause_tolerance, seconds};
use crate::engine::process::ProcessId;
use crate::engine::world::World;
use crate::net::link::Link;

/// The cluster size.
const MEMBERS: usize = 128;
/// The duration of the scenario in minutes.
const MINUTES: u32 = 5;
const MINUTE: Duration = Duration::from_secs(60);
/// The packet loss rates, one per run.
const LOSSES: [f64; 2] = [0.0, 0.1];
/// The share of pauses that have the maximum length.
const LONGEST_SHARE: f64 = 0.5;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "long-pauses",
    story: "each of 128 members pauses for up to 4.95 s a minute, at 0 and 10 % loss",
    play,
};

/// A planned pause. Pauses sort by their start.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Pause {
    begin: Duration,
    node: ProcessId,
    length: Duration,
}

fn play(stage: &mut Stage) -> Result<(), String> {
    let longest = pause_tolerance() - milliseconds(50);
    for loss in LOSSES {
        let nodes = stage.start_preloaded_on(MEMBERS, Link::LAN.losing(loss));
        let mut rng = stage.rng();
        let since = stage.world.now();

        let mut pauses = Vec::new();
        for &node in &nodes {
            // A pause starts in the first 50 s of its minute, so it ends over 2 s before the next.
            for minute in 0..MINUTES {
                let begin = MINUTE * minute + seconds(50).mul_f64(rng.random::<f64>());
                let length = match rng.random_bool(LONGEST_SHARE) {
                    true => longest,
                    false => longest.mul_f64(rng.random::<f64>()),
                };
                pauses.push(Pause {
                    begin,
                    node,
                    length,
                });
            }
        }

        pauses.sort();
        for pause in &pauses {
            let elapsed = stage.world.now().since(since);
            stage.world.run_for(pause.begin.saturating_sub(elapsed));
            stage.world.pause(pause.node, pause.length);
        }
        stage.world.run_for(seconds(20));

        let percent = loss * 100.0;
        stage.record(&format!("loss {percent} %: pauses"), pauses.len());
        stage.no_deaths(since)?;
        stage.wait_until("all alive in the end", seconds(10), World::all_alive)?;
    }
    Ok(())
}
