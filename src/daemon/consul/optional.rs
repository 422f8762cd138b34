//! Adds those of Consul's service and check definitions that are usable to the settings, and records the others as
//! *skipped*.
//!
//! A directory may be shared with Consul, so none of its HCL files may stop an agent. Those files are read last.
//!
//! An instance whose checks are all skipped must not pass as healthy. Its lower-case ID is therefore added to
//! `with_skipped_checks`, which makes it critical while it has no check. The instance is found as follows:
//!
//! - A skipped check belongs to the instance that it names, or else to those in its file.
//! - A file that cannot be parsed is searched for `service_id`.
//! - A file that cannot be read makes no instance critical.
//!
//! A check of an instance that is registered over HTTP is skipped only while that instance is absent.
//!
//! In a `--config` directory, the agent also skips repeated IDs, and HCL files that it cannot parse. A reload fails if
//! it would skip anything new, so an instance that a client registers over HTTP must exist before the reload that adds
//! its check.

use std::collections::BTreeSet;
use std::path::Path;

use regex::Regex;

use super::definitions::file::{Content, Entry, service_label};
use super::files;
use crate::daemon::services::local_registry::{
    Definition, RegistryError, free_check_ids, refuse_reserved,
};
use crate::daemon::settings::skipped::WHOLE_FILE;
use crate::daemon::settings::sources::RawSettings;
use crate::daemon::settings::{SettingsError, validate};

/// Maximum number of times that `add_by_halves` splits a group to find its invalid definitions. Beyond it, an invalid
/// group is skipped as a whole, so that thousands of bad definitions do not delay a start.
const SPLITS_MAX: usize = 128;

impl RawSettings {
    /// Adds those of `entries` that are valid together with the present settings.
    pub(crate) fn add_usable(&mut self, entries: Vec<(&Path, Entry)>) {
        let mut services = Vec::new();
        let mut separate_checks = Vec::new();
        let mut splits = 0;
        for (path, entry) in entries {
            match &entry.content {
                Ok(Content::Service(_)) => services.push((path, entry)),
                Ok(Content::Check(_)) => separate_checks.push((path, entry)),
                Err(problem) => {
                    let error = SettingsError::file(path.into(), problem);
                    self.skip(path, &entry.label, entry.checks_of.as_deref(), error);
                }
            }
        }
        // An earlier file's check may belong to a service that is added only now. Such checks are set aside meanwhile,
        // so that they do not fail the validation of the services.
        let earlier = self.definitions.clone();
        let has_owner = |id: &String| earlier.service(id).is_some();
        self.definitions
            .checks
            .retain(|(service, _)| service.as_ref().is_none_or(has_owner));
        self.add_by_halves(&services, &mut splits);
        self.definitions.checks = earlier.checks;
        self.drop_checks_of_skipped_services(&mut separate_checks);
        self.add_by_halves(&separate_checks, &mut splits);
    }

    /// One message per definition that is skipped, or that depends on a registration over HTTP.
    pub(crate) fn definition_notes(&self) -> Vec<String> {
        let external = self.definitions.external_notes().map(|(_, note)| note);
        self.skipped.messages().chain(external).collect()
    }

    /// Drops the checks of skipped services, both from the definitions so far and from the `pending` entries.
    fn drop_checks_of_skipped_services(&mut self, pending: &mut Vec<(&Path, Entry)>) {
        // `apply` builds the whole configuration, so `defined` also has the services that a flag defines.
        let Ok(Ok(defined)) = self.apply().map(|applied| applied.all_definitions()) else {
            return;
        };
        let checks = &mut self.definitions.checks;
        let is_skipped = |id: &String| {
            defined.service(id).is_none() && self.skipped.has_label(&service_label(id))
        };
        let orphans = checks.extract_if(.., |(id, _)| id.as_ref().is_some_and(is_skipped));
        let keys = Vec::from_iter(orphans.filter_map(|(id, _)| Some(id?.to_ascii_lowercase())));

        let is_orphan =
            |(_, entry): &mut (_, Entry)| entry.checks_of.as_ref().is_some_and(is_skipped);
        for (path, entry) in Vec::from_iter(pending.extract_if(.., is_orphan)) {
            let problem = "its service is skipped; correct that one";
            let error = SettingsError::file(path.into(), problem);
            self.skip(path, &entry.label, entry.checks_of.as_deref(), error);
        }
        self.definitions.with_skipped_checks.extend(keys);
    }

