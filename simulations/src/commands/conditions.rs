//! The flags that all experiments share: cluster sizes, loss rates, the network and protocol settings.
//!
//! [`Flags`] is the command line as typed, and [`Conditions`] is the validated result. When `sweep`
//! splits an experiment into shards, the header of each shard's file stores the conditions.

use std::path::PathBuf;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use serde::{Deserialize, Serialize};

use super::CommandError;
use super::arguments::{Span, cluster, clusters, loss, profile};
use crate::environment::memory::Footprint;
use crate::environment::spec::{Fanout, Jitter, Spec, Zone, ZoneLatency, latency};
use crate::environment::{Environment, members, settings};

#[derive(Debug, Default, PartialEq, Args)]
#[command(next_help_heading = "Cluster and network")]
pub struct Flags {
    /// Cluster sizes, such as 10,50,100, or 16..4096 to double from 16
    #[arg(long, value_parser = clusters, value_delimiter = ',')]
    nodes: Vec<Span>,
    /// Packet loss rates from 0 to 0.9, such as 0,0.1 or 10%
    #[arg(long, value_parser = loss, value_delimiter = ',')]
    loss: Vec<f64>,
    /// Protocol defaults and link latency: local, lan or wan [default: lan]
    #[arg(long, value_parser = profile)]
    profile: Option<String>,
    /// The agent's configuration file or directory; may be repeated
    #[arg(long, value_name = "PATH")]
    config: Vec<PathBuf>,
    /// Interval between the probes that each member sends, such as 500ms
    #[arg(long, value_name = "DURATION")]
    probe_period: Option<String>,
    /// Time a member may be unresponsive before it is declared dead, such as 10s
    #[arg(long, value_name = "DURATION")]
    pause_tolerance: Option<String>,
    /// Any protocol setting of the agent, such as relays=5; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Peers in the first push round, 1 to 255 [default: 4 to 8, as the agent chooses]
    #[arg(long, value_parser = fanout, value_name = "PEERS", action = ArgAction::Set)]
    fanout: Vec<Fanout>,
    /// Median one-way latency [default: 250us, or 40ms with the wan profile]
    #[arg(long, value_parser = latency, value_name = "DURATION")]
    latency: Option<Duration>,
    /// Distance from the median latency to its 84th percentile, such as 10ms or 25%
    #[arg(long)]
    jitter: Option<Jitter>,
    /// Zones of equal size (a,b,c) or with member counts (a=10,b=20)
    #[arg(long, value_delimiter = ',')]
    zones: Vec<Zone>,
    /// Give the members of --zones or --from no `zone` tag, so that the protocol ignores the zones
    #[arg(long)]
    untagged: bool,
    /// One-way latency between all zones (40ms) or by pair (a:b=2ms,a:c=40ms)
    #[arg(long, value_delimiter = ',', value_name = "MATRIX")]
    zone_latency: Vec<ZoneLatency>,
    /// Take size, zones, metadata sizes and latencies from `rumord members --format json`
    #[arg(long, value_name = "FILE", conflicts_with = "zones")]
    from: Option<PathBuf>,
    /// The tag that names a member's zone in --from [default: zone]
    #[arg(long, value_name = "KEY", requires = "from")]
    zone_tag: Option<String>,
}

impl Flags {
    pub fn sizes(&self) -> Vec<usize> {
        sizes(&self.nodes)
    }

    pub fn losses(&self) -> Vec<f64> {
        distinct(self.loss.iter().copied())
    }

    pub fn has_only_sizes_and_losses(&self) -> bool {
        let sizes_and_losses_only = Flags {
            nodes: self.nodes.clone(),
            loss: self.loss.clone(),
            ..Flags::default()
        };
        *self == sizes_and_losses_only
    }

