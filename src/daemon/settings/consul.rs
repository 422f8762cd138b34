//! Reads Consul's JSON and HCL files of service and check definitions.

use std::path::Path;

use super::error::{Location, SettingsError};
use super::sources::RawSettings;
use super::syntax;
use crate::daemon::consul_format::{self, Fields, Source};

/// Whether the file is one of Consul's.
pub(super) fn describes(path: &Path, text: &str) -> bool {
    is_json(text) || has_hcl_name(path)
}

/// Whether `text` starts like a JSON object, which no TOML or HCL document does.
fn is_json(text: &str) -> bool {
    text.trim_start_matches('\u{feff}')
        .trim_start()
        .starts_with('{')
}

pub(super) fn has_hcl_name(path: &Path) -> bool {
    syntax::has_extension(path, "hcl")
}

pub(super) fn parse_json(path: &Path, text: &str) -> Result<Fields, SettingsError> {
    Fields::parse(text.as_bytes()).map_err(|error| {
        syntax::json_comment(path, text).unwrap_or_else(|| SettingsError::file(path.into(), &error))
    })
}

/// Adds the definitions in `text`. Other settings are never dropped silently, because one such as
/// `encrypt` matters. They are an error in JSON and a warning in HCL, because Consul's packages put
/// a `consul.hcl` beside the definitions.
pub(super) fn read(path: &Path, text: &str, raw: &mut RawSettings) -> Result<(), SettingsError> {
    let mut file = if is_json(text) {
        parse_json(path, text)?
    } else {
        Fields::parse_hcl(text).map_err(|error| {
            SettingsError::at(&Location::Line(path.into(), error.line), error.problem)
        })?
    };
    add_definitions(path, &mut file, raw)?;
    match file.unread().collect::<Vec<_>>()[..] {
        [] => {}
        ref keys if has_hcl_name(path) => raw.warnings.push(format!(
            "{}: ignored {keys:?}; an HCL file can define only services and checks, so write other \
             settings in TOML",
            path.display()
        )),
        [key, ..] => {
            let problem = format!(
                "unknown key {key:?}; a JSON file can define only services and checks, so write \
                 other settings in TOML (`rumord config import` converts Serf's)"
            );
            return Err(SettingsError::file(path.into(), &problem));
        }
    }
    Ok(())
}

fn add_definitions(
    path: &Path,
    file: &mut Fields,
    raw: &mut RawSettings,
) -> Result<(), SettingsError> {
    let invalid = |problem: String| SettingsError::file(path.into(), &problem);
    let place = || Location::Line(path.into(), 1);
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
    Ok(())
}
