//! Protocol settings from the agent's configuration files and flags.
//!
//! Keys, units and ranges all come from the serde support of [`Config`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use rumord::protocol::Config;
use rumord_scenario::Input;
use serde_json::json;
use toml::{Spanned, Value};

use super::spec::Spec;

/// Similarity to a protocol setting from which an unknown key counts as a misspelling.
const MISSPELT_FROM: f64 = 0.8;

/// The only simulated setting that is not part of [`Config`].
pub const EXIT_DETECTION: &str = "exit_detection";

/// Applies `settings` to a profile and validates the result.
pub fn resolve(profile: &str, settings: &BTreeMap<String, String>) -> Result<Config, String> {
    let mut table = settings.clone();
    table.remove(EXIT_DETECTION);
    table.insert("profile".to_owned(), profile.to_owned());
    serde_json::from_value(json!(table)).map_err(|error| error.to_string())
}

/// Records one of the agent's settings. Keys outside the protocol are noted as ignored.
pub fn set(spec: &mut Spec, key: &str, value: &str) -> Result<(), String> {
    let key = key.trim().replace('-', "_");
    let defaults = json!(Config::lan());

    if key == "profile" {
        resolve(value, &BTreeMap::new())?;
        spec.profile = Some(value.trim().to_ascii_lowercase());
    } else if key == EXIT_DETECTION {
        let word = match &*value.trim().to_ascii_lowercase() {
            "on" | "true" | "yes" | "enabled" => "on",
            "off" | "false" | "no" | "none" | "disabled" => "off",
            _ => return Err(format!("invalid {key} {value:?}: expected on or off")),
        };
        spec.settings.insert(key, word.to_owned());
    } else if defaults.get(&key).is_some() {
        spec.settings.insert(key, value.trim().to_owned());
    } else {
        // The agent has many keys that a simulation does not need, so an unknown key is an error only
        // if it resembles a simulated one.
        let known = defaults
            .as_object()
            .into_iter()
            .flat_map(|table| table.keys());
        let mut known = known.map(String::as_str).chain(["profile", EXIT_DETECTION]);
        let lowercase = key.to_ascii_lowercase();
        let similar =
            |name: &&str| strsim::normalized_damerau_levenshtein(name, &lowercase) >= MISSPELT_FROM;
        if let Some(name) = known.find(similar) {
            return Err(format!("unknown key {key:?}; did you mean {name}?"));
        }
        spec.ignored.insert(key);
    }
    Ok(())
}

/// Reads the agent's files in order and applies `overrides`. A directory stands for its `*.toml`
/// files.
pub fn read(paths: &[PathBuf], overrides: Spec) -> Result<Spec, String> {
    let mut spec = Spec::default();
    // The position of each key in its file, as the prefix of an error message.
    let mut locations = BTreeMap::new();
    for path in paths {
        for file in expand(path)? {
            let input = Input::read(&file)?;
            for (key, value) in input.toml::<BTreeMap<Spanned<String>, Value>>()? {
                let text = value
                    .as_str()
                    .map_or_else(|| value.to_string(), str::to_owned);
                set(&mut spec, key.get_ref(), &text)
                    .map_err(|problem| input.error(key.span(), problem))?;
                locations.insert(key.get_ref().clone(), input.error(key.span(), ""));
            }
        }
    }

    // A file is not to blame for a key that is ignored or overridden.
    locations
        .retain(|key, _| spec.settings.contains_key(key) && !overrides.settings.contains_key(key));
    spec.overlay(overrides);

    // Ranges depend on other settings, so values can only be validated now. A problem is reported here
    // if it names a key from a file, whose position is known. `Environment::new` reports the others.
    if let Err(problem) = resolve(spec.profile(), &spec.settings)
        && let Some(location) = problem.split(' ').find_map(|word| locations.get(word))
    {
        return Err(format!("{location}{problem}"));
    }
    Ok(spec)
}

/// The file at `path`, or the visible `*.toml` files of that directory in order of their names.
fn expand(path: &Path) -> Result<Vec<PathBuf>, String> {
    if !path.is_dir() {
        return Ok(vec![path.into()]);
    }
    let unreadable = |error| {
        format!(
            "{}: cannot be read ({error}); check its permissions",
            path.display()
        )
    };

    let mut files = Vec::new();
    for entry in path.read_dir().map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        let name = entry.file_name().to_string_lossy().to_ascii_lowercase();
        if name.ends_with(".toml") && !name.starts_with('.') && !entry.path().is_dir() {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}
