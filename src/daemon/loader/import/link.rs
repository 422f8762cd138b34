//! Reads the services and checks in Consul's own files, to which the setting `consul_config` *links*. They are
//! converted as in an import, but at every start and reload.
//!
//! Script checks need the permission of those files or of `consul_script_checks`, which `--link` turns on if the files
//! already contain one.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use super::{Files, ImportMode};
use crate::daemon::consul::options::SCRIPT_SWITCHES;
use crate::daemon::settings::link::{Fingerprints, Linked, describe_unknown};
use crate::daemon::settings::sources::RawSettings;
use crate::daemon::settings::{Product, SettingsError};

/// Adds the usable definitions in the files that `raw` links to.
pub(crate) fn add_definitions(raw: &mut RawSettings) -> Result<(), SettingsError> {
    if raw.last("consul_config").is_none() {
        return Ok(());
    }
    let config = raw.apply()?;
    let mut files = Files::read(&config.link.paths, Some(Product::Consul), ImportMode::Link)?;

    // An earlier import may have copied the same service into our settings, where edits of Consul's file would not
    // reach it.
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

    // Only definitions are linked. Hashes of the other options let the agent warn when those are edited. The switches
    // for script checks are left out of `options`, because they do take effect.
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
        .extend(outdated.map(|problem| problem.to_string()));
    Ok(())
}
