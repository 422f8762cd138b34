//! The `rumord` binary: hands the process over to the command line.
//!
//! It keeps the system's allocator, because mimalloc and jemalloc take a third more memory and save little time.

use std::process::ExitCode;

/// The commit, followed by `-dirty` if the checkout has changes. It is empty without git history.
const COMMIT: &str = git_version::git_version!(
    args = ["--always", "--abbrev=8", "--exclude=*", "--dirty"],
    fallback = ""
);

fn main() -> ExitCode {
    rumord::internals::run(COMMIT)
}
