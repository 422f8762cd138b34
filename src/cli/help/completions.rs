//! `rumord completions`: generates shell completion scripts.

use clap_complete::Shell;

use crate::cli::{Failure, print};

/// Prints the completion script of `shell`.
///
/// # Errors
/// Stdout cannot be written.
pub fn run(shell: Shell) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut crate::cli::command(), "rumord", &mut script);
    print(&String::from_utf8_lossy(&script))
}
