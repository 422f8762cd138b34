//! Reads the services and checks in `consul_config`, by the rules of an import.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::PathBuf;

use super::error::SettingsError;
use super::import::{Files, Fingerprints, ImportMode, Product, SCRIPT_SWITCHES};
use super::sources::RawSettings;
use crate::api::{Finding, FindingKind};

/// The reference to Consul's files.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Link {
    pub(crate) paths: Vec<PathBuf>,
    /// Stands for Consul's flag `-enable-local-script-checks`.
    pub(super) allows_commands: bool,
    /// The fingerprints of the converted settings at the time of the import. Empty if they are unknown.
    pub(super) imported: BTreeSet<String>,
    pub(crate) found: Linked,
}

/// The contents of the linked paths, apart from the definitions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Linked {
    pub(crate) files: Vec<PathBuf>,
    /// A hash of each option that only an import converts. The values may be secrets.
    options: BTreeMap<String, u64>,
    fingerprints: Fingerprints,
    unknown: Vec<(PathBuf, String)>,
}

impl Link {
    /// The problem if the `current` files would no longer give the imported settings.
    pub(crate) fn outdated_import(&self, current: &Linked) -> Option<Finding> {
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
            Finding::new(
                FindingKind::ImportOutdated,
                "Consul's options have changed since the import",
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
        if self.paths != reloaded.paths {
            self.clone_from(reloaded);
        }
        self.allows_commands = reloaded.allows_commands;
        self.found.unknown.clone_from(&reloaded.found.unknown);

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

/// Adds the usable definitions in the files that `raw` links to.
pub(super) fn add_definitions(raw: &mut RawSettings) -> Result<(), SettingsError> {
    if raw.last("consul_config").is_none() {
        return Ok(());
    }
    let config = raw.apply()?;
    let mut files = Files::read(&config.link.paths, Some(Product::Consul), ImportMode::Link)?;

    // A copy from an earlier import would outlast the edits of its original.
    let own = config.all_definitions().unwrap_or_default();
    if let Some((path, id)) = files.services().find(|(_, id)| own.service(id).is_some()) {
        let problem = format!(
            "service {id:?} is also in rumord's own settings; delete it there, or replace them by a \
             new import with --link"
        );
        return Err(SettingsError::file(path.into(), &problem));
    }

    files.link_into(raw, config.link.allows_commands);
    raw.warnings
        .extend(files.unknown.iter().map(describe_unknown));

    let fingerprints = Fingerprints::of(&files.options);
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let options = files.options.into_iter();
    raw.linked = Linked {
        files: files.paths,
        fingerprints,
        unknown: files.unknown,
        options: options
            .filter(|(name, _)| !SCRIPT_SWITCHES.contains(&name.as_str()))
            .map(|(name, value)| (name, hasher.hash_one(value)))
            .collect(),
    };

    let outdated = config.link.outdated_import(&raw.linked);
    raw.warnings
        .extend(outdated.map(|finding| finding.to_string()));
    Ok(())
}

fn describe_unknown((path, key): &(PathBuf, String)) -> String {
    format!(
        "{}: the key {key:?} is not a service, a check or a known option",
        path.display()
    )
}
