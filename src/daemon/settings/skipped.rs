//! The invalid definitions of services and checks in Consul's files, which an agent leaves out instead of failing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::error::SettingsError;
use crate::util::text::shorten;

/// The label that stands for all definitions in a file.
pub(crate) const WHOLE_FILE: &str = "a file";

/// The errors of the definitions that were left out, by file and label. The label names the definition in messages.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Skipped(pub(crate) BTreeMap<(PathBuf, String), Vec<SettingsError>>);

impl Skipped {
    pub(crate) fn messages(&self) -> impl Iterator<Item = String> {
        let all = self.0.iter();
        all.flat_map(|((_, label), errors)| {
            errors
                .iter()
                .map(|error| format!("skipped {}: {error}", label.escape_debug()))
        })
    }

    /// The number of skipped definitions in the file or directory `path`.
    pub(crate) fn count_in(&self, path: &Path) -> usize {
        let within = self
            .0
            .iter()
            .filter(|((file, _), _)| file.starts_with(path));
        within.map(|(_, errors)| errors.len()).sum()
    }

    pub(crate) fn has_label(&self, wanted: &str) -> bool {
        self.0.keys().any(|(_, label)| label == wanted)
    }

    /// Takes over the list of a reload. Fails if that skips a further definition, because a typing
    /// error must not remove a running service.
    pub(crate) fn accept(&mut self, reloaded: &Skipped) -> Result<(), String> {
        for (key, errors) in &reloaded.0 {
            let known = self.0.get(key).map_or(0, Vec::len);
            // Nothing runs from a file that was skipped as a whole, so a new error in it removes nothing.
            if errors.len() > known && !self.0.contains_key(&(key.0.clone(), WHOLE_FILE.into())) {
                let messages = Vec::from_iter(errors.iter().map(ToString::to_string));
                return Err(shorten(&messages.join("; ")));
            }
        }
        self.clone_from(reloaded);
        Ok(())
    }
}
