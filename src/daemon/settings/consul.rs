//! Reads Consul's JSON files of service and check definitions.

use std::path::Path;

use super::error::{Place, SettingsError};
use super::sources::RawSettings;
use crate::daemon::consul_format::{self, Fields, Source};

/// Whether `text` starts like a JSON object, which no TOML document does.
pub(super) fn describes(text: &str) -> bool {
    text.trim_start_matches('\u{feff}')
        .trim_start()
        .starts_with('{')
}

/// Adds the definitions in `text`. Other settings are refused: ignoring one such as `encrypt` would
/// be unsafe.
pub(super) fn read(path: &Path, text: &str, raw: &mut RawSettings) -> Result<(), SettingsError> {
    let invalid = |problem: String| SettingsError::file(path.into(), &problem);
    let place = || Place::Line(path.into(), 1);
    let mut file = Fields::parse(text.as_bytes()).map_err(invalid)?;
    for fields in file.one_and_many("service", "services").map_err(invalid)? {
        let definition = consul_format::service(fields, Source::File).map_err(invalid)?;
        raw.add_service(definition, place())?;
    }
    for fields in file.one_and_many("check", "checks").map_err(invalid)? {
        let (service, check) =
            consul_format::separate_check(fields, Source::File).map_err(invalid)?;
        if raw
            .definitions
            .checks
            .iter()
            .any(|(_, other)| other.spec.id == check.spec.id)
        {
            let id = check.spec.id.unwrap_or_default();
            return Err(invalid(format!(
                "check {id:?} is given twice; remove one or set its id"
            )));
        }
        raw.definitions.checks.push((service, check));
        raw.last_definition = Some(place());
    }
    match file.first_unread() {
        None => Ok(()),
        Some(key) => Err(invalid(format!(
            "unknown key {key:?}; a JSON file can define only services and checks, so write other \
             settings in TOML (`rumord config import` converts Serf's)"
        ))),
    }
}
