//! Reads the services and checks in `consul_config`, by the rules of an import.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::PathBuf;

use super::error::SettingsError;
use super::import::{Files, ImportMode, Product, SCRIPT_SWITCHES};
use super::sources::RawSettings;

/// The reference to Consul's files.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Link {
    pub(crate) paths: Vec<PathBuf>,
    /// Stands for Consul's flag `-enable-local-script-checks`.
    pub(super) allows_commands: bool,
    pub(crate) found: Linked,
}

/// The contents of the linked paths, apart from the definitions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Linked {
    pub(crate) files: Vec<PathBuf>,
    /// A hash of each option that only an import converts. The values may be secrets.
    options: BTreeMap<String, u64>,
}

impl Link {
    /// A warning about the edits in `reloaded` that have no effect.
    pub(crate) fn ignored_edits(&self, reloaded: &Link) -> Option<String> {
        let old = &self.found.options;
        let new = &reloaded.found.options;
        let edited: BTreeSet<_> = old
            .keys()
            .chain(new.keys())
            .filter(|&name| old.get(name) != new.get(name))
            .map(String::as_str)
            .collect();

        (self.paths == reloaded.paths && !edited.is_empty()).then(|| {
            format!(
                "consul_config: the change of {} has no effect, because only services and checks \
                 are linked; import the files again",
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
    let link = raw.apply()?.link;
    let mut files = Files::read(&link.paths, Some(Product::Consul), ImportMode::Link)?;
    files.link_into(raw, link.allows_commands);

    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let options = files.options.into_iter();
    raw.linked = Linked {
        files: files.paths,
        options: options
            .filter(|(name, _)| !SCRIPT_SWITCHES.contains(&name.as_str()))
            .map(|(name, value)| (name, hasher.hash_one(value)))
            .collect(),
    };
    Ok(())
}
