//! The settings that `tune` compares.

use std::time::Duration;

use humantime::format_duration;
use serde_json::json;

use crate::environment::{Environment, PHI_MAX};

/// The settings in which candidates differ. The profile is not among them, because it also governs
/// locks, events and gossip, which `tune` does not measure.
pub const TUNED: [&str; 4] = [
    "probe_period",
    "pause_tolerance",
    "ack_timeout",
    "relay_timeout",
];

/// The ack and relay timeouts of the `wan` profile.
const WAN_TIMEOUTS: &[(&str, &str)] = &[("ack_timeout", "200ms"), ("relay_timeout", "300ms")];

/// Settings to try instead of the given ones.
struct Alternative {
    /// The multiple of the given pause tolerance.
    tolerance_factor: u32,
    /// The keys and values that replace the profile's defaults.
    overrides: &'static [(&'static str, &'static str)],
}

/// The alternatives, in order of preference.
const ALTERNATIVES: [Alternative; 6] = [
    // The profile's defaults, with the given pause tolerance.
    Alternative {
        tolerance_factor: 1,
        overrides: &[],
    },
    Alternative {
        tolerance_factor: 1,
        overrides: &[("probe_period", "500ms")],
    },
    Alternative {
        tolerance_factor: 1,
        overrides: &[("probe_period", "2s")],
    },
    Alternative {
        tolerance_factor: 1,
        overrides: WAN_TIMEOUTS,
    },
    Alternative {
        tolerance_factor: 2,
        overrides: WAN_TIMEOUTS,
    },
    Alternative {
        tolerance_factor: 2,
        overrides: &[
            ("probe_period", "2s"),
            ("ack_timeout", "500ms"),
            ("relay_timeout", "750ms"),
        ],
    },
];

/// The given environment, followed by the valid and distinct alternatives on the same network.
/// With stalls, the last one doubles the suspect threshold.
pub fn candidates(given: &Environment, has_stalls: bool) -> Vec<Environment> {
    let mut candidates = vec![given.clone()];
    for Alternative {
        tolerance_factor,
        overrides,
    } in ALTERNATIVES
    {
        let tolerance: Duration = given.config.pause_tolerance * tolerance_factor;
        let mut settings = given.spec.settings.clone();
        settings.retain(|key, _| !TUNED.contains(&key.as_str()));
        settings.insert(
            "pause_tolerance".to_owned(),
            format_duration(tolerance).to_string(),
        );
        settings.extend(
            overrides
                .iter()
                .map(|&(key, value)| (key.into(), value.into())),
        );

        if let Ok(candidate) = given.with_settings(settings)
            && candidates
                .iter()
                .all(|earlier| earlier.config != candidate.config)
        {
            candidates.push(candidate);
        }
    }

    let phi = given.config.phi_suspect;
    if has_stalls && phi < PHI_MAX {
        candidates.push(given.with_phi_suspect(PHI_MAX.min(2.0 * phi)));
    }
    candidates
}

/// The candidate as lines of the agent's file. They include defaults, to override earlier files.
pub fn to_toml(candidate: &Environment, given: &Environment) -> String {
    let mut keys = TUNED.to_vec();
    if candidate.config.phi_suspect != given.config.phi_suspect {
        keys.extend(["phi_suspect", "phi_dead"]);
    }

    let values = json!(candidate.config);
    let mut text = format!("profile = \"{}\"\n", candidate.spec.profile());
    for key in keys {
        text += &format!("{key} = {}\n", values[key]);
    }
    text
}

#[cfg(test)]
mod tests {
    use rumord::protocol::Config;

    use super::*;

    #[test]
    fn a_doubled_threshold_is_printed_as_valid_settings() {
        for (phi, doubled) in [(4.0, 8.0), (8.0, 16.0), (30.0, PHI_MAX)] {
            let given = Environment::default().with_phi_suspect(phi);
            let last = candidates(&given, true).pop().unwrap();
            let config: Config = toml::from_str(&to_toml(&last, &given)).unwrap();
            assert_eq!(config.phi_suspect, doubled);
            assert_eq!(config, last.config);
        }
    }
}
