//! Loads the agent's settings from flags, environment variables and files.
//!
//! Flags override environment variables, which override files, which override the defaults. The *profile*, a preset
//! of protocol settings such as `lan` or `wan`, is always applied before the individual ones, whatever their source.
//!
//! Each source yields `RawSettings`, which are texts with the places that they came from. These are merged, and `apply`
//! turns the result into an `AgentConfig`. `with_key_variable` then adds a gossip key that is given in the environment.
//!
//! There are three ways to load them. `load` is for the agent itself, `load_for_client` for a command that only has to
//! reach the agent, and `check` for `rumord config check`, which may run on another host.

mod data_dir;
mod environment;
mod file;
mod flags;
mod import;
mod render;
#[cfg(test)]
mod tests;
mod warnings;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

pub use self::flags::Flags;
pub(crate) use self::import::ImportMode;
pub use self::render::default_file;

use self::data_dir::DEFAULT_DATA_DIR_VARIABLE;
use super::os::subprocess::KEY_VARIABLE;
use super::settings::sources::RawSettings;
use super::settings::{AgentConfig, Key, Origin, Phase, SettingsError, keys, validate};
use crate::system::host::host_name;
use crate::util::text::shorten;

impl AgentConfig {
    /// Loads and validates settings from `flags`, the environment (looked up through `env`) and
    /// the configuration files that either of them names. A reload also refuses a file that is empty
    /// or not a regular file.
    pub(crate) fn load(
        phase: Phase,
        flags: &Flags,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, SettingsError> {
        let overrides = environment::read(&env)?.overridden_by(flags.raw()?);
        let paths = overrides.all("config").iter().map(|path| &path.text);
        let raw = read_files(paths.clone(), phase, &overrides)?;
        let mut config = raw.apply()?.with_default_data_dir(&env);
        // Commands identify this agent's local socket by the paths of its configuration files. If a flag or a variable
        // sets `http`, the files do not determine the port, so commands need that too.
        config.origin = Origin {
            paths: paths.flat_map(std::path::absolute).collect(),
            overrides_http: overrides.last("http").is_some(),
        };
        // Validation needs the real addresses, to find port conflicts and writes that are open beyond loopback.
        raw.resolve_listeners(&mut config)?;
        let mut config = config.with_key_variable(&raw, &env)?.validated(&raw)?;
        // Only the agent itself takes the name of this host. The other ways of loading keep a placeholder.
        if raw.last("name").is_none() {
            config.set_name(&host_name()).map_err(SettingsError::host)?;
        }
        Ok(config)
    }

    /// Loads what a command needs to reach the agent. It does not judge whether the settings fit together, because
    /// its user may not see the agent's flags, its variables or Consul's files. An interface may also have gone away
    /// since the agent started.
    pub(crate) fn load_for_client(
        flags: &Flags,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, SettingsError> {
        let overrides = environment::read(&env)?.overridden_by(flags.raw()?);
        let paths = overrides.all("config").iter().map(|path| &path.text);
        let raw = file::read(paths, Phase::Startup, &overrides)?;
        let mut config = raw.apply()?;
        raw.resolve_present_http(&mut config);
        Ok(config)
    }

    /// Validates files as an agent with `flags` and `env` would, but resolves no addresses. The
    /// warnings include referenced files and programs that are missing on this host.
    pub(crate) fn check(
        paths: &[PathBuf],
        flags: &Flags,
        env: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, SettingsError> {
        let overrides = environment::read(&env)?.overridden_by(flags.raw()?);
        let raw = read_files(paths, Phase::Startup, &overrides)?;
        let config = raw.apply()?.with_default_data_dir(&env);
        let mut config = config.with_key_variable(&raw, &env)?.validated(&raw)?;
        config.warnings.extend(warnings::missing_files(&raw));
        Ok(config)
    }

    /// Checks that the settings fit together, and copies to them what callers report about the sources: the warnings,
    /// the definitions that were skipped as unusable, and whether the files are only a fragment that extends others.
    fn validated(mut self, raw: &RawSettings) -> Result<Self, SettingsError> {
        validate::all(&self, raw)?;
        let warnings = warnings::suspicious_values(&self, raw);
        self.warnings = warnings.iter().map(|warning| shorten(warning)).collect();
        self.skipped.clone_from(&raw.skipped);
        self.is_fragment = raw.is_fragment();
        Ok(self)
    }
}

/// Reads and validates one configuration file or directory, ignoring the environment. The result is
/// the same on every host: a missing member name becomes a placeholder, and interface and host
/// names are not resolved.
///
/// # Errors
/// The first invalid line, or the first conflict between values.
pub fn check_file(path: impl AsRef<Path>) -> Result<AgentConfig, SettingsError> {
    assemble(&read_files(
        [path],
        Phase::Startup,
        &RawSettings::default(),
    )?)
}

/// Like [`check_file`], for the contents of a file. Used for fuzzing.
///
/// # Errors
/// As for [`check_file`].
#[doc(hidden)]
pub fn check_text(text: &str) -> Result<AgentConfig, SettingsError> {
    check_text_as(Path::new("rumord.toml"), text)
}

/// Like [`check_text`], in the format that `path` selects.
///
/// # Errors
/// As for [`check_file`].
#[doc(hidden)]
pub fn check_text_as(path: &Path, text: &str) -> Result<AgentConfig, SettingsError> {
    assemble(&file::parse(path, text)?)
}

fn assemble(raw: &RawSettings) -> Result<AgentConfig, SettingsError> {
    raw.apply()?.validated(raw)
}

/// Reads the files in `paths`, and those of Consul that they or the `overrides` refer to.
fn read_files(
    paths: impl IntoIterator<Item = impl AsRef<Path>>,
    phase: Phase,
    overrides: &RawSettings,
) -> Result<RawSettings, SettingsError> {
    let mut raw = file::read(paths, phase, overrides)?;
    import::link::add_definitions(&mut raw)?;
    raw.warnings.extend(raw.definition_notes());
    Ok(raw)
}

/// Whether the variable `name` supplies something that a host usually adds to a shared file: a secret, a certificate,
/// the data directory, or the permission to run without a key. `rumord config check` takes only these from its
/// surroundings when it checks a file that the service does not use, such as a draft.
pub(crate) fn is_host_variable(name: &str) -> bool {
    // The settings for secrets, certificates and the data directory are those whose help shows a path.
    let is_of_host =
        |key: &&Key| matches!(key.value_name, "FILE" | "DIR") || key.name == "insecure";
    [DEFAULT_DATA_DIR_VARIABLE, KEY_VARIABLE].contains(&name)
        || keys().filter(is_of_host).any(|key| key.variable() == name)
}
