//! The commit from which the running program was built.
//!
//! The binary supplies it at startup. A constant in the library would recompile the library and all
//! its dependents after every commit.

use std::sync::OnceLock;

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Records the commit. Only the first call has an effect.
pub(crate) fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The abbreviated commit, or `None` in an embedding program and in a build without git history.
pub(crate) fn commit() -> Option<&'static str> {
    COMMIT.get().copied().filter(|commit| !commit.is_empty())
}
