//! `rumord config`: validates and imports configuration files, and prints the defaults.

mod check;

use std::path::PathBuf;

use clap::{Subcommand, ValueHint};

use crate::cli::client::local::{default_config, named_config};
use crate::cli::client::unit::Unit;
use crate::cli::output::{count, escape, print_stderr};
use crate::cli::{EXIT_CONFIG, Failure, print};
use crate::daemon::loader::{Flags, ImportMode, default_file};
use crate::daemon::settings::{Import, Product};
use crate::util::text::shorten;

/// Subcommands of `rumord config`.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Validate configuration files
    ///
    /// Exits with code 78 and prints the file and line of the first error. Settings for a whole agent
    /// also fail if they need a gossip key and name none. Likely mistakes, and key files or
    /// handler programs that are missing on this host, are only warnings.
    ///
    /// If rumord.service is installed, its environment and credentials are taken into account.
    #[command(visible_alias = "validate")]
    Check {
        /// Files or directories, merged in order as by `rumord agent --config` [default: those of
        /// rumord.service, or /etc/rumord/rumord.toml] [env: RUMORD_CONFIG]
        #[arg(value_name = "PATH", value_hint = ValueHint::AnyPath)]
        paths: Vec<PathBuf>,
    },
    /// Print a configuration file with every setting commented out
    Default,
    /// Convert a Serf or Consul configuration and print it as TOML
    ///
    /// Options that cannot be converted or need attention are listed on stderr. If one of them
    /// restricted access or was the only way to join, the result refuses to start until you have
    /// decided what replaces it. Gossip keys and API tokens are never printed, but the headers of
    /// copied checks are.
    Import {
        /// The program that the files are for. Detected from their options by default
        #[arg(long, value_enum, value_name = "PROGRAM")]
        from: Option<Product>,
        /// Refer to Consul's services and checks instead of copying them, so that each start and
        /// reload reads them again
        #[arg(long)]
        link: bool,
        /// JSON or HCL files, or directories, merged in order
        #[arg(required = true, value_name = "PATH", value_hint = ValueHint::AnyPath)]
        paths: Vec<PathBuf>,
    },
}

/// Runs `rumord config`.
///
/// # Errors
/// Exit code 78 for an invalid file, or 1 if stdout cannot be written.
pub(crate) fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Check { paths } => check_files(paths),
        Command::Import { paths, from, link } => {
            let mode = if *link {
                ImportMode::Link
            } else {
                ImportMode::Copy
            };
            let import = Import::read(paths, *from, mode)?;
            for note in &import.notes {
                warn(note);
            }
            print(&import.to_toml())
        }
        Command::Default => print(&default_file()),
    }
}

/// Prints the warnings, and a verdict for each path.
fn check_files(paths: &[PathBuf]) -> Result<(), Failure> {
    // The unit is systemd's `rumord.service`. It is empty if that is not installed.
    let unit = Unit::installed().unwrap_or_default();
    let paths = or_default(paths, &unit)?;
    let (warnings, config) = check::examine(&paths, &unit)?;
    for warning in warnings {
        warn(&warning);
    }

    // A unit may configure its agent with flags and variables alone.
    if paths.is_empty() {
        print(&format!("{}: ok\n", check::source_name(None)))?;
    }
    // The linked paths are Consul's files, from which the settings take services and checks.
    for path in paths.iter().chain(&config.link.paths) {
        // Two kinds of definition will not run at the start. `external` has the files with checks for an instance that
        // a client has yet to register, and `skipped` has the invalid definitions in Consul's files.
        let external = config.definitions.external.values();
        let waiting = external.filter(|file| file.starts_with(path)).count();
        let verdict = match config.skipped.count_in(path) + waiting {
            0 => "ok".into(),
            skipped => format!("incomplete: {} skipped", count(skipped, "part")),
        };
        print(&format!("{}: {verdict}\n", path.display()))?;
    }
    Ok(())
}

fn warn(warning: &str) {
    print_stderr(&format!("warning: {}", escape(&shorten(warning))));
}

/// The given `paths`, or else those of `RUMORD_CONFIG`, or else those of the systemd unit, or else the default.
fn or_default(paths: &[PathBuf], unit: &Unit) -> Result<Vec<PathBuf>, Failure> {
    if !paths.is_empty() {
        return Ok(paths.into());
    }

    let flags = unit.flags();
    let unit_has_flags = flags != Flags::default();
    let is_variable_set = named_config().is_some();
    if unit_has_flags && !is_variable_set {
        return Ok(flags.config_paths().iter().map(PathBuf::from).collect());
    }

    // This is the path in `RUMORD_CONFIG` if that is set.
    let default = default_config();
    if default.exists() {
        return Ok(vec![default]);
    }
    let message = format!(
        "no path was given, and {} does not exist; pass one, or set RUMORD_CONFIG",
        default.display()
    );
    Err(Failure::new(EXIT_CONFIG, escape(&message)))
}
