//! The table of all settings.

mod agent;
mod encryption;
mod security;
mod tuning;

use super::error::{Location, SettingsError};
use super::{AgentConfig, Profile};

/// The definition of one setting.
#[derive(Debug)]
pub struct Key {
    /// The name in `snake_case`, from which the flag and the variable are derived.
    pub name: &'static str,
    /// The placeholder for the value in help text.
    pub value_name: &'static str,
    /// The section that lists the setting.
    pub heading: &'static str,
    /// The description, without a final full stop.
    pub help: &'static str,
    /// The type of the value.
    pub kind: Kind,
    /// An example, shown if there is no default.
    pub example: &'static str,
    /// Formats the setting's value in a configuration. Called on a profile's preset, it gives the default. It returns
    /// `None` if the setting has no default.
    pub(crate) default: fn(&AgentConfig) -> Option<String>,
    /// Parses and stores a value, or appends it to a list. The error quotes the value and says what
    /// was expected.
    pub(crate) set: fn(&mut AgentConfig, &str) -> Result<(), String>,
}

/// The type of a setting's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A string.
    Text,
    /// A configuration path, accepted only as a flag or variable: files cannot include other files.
    OutsideFiles,
    /// A number or a size in bytes.
    Number,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// A list: a repeated flag, a comma-separated variable, or an array with this name in a file.
    List(&'static str),
}

impl Key {
    /// The flag, such as `--probe-period`.
    #[must_use]
    pub fn flag(&self) -> String {
        format!("--{}", self.long())
    }

    /// The flag without its dashes.
    pub(crate) fn long(&self) -> String {
        self.name.replace('_', "-")
    }

    /// The environment variable, such as `RUMORD_PROBE_PERIOD`.
    #[must_use]
    pub fn variable(&self) -> String {
        format!("RUMORD_{}", self.name.to_ascii_uppercase())
    }

    /// The key in a file, such as `probe_period`. Lists may use a plural, such as `tags`.
    #[must_use]
    pub fn file_key(&self) -> &'static str {
        match self.kind {
            Kind::List(plural) => plural,
            _ => self.name,
        }
    }

    /// The default under `profile`, as text.
    #[must_use]
    pub fn default_text(&self, profile: Profile) -> Option<String> {
        (self.default)(&AgentConfig::preset(profile))
    }

    /// The profiles whose default differs from that of `lan`, such as `local: 2s, wan: 10s`. The setting `profile`
    /// itself has none, since it would only repeat their names.
    pub(crate) fn other_defaults(&self) -> Option<String> {
        let usual = self.default_text(Profile::Lan)?;
        let differing = [Profile::Local, Profile::Wan]
            .into_iter()
            .filter_map(|profile| {
                let default = self.default_text(profile).filter(|text| *text != usual)?;
                Some(format!("{}: {default}", profile.as_str()))
            });
        let text = differing.collect::<Vec<_>>().join(", ");
        (!text.is_empty() && self.name != "profile").then_some(text)
    }

    /// Whether the values are `KEY=VALUE` pairs, which a file may write as a table.
    pub(crate) fn takes_pairs(&self) -> bool {
        self.value_name.contains('=')
    }

    /// Whether the setting is a single value that lists several addresses. It may be written as an array or a repeated
    /// flag, like a [`Kind::List`], but a later file replaces it instead of adding to it.
    pub(crate) fn takes_addresses(&self) -> bool {
        matches!(self.name, "http" | "dns")
    }

    /// The error for an invalid value at `place`.
    pub(crate) fn error(&self, place: &Location, reason: &str) -> SettingsError {
        let problem = match place {
            // The flag or variable already identifies the setting.
            Location::Flag(_) | Location::Variable(_) => reason.into(),
            Location::Line(..) => format!("{}: {reason}", self.file_key()),
        };
        SettingsError::at(place, problem)
    }

    /// Validates `text` without regard to other settings.
    pub(crate) fn check(&self, text: &str) -> Result<(), String> {
        (self.set)(&mut AgentConfig::preset(Profile::Lan), text)
    }
}

/// All settings in display order. The profile precedes the settings that it presets.
pub fn all() -> impl Iterator<Item = &'static Key> {
    agent::KEYS
        .iter()
        .chain(security::KEYS)
        .chain(encryption::KEYS)
        .chain(tuning::KEYS)
        .chain(tuning::PARAMETERS)
}
