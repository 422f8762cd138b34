//! The settings that `tune` compares.

use std::time::Duration;

use humantime::format_duration;
use serde_json::json;

use crate::environment::Environment;

/// The settings in which candidates differ. The profile is not among them, because it also governs
/// locks, events and gossip, which `tune` does not measure.
pub const TUNED: [&str; 4] = [
    "probe_period",
    "pause_tolerance",
    "ack_timeout",
    "relay_timeout",
];

/// The ack and relay timeouts of the `wan` profile.
const PATIENT: &[(&str, &str)] = &[("ack_timeout", "200ms"), ("relay_timeout", "300ms")];

/// The alternatives to the given settings, in order of preference: a multiple of the given pause
/// tolerance, and overrides of the profile's defaults.
type Alternative = (u32, &'static [(&'static str, &'static str)]);
const ALTERNATIVES: [Alternative; 6] = [
    (1, &[]),
    (1, &[("probe_period", "500ms")]),
    (1, &[("probe_period", "2s")]),
    (1, PATIENT),
    (2, PATIENT),
    (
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
    for (factor, overrides) in ALTERNATIVES {
        let tolerance: Duration = given.config.pause_tolerance * factor;
        let mut settings = given.spec.settings.clone();
        settings.retain(|key, _| !TUNED.contains(&key.as_str()));
        settings.insert(
            "pause_tolerance".to_owned(),
            format_duration(tolerance).to_string(),
        );
        settings.extend(overrides.iter().map(|&(key, it)| (key.into(), it.into())));
        if let Ok(candidate) = given.with_settings(settings)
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
