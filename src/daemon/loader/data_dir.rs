//! Chooses the data directory: the setting, else `RUMORD_DEFAULT_DATA_DIR`, else a directory in the
//! user's state directory.
//!
//! Only `rumord agent` takes the last step. Other commands read the same settings, but may run as
//! another user or without a home.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::daemon::settings::{AgentConfig, Phase, SettingsError};
use crate::store::{SqliteStore, StoreError};
use crate::system::files::{ROOT, own_user};
use crate::system::host::home_of;

/// The variable with the data directory to use if no source sets one.
pub(crate) const DEFAULT_DATA_DIR_VARIABLE: &str = "RUMORD_DEFAULT_DATA_DIR";

impl AgentConfig {
    /// Sets the data directory, or selects memory if `value` is `off`.
    pub(crate) fn set_data_dir(&mut self, value: PathBuf) {
        self.is_data_dir_off = value.as_os_str().eq_ignore_ascii_case("off");
        self.data_dir = (!self.is_data_dir_off).then_some(value);
    }

    fn is_data_dir_chosen(&self) -> bool {
        self.data_dir.is_some() || self.is_data_dir_off
    }

    /// Applies the default that the systemd unit and the image set. Unlike `RUMORD_DATA_DIR`, it
    /// does not override files.
    pub(super) fn with_default_data_dir(mut self, env: impl Fn(&str) -> Option<OsString>) -> Self {
        let default = env(DEFAULT_DATA_DIR_VARIABLE).filter(|dir| !dir.is_empty());
        if let Some(default) = default
            && !self.is_data_dir_chosen()
        {
            self.set_data_dir(default.into());
        }
        self
    }

    /// Falls back to `rumord/CLUSTER/NAME` in the state directory of this process's user. Nothing is
    /// created yet.
    pub(crate) fn with_user_data_dir(mut self, phase: Phase) -> Result<Self, SettingsError> {
        if self.is_data_dir_chosen() {
            return Ok(self);
        }

        // Member names ignore case, unlike cluster names.
        let name = self.name.to_ascii_lowercase();
        let relative = PathBuf::from_iter(["rumord", component(&self.cluster), component(&name)]);
        let mut dir = user_state_dir().map(|state| state.join(&relative));
        // `sudo -E` keeps the caller's `HOME`. Private directories that root created there would lock that user out of
        // `~/.local`, so root's own home is used instead.
        if own_user() == ROOT && dir.as_deref().is_some_and(is_new_in_foreign_home) {
            dir = home_of(ROOT)
                .and_then(state_dir_in)
                .map(|state| state.join(&relative));
        }
        let dir = dir.ok_or_else(|| SettingsError::no_home("this user has no home directory"))?;

        // Access is checked only at startup, because a disk that fails later must not fail a reload.
        let may_be_locked = true;
        if phase == Phase::Startup
            && let Err(error) = SqliteStore::check_access(&dir, may_be_locked)
        {
            let path = match &error {
                StoreError::Access { path, .. } => path,
                _ => &dir,
            };
            let problem = format!("cannot write to {}", path.display());
            return Err(SettingsError::no_home(&problem));
        }
        self.data_dir = Some(dir);
        self.is_data_dir_in_home = true;
        Ok(self)
    }
}

/// The state directory of the XDG Base Directory Specification, which ignores relative paths.
fn user_state_dir() -> Option<PathBuf> {
    let named = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let named = named.filter(|dir| dir.is_absolute());
    named.or_else(|| state_dir_in(std::env::home_dir()?))
}

fn state_dir_in(home: PathBuf) -> Option<PathBuf> {
    // The home must exist. Some users have a placeholder such as `/nonexistent`, which root would otherwise create.
    (home.is_absolute() && home.is_dir()).then(|| home.join(".local/state"))
}

/// Whether `dir` does not exist yet, and is within the home of a user other than root.
fn is_new_in_foreign_home(dir: &Path) -> bool {
    let is_foreign_home = |ancestor: &Path| {
        let owner = ancestor.metadata().map_or(ROOT, |metadata| metadata.uid());
        let is_this = |home: Option<PathBuf>| home.as_deref() == Some(ancestor);
        owner != ROOT && (is_this(std::env::home_dir()) || is_this(home_of(owner)))
    };
    !dir.exists() && dir.ancestors().any(is_foreign_home)
}

/// A cluster or member name as a directory name. Names contain neither `/` nor `%`, so only `.` and `..` need an
/// escape, and that cannot collide with another name.
fn component(name: &str) -> &str {
    match name {
        "." => "%2E",
        ".." => "%2E%2E",
        _ => name,
    }
}
