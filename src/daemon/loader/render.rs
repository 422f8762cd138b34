//! The commented default file.

use super::file::{sample, services};
use crate::daemon::settings::{Key, Kind, Profile, keys, targets};

const HEAD: &str = "\
# Configuration of the rumord agent.
#
# Every setting is commented out and shows its default for the lan profile, or an example if it
# has no default. Uncomment only what you want to change: a value set here overrides the profile.
#
# Each setting is also a flag (--probe-period, --tag) and an environment variable
# (RUMORD_PROBE_PERIOD, RUMORD_TAG). Flags override variables, and variables override this file.
# Validate your changes with `rumord config check FILE`.
";

const LINE_WIDTH: usize = 100;

/// A configuration file that describes every setting, with all values commented out.
#[must_use]
pub fn default_file() -> String {
    let mut text = HEAD.to_owned();
    let mut heading = "";
    for key in keys::all().filter(|key| key.kind != Kind::OutsideFiles) {
        if key.heading != heading {
            heading = key.heading;
            text += &format!("\n# --- {heading} ---\n");
        }
        text += &entry(key);
    }
    text + services::EXAMPLE + targets::EXAMPLE
}

fn entry(key: &Key) -> String {
    let mut text = comment(&format!("{}.", key.help));
    if let Some(others) = key.other_defaults() {
        text += &comment(&format!("Differs by profile ({others})."));
    }
    if key.default_text(Profile::Lan).is_none() {
        text += "# Example:\n";
    }
    format!("\n{text}# {} = {}\n", key.file_key(), sample(key))
}

/// Wraps `text` into comment lines.
fn comment(text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < LINE_WIDTH => *line += &format!(" {word}"),
            _ => lines.push(format!("# {word}")),
        }
    }
    lines.join("\n") + "\n"
}
