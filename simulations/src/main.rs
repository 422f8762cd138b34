//! The `rumord-sim` binary.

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
        Err(CommandError::Broken(what)) => {
            eprintln!("rumord-sim: {what}");
            ExitCode::FAILURE
        }
        Err(trouble) => {
            eprintln!("rumord-sim: {trouble}");
            ExitCode::from(2)
        }
    }
}
