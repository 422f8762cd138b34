//! Plays scenario files, which [`rumord_scenario`] parses, in the simulator.
//!
//! A *timeline* is a file's timed faults and checks, resolved for one cluster size.
//!
//! | Module | Purpose |
//! |---|---|
//! | `spec` | the settings, zones and latencies of a file |
//! | `cluster` | starting members and applying faults |
//! | `conditions` | checks on the current member tables |
//! | `verdicts` | checks on the history of verdicts |
//! | `run` | playing a timeline and reporting its figures |

mod cluster;
mod conditions;
mod run;
mod spec;
mod verdicts;

use rumord::internals::protocol::MEMBERS_MAX;
use rumord::member::Status;
use rumord_scenario::{File, Input, Names, Runner, Timeline};

use super::stage::Stage;
use crate::environment::Environment;
use crate::environment::memory::Footprint;
use crate::environment::spec::Spec;
use crate::report::svg::short;

/// Maximum number of user events times members, all of which stay in memory.
const DELIVERIES_MAX: f64 = 1e7;
/// The position of an error that concerns no particular part of the file.
const NO_SPAN: std::ops::Range<usize> = 0..0;

/// Command line options that take precedence over a file.
#[derive(Clone, Default)]
pub struct Overrides {
    /// The cluster sizes to run; empty if not given.
    pub nodes: Vec<usize>,
    /// The packet loss rates to run, from 0 to 1; empty if not given.
    pub loss: Vec<f64>,
    pub spec: Spec,
}

/// A validated scenario file.
pub struct Script {
    /// The file's description.
    pub about: String,
    pub environment: Environment,
    /// One timeline per cluster size.
    timelines: Vec<Timeline>,
    /// The label of each check.
    labels: Vec<String>,
    /// The packet loss rates at which each timeline runs.
    losses: Vec<f64>,
}

impl Script {
    /// Parses and validates a file. The error names the file, the line and a remedy.
    pub fn parse(input: &Input, overrides: Overrides) -> Result<Self, String> {
        let file = File::read(input, Runner::Simulator)?;
        let mut spec = spec::read(&file, input)?;
        if file.faults.is_empty() && file.checks.is_empty() && file.duration.0.is_zero() {
            return Err(input.error(NO_SPAN, "nothing to run; add faults, checks or a duration"));
        }

        // The first source that gives any size wins.
        let size_sources = [
            overrides.nodes,
            Vec::from_iter(overrides.spec.size()),
            file.nodes
                .iter()
                .flat_map(|nodes| nodes.get_ref().0.clone())
                .collect(),
            Vec::from_iter(spec.size()),
        ];
        let sizes = size_sources
            .into_iter()
            .find(|sizes| !sizes.is_empty())
            .unwrap_or_default();
        if sizes.is_empty() || sizes.iter().any(|size| !(2..=MEMBERS_MAX).contains(size)) {
            let problem =
                format!("expected 2 to {MEMBERS_MAX} members; write a size such as nodes = 20");
            return Err(input.error(file.nodes.map_or(NO_SPAN, |nodes| nodes.span()), problem));
        }

        spec.overlay(overrides.spec);
        let environment = Environment::new(spec)?;
        let mut timelines = Vec::new();
        for nodes in sizes {
            let timeline = timeline(input, &file, &environment, nodes)?;
            let footprint = Footprint {
                nodes,
                changing: timeline.affected(),
                metadata_bytes: environment.metadata_bytes(),
                has_zone_tags: environment.spec.zone_tags,
            };
            // Refuse a size that does not fit in memory.
            footprint.concurrency()?;
            timelines.push(timeline);
        }

        let loss_sources = [
            overrides.loss,
            file.loss_percent.0.iter().map(|loss| loss.share).collect(),
        ];
        Ok(Script {
            about: file.about.trim().to_owned(),
            environment,
            timelines,
            labels: file.check_labels(),
            losses: loss_sources
                .into_iter()
                .find(|losses| !losses.is_empty())
                .unwrap_or_else(|| vec![0.0]),
        })
    }

    /// Plays every combination of size and loss. The error lists the failed expectations.
    pub fn play(&self, stage: &mut Stage) -> Result<(), String> {
        let mut failures = Vec::new();
        for timeline in &self.timelines {
            for &loss in &self.losses {
                // The prefixes tell the results of different runs apart.
                let mut key_prefix = String::new();
                let mut label_prefix = String::new();
                if self.timelines.len() > 1 {
                    key_prefix += &format!("{}: ", timeline.nodes());
                    label_prefix += &format!("{} members, ", timeline.nodes());
                }
                if self.losses != [0.0] {
                    let loss = format!("loss {} %, ", short(loss * 100.0));
                    key_prefix += &loss;
                    label_prefix += &loss;
                }

                let first_figure = stage.figures.len();
                let failed = run::play(stage, &self.environment, timeline, &self.labels, loss);
                failures.extend(
                    failed
                        .iter()
                        .map(|failure| format!("{label_prefix}{failure}")),
                );
                for index in first_figure..stage.figures.len() {
                    let (key, _) = &mut stage.figures[index];
                    key.insert_str(0, &key_prefix);
                    stage.labels[index].insert_str(0, &label_prefix);
                }
            }
        }

        match failures.is_empty() {
            true => Ok(()),
            false => Err(failures.join("; ")),
        }
    }
}

/// Resolves `file` for a cluster of `nodes` members.
fn timeline(
    input: &Input,
    file: &File,
    environment: &Environment,
    nodes: usize,
) -> Result<Timeline, String> {
    let members_of_zone = |name: &str| {
        let zone = environment.spec.zone(name)?;
        let zones = environment.zones(nodes);
        if !zones.contains(&zone) {
            return Err(format!(
                "zone {name:?} is empty at {nodes} members; give more nodes"
            ));
        }
        Ok((0..nodes).filter(|&member| zones[member] == zone).collect())
    };

    // Members that the environment lists keep their names, unless the run has another size.
    let listed_members = &environment.spec.members;
    let all = match listed_members.len() == nodes {
        true => listed_members
            .iter()
            .map(|member| member.name.clone())
            .collect(),
        false => Names::numbered(nodes).all,
    };

    let detection_time = environment.config.pause_tolerance + 10 * environment.config.probe_period;
    let timeline = Timeline::new(
        input,
        file,
        Names {
            all,
            zones: &members_of_zone,
        },
        detection_time,
    )?;

    let rate_max = DELIVERIES_MAX / nodes as f64 / timeline.end.as_secs_f64().max(1.0);
    if let Some(rate) = &file.events_per_second
        && !(0.0..=rate_max).contains(rate.get_ref())
    {
        let problem =
            format!("expected 0 to {rate_max:.1} events per second at this size and length");
        return Err(input.error(rate.span(), problem));
    }
    Ok(timeline)
}

/// Converts a status of the file format to the core's.
fn member_status(status: rumord_scenario::Status) -> Status {
    match status {
        rumord_scenario::Status::Alive => Status::Alive,
        rumord_scenario::Status::Suspect => Status::Suspect,
        rumord_scenario::Status::Dead => Status::Dead,
        rumord_scenario::Status::Left => Status::Left,
    }
}
