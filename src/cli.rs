//! The command line.

mod client;
mod diagnosis;
mod display;
mod events;
mod follow;
mod help;
mod input;
mod interrupts;
#[cfg(feature = "locks")]
mod locks;
mod membership;
mod operation;
#[cfg(not(feature = "locks"))]
mod locks {
    /// A build without locks has no commands for them.
    #[derive(clap::Subcommand, Debug)]
    pub(super) enum Command {}

    pub(super) fn run(command: &Command) -> Result<(), super::Failure> {
        match *command {}
    }
}
mod output;
mod service;
mod top;

use std::error::Error;
use std::process::ExitCode;

use clap::builder::Resettable;
use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgAction, CommandFactory, FromArgMatches, Parser, Subcommand};
use clap_complete::Shell;

use self::diagnosis::{bench, doctor, explain, info, reachability, rtt};
use self::events::{event, history, outbox, query, watch};
use self::help::{completions, man, switching};
use self::membership::{forget, join, leave, members, ring, tags, wait};
use self::operation::{agent, config, dev, keys, maintenance, reload, restart};
use self::output::print;
use crate::daemon::credentials::redact::redact;
use crate::daemon::settings::SettingsError;
use crate::daemon::{RunError, build};

/// The command failed or timed out.
pub const EXIT_FAILED: u8 = 1;
/// The command line is invalid.
pub const EXIT_USAGE: u8 = 2;
/// The agent is unreachable.
pub const EXIT_UNREACHABLE: u8 = 69;
/// The configuration is invalid.
pub const EXIT_CONFIG: u8 = 78;

const AFTER_HELP: &str = "\
Examples:
  rumord dev                      Start a five-node cluster on this machine
  rumord agent --join 10.0.0.1    Run an agent and join a cluster
  rumord members                  List the cluster's members

Exit codes: 0 success, 1 failure or timeout, 2 invalid usage, 69 agent unreachable, 78 invalid \
configuration.";

/// Gossip-based cluster membership, failure detection and events
///
/// Run `rumord agent` on every host. Agents discover each other by gossip, detect failures, and
/// serve the member list over HTTP and DNS. Most other commands are clients of an agent's HTTP API.
#[derive(Parser, Debug)]
#[command(
    name = "rumord",
    version = env!("CARGO_PKG_VERSION"),
    long_version = long_version(),
    propagate_version = true,
    max_term_width = 100, after_help = AFTER_HELP
)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Run an agent in the foreground
    Agent(agent::Arguments),
    /// Start a local demo cluster
    Dev(dev::Arguments),
    /// List cluster members
    Members(members::Arguments),
    /// Explain why a member is alive, suspect or dead
    Explain(explain::Arguments),
    /// Show the agent's identity, health and counters
    Info(info::Arguments),
    /// List members that cannot reach each other over UDP or TCP
    Reachability(reachability::Arguments),
    /// Estimate the round-trip time between two members
    Rtt(rtt::Arguments),
    /// Diagnose problems with the agent and its network connections
    Doctor(doctor::Arguments),
    /// Look up the members that own a key on the hash ring
    Ring(ring::Arguments),
    /// Join a cluster through one or more of its members
    Join(join::Arguments),
    /// Remove failed or departed members from the cluster
    Forget(forget::Arguments),
    /// Leave the cluster gracefully and stop the agent
    Leave(leave::Arguments),
    /// Reload the agent's configuration and report the result
    Reload(reload::Arguments),
    /// Restart the agent and keep its services in discovery
    Restart(restart::Arguments),
    /// Set or remove the agent's tags
    #[command(subcommand, alias = "tag")]
    Tags(tags::Command),
    /// List, register or deregister service instances
    #[command(subcommand, alias = "services")]
    Service(service::Command),
    /// Turn maintenance mode on or off
    #[command(subcommand, alias = "maint")]
    Maintenance(maintenance::Command),
    /// Wait for alive members, healthy service instances or convergence
    Wait(wait::Arguments),
    /// Broadcast a user event to all members
    Event(event::Arguments),
    /// Run a query handler on many members and collect the responses
    Query(query::Arguments),
    #[command(flatten)]
    Locks(locks::Command),
    /// Stream membership changes and user events
    Watch(watch::Arguments),
    /// Show what has happened: failures, health changes and changes made through the API
    History(history::Arguments),
    /// Monitor the cluster in an interactive terminal view
    Top(top::Arguments),
    /// List and rotate gossip encryption keys
    #[command(subcommand, alias = "keyring")]
    Keys(keys::Command),
    /// Generate a gossip encryption key
    Keygen,
    /// Run a load test against an agent
    #[command(subcommand)]
    Bench(bench::Command),
    /// List, retry or discard failed handler and webhook deliveries
    #[command(subcommand)]
    Outbox(outbox::Command),
    /// Validate configuration files, import those of Serf or Consul, or print the defaults
    #[command(subcommand)]
    Config(config::Command),
    /// Print shell completions
    Completions {
        /// Shell to generate completions for
        shell: Shell,
    },
    /// Generate man pages
    Man(man::Arguments),
    /// Print the version
    Version,
}

