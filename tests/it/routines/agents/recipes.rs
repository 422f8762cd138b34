//! The recipes of docs/recipes/nginx.md and docs/recipes/rolling-deployment.md, taken from those pages.

mod backend;
mod deployment;
mod nginx;
mod upstreams;

use std::env;
use std::path::Path;
use std::process::Command;

use support::recipes::{blocks, relocate};
use support::{Dir, binary, tools};

/// Writes a script. A child does that, because a file that this process has open for writing can
/// leak into another test's fork, and then cannot be executed.
fn install(dir: &Dir, name: &str, script: &str) -> String {
    let path = dir.path(name);
    tools::clean(&tools::run(
        "sh",
        &["-c", r#"cat >"$0" && chmod +x "$0""#, &path],
        script,
    ));
    path
}

/// A shell that finds the programs in `dir` first, and then the `rumord` under test.
fn shell(dir: &Dir, script: &str) -> Command {
    let programs = Path::new(binary::path()).parent().expect("a directory");
    let path = format!(
        "{}:{}:{}",
        dir.path(""),
        programs.display(),
        env::var("PATH").expect("PATH")
    );
    let mut command = Command::new("sh");
    command
        .args(["-c", script])
        .current_dir(dir)
        .env_clear()
        .envs([binary::IN_MEMORY])
        .env("PATH", path);
    command
}
