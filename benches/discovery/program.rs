//! The programs under test.

use std::fmt;
use std::path::{self, PathBuf};
use std::process::{self, Command};

use support::binary;
use support::flags::Flags;

/// The niceness that leaves a process's priority as it is.
pub const NORMAL_PRIORITY: u8 = 0;

/// A rumord binary, or the `consul` on the PATH.
#[derive(Clone)]
pub enum Program {
    Rumord(PathBuf),
    Consul,
}

impl Program {
    /// The programs that `--programs` lists, or else this build and an installed Consul.
    pub fn selected(flags: &Flags) -> Vec<Program> {
        let list = flags.value("--programs");
        let select = |name| {
            let program = match name {
                "consul" => Program::Consul,
                "rumord" => Program::Rumord(binary::path().into()),
                path => Program::Rumord(path::absolute(path).ok()?),
            };
            let status = program.command(NORMAL_PRIORITY).arg("--version").status();
            if status.is_ok_and(|status| status.success()) {
                return Some(program);
            }
            // A program that the user asked for must run, while a default one may be missing.
            if list.is_some() {
                eprintln!("cannot run {program}; install it or remove it from --programs");
                process::exit(2);
            }
            eprintln!("{program} is not on the PATH and will not be measured");
            None
        };
        list.unwrap_or("rumord,consul")
            .split(',')
            .filter_map(select)
            .collect()
    }

    /// A command that runs the program with its priority lowered by `niceness`.
    pub fn command(&self, niceness: u8) -> Command {
        let mut command = Command::new("nice");
        command.args(["-n", &niceness.to_string()]);
        match self {
            Program::Rumord(path) => command.arg(path).envs([binary::INSECURE]),
            Program::Consul => command.arg("consul").env("CHECKPOINT_DISABLE", "1"),
        };
        command
    }
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Program::Rumord(path) if path.as_os_str() == binary::path() => f.write_str("rumord"),
            Program::Rumord(path) => write!(f, "{}", path.display()),
            Program::Consul => f.write_str("Consul"),
        }
    }
}
