//! The settings that `tune` compares.

use std::time::Duration;

use humantime::format_duration;
use rumord::protocol::Config;
use serde_json::json;

use crate::environment::Environment;

/// The settings in which candidates differ, besides the profile.
const TUNED: [&str; 4] = [
    "probe_period",
    "pause_tolerance",
    "ack_timeout",
    "relay_timeout",
];

/// The alternatives to the given settings, in order of preference: a profile, a multiple of the
/// given pause tolerance, and further settings.
type Alternative = (&'static str, u32, &'static [(&'static str, &'static str)]);
const ALTERNATIVES: [Alternative; 7] = [
    ("lan", 1, &[]),
    ("lan", 1, &[("probe_period", "500ms")]),
    ("lan", 1, &[("probe_period", "2s")]),
    ("wan", 1, &[]),
    (
        "lan",
        1,
        &[("ack_timeout", "200ms"), ("relay_timeout", "300ms")],
    ),
    ("wan", 2, &[]),
    (
        "wan",
        2,
        &[
            ("probe_period", "2s"),
            ("ack_timeout", "500ms"),
            ("relay_timeout", "750ms"),
        ],
    ),
];

/// The given environment, followed by the valid and distinct alternatives on the same network.
pub fn candidates(given: &Environment) -> Vec<Environment> {
    let mut candidates = vec![given.clone()];
    for (profile, factor, overrides) in ALTERNATIVES {
        let tolerance: Duration = given.config.pause_tolerance * factor;
        // The agent warns that this combination undoes the profile.
        if profile == "wan" && tolerance == Config::lan().pause_tolerance {
            continue;
        }
        let mut settings = given.spec.settings.clone();
        settings.retain(|key, _| !TUNED.contains(&key.as_str()));
        settings.insert(
            "pause_tolerance".to_owned(),
            format_duration(tolerance).to_string(),
        );
        settings.extend(overrides.iter().map(|&(key, it)| (key.into(), it.into())));
        if let Ok(candidate) = given.with_protocol(profile, settings)
            && candidates.iter().all(|it| it.config != candidate.config)
        {
            candidates.push(candidate);
        }
    }
    candidates
}

/// The candidate as lines of the agent's file. They include defaults, to override earlier files.
pub fn to_toml(candidate: &Environment) -> String {
    let values = json!(candidate.config);
    let mut text = format!("profile = \"{}\"\n", candidate.spec.profile());
    for key in TUNED {
        text += &format!("{key} = {}\n", values[key]);
    }
    text
}
