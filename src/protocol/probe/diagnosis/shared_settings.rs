//! The settings that should be equal on all members. A diagnosis collects them over TCP, where the
//! larger ack cannot be used for amplification.

use std::time::Duration;

use crate::protocol::config::Config;
use crate::time::{nanos, write_duration};
use crate::wire::{Ack, Extension, SettingValues};

/// Reads a setting of one type.
#[derive(Clone, Copy)]
enum Field {
    Duration(fn(&Config) -> Duration),
    Decimal(fn(&Config) -> f64),
    Count(fn(&Config) -> u64),
}

/// The position of a setting is its number on the wire, so new ones go at the end.
const SETTINGS: [(&str, Field); 8] = [
    (
        "probe_period",
        Field::Duration(|config| config.probe_period),
    ),
    (
        "pause_tolerance",
        Field::Duration(|config| config.pause_tolerance),
    ),
    (
        "pause_tolerance_factor_max",
        Field::Count(|config| config.pause_tolerance_factor_max.into()),
    ),
    ("phi_suspect", Field::Decimal(|config| config.phi_suspect)),
    ("phi_late", Field::Decimal(|config| config.phi_late)),
    ("phi_dead", Field::Decimal(|config| config.phi_dead)),
    (
        "event_retention",
        Field::Duration(|config| config.event_retention),
    ),
    (
        "dead_retention",
        Field::Duration(|config| config.dead_retention),
    ),
];

impl Field {
    fn encode(self, config: &Config) -> u64 {
        match self {
            Field::Duration(read) => nanos(read(config)),
            Field::Decimal(read) => read(config).to_bits(),
            Field::Count(read) => read(config),
        }
    }

    fn format(self, value: u64) -> String {
        match self {
            Field::Duration(_) => write_duration(&Duration::from_nanos(value)),
            Field::Decimal(_) => format!("{:?}", f64::from_bits(value)),
            Field::Count(_) => value.to_string(),
        }
    }
}

/// One member's values of the settings that should be equal throughout a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SharedSettings(SettingValues);

impl SharedSettings {
    /// The name of each setting, and its value as a configuration file would give it. Settings that
    /// only a later release knows are left out.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.0.iter().filter_map(|&(number, value)| {
            let (name, field) = SETTINGS.get(usize::from(number))?;
            Some((*name, field.format(value)))
        })
    }

    pub(crate) fn of(config: &Config) -> Self {
        let values = SETTINGS.iter().map(|(_, field)| field.encode(config));
        let numbered = values.zip(0..).map(|(value, number)| (number, value));
        SharedSettings(Vec::from_iter(numbered).into())
    }

    pub(super) fn in_ack(ack: &Ack) -> Option<Self> {
        let mut extensions = ack.gossip.extensions.iter();
        extensions
            .find_map(Extension::as_settings)
            .map(SharedSettings)
    }

    pub(super) fn extension(&self) -> Extension {
        Extension::settings(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_stable_and_unknown_ones_are_skipped() {
        let values = [
            1_000_000_000,
            1_500_000_000,
            8,
            4.0f64.to_bits(),
            0,
            0,
            0,
            0,
            7,
        ];
        let values: Vec<(u8, u64)> = (0..).zip(values).collect();
        let settings = SharedSettings(values.into());
        let shown = settings
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        assert_eq!(
            shown.collect::<Vec<_>>().join(" "),
            "probe_period=1s pause_tolerance=1500ms pause_tolerance_factor_max=8 phi_suspect=4.0 \
             phi_late=0.0 phi_dead=0.0 event_retention=0s dead_retention=0s"
        );
    }
}
