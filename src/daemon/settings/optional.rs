//! Adds the usable ones among Consul's definitions, and records the others.
//!
//! A directory may be shared with Consul, so none of its HCL files may stop an agent.
//!
//! A directory's HCL files are read last. An instance is critical if all of its checks are skipped. A skipped
//! check belongs to the instance that it names, or else to those in its file. A file that cannot be parsed is
//! searched for `service_id`, and one that cannot be read makes no instance critical. A check of an instance
//! that is registered over HTTP is skipped only while that instance is absent.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use regex::Regex;

use super::error::SettingsError;
use super::sources::RawSettings;
use super::{consul, validate};
use crate::daemon::consul_format::file::{Content, Entry, service_label};

/// The label that stands for all definitions in a file.
const WHOLE_FILE: &str = "a file";
/// Maximum steps in the search for conflicting definitions. Beyond it, a group with a conflict is
/// skipped as a whole, so that thousands of surplus definitions do not delay a start.
const SPLITS_MAX: usize = 128;

/// The errors of the definitions that were left out, by file and label.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Skipped(BTreeMap<(PathBuf, String), Vec<SettingsError>>);

impl Skipped {
    pub(crate) fn messages(&self) -> impl Iterator<Item = String> {
        let all = self.0.iter();
        all.flat_map(|((_, label), errors)| {
            errors
                .iter()
                .map(|error| format!("skipped {}: {error}", label.escape_debug()))
        })
    }

    /// The number of them in the file or directory `path`.
    pub(crate) fn count_in(&self, path: &Path) -> usize {
        let within = self
            .0
            .iter()
            .filter(|((file, _), _)| file.starts_with(path));
        within.map(|(_, errors)| errors.len()).sum()
    }

    fn has_service(&self, id: &str) -> bool {
        let wanted = service_label(id);
        self.0.keys().any(|(_, label)| *label == wanted)
    }

    /// Takes over the list of a reload. Fails if that skips a further definition, because a typing
    /// error must not remove a running service.
    pub(crate) fn accept(&mut self, reloaded: &Skipped) -> Result<(), String> {
        for (key, errors) in &reloaded.0 {
            let known = self.0.get(key).map_or(0, Vec::len);
            if errors.len() > known && !self.0.contains_key(&(key.0.clone(), WHOLE_FILE.into())) {
                return Err(Vec::from_iter(errors.iter().map(ToString::to_string)).join("; "));
            }
        }
        self.clone_from(reloaded);
        Ok(())
    }
}

impl RawSettings {
    /// Adds those of `entries` that are valid together with the present settings.
    pub(super) fn add_usable(&mut self, entries: Vec<(&Path, Entry)>) {
        let (mut services, mut others, mut splits) = (Vec::new(), Vec::new(), 0);
        for (path, entry) in entries {
            match &entry.content {
                Ok(Content::Service(_)) => services.push((path, entry)),
                Ok(Content::Check(_)) => others.push((path, entry)),
                Err(problem) => {
                    let error = SettingsError::file(path.into(), problem);
                    self.skip(path, &entry.label, entry.checks_of.as_deref(), error);
                }
            }
        }
        // A check from another file may belong to one of these services.
        let defined = self.definitions.clone();
        let has_owner = |id: &String| defined.service(id).is_some();
        self.definitions
            .checks
            .retain(|(service, _)| service.as_ref().is_none_or(has_owner));
        self.add_by_halves(&services, &mut splits);
        self.definitions.checks = defined.checks;
        self.drop_checks_of_skipped_services();
        self.add_by_halves(&others, &mut splits);
    }

    /// One message per definition that is skipped, or that depends on a registration over HTTP.
    pub(super) fn definition_notes(&self) -> Vec<String> {
        let external = self.definitions.external_notes().map(|(_, note)| note);
        self.skipped.messages().chain(external).collect()
    }

    fn drop_checks_of_skipped_services(&mut self) {
        // This includes the services that a flag defines.
        let Ok(Ok(defined)) = self.apply().map(|it| it.all_definitions()) else {
            return;
        };
        let checks = &mut self.definitions.checks;
        let is_skipped =
            |id: &String| defined.service(id).is_none() && self.skipped.has_service(id);
        let orphans = checks.extract_if(.., |(id, _)| id.as_ref().is_some_and(is_skipped));
        let keys = Vec::from_iter(orphans.filter_map(|(id, _)| Some(id?.to_ascii_lowercase())));
        self.definitions.with_skipped_checks.extend(keys);
    }

    /// Validation encodes all definitions, so it runs for as many at once as possible.
    fn add_by_halves(&mut self, entries: &[(&Path, Entry)], splits: &mut usize) {
        if entries.is_empty() {
            return;
        }
        let before = (self.definitions.clone(), self.last_definition.clone());
        let added = entries
            .iter()
            .try_for_each(|(path, entry)| consul::add(path, entry, self));
        self.note_external_instances(entries);
        let Err(error) = added.and_then(|()| validate::metadata(&self.apply()?, self)) else {
            return;
        };
        (self.definitions, self.last_definition) = before;
        if entries.len() > 1 && *splits < SPLITS_MAX {
            *splits += 1;
            for half in entries.chunks(entries.len().div_ceil(2)) {
                self.add_by_halves(half, splits);
            }
        } else {
            for (path, entry) in entries {
                self.skip(
                    path,
                    &entry.label,
                    entry.checks_of.as_deref(),
                    error.clone(),
                );
            }
        }
    }

    /// As in Consul, a check may belong to an instance that a client registers.
    fn note_external_instances(&mut self, entries: &[(&Path, Entry)]) {
        let Ok(Ok(defined)) = self.apply().map(|it| it.all_definitions()) else {
            return;
        };
        let is_external =
            |id: &String| defined.service(id).is_none() && !self.skipped.has_service(id);

        for &(path, ref entry) in entries {
            if let (Ok(Content::Check(_)), Some(id)) = (&entry.content, &entry.checks_of)
                && is_external(id)
            {
                let key = id.to_ascii_lowercase();
                // A client may take the check's ID, which must not leave the instance passing unchecked.
                self.definitions.with_skipped_checks.insert(key.clone());
                self.definitions.external.insert(key, path.into());
            }
        }
        // The entries may define the instance of an earlier file's check.
        self.definitions
            .external
            .retain(|id, _| defined.service(id).is_none());
    }

    /// Records a file that cannot be parsed. Its text may still show whose checks it contains.
    pub(super) fn skip_file(&mut self, path: &Path, text: &str, error: SettingsError) {
        let owner = Regex::new(r#"(?im)^[^#\n]*?service_?id"?\s*[=:]\s*"?([^"\s,]+)"#);
        let owner = owner.expect("the pattern is valid");
        let owners = owner
            .captures_iter(text)
            .filter_map(|found| Some(found.get(1)?.as_str()));
        self.skip(path, WHOLE_FILE, owners, error);
    }

    fn skip<'a>(
        &mut self,
        path: &Path,
        label: &str,
        checks_of: impl IntoIterator<Item = &'a str>,
        error: SettingsError,
    ) {
        let keys = checks_of.into_iter().map(str::to_ascii_lowercase);
        self.definitions.with_skipped_checks.extend(keys);
        self.skipped
            .0
            .entry((path.into(), label.into()))
            .or_default()
            .push(error);
    }
}
