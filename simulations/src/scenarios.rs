//! Named failure scenarios that report measurements and check them against bounds.
//!
//! A scenario that only needs timed faults and checks is a file in `simulations/scenarios`. The others
//! are written in Rust.

mod clock_step;
pub(crate) mod cold_start;
mod convergence;
mod dead_origin;
mod event_across_partition;
mod event_flood;
mod events_at_loss;
pub(crate) mod file;
mod flapping_links;
mod join_storm;
mod joins_at_loss;
mod key_rotation;
mod large_cluster;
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
mod user_events;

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
    let mut scenarios = [CATALOG[0].scenario; CATALOG.len()];
    let mut index = 0;
    while index < CATALOG.len() {
        scenarios[index] = CATALOG[index].scenario;
        index += 1;
    }
    scenarios
};

/// The file of a built-in scenario, unless it is written in Rust.
pub(crate) fn source(name: &str) -> Option<Input> {
    let built_in = CATALOG
        .iter()
        .find(|built_in| built_in.scenario.name == name)?;
    Some(embedded_file(name, built_in.file?))
}

/// The parser's input for a built-in file, with its path for error messages.
fn embedded_file(name: &str, text: &str) -> Input {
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

/// A scenario that is compiled into the simulator.
struct BuiltIn {
    scenario: Scenario,
    /// The text of the scenario's file, unless it is written in Rust.
    file: Option<&'static str>,
}

const fn in_rust(scenario: Scenario) -> BuiltIn {
    BuiltIn {
        scenario,
        file: None,
    }
}

/// Embeds a file of `simulations/scenarios`.
macro_rules! from_file {
    ($name:literal) => {{
        const TEXT: &str = include_str!(concat!("../scenarios/", $name, ".toml"));
        let scenario = Scenario {
            name: $name,
            story: about(TEXT),
            play: |stage| {
                Script::parse(&embedded_file($name, TEXT), Overrides::default())?.play(stage)
            },
        };
        BuiltIn {
            scenario,
            file: Some(TEXT),
        }
    }};
}

/// The built-in scenarios, in the order of [`SCENARIOS`].
const CATALOG: &[BuiltIn] = &[
    from_file!("crash"),
    from_file!("mass-crash"),
    from_file!("refutation"),
    from_file!("partition"),
    from_file!("one-way"),
    from_file!("pause"),
    from_file!("lossy-node"),
    in_rust(stale_messages::SCENARIO),
    from_file!("mass-restart"),
    in_rust(join_storm::SCENARIO),
    in_rust(recycled_address::SCENARIO),
    from_file!("churn"),
    in_rust(convergence::SCENARIO),
    in_rust(slow_node::SCENARIO),
    from_file!("cpu-starvation"),
    from_file!("late-timers"),
    from_file!("deaf"),
    from_file!("mute"),
    from_file!("cut-off"),
    from_file!("blocked-io"),
    in_rust(clock_step::SCENARIO),
    in_rust(two_clusters::SCENARIO),
    in_rust(rolling_deploy::SCENARIO),
    in_rust(restart_of_all::SCENARIO),
    in_rust(cold_start::SCENARIO),
    in_rust(steady_joins::SCENARIO),
    in_rust(missed_update::SCENARIO),
    in_rust(steady_changes::SCENARIO),
    from_file!("lossy-nodes"),
    from_file!("lossy-nodes-in"),
    from_file!("lossy-nodes-out"),
    in_rust(joins_at_loss::SCENARIO),
    from_file!("quarter-crash"),
    from_file!("halves"),
    in_rust(one_way_cuts::SCENARIO),
    from_file!("unreachable-by-half"),
    from_file!("loss-jump"),
    from_file!("blackout"),
    in_rust(long_pauses::SCENARIO),
    in_rust(restart_when_accused::SCENARIO),
    from_file!("clock-step-in-case"),
    in_rust(flapping_links::SCENARIO),
    from_file!("lossy-trunk"),
    in_rust(events_at_loss::SCENARIO),
    in_rust(event_across_partition::SCENARIO),
    in_rust(sender_restarts::SCENARIO),
    in_rust(receiver_restarts::SCENARIO),
    in_rust(lost_acks::SCENARIO),
    in_rust(large_event::SCENARIO),
    in_rust(replayed_packets::SCENARIO),
    in_rust(dead_origin::SCENARIO),
    in_rust(event_flood::SCENARIO),
    in_rust(key_rotation::SCENARIO),
];
