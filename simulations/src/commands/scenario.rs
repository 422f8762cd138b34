//! The `scenario` command.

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
use crate::scenarios::labels::reword;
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
    File(Box<Script>),
    Coded(Scenario),
    ColdStart(ColdStart),
}

/// Runs one scenario, or all.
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
    let (mut records, mut failed) = (Vec::new(), Vec::new());
    let built_in = name == "all" || SCENARIOS.iter().any(|it| it.name == name);
    let progress = Progress::of("scenario", selected.len() as u64);
    for (name, scenario) in selected {
        let mut stage = Stage::new(arguments.seed);
        let (about, environment, result) = match &scenario {
            Selected::File(script) => (
                &*script.about,
                script.environment.clone(),
                script.play(&mut stage),
            ),
            Selected::Coded(scenario) => (
                scenario.story,
                Environment::default(),
                (scenario.play)(&mut stage),
            ),
            Selected::ColdStart(scenario) => (
                "all members start within 1 s, with different join lists",
                Environment::default(),
                scenario.play(&mut stage),
            ),
        };
        let violation = stage.world.violations().first().map(ToString::to_string);
        let failure = violation.or(result.err());
        progress.advance(1);
        progress.aside(|| {
            writeln!(out, "{name}: {about}")?;
            print_figures(&stage, built_in, out)?;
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
        failed.extend(failure.map(|reason| format!("{name}: {reason}")));
    }
    files::export(directory, "scenario", &records)?;
    match failed.is_empty() {
        true => Ok(()),
        false => Err(CommandError::Broken(failed.join("; "))),
    }
}

fn print_figures(stage: &Stage, built_in: bool, out: &mut impl Write) -> Result<(), CommandError> {
    let label = |label: &String| match built_in {
        true => reword(label),
        false => label.clone(),
    };
    let labels: Vec<String> = stage.labels.iter().map(label).collect();
    let width = labels.iter().map(|it| it.chars().count()).max();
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
        .filter(|it| name == "all" || name == it.name)
    {
        let name = scenario.name;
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
