//! The `rumord-sim` binary. It exits with 1 if a check fails, and with 2 after any other error.

use std::io::Write;
use std::process::ExitCode;

use clap::Parser;
use rumord_sim::commands::{CommandError, CommandLine, run};

fn main() -> ExitCode {
    let command_line = CommandLine::parse();
    let mut out = std::io::stdout().lock();
    let result = run(&command_line, &mut out).and_then(|()| Ok(out.flush()?));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(CommandError::Broken(reason)) => {
            eprintln!("rumord-sim: {reason}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("rumord-sim: {error}");
            ExitCode::from(2)
        }
    }
}
