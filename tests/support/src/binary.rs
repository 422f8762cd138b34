//! The `rumord` binary under test.

use std::env;
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;

use crate::Run;

/// The variable that keeps agents out of the user's home. Set it again after `env_clear`.
pub const IN_MEMORY: (&str, &str) = ("RUMORD_DEFAULT_DATA_DIR", "off");

/// The path of the binary that Cargo built together with the running test or benchmark.
/// `RUMORD_TEST_BIN` selects another one, such as that of a package.
pub fn path() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        let named = env::var("RUMORD_TEST_BIN").or_else(|_| env::var("CARGO_BIN_EXE_rumord"));
        named.unwrap_or_else(|_| built("rumord", "rumord"))
    });
    &PATH
}

/// The path of a `program` of the workspace's `package`, which must have been built with the
/// running test's profile.
pub fn built(program: &str, package: &str) -> String {
    let test = env::current_exe().expect("find the test executable");
    let mut candidates = test.ancestors().map(|dir| dir.join(program));
    let Some(path) = candidates.find(|path| path.is_file()) else {
        panic!("{program} is not built; run `cargo build --all-features -p {package}`");
    };
    path.display().to_string()
}

/// The variable that lets settings without a gossip key pass.
pub const INSECURE: (&str, &str) = ("RUMORD_INSECURE", "on");

/// A command for the binary, with no input and no inherited `RUMORD_` variables. An agent has no data
/// directory unless the test gives it one.
pub fn command() -> Command {
    isolated(path())
}

/// Runs the binary to completion, with additional environment `variables`.
pub fn run(arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut command = command();
    command.args(arguments).envs(variables.iter().copied());
    command.run()
}

/// Like [`command`], for a wrapper or another build.
pub fn isolated(program: &str) -> Command {
    let mut command = Command::new(program);
    for (variable, _) in env::vars_os() {
        if variable.to_string_lossy().starts_with("RUMORD_") {
            command.env_remove(variable);
        }
    }
    command.envs([IN_MEMORY]).stdin(Stdio::null());
    command
}