    /// Reads the input files and applies the other flags on top.
    pub fn spec(&self) -> Result<Spec, String> {
        let mut spec = match &self.from {
            Some(path) => members::read(path, self.zone_tag.as_deref())?,
            None => Spec::default(),
        };
        // An explicit --latency replaces the latencies that were estimated from the member list.
        if let (Some(source), Some(_)) = (&mut spec.source, self.latency) {
            source.latency_method = "round trips replaced by --latency".to_owned();
            spec.zone_latency.clear();
        }
        spec.overlay(Spec {
            profile: self.profile.clone(),
            latency: self.latency,
            jitter: self.jitter,
            zones: self.zones.clone(),
            zone_latency: self.zone_latency.clone(),
            ..Spec::default()
        });
        match distinct(self.fanout.iter().copied())[..] {
            [] => {}
            [fanout] => spec.fanout = fanout,
            ref several => spec.compared_fanouts = several.to_vec(),
        }

        if self.untagged && spec.zones.is_empty() {
            return Err(
                "--untagged needs --zones or --from; in a scenario file, set `zone_tags`".into(),
            );
        }
        spec.zone_tags = spec.zones.len() > 1 && !self.untagged;

        for pair in &self.set {
            let (key, value) = pair.split_once('=').ok_or_else(|| {
                format!("invalid --set {pair:?}: expected KEY=VALUE, such as relays=5")
            })?;
            settings::set(&mut spec, key, value)?;
        }
        // A file may hold keys that do not affect a simulation, but --set must name one that does.
        if let Some(key) = spec.ignored.first() {
            return Err(format!(
                "{key:?} is not a protocol setting; `rumord config default` lists them"
            ));
        }

        for (key, value) in [
            ("probe_period", &self.probe_period),
            ("pause_tolerance", &self.pause_tolerance),
        ] {
            if let Some(value) = value {
                settings::set(&mut spec, key, value)?;
            }
        }
        settings::read(&self.config, spec)
    }
}

/// Parses one value of `--fanout`.
fn fanout(text: &str) -> Result<Fanout, &'static str> {
    match text {
        "adaptive" => Ok(None),
        _ if text.contains(',') => Err("only converge compares several fanouts; give one"),
        _ => text
            .parse()
            .map(Some)
            .map_err(|_| "expected a number from 1 to 255, or adaptive"),
    }
}

/// Lets a command's `--fanout` take a list.
pub fn several_fanouts(argument: Arg) -> Arg {
    const HELP: &str = "Peers in the first push round, 1 to 255, or a list such as 2,4,adaptive \
        [default: adaptive, which is 4 to 8]";
    match argument.get_id().as_str() {
        "fanout" => argument
            .value_delimiter(',')
            .action(ArgAction::Append)
            .help(HELP),
        _ => argument,
    }
}

/// The distinct sizes that `--nodes` stands for. Tells the user if a range does not reach its end.
pub fn sizes(spans: &[Span]) -> Vec<usize> {
    let sizes = distinct(spans.iter().flat_map(|span| match span.last {
        // Doubling starts at 1, so it would drop a size of 0 before the command can reject it.
        0 => vec![0],
        _ => span.doubles(),
    }));

    for span @ Span { first, last } in spans {
        if let Some(end) = span.doubles().pop()
            && !sizes.contains(&(*last as usize))
        {
            eprintln!(
                "note: {first}..{last} doubles from {first} and ends at {end}; to include {last}, give \
                 {first}..{end},{last}"
            );
        }
    }
    sizes
}

/// The first occurrence of each value.
pub fn distinct<T: PartialEq>(values: impl Iterator<Item = T>) -> Vec<T> {
    let mut unique = Vec::new();
    for value in values {
        if !unique.contains(&value) {
            unique.push(value);
        }
    }
    unique
}

/// Sets a command's default for `--nodes`.
pub fn default_nodes(sizes: &'static str) -> impl Fn(Arg) -> Arg {
    default_for("nodes", sizes)
}

/// Sets a command's default for `--loss`.
pub fn default_loss(rates: &'static str) -> impl Fn(Arg) -> Arg {
    default_for("loss", rates)
}

fn default_for(flag: &'static str, value: &'static str) -> impl Fn(Arg) -> Arg {
    move |argument| match argument.get_id().as_str() == flag {
        true => argument.default_value(value),
        false => argument,
    }
}

/// The validated [`Flags`] of an experiment.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "SavedConditions", into = "SavedConditions")]
pub struct Conditions {
    pub nodes: Vec<usize>,
    pub loss: Vec<f64>,
    pub environment: Environment,
}

impl Conditions {
    /// Every combination of size and loss.
    pub fn grid(&self) -> impl Iterator<Item = (usize, f64)> {
        self.nodes
            .iter()
            .flat_map(|&nodes| self.loss.iter().map(move |&loss| (nodes, loss)))
    }

