//! Members join one after another under packet loss, and all must stay.
//!
//! This is SWIM's experiment (Das, Gupta and Motivala, DSN 2002, section 5.3), in which 12 of 17
//! stayed at 10 % loss.

use std::time::Duration;

use super::Scenario;
use super::stage::{Stage, seconds};
use crate::engine::world::{Checking, OnViolation, Options, Start, World};
use crate::environment::Environment;
use crate::net::link::Link;

/// The final cluster size.
const MEMBERS: usize = 17;
/// Time from one join to the next.
const JOIN_INTERVAL: Duration = Duration::from_secs(2);
/// The observation time after the last join.
const OBSERVATION_TIME: Duration = Duration::from_secs(600);
/// The packet loss rates, one per run.
const LOSSES: [f64; 2] = [0.1, 0.3];

pub(super) const SCENARIO: Scenario = Scenario {
    name: "joins-at-loss",
    story: "17 members join one after the other at 10 % and at 30 % loss: all 17 stay",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    for loss in LOSSES {
        stage.replace_world(Environment::default_world(Options {
            link: Link::LAN.losing(loss),
            checking: Checking::Everything,
            on_violation: OnViolation::Keep,
            ..Options::seeded(stage.seed())
        }));

        let first = stage.world.start(Start::named("n1"));
        let join_address = stage.world.address(first);
        for number in 2..=MEMBERS {
            stage.world.run_for(JOIN_INTERVAL);
            let name = format!("n{number}");
            stage
                .world
                .start(Start::named(&name).joining([join_address]));
        }

        let percent = loss * 100.0;
        let label = format!("loss {percent} %: all 17 alive after the last");
        stage.wait_until(&label, seconds(10), |world| {
            world.up().count() == MEMBERS && world.all_alive()
        })?;

        stage.world.run_for(OBSERVATION_TIME);
        let violation = stage.world.violations().first();
        if let Some(violation) = violation {
            return Err(violation.to_string());
        }
        stage.no_deaths(rumord::time::Instant::ORIGIN)?;
        let label = format!("loss {percent} %: all alive in the end");
        stage.wait_until(&label, seconds(5), World::all_alive)?;
    }
    Ok(())
}
