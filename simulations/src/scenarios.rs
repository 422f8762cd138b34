//! Named failure scenarios that report measurements and check them against bounds.
//!
//! Plain timelines are files in `simulations/scenarios`. The others are written in Rust.

mod clock_step;
pub(crate) mod cold_start;
mod convergence;
mod dead_origin;
mod delivered;
mod event_across_partition;
mod event_flood;
mod events_at_loss;
pub(crate) mod file;
mod flapping_links;
mod join_storm;
mod joins_at_loss;
mod key_rotation;
pub(crate) mod labels;
mod large;
mod large_event;
mod long_pauses;
mod lost_acks;
mod missed_update;
mod one_way_cuts;
mod receiver_restarts;
mod recycled_address;
mod replayed_packets;
mod restart_of_all;
mod restart_when_accused;
mod rolling_deploy;
mod sender_restarts;
mod slow_node;
mod stage;
mod stale_messages;
mod steady_changes;
mod steady_joins;
mod two_clusters;

pub use stage::Stage;

use rumord_scenario::Input;

use self::file::{Overrides, Script};
use crate::engine::digest::Digest;

/// A named scenario.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The name used on the command line.
    pub name: &'static str,
    /// A one-line description.
    pub story: &'static str,
    /// Runs the scenario. The error names the violated bound.
    pub play: fn(&mut Stage) -> Result<(), String>,
}

impl Scenario {
    /// Plays the scenario and returns the digest of the run.
    ///
    /// # Errors
    /// The scenario broke one of its bounds.
    pub fn digest(&self, seed: u64) -> Result<Digest, String> {
        let mut stage = Stage::new(seed);
        stage.world.digest = Some(Digest::default());
        (self.play)(&mut stage)?;
        Ok(stage.world.final_digest().unwrap_or_default())
    }
}

/// All scenarios.
pub const SCENARIOS: [Scenario; 53] = {
    let mut scenarios = [CATALOG[0].0; CATALOG.len()];
    let mut index = 0;
    while index < CATALOG.len() {
        scenarios[index] = CATALOG[index].0;
        index += 1;
    }
    scenarios
};

/// The file of a built-in scenario, unless it is written in Rust.
pub(crate) fn source(name: &str) -> Option<Input> {
    let (_, text) = CATALOG.iter().find(|(scenario, _)| scenario.name == name)?;
    Some(embedded(name, (*text)?))
}

fn embedded(name: &str, text: &str) -> Input {
    Input {
        name: format!("simulations/scenarios/{name}.toml"),
        text: text.to_owned(),
    }
}

/// Extracts the description from a file that starts with `about = "..."`.
const fn about(text: &str) -> &str {
    let rest = text.split_at("about = \"".len()).1;
    let mut length = 0;
    while rest.as_bytes()[length] != b'"' {
        length += 1;
    }
    rest.split_at(length).0
}

macro_rules! from_file {
    ($name:literal) => {{
        const TEXT: &str = include_str!(concat!("../scenarios/", $name, ".toml"));
        let scenario = Scenario {
            name: $name,
            story: about(TEXT),
            play: |stage| Script::parse(&embedded($name, TEXT), Overrides::default())?.play(stage),
        };
        (scenario, Some(TEXT))
    }};
}

/// The built-in scenarios and the text of their files.
const CATALOG: &[(Scenario, Option<&str>)] = &[
    from_file!("crash"),
    from_file!("mass-crash"),
    from_file!("refutation"),
    from_file!("partition"),
    from_file!("one-way"),
    from_file!("pause"),
    from_file!("lossy-node"),
    (stale_messages::SCENARIO, None),
    from_file!("mass-restart"),
    (join_storm::SCENARIO, None),
    (recycled_address::SCENARIO, None),
    from_file!("churn"),
    (convergence::SCENARIO, None),
    (slow_node::SCENARIO, None),
    from_file!("cpu-starvation"),
    from_file!("late-timers"),
    from_file!("deaf"),
    from_file!("mute"),
    from_file!("cut-off"),
    from_file!("blocked-io"),
    (clock_step::SCENARIO, None),
    (two_clusters::SCENARIO, None),
    (rolling_deploy::SCENARIO, None),
    (restart_of_all::SCENARIO, None),
    (cold_start::SCENARIO, None),
    (steady_joins::SCENARIO, None),
    (missed_update::SCENARIO, None),
    (steady_changes::SCENARIO, None),
    from_file!("lossy-nodes"),
    from_file!("lossy-nodes-in"),
    from_file!("lossy-nodes-out"),
    (joins_at_loss::SCENARIO, None),
    from_file!("quarter-crash"),
    from_file!("halves"),
    (one_way_cuts::SCENARIO, None),
    from_file!("unreachable-by-half"),
    from_file!("loss-jump"),
    from_file!("blackout"),
    (long_pauses::SCENARIO, None),
    (restart_when_accused::SCENARIO, None),
    from_file!("clock-step-in-case"),
    (flapping_links::SCENARIO, None),
    from_file!("lossy-trunk"),
    (events_at_loss::SCENARIO, None),
    (event_across_partition::SCENARIO, None),
    (sender_restarts::SCENARIO, None),
    (receiver_restarts::SCENARIO, None),
    (lost_acks::SCENARIO, None),
    (large_event::SCENARIO, None),
    (replayed_packets::SCENARIO, None),
    (dead_origin::SCENARIO, None),
    (event_flood::SCENARIO, None),
    (key_rotation::SCENARIO, None),
];