    /// Adds a definition, unless the ID of one of its checks is reserved, or is `taken` by another service.
    fn add_entry(
        &mut self,
        path: &Path,
        entry: &Entry,
        taken: &mut BTreeSet<String>,
    ) -> Result<(), SettingsError> {
        let invalid = |error: RegistryError| SettingsError::file(path.into(), &error.to_string());
        if let Ok(Content::Check(check)) = &entry.content {
            refuse_reserved(check.spec.id.as_deref().unwrap_or_default()).map_err(invalid)?;
            return files::add(path, entry, self);
        }

        // The default IDs of a service's checks depend on the instance's ID, which adding may change. They are
        // therefore claimed afterwards, and the service is removed again if one is taken.
        files::add(path, entry, self)?;
        let services = &mut self.definitions.services;
        let claimed = services
            .last()
            .map_or(Ok(()), |added| claim_check_ids(added, taken));
        if claimed.is_err() {
            services.pop();
        }
        claimed.map_err(invalid)
    }

    /// Adds the valid `entries` by bisection. Validation encodes all definitions and is costly, so it runs once for the
    /// whole group, and only a group that fails is undone and split.
    fn add_by_halves(&mut self, entries: &[(&Path, Entry)], splits: &mut usize) {
        if entries.is_empty() {
            return;
        }
        let before = (self.definitions.clone(), self.last_definition.clone());
        let mut added = Vec::new();
        let mut refused = Vec::new();
        let checks = self
            .definitions
            .services
            .iter()
            .flat_map(Definition::identified_checks);
        let mut taken = checks.map(|(id, _)| id).collect();
        for &(path, ref entry) in entries {
            match self.add_entry(path, entry, &mut taken) {
                Ok(()) => added.push((path, entry)),
                Err(error) => refused.push((path, entry, error)),
            }
        }
        self.note_external_instances(&added);

        // An entry may have been refused because another one took its ID or the remaining room. The refusal is final
        // only if the added entries pass the validation, and so stay.
        let validated = if added.is_empty() {
            Ok(())
        } else {
            self.apply()
                .and_then(|applied| validate::metadata(&applied, self))
        };
        let Err(error) = validated else {
            for (path, entry, error) in refused {
                self.skip(path, &entry.label, entry.checks_of.as_deref(), error);
            }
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

    /// Records the instances that checks in `entries` name, but that no file defines. As in Consul, a client may
    /// register such an *external* instance over HTTP.
    fn note_external_instances(&mut self, entries: &[(&Path, &Entry)]) {
        let Ok(Ok(defined)) = self.apply().map(|applied| applied.all_definitions()) else {
            return;
        };
        let is_external = |id: &String| {
            defined.service(id).is_none() && !self.skipped.has_label(&service_label(id))
        };

        for &(path, entry) in entries {
            if let (Ok(Content::Check(_)), Some(id)) = (&entry.content, &entry.checks_of)
                && is_external(id)
            {
                let key = id.to_ascii_lowercase();
                // A client may register another check under the same ID and so displace this one. The instance must
                // then be critical, instead of passing unchecked.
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
    pub(crate) fn skip_file(&mut self, path: &Path, text: &str, error: SettingsError) {
        // This matches `service_id = "web"` and `"ServiceID": "web"`, unless a `#` precedes it on its line.
        let owner = Regex::new(r#"(?im)^[^#\n]*?service_?id"?\s*[=:]\s*"?([^"\s,]+)"#);
        let owner = owner.expect("the pattern is valid");
        let owners = owner
            .captures_iter(text)
            .filter_map(|found| Some(found.get(1)?.as_str()));
        self.skip(path, WHOLE_FILE, owners, error);
    }

    /// Records that the definition `label` is skipped. `checks_of` are the instances that lose checks with it.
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

/// Adds the IDs of the checks of `service` to `taken`, if it may have all of them.
fn claim_check_ids(
    service: &Definition,
    taken: &mut BTreeSet<String>,
) -> Result<(), RegistryError> {
    let own = free_check_ids(service, |id| taken.contains(id))?;
    taken.extend(own);
    Ok(())
}
