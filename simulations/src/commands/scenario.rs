//! The `scenario` command: runs built-in scenarios or a scenario file, and prints what they measured.
//!
//! A scenario plays on a [`Stage`], which holds the simulated world and collects the *figures*: the
//! labelled values that the scenario measures.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use rumord_scenario::Input;
use serde_json::json;

use super::conditions::Flags;
use super::measurement::Output;
use super::progress::Progress;
use super::{CommandError, files};
use crate::environment::Environment;
use crate::scenarios::cold_start::{self, ColdStart};
use crate::scenarios::file::{Overrides, Script};
use crate::scenarios::{SCENARIOS, Scenario, Stage, source};

/// Longer labels do not widen their column.
const LABEL_WIDTH_MAX: usize = 72;

#[derive(Debug, Args)]
pub struct ScenarioArguments {
    /// A TOML file, a built-in scenario, or `all`; omit it to list the built-in scenarios
    name: Option<String>,
    /// Random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Directory for scenario.jsonl and scenario.csv
    #[arg(long)]
    out: Option<PathBuf>,
    #[command(flatten)]
    flags: Flags,
}

/// A scenario that is ready to run.
enum Selected {
    /// A TOML file, which may be built in.
    File(Box<Script>),
    /// A built-in scenario that is written in Rust. Its cluster and network are fixed.
    Coded(Scenario),
    /// The `cold-start` scenario with the user's sizes and loss rates.
    ColdStart(ColdStart),
}

impl Selected {
    fn description(&self) -> &str {
        match self {
            Selected::File(script) => &script.about,
            Selected::Coded(scenario) => scenario.story,
            Selected::ColdStart(_) => "all members start within 1 s, with different join lists",
        }
    }

    fn environment(&self) -> Environment {
        match self {
            Selected::File(script) => script.environment.clone(),
            Selected::Coded(_) | Selected::ColdStart(_) => Environment::default(),
        }
    }

    fn play(&self, stage: &mut Stage) -> Result<(), String> {
        match self {
            Selected::File(script) => script.play(stage),
            Selected::Coded(scenario) => (scenario.play)(stage),
            Selected::ColdStart(scenario) => scenario.play(stage),
        }
    }
}

/// Runs one scenario or all of them. Without a name, it lists the built-in ones.
pub fn scenario(arguments: &ScenarioArguments, out: &mut impl Write) -> Result<(), CommandError> {
    let Some(name) = &arguments.name else {
        for Scenario { name, story, .. } in &SCENARIOS {
            writeln!(out, "{name:<18} {story}")?;
        }
        return Ok(());
    };

    let selected = select(name, &arguments.flags).map_err(CommandError::Usage)?;
    let directory = arguments.out.as_deref();
    files::prepare(directory)?;

    let mut records = Vec::new();
    let mut failures = Vec::new();
    let progress = Progress::of("scenario", selected.len() as u64);
    for (name, scenario) in selected {
        let mut stage = Stage::new(arguments.seed);
        let environment = scenario.environment();
        let result = scenario.play(&mut stage);
        // A violated invariant takes precedence over the scenario's own error.
        let violation = stage.world.violations().first().map(ToString::to_string);
        let failure = violation.or(result.err());
        progress.advance(1);

        progress.suspend(|| {
            writeln!(out, "{name}: {}", scenario.description())?;
            print_figures(&stage, out)?;
            match &failure {
                None => writeln!(out, "  all checks passed")?,
                Some(reason) => writeln!(out, "  FAILED {reason}")?,
            }
            Output {
                text: out,
                directory,
            }
            .state_assumptions(&environment)
        })?;

        let figures: serde_json::Value = stage.figures.into_iter().collect();
        records.push(json!({
            "scenario": name,
            "seed": arguments.seed,
            "figures": figures,
            "failure": failure,
        }));
        failures.extend(failure.map(|reason| format!("{name}: {reason}")));
    }

    files::export(directory, "scenario", &records)?;
    match failures.is_empty() {
        true => Ok(()),
        false => Err(CommandError::Broken(failures.join("; "))),
    }
}

fn print_figures(stage: &Stage, out: &mut impl Write) -> Result<(), CommandError> {
    let labels = &stage.labels;
    let width = labels.iter().map(|label| label.chars().count()).max();
    let width = width.unwrap_or(0).min(LABEL_WIDTH_MAX);
    for (label, (_, figure)) in labels.iter().zip(&stage.figures) {
        writeln!(out, "  {label:<width$}  {figure}")?;
    }
    Ok(())
}

/// Finds and validates the scenarios that `name` stands for. Built-in names take precedence.
fn select<'a>(name: &'a str, flags: &Flags) -> Result<Vec<(&'a str, Selected)>, String> {
    let overrides = Overrides {
        nodes: flags.sizes(),
        loss: flags.losses(),
        spec: flags.spec()?,
    };
    let parse = |input| {
        Script::parse(&input, overrides.clone())
            .map(Box::new)
            .map(Selected::File)
    };

    let mut selected = Vec::new();
    for scenario in SCENARIOS
        .into_iter()
        .filter(|scenario| name == "all" || name == scenario.name)
    {
        let name = scenario.name;
        // Flags can override a scenario that has a TOML source. Of those written in Rust, only
        // `cold-start` accepts any.
        selected.push(match source(name) {
            Some(input) => (name, parse(input)?),
            None if *flags == Flags::default() => (name, Selected::Coded(scenario)),
            None if name == cold_start::SCENARIO.name => (name, select_cold_start(flags)?),
            None => {
                return Err(format!(
                    "{name} has a fixed cluster and network; give only --seed and --out"
                ));
            }
        });
    }

    // No built-in scenario has this name, so it must be a path.
    if selected.is_empty() {
        let path = Path::new(name);
        if !path.exists() && path.extension().is_none() {
            return Err(format!(
                "there is no scenario {name:?}; `rumord-sim scenario` lists them"
            ));
        }
        let stem = path
            .file_stem()
            .and_then(|stem| stem.to_str())
            .unwrap_or(name);
        selected.push((stem, parse(Input::read(path)?)?));
    }
    Ok(selected)
}

fn select_cold_start(flags: &Flags) -> Result<Selected, String> {
    if !flags.has_only_sizes_and_losses() {
        let text = "cold-start has a fixed network; give only --nodes, --loss, --seed and --out";
        return Err(text.to_owned());
    }
    ColdStart::new(flags.sizes(), flags.losses()).map(Selected::ColdStart)
}
