//! The setting `consul_config`, which *links* Consul's files: the agent reads their services and checks at each start
//! and reload. Their other options were converted once, by `rumord config import`, so editing those has no effect. This
//! module detects such edits, in order to tell the operator.
//!
//! In linked files:
//!
//! - Hidden files count, and the last definition of an ID wins, as in Consul.
//! - A file that cannot be read or parsed stops the start or the reload.
//! - `connect` blocks and unknown keys are ignored with a warning, but a reload that adds an unknown key fails.
//!
//! Unlike in Consul, a reload does not undo a registration over HTTP that has replaced an unchanged definition.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use crate::api::{Problem, ProblemKind};

/// The reference to Consul's files.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Link {
    pub(crate) paths: Vec<PathBuf>,
    /// The setting `consul_script_checks`, which stands for Consul's flag `-enable-local-script-checks`.
    pub(crate) allows_commands: bool,
    /// The setting `consul_imported`: the result of `Fingerprints::items` at the time of the import. Empty if that is
    /// unknown.
    pub(crate) imported: BTreeSet<String>,
    /// The contents of the files when they were read.
    pub(crate) found: Linked,
}

/// The contents of the linked paths, apart from the definitions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Linked {
    pub(crate) files: Vec<PathBuf>,
    /// The options that only an import converts, by name. Each value is kept as a hash, because it may be a secret.
    /// A reload compares these with the ones from the start.
    pub(crate) options: BTreeMap<String, u64>,
    /// The result that an import of the files would give now. It is compared with `Link::imported`.
    pub(crate) fingerprints: Fingerprints,
    /// The keys that are neither definitions nor known options, each with its file.
    pub(crate) unknown: Vec<(PathBuf, String)>,
}

impl Link {
    /// Returns a problem if a new import of the `current` files would give other settings than the last one did.
    pub(crate) fn outdated_import(&self, current: &Linked) -> Option<Problem> {
        // There is nothing to compare without the old hashes. Files without options need no new import either: the
        // operator has deleted the options, and kept only the definitions.
        if self.imported.is_empty() || current.options.is_empty() {
            return None;
        }

        let changed = current.fingerprints.changed_since(&self.imported);
        let undecided = current.fingerprints.undecided_since(&self.imported);
        let mut effects = Vec::new();
        if !changed.is_empty() {
            effects.push(format!("change {}", changed.join(", ")));
        }
        if !undecided.is_empty() {
            effects.push(format!("need a decision on {}", undecided.join(", ")));
        }

        let effects = effects.join(" and ");
        (!effects.is_empty()).then(|| {
            Problem::new(
                ProblemKind::ImportOutdated,
                "Consul's options differ from the imported settings",
                format!("only services and checks are linked, and a new import would {}", effects.escape_debug()),
                "run `rumord config import --link` again, merge the result with your own edits, and restart \
                 the agent",
            )
        })
    }

    /// Fails if an edit has added an unknown key, because a mistyped `service` must not remove a running one.
    pub(crate) fn check_edits(&self, reloaded: &Link) -> Result<(), String> {
        let mut unknown = reloaded.found.unknown.iter();
        match unknown.find(|key| !self.found.unknown.contains(key)) {
            Some(key) => Err(format!(
                "{}; correct it, or restart the agent to ignore it",
                describe_unknown(key)
            )),
            None => Ok(()),
        }
    }

    /// Takes over the settings of a reload. Returns a warning about the edits that have had no effect since
    /// the paths were first read.
    pub(crate) fn reload(&mut self, reloaded: &Link) -> Option<String> {
        // Other paths have other options, so the comparison starts anew.
        if self.paths != reloaded.paths {
            self.clone_from(reloaded);
        }
        self.allows_commands = reloaded.allows_commands;
        self.found.unknown.clone_from(&reloaded.found.unknown);

        // The old options are kept, so that every reload repeats the warning until the agent restarts.
        let old = &self.found.options;
        let new = &reloaded.found.options;
        let edited: BTreeSet<_> = old
            .keys()
            .chain(new.keys())
            .filter(|&name| old.get(name) != new.get(name))
            .map(String::as_str)
            .collect();

        (!edited.is_empty()).then(|| {
            format!(
                "consul_config: the change of {} has no effect, because only services and checks \
                 are linked; import the files again, and restart the agent",
                Vec::from_iter(edited).join(", ").escape_debug()
            )
        })
    }
}

pub(crate) fn describe_unknown((path, key): &(PathBuf, String)) -> String {
    format!(
        "{}: the key {key:?} is not a service, a check or a known option",
        path.display()
    )
}

/// An item of `consul_imported` that shows that it lists a hash for every option that needed a decision. An option
/// without a hash is then new. If this item is absent, nothing is known, and no option is reported, because the
/// operator may have decided on it already.
const HAS_DECISIONS: &str = "=decisions";

/// Hashes of the settings that an import makes of Consul's options.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Fingerprints {
    /// `SETTING=HASH` for each converted setting.
    pub(crate) settings: BTreeSet<String>,
    /// The options of Consul from which each setting was converted.
    pub(crate) sources: BTreeMap<&'static str, BTreeSet<String>>,
    /// `=HASH` for each option that cannot be converted and needs the operator's decision, by the option's name.
    pub(crate) decisions: BTreeMap<String, String>,
}

impl Fingerprints {
    /// The items that an import stores in the setting `consul_imported`.
    pub(crate) fn items(&self) -> BTreeSet<String> {
        let items = self.settings.iter().chain(self.decisions.values());
        items.cloned().chain([HAS_DECISIONS.into()]).collect()
    }

    /// Names the options that need a decision now, and were not among the `imported` items.
    pub(crate) fn undecided_since(&self, imported: &BTreeSet<String>) -> Vec<&str> {
        self.decisions
            .iter()
            .filter(|(_, item)| imported.contains(HAS_DECISIONS) && !imported.contains(*item))
            .map(|(option, _)| option.as_str())
            .collect()
    }

    /// Names the settings that differ from the `imported` items, each with the options that it comes from.
    pub(crate) fn changed_since(&self, imported: &BTreeSet<String>) -> Vec<String> {
        let differing = self.settings.symmetric_difference(imported);
        let names = differing.filter_map(|item| item.split('=').next());
        // The items of decisions have the form `=HASH`, so their name is empty.
        let settings = BTreeSet::from_iter(names.filter(|name| !name.is_empty()));

        // The options are omitted if one of them has the name of the setting.
        let describe = |setting: &str| match self.sources.get(setting) {
            Some(options) if !options.contains(setting) => {
                let options = Vec::from_iter(options.iter().map(String::as_str));
                format!("{setting} (from {})", options.join(", "))
            }
            _ => setting.to_owned(),
        };
        settings.into_iter().map(describe).collect()
    }
}