/// A failed command: its exit code and a one-line message for stderr.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// The process's exit code.
    pub code: u8,
    /// The cause and the remedy, on one line. An empty message is not printed.
    pub message: String,
}

impl Failure {
    /// A failure with this exit code. URLs in the message lose their credentials.
    #[must_use]
    pub fn new(code: u8, message: impl Into<String>) -> Self {
        Failure {
            code,
            message: redact(&message.into()),
        }
    }

    /// Stdout was closed by its reader, so the command stops without an error.
    const fn broken_pipe() -> Self {
        Failure {
            code: 0,
            message: String::new(),
        }
    }
}

impl From<SettingsError> for Failure {
    fn from(error: SettingsError) -> Self {
        Failure::new(error.exit_code(), error.to_string())
    }
}

impl From<RunError> for Failure {
    fn from(error: RunError) -> Self {
        Failure::new(error.exit_code(), error.to_string())
    }
}

/// The version, followed by the commit if it is known.
fn long_version() -> String {
    let commit = build::commit().map(|commit| format!(" ({commit})"));
    env!("CARGO_PKG_VERSION").to_owned() + &commit.unwrap_or_default()
}

/// Parses the process arguments, runs the command and returns its exit code. `--version` and the agent report
/// `commit` as that of the build.
pub fn run(commit: &'static str) -> ExitCode {
    build::set_commit(commit);
    let matches = command().try_get_matches();
    let outcome = match matches.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => dispatch(cli.command),
        // Advice on the flags of Serf and Consul takes precedence over help, because clap reads `-http-addr` as `-h`.
        Err(error) => match switching::advice(&command(), &words()) {
            Some(advice) => Err(Failure::new(EXIT_USAGE, advice)),
            None if is_help(&error) => error.exit(),
            None => Err(Failure::new(EXIT_USAGE, one_line(&error))),
        },
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            if !failure.message.is_empty() {
                output::print_stderr(&failure.message);
            }
            ExitCode::from(failure.code)
        }
    }
}

/// The process arguments after the program's name.
fn words() -> Vec<String> {
    let words = std::env::args_os().skip(1);
    words.map(|word| word.to_string_lossy().into()).collect()
}

/// The command line, with the conventions that all commands share.
fn command() -> clap::Command {
    help::group_commands(ignore_keyword_case(add_json_flags(Cli::command())))
}

/// Gives every command with `--format` the flag `--json`.
fn add_json_flags(command: clap::Command) -> clap::Command {
    let command = command.mut_subcommands(add_json_flags);
    let Some(format) = command
        .get_arguments()
        .find(|arg| arg.get_long() == Some("format"))
    else {
        return command;
    };

    let heading = format.get_help_heading().map(String::from);
    let format = format.get_id().clone();
    let json = Arg::new("json")
        .long("json")
        .action(ArgAction::SetTrue)
        .conflicts_with(&format)
        .help_heading(heading.map_or(Resettable::Reset, |text| Resettable::Value(text.into())))
        .help("Short for --format json");

    // If the flag `json` is `true`, `--format` defaults to `json`. Unlike `mut_arg`, `mut_args` keeps the order of the
    // arguments.
    let imply = |arg: Arg| {
        if *arg.get_id() == format {
            arg.default_value_if("json", "true", "json")
        } else {
            arg
        }
    };
    command.mut_args(imply).arg(json)
}

/// Makes every argument with a fixed set of values case-insensitive.
fn ignore_keyword_case(command: clap::Command) -> clap::Command {
    command
        .mut_subcommands(ignore_keyword_case)
        .mut_args(|arg| {
            let takes_keyword =
                arg.get_action().takes_values() && !arg.get_possible_values().is_empty();
            arg.ignore_case(takes_keyword)
        })
}

/// Whether clap stopped in order to print help or the version.
fn is_help(error: &clap::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::DisplayHelp
            | ErrorKind::DisplayVersion
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    )
}

/// Formats a usage error as one line, like all other errors.
fn one_line(error: &clap::Error) -> String {
    let text = match (error.get(ContextKind::InvalidArg), error.source()) {
        // Our own parsers quote the rejected value in their error, so clap's text would show it twice.
        (Some(arg), Some(cause)) if cause.to_string().contains('"') => format!("{arg}: {cause}"),
        _ => error.to_string(),
    };
    let lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .filter(|line| !line.starts_with("Usage:") && !line.starts_with("For more information"));
    let words: Vec<&str> = lines.chain(["see --help"]).collect();
    // A line that ends in a colon introduces the next one, so no semicolon comes between them.
    let line = words.join("; ").replace(":; ", ": ");
    printable(line.trim_start_matches("error: "))
}

