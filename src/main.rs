//! The `rumord` binary: hands the process over to the command line.

use std::process::ExitCode;

/// The commit, followed by `-dirty` if the checkout has changes. It is empty without git history.
const COMMIT: &str = git_version::git_version!(
    args = ["--always", "--abbrev=8", "--exclude=*", "--dirty"],
    fallback = ""
);

fn main() -> ExitCode {
    rumord::cli::run_build(COMMIT)
}
