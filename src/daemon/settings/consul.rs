//! Reads Consul's JSON and HCL files of service and check definitions.

use std::path::Path;

use super::error::{Location, SettingsError};
use super::sources::RawSettings;
use super::syntax;
use crate::daemon::consul_format::Fields;
use crate::daemon::consul_format::file::{self, Content, Entry, Purpose};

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

/// Returns the definitions in `text`, and its other settings.
pub(super) fn parse(
    path: &Path,
    text: &str,
    purpose: Purpose,
) -> Result<(Vec<Entry>, Fields), SettingsError> {
    let mut fields = if is_json(text) || !has_hcl_name(path) {
        parse_json(path, text)?
    } else {
        Fields::parse_hcl(text).map_err(|error| {
            SettingsError::at(&Location::Line(path.into(), error.line), error.problem)
        })?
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
pub(super) fn read(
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
pub(super) fn add(path: &Path, entry: &Entry, raw: &mut RawSettings) -> Result<(), SettingsError> {
    let invalid = |problem: &String| SettingsError::file(path.into(), problem);
    let place = Location::Line(path.into(), 1);
    match entry.content.as_ref().map_err(invalid)? {
        Content::Service(definition) => {
            raw.add_service(*definition.clone(), place)?;
            // The ID may have changed, to tell the instance from an earlier one.
            let added = raw.definitions.services.last();
            let unchecked = added.filter(|it| entry.checks_of.is_some() && it.checks.is_empty());
            let key = unchecked.map(|it| it.instance.id.to_ascii_lowercase());
            raw.definitions.with_skipped_checks.extend(key);
        }
        Content::Check(check) => {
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
