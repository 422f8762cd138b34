//! Converts the configuration of Serf or Consul to a rumord configuration file.
//!
//! An `Import` collects the converted settings, which are *the result*, and notes for the operator. Where a guess would
//! be unsafe, it *refuses* an option: the result then does not start until the operator has decided the matter.

mod definitions;
mod duplicates;
mod files;
mod fingerprints;
pub(super) mod link;
mod serf;

use std::path::PathBuf;

use self::files::Files;
use super::check_text;
use crate::daemon::consul::options::{is_empty, is_lone_server};
use crate::daemon::settings::conversion::Options;
use crate::daemon::settings::{Import, Product, SettingsError};

/// The options through which an agent finds its cluster.
const JOINING: [&str; 6] = [
    "retry_join",
    "start_join",
    "discover",
    "retry_join_azure",
    "retry_join_ec2",
    "retry_join_gce",
];

/// The way in which the result gets the services and checks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ImportMode {
    /// The result contains them.
    Copy,
    /// The result refers to their files.
    Link,
}

impl Import {
    /// Converts files, and directories of them.
    pub(crate) fn read(
        paths: &[PathBuf],
        product: Option<Product>,
        mode: ImportMode,
    ) -> Result<Self, SettingsError> {
        let files = Files::read(paths, product, mode)?;
        if let Some(problem) = reason_to_reject(&files, mode) {
            let path = paths.first().cloned().unwrap_or_default();
            return Err(SettingsError::file(path, problem));
        }

        let mut import = Import::new(files.product);
        match files.product {
            Product::Serf => import.convert_serf(files.options.clone()),
            Product::Consul => import.convert_consul(files.options.clone()),
        }
        import.require_join(&files.options);
        match mode {
            ImportMode::Copy => import.copy_definitions(files),
            ImportMode::Link => import.link_definitions(files, paths)?,
        }

        match check_text(&import.settings.to_string()) {
            // The original ran without a key, which rumord must be told to allow. A fragment, which only adds
            // definitions to another file, leaves that setting to the other file.
            Ok(config) if config.lacks_key() && !config.is_fragment => import.allow_plaintext(),
            Ok(_) => {}
            Err(error) => import
                .notes
                .push(format!("the result needs editing: {error}")),
        }
        Ok(import)
    }

    /// Keeps the result from starting if the original joined a cluster, but none of its ways to do so could be
    /// converted. The agent would otherwise be a healthy cluster of one.
    fn require_join(&mut self, options: &Options) {
        let is_set = |option: &&str| options.get(*option).is_some_and(|value| !is_empty(value));
        if let Some(option) = JOINING.into_iter().find(is_set)
            && !self.settings.contains_key("join")
            && !is_lone_server(options)
        {
            let decision = "no join address was converted, so the agent would form a cluster of its \
                            own; set join or join_command";
            self.refuse(option, decision);
        }
    }
}

fn reason_to_reject(files: &Files, mode: ImportMode) -> Option<&'static str> {
    match (files.product, mode) {
        (Product::Serf, ImportMode::Link) => {
            Some("Serf has no services to link; import without --link")
        }
        // A linked directory may get its files later, but a copy of it would stay empty.
        (Product::Consul, ImportMode::Copy) if files.paths.is_empty() => {
            Some("Consul reads only *.json and *.hcl, in lower case; rename the files")
        }
        _ => None,
    }
}
