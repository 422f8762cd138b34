//! Unparsed values from flags, variables and files, and the rules for merging them.

use std::collections::{BTreeMap, BTreeSet};

use super::error::{Location, SettingsError};
use super::keys::{Key, Kind};
use super::link::Linked;
use super::skipped::Skipped;
use super::values::addresses::{DNS, HTTP};
use super::{AgentConfig, Profile, keys};
use crate::daemon::handlers::Recipient;
use crate::daemon::services::local_registry::Definitions;

/// One value as it was written.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub text: String,
    pub place: Location,
}

impl Value {
    /// The part of a list item that identifies it: the key of `KEY=VALUE`, or all of it.
    pub fn item_key(&self) -> &str {
        super::split_tag(&self.text).0
    }
}

/// Values by setting name. Each has been validated on its own.
#[derive(Clone, Debug, Default)]
pub(crate) struct RawSettings {
    values: BTreeMap<&'static str, Vec<Value>>,
    /// The names in `values` that only flags or variables have set. `is_fragment` ignores them, as it judges the files.
    added_by_overrides: BTreeSet<&'static str>,
    /// The `[[handler]]` and `[[webhook]]` tables.
    pub(crate) recipients: Vec<Recipient>,
    /// Service and check definitions, which only files can contain.
    pub(crate) definitions: Definitions,
    /// The place of the last definition, at which errors about all definitions together are reported.
    pub(crate) last_definition: Option<Location>,
    /// The other contents of Consul's files in `consul_config`.
    pub(crate) linked: Linked,
    pub(crate) warnings: Vec<String>,
    pub(crate) skipped: Skipped,
}

impl RawSettings {
    /// Adds a value of `key`.
    ///
    /// # Errors
    /// The key does not accept it.
    pub fn add(&mut self, key: &'static Key, value: Value) -> Result<(), SettingsError> {
        key.check(&value.text)
            .map_err(|reason| key.error(&value.place, &reason))?;
        self.values.entry(key.name).or_default().push(value);
        Ok(())
    }

    /// Adds one file's values for `key`. A scalar replaces that of an earlier file. List items
    /// are appended, and replace earlier items with the same key.
    pub fn merge(&mut self, key: &'static Key, values: Vec<Value>) -> Result<(), SettingsError> {
        let is_list = matches!(key.kind, Kind::List(_));
        let replaced: BTreeSet<_> = values.iter().map(Value::item_key).collect();
        let earlier = self.values.entry(key.name).or_default();
        // The key of a handler's `FILTER=COMMAND` is its filter. Several handlers may share one, so none replaces
        // another.
        if key.name != "event_handler" {
            earlier.retain(|value| is_list && !replaced.contains(value.item_key()));
        }
        values
            .into_iter()
            .try_for_each(|value| self.add(key, value))
    }

    /// Replaces every setting that `overrides` has, including whole lists.
    pub fn overridden_by(mut self, overrides: RawSettings) -> RawSettings {
        for (name, values) in overrides.values {
            if self.values.insert(name, values).is_none() {
                self.added_by_overrides.insert(name);
            }
        }
        self
    }

    /// Whether the files define services, checks, tags or handlers, and say nothing about the agent itself. Such files
    /// are meant to extend another one.
    pub fn is_fragment(&self) -> bool {
        const DEFINING: [&str; 5] = [
            "tag",
            "service",
            "event_handler",
            "consul_config",
            "consul_imported",
        ];
        let has_tables = self.last_definition.is_some() || !self.recipients.is_empty();
        let names = self.values.keys();
        let mut in_files = names
            .filter(|name| !self.added_by_overrides.contains(*name))
            .peekable();
        let has_content = has_tables || in_files.peek().is_some();
        has_content && in_files.all(|name| DEFINING.contains(name))
    }

    /// All values of the key named `name`.
    pub fn all(&self, name: &str) -> &[Value] {
        self.values.get(name).map_or(&[], Vec::as_slice)
    }

    /// The last value of the key named `name`.
    pub fn last(&self, name: &str) -> Option<&Value> {
        self.values.get(name)?.last()
    }

    /// Applies the values to the defaults in table order, which puts the profile before the
    /// settings that it presets.
    ///
    /// # Errors
    /// A value that clashes with an earlier one of the same key.
    pub fn apply(&self) -> Result<AgentConfig, SettingsError> {
        self.apply_except(None)
    }

    /// Like [`Self::apply`], leaving out the key named `skipped`.
    pub fn apply_except(&self, skipped: Option<&str>) -> Result<AgentConfig, SettingsError> {
        let mut settings = AgentConfig::preset(Profile::Lan);
        settings.recipients.clone_from(&self.recipients);
        for key in keys::all().filter(|key| Some(key.name) != skipped) {
            for Value { text, place } in self.all(key.name) {
                (key.set)(&mut settings, text).map_err(|reason| key.error(place, &reason))?;
            }
        }
        settings.definitions.clone_from(&self.definitions);
        settings.link.found.clone_from(&self.linked);
        Ok(settings)
    }

    /// Resolves the interface names, host names and networks in `http` and `dns`.
    pub fn resolve_listeners(&self, settings: &mut AgentConfig) -> Result<(), SettingsError> {
        for (listener, addresses) in [(HTTP, &mut settings.http), (DNS, &mut settings.dns)] {
            if let Some(value) = self.last(listener.key) {
                *addresses = listener
                    .resolve(&value.text)
                    .map_err(|problem| SettingsError::unresolved(&value.place, &problem))?;
            }
        }
        Ok(())
    }

    /// Resolves those addresses in `http` that exist now, and ignores the others. A client command needs only one, and
    /// an interface may have gone away since the agent started.
    pub fn resolve_present_http(&self, settings: &mut AgentConfig) {
        let text = self.last(HTTP.key).map(|value| value.text.as_str());
        if let Some(Ok(addresses)) = text.map(|text| HTTP.resolve_where(text, |_| true)) {
            settings.http = addresses;
        }
    }
}
