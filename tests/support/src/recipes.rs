//! The scripts in the manual's recipes.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use crate::{Dir, binary, tools};

/// Each code block in `language` on a page of the manual.
pub fn blocks(page: &str, language: &str) -> Vec<String> {
    let text =
        fs::read_to_string(tools::repository(&format!("docs/recipes/{page}.md"))).expect(page);
    let opening = format!("{language}\n");
    text.split("```")
        .filter_map(|it| it.strip_prefix(&opening))
        .map(String::from)
        .collect()
}

/// Replaces a path or an address, which must occur, so that no recipe touches the real one.
pub fn relocate(recipe: &str, from: &str, to: &str) -> String {
    assert!(recipe.contains(from), "{from} is not in {recipe}");
    recipe.replace(from, to)
}

/// The configuration that a program's Debian package installs at `path`, without its comments. The
/// `changes` must [`relocate`] all files that the program writes.
pub fn packaged(path: &str, changes: &[(&str, &str)]) -> String {
    let text = fs::read_to_string(path)
        .unwrap_or_else(|error| panic!("cannot read the packaged {path}: {error}"));
    let lines = text
        .split_inclusive('\n')
        .filter(|line| !line.trim_start().starts_with('#'));
    let mut text = String::from_iter(lines);

    let unchanged = changes
        .iter()
        .fold(text.clone(), |text, (from, _)| text.replace(from, ""));
    for real in ["/var/", "/run/"] {
        assert!(!unchanged.contains(real), "{path} still uses {real}");
    }
    for (from, to) in changes {
        text = relocate(&text, from, to);
    }
    text
}

/// The command line of a systemd unit.
pub fn exec_start(unit: &str) -> &str {
    let line = unit
        .lines()
        .find_map(|line| line.strip_prefix("ExecStart="));
    line.expect("a command")
}

/// Writes a script. A child does that, because a file that this process has open for writing can
/// leak into another test's fork, and then cannot be executed.
pub fn install(dir: &Dir, name: &str, script: &str) -> String {
    let path = dir.path(name);
    tools::clean(&tools::run(
        "sh",
        &["-c", r#"cat >"$0" && chmod +x "$0""#, &path],
        script,
    ));
    path
}

/// A shell that finds the programs in `dir` first, and then the `rumord` under test.
pub fn shell(dir: &Dir, script: &str) -> Command {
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