/// Escapes terminal control characters, which an argument may contain.
fn printable(text: &str) -> String {
    let mut shown = String::new();
    for character in text.chars() {
        match character {
            // `escape_debug` would escape these too, although they are harmless.
            '"' | '\'' | '\\' => shown.push(character),
            _ => shown.extend(character.escape_debug()),
        }
    }
    shown
}

fn dispatch(command: Command) -> Result<(), Failure> {
    match command {
        Command::Agent(arguments) => agent::run(&arguments),
        Command::Dev(arguments) => dev::run(&arguments),
        Command::Members(arguments) => members::run(&arguments),
        Command::Explain(arguments) => explain::run(&arguments),
        Command::Info(arguments) => info::run(&arguments),
        Command::Reachability(arguments) => reachability::run(&arguments),
        Command::Rtt(arguments) => rtt::run(&arguments),
        Command::Doctor(arguments) => doctor::run(&arguments),
        Command::Ring(arguments) => ring::run(&arguments),
        Command::Join(arguments) => join::run(&arguments),
        Command::Forget(arguments) => forget::run(&arguments),
        Command::Leave(arguments) => leave::run(&arguments),
        Command::Reload(arguments) => reload::run(&arguments),
        Command::Restart(arguments) => restart::run(&arguments),
        Command::Tags(command) => tags::run(&command),
        Command::Service(command) => service::run(&command),
        Command::Maintenance(command) => maintenance::run(&command),
        Command::Wait(arguments) => wait::run(&arguments),
        Command::Event(arguments) => event::run(&arguments),
        Command::Query(arguments) => query::run(&arguments),
        Command::Locks(command) => locks::run(&command),
        Command::Keys(command) => keys::run(&command),
        Command::Keygen => keys::generate(),
        Command::Bench(command) => bench::run(&command),
        Command::History(arguments) => history::run(&arguments),
        Command::Watch(arguments) => watch::run(&arguments),
        Command::Top(arguments) => top::run(&arguments),
        Command::Outbox(command) => outbox::run(&command),
        Command::Config(command) => config::run(&command),
        Command::Completions { shell } => completions::run(shell),
        Command::Man(arguments) => man::run(&arguments),
        Command::Version => print(&Cli::command().render_version()),
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    /// Commands that do not contact an agent.
    const LOCAL: [&str; 9] = [
        "version",
        "agent",
        "dev",
        "keygen",
        "config check",
        "config default",
        "config import",
        "completions",
        "man",
    ];
    /// Commands without a `--format` flag.
    const WITHOUT_DATA: &[&str] = &[
        #[cfg(feature = "locks")]
        "lock",
        "version",
        "agent",
        "dev",
        "keygen",
        "top",
        "service watch",
        "config check",
        "config default",
        "config import",
        "completions",
        "man",
    ];

    /// Collects every runnable command with its full name.
    fn leaves(command: &clap::Command, words: &str, found: &mut Vec<(String, clap::Command)>) {
        if !command.has_subcommands() {
            found.push((words.trim().to_owned(), command.clone()));
        }
        for subcommand in command.get_subcommands() {
            assert!(
                subcommand.get_about().is_some(),
                "{words} {} has no help",
                subcommand.get_name()
            );
            leaves(
                subcommand,
                &format!("{words} {}", subcommand.get_name()),
                found,
            );
        }
    }

    fn all() -> Vec<(String, clap::Command)> {
        let mut command = command().disable_help_subcommand(true);
        command.build();
        command.clone().debug_assert();
        let mut found = Vec::new();
        leaves(&command, "", &mut found);
        assert!(found.len() > LOCAL.len() && found.len() > WITHOUT_DATA.len());
        found
    }

    #[test]
    fn the_command_line_is_consistent_and_every_flag_has_help() {
        for (words, command) in all() {
            for flag in command.get_arguments() {
                assert!(
                    flag.get_help().is_some(),
                    "{words} {} has no help",
                    flag.get_id()
                );
            }
        }
    }

    #[test]
    fn client_commands_have_connection_flags_and_json_output() {
        let known = |list: &[&str], words: &str| list.contains(&words);
        let all = all();
        for (words, command) in &all {
            let has = |flag: &str| {
                command
                    .get_arguments()
                    .any(|it| it.get_long() == Some(flag))
            };
            let (client, data) = (!known(&LOCAL, words), !known(WITHOUT_DATA, words));
            for flag in ["http", "token-file"] {
                assert!(has(flag) || !client, "{words} has no --{flag}");
            }
            assert_eq!([has("format"), has("json")], [data; 2], "{words} --format");
            let mut formats = command
                .get_arguments()
                .filter(|it| it.get_long() == Some("format"));
            let json = formats.next().is_none_or(|format| {
                let values = format.get_possible_values();
                values.iter().any(|value| value.get_name() == "json")
            });
            assert!(json, "{words} --format json");
        }
        for listed in LOCAL.iter().chain(WITHOUT_DATA) {
            assert!(
                all.iter().any(|(words, _)| words == listed),
                "{listed} is gone"
            );
        }
    }
}
