//! Reads Consul's JSON and HCL files of service and check definitions.

use std::path::Path;

use super::definitions::file::{Content, Entry, Purpose};
use super::definitions::{Fields, file};
use crate::daemon::settings::SettingsError;
use crate::daemon::settings::error::Location;
use crate::daemon::settings::sources::RawSettings;

/// Whether the file's extension is one of Consul's.
pub(crate) fn describes(path: &Path) -> bool {
    has_extension(path, "json") || has_hcl_name(path)
}

pub(crate) fn has_hcl_name(path: &Path) -> bool {
    has_extension(path, "hcl")
}

pub(crate) fn has_extension(path: &Path, expected: &str) -> bool {
    path.extension()
        .is_some_and(|extension| extension.eq_ignore_ascii_case(expected))
}

/// Returns the definitions in `text`, and its other settings.
pub(crate) fn parse(
    path: &Path,
    text: &str,
    purpose: Purpose,
) -> Result<(Vec<Entry>, Fields), SettingsError> {
    // JSON is the second syntax of HCL 1, so Consul accepts it in a `.hcl` file.
    let is_hcl = has_hcl_name(path) && !text.trim_start().starts_with('{');
    let mut fields = if text.trim_ascii().is_empty() {
        Fields::default()
    } else if is_hcl {
        Fields::parse_hcl(text).map_err(|error| {
            SettingsError::at(&Location::Line(path.into(), error.line), error.problem)
        })?
    } else {
        Fields::parse_json(text).map_err(|problem| SettingsError::file(path.into(), &problem))?
    };

    let entries = file::entries(&mut fields, purpose);
    Ok((
        entries.map_err(|problem| SettingsError::file(path.into(), &problem))?,
        fields,
    ))
}

/// Returns the definitions in `text`. Other settings are never dropped silently, because one such as
/// `encrypt` matters. They are an error in JSON and a warning in HCL, because Consul's packages put
/// a `consul.hcl` beside the definitions.
pub(crate) fn read(
    path: &Path,
    text: &str,
    warnings: &mut Vec<String>,
) -> Result<Vec<Entry>, SettingsError> {
    let (entries, file) = parse(path, text, Purpose::Load)?;
    match file.unread().collect::<Vec<_>>()[..] {
        [] => {}
        ref keys if has_hcl_name(path) => warnings.push(format!(
            "{}: ignored {keys:?}; an HCL file can define only services and checks, so write other \
             settings in TOML (`rumord config import` converts them)",
            path.display()
        )),
        [key, ..] => {
            let problem = format!(
                "unknown key {key:?}; a JSON file can define only services and checks, so write \
                 other settings in TOML (`rumord config import` converts them)"
            );
            return Err(SettingsError::file(path.into(), &problem));
        }
    }
    Ok(entries)
}

/// Adds a definition from the file `path`.
pub(crate) fn add(path: &Path, entry: &Entry, raw: &mut RawSettings) -> Result<(), SettingsError> {
    let invalid = |problem: &String| SettingsError::file(path.into(), problem);
    // A parsed definition has no line number, so errors point to the start of the file.
    let place = Location::Line(path.into(), 1);
    match entry.content.as_ref().map_err(invalid)? {
        Content::Service(definition) => {
            raw.add_service(*definition.clone(), place)?;
            // A service whose checks were all unusable is recorded, so that it becomes critical instead of passing
            // unchecked. Its ID is read back, because `add_service` may have changed it to tell it from an earlier
            // instance.
            let added = raw.definitions.services.last();
            let unchecked =
                added.filter(|service| entry.checks_of.is_some() && service.checks.is_empty());
            let key = unchecked.map(|service| service.instance.id.to_ascii_lowercase());
            raw.definitions.with_skipped_checks.extend(key);
        }
        Content::Check(check) => {
            raw.check_room(1).map_err(|problem| invalid(&problem))?;
            let checks = &mut raw.definitions.checks;
            if checks
                .iter()
                .any(|(_, other)| other.spec.id == check.spec.id)
            {
                let id = check.spec.id.as_deref().unwrap_or_default();
                return Err(invalid(&format!(
                    "check {id:?} is given twice; remove one or set its id"
                )));
            }
            checks.push((entry.checks_of.clone(), *check.clone()));
            raw.last_definition = Some(place);
        }
    }
    Ok(())
}
