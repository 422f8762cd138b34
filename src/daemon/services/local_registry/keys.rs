//! The keys of registry changes. Changes that share a key take effect in their order of arrival.

use std::collections::BTreeSet;

use super::definition::{Definition, Definitions, standalone_id};
use super::state::SERVICE_MAINTENANCE;
use crate::daemon::services::checks::Check;

pub(super) type Keys = BTreeSet<Key>;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    /// A lower-case ID.
    Instance(String),
    Check(String),
    Tags,
}

impl Key {
    pub(super) fn instance(id: &str) -> Self {
        Key::Instance(id.to_ascii_lowercase())
    }

    /// The maintenance of an instance appears as a check, but belongs to the instance.
    pub(super) fn check(id: &str) -> Self {
        let instance = id.strip_prefix(SERVICE_MAINTENANCE);
        instance.map_or_else(|| Key::Check(id.to_owned()), Key::instance)
    }
}

/// The keys of an instance and its checks.
pub(super) fn of_instance(definition: &Definition) -> Keys {
    let checks = definition
        .identified_checks()
        .map(|(id, _)| Key::check(&id));
    checks
        .chain([Key::instance(&definition.instance.id)])
        .collect()
}

/// The keys of a separate check and its instance.
pub(super) fn of_check(service: Option<&str>, check: &Check) -> Keys {
    let instance = service.map(Key::instance).into_iter();
    instance
        .chain([Key::check(&standalone_id(check))])
        .collect()
}

/// The keys of all instances and checks in the settings.
pub(super) fn of_settings(definitions: &Definitions) -> Keys {
    let checks = definitions.checks.iter();
    let checks = checks.flat_map(|(service, check)| of_check(service.as_deref(), check));
    let instances = definitions.services.iter().flat_map(of_instance);
    instances.chain(checks).collect()
}