    /// Rejects sizes below `minimum`.
    pub fn require_nodes(&self, minimum: usize, reason: &str) -> Result<(), CommandError> {
        if self.nodes.iter().any(|&nodes| nodes < minimum) {
            return Err(CommandError::Usage(format!(
                "{reason}; give --nodes {minimum} or more"
            )));
        }
        Ok(())
    }

    /// Rejects the sizes if even a single run would not fit in memory.
    pub fn require_memory(&self, changing_members: usize) -> Result<(), CommandError> {
        self.concurrency(changing_members)?;
        Ok(())
    }

    /// The number of runs of the largest size that fit in memory at once. It is an error if none does.
    pub fn concurrency(&self, changing_members: usize) -> Result<usize, CommandError> {
        let footprint = Footprint {
            nodes: self.nodes.iter().copied().max().unwrap_or(0),
            changing: changing_members,
            metadata_bytes: self.environment.metadata_bytes(),
            has_zone_tags: self.environment.spec.zone_tags,
        };
        footprint.concurrency().map_err(CommandError::Usage)
    }

    /// Flags and values that reproduce these conditions without the configuration files.
    pub fn to_flags(&self) -> Vec<(&'static str, String)> {
        fn comma_separated(items: impl IntoIterator<Item = impl ToString>) -> String {
            let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
            items.join(",")
        }

        let spec = &self.environment.spec;
        let mut flags = vec![
            ("--nodes", comma_separated(&self.nodes)),
            ("--loss", comma_separated(&self.loss)),
            ("--profile", comma_separated(&spec.profile)),
            ("--fanout", comma_separated(spec.fanout)),
            (
                "--latency",
                comma_separated(spec.latency.map(humantime::format_duration)),
            ),
            ("--jitter", comma_separated(spec.jitter)),
        ];

        match &spec.source {
            Some(source) => flags.extend([
                ("--from", source.path.clone()),
                ("--zone-tag", comma_separated(&source.zone_tag)),
            ]),
            None => flags.push(("--zones", comma_separated(&spec.zones))),
        }
        flags.push(("--zone-latency", comma_separated(&spec.zone_latency)));
        flags.extend(
            spec.settings
                .iter()
                .map(|(key, value)| ("--set", format!("{key}={value}"))),
        );

        // An option that is not set has become an empty list.
        flags.retain(|(_, value)| !value.is_empty());
        if spec.zones.len() > 1 && !spec.zone_tags {
            flags.push(("--untagged", String::new()));
        }
        flags
    }
}

impl FromArgMatches for Conditions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let invalid = |problem: String| clap::Error::raw(ErrorKind::ValueValidation, problem);
        let flags = Flags::from_arg_matches(matches)?;
        let spec = flags.spec().map_err(invalid)?;

        // A size that follows from the zones or the member list replaces only the default of --nodes.
        let has_explicit_nodes = matches.value_source("nodes") == Some(ValueSource::CommandLine);
        let nodes = match spec.size() {
            Some(size) if !has_explicit_nodes => vec![cluster(size).map_err(invalid)?],
            _ => flags.sizes(),
        };
        Ok(Conditions {
            nodes,
            loss: flags.losses(),
            environment: Environment::new(spec).map_err(invalid)?,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Conditions {
    fn augment_args(command: Command) -> Command {
        Flags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Flags::augment_args_for_update(command)
    }
}

/// The conditions in a shard's header.
#[derive(Serialize, Deserialize)]
struct SavedConditions {
    nodes: SavedSizes,
    loss: Option<Vec<f64>>,
    #[serde(flatten)]
    spec: Spec,
}

/// Shards of release 0.1.0 may have a single size or a range.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum SavedSizes {
    List(Vec<usize>),
    One(usize),
    Range(Span),
}

impl From<Conditions> for SavedConditions {
    fn from(conditions: Conditions) -> Self {
        SavedConditions {
            nodes: SavedSizes::List(conditions.nodes),
            loss: Some(conditions.loss),
            spec: conditions.environment.spec,
        }
    }
}

impl TryFrom<SavedConditions> for Conditions {
    type Error = String;

    fn try_from(saved: SavedConditions) -> Result<Self, String> {
        Ok(Conditions {
            nodes: match saved.nodes {
                SavedSizes::List(sizes) => sizes,
                SavedSizes::One(size) => vec![size],
                SavedSizes::Range(span) => span.doubles(),
            },
            loss: saved.loss.unwrap_or_else(|| vec![0.0]),
            environment: Environment::new(saved.spec)?,
        })
    }
}
