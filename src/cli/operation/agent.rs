//! `rumord agent`: runs one node in the foreground.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;

use crate::cli::{EXIT_FAILED, Failure};
use crate::daemon;
use crate::daemon::loader::Flags;
use crate::daemon::settings::{AgentConfig, Phase};
use crate::daemon::{Ending, Hangups, Restarts, RunError, StdinRole};

/// Threads for HTTP, DNS, checks and handlers. The protocol has its own.
const WORKER_THREADS: usize = 2;
/// Maximum time to wait for busy tasks at exit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(200);
/// The exit code that makes a service manager try again (`EX_TEMPFAIL`).
const EXIT_TEMPORARY: u8 = 75;

const AFTER_HELP: &str = "\
Flags override environment variables, which override configuration files. SIGHUP reloads the \
configuration; SIGINT and SIGTERM leave the cluster gracefully. SIGUSR2 announces a restart and \
exits, for a service manager that starts the agent again.

Examples:
  rumord agent --key-file rumord.key --join 10.0.0.1,10.0.0.2 --tag zone=a
  rumord agent --config /etc/rumord/rumord.toml --config /etc/rumord/conf.d";

/// The summary of `-h`. The flags' own descriptions appear only in `--help`.
const SHORT_HELP: &str = "\
Common settings:
      --config <PATH>            Configuration file or directory
      --name <NAME>              Member name [default: the host name]
      --join <ADDR[:PORT]>       Members to join, separated by commas
      --key-file <FILE>          Gossip keys, which are needed beyond loopback
      --data-dir <DIR>           Directory for the state that survives a restart
      --bind <ADDR[:PORT]>       Gossip address [default: port 7480 on all addresses]
      --advertise <ADDR[:PORT]>  Address that other members use [default: detected]
      --http <ADDR[:PORT]>       HTTP API and web page [default: 127.0.0.1:7481]
      --dns <ADDR[:PORT]>        DNS server [default: off]
      --tag <KEY[=VALUE]>        Tag of this member
      --service <NAME=PORT>      Service to register

`rumord agent --help` lists all settings.";

/// The long form of [`RunError::NoKey`], because it is the first message that a new user sees. The last line must make
/// sense alone, because a refused `rumord restart` quotes only that.
const NO_KEY: &str = "\
gossip beyond loopback needs a key, because any host could join without one

To form a cluster, make one key, copy it to every host, and start an agent on each:
    (umask 077; rumord keygen > rumord.key)
    rumord agent --key-file rumord.key --join FIRST_HOST
To try a cluster on this machine: rumord dev
To gossip without a key, as in a tunnel, a lab or an existing plaintext cluster: \
rumord agent --insecure, or RUMORD_INSECURE=true";

/// Arguments of `rumord agent`.
#[derive(Args, Debug)]
#[command(after_help = SHORT_HELP, after_long_help = AFTER_HELP)]
pub(crate) struct Arguments {
    #[command(flatten)]
    flags: Flags,
    /// Leave when stdin ends
    #[arg(long, hide = true)]
    stop_on_stdin_eof: bool,
}

/// Runs the agent until it has left or restarts.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    serve(arguments).inspect_err(|_| {
        // The caller prints the message. systemd's journal reads this prefix as the priority of an error.
        if daemon::stderr_is_journal() {
            let _ = io::stderr().write_all(b"<3>");
        }
    })
}

fn serve(arguments: &Arguments) -> Result<(), Failure> {
    let stdin = if arguments.stop_on_stdin_eof {
        // The agent does not outlive the parent that holds the other end, such as `rumord dev`.
        StdinRole::Leash
    } else {
        StdinRole::Ignored
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(WORKER_THREADS)
        .enable_all()
        .build()
        .map_err(|error| Failure::new(EXIT_FAILED, format!("cannot start threads ({error})")))?;
    // The listeners for SIGHUP and SIGUSR2 come before the settings are loaded, because until then these signals would
    // kill the process.
    let signals = {
        let _inside = runtime.enter();
        let hangups = Hangups::listen().map_err(RunError::System)?;
        (hangups, Restarts::listen().map_err(RunError::System)?)
    };
    let flags = arguments.flags.clone();
    let load = move |phase| {
        AgentConfig::load(phase, &flags, |name| std::env::var_os(name))?.with_user_data_dir(phase)
    };
    let config = load(Phase::Startup).map_err(|error| failure(error.is_unavailable(), error))?;
    let reload = Arc::new(move || load(Phase::Reload));
    // As the first process of a container, the agent inherits the orphans of its checks and handlers.
    runtime.spawn(daemon::reap_orphans());
    let outcome = runtime.block_on(daemon::run(config, stdin, signals, reload));
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    match outcome {
        Ok(Ending::Exit) => Ok(()),
        // `execute_again` returns only if it fails.
        Ok(Ending::Restart) => Err(execute_again()),
        Err(error @ RunError::NoKey) => Err(Failure::new(error.exit_code(), NO_KEY)),
        Err(error) => Err(failure(error.is_unavailable(), error)),
    }
}

/// Chooses the exit code of a failed start. `is_unavailable` means that something the agent needs, such as a file, is
/// missing. At boot it may only be late, so under a service manager the agent exits with a code that causes a retry.
fn failure(is_unavailable: bool, error: impl Into<Failure>) -> Failure {
    let mut failure = error.into();
    if is_unavailable && daemon::is_supervised() {
        failure.code = EXIT_TEMPORARY;
    }
    failure
}

/// Replaces this process by a new one with the same command line. The program is looked up by its
/// original name, because an upgrade may have replaced the file or moved a link.
fn execute_again() -> Failure {
    let mut arguments = std::env::args_os();
    let program = arguments.next().unwrap_or_default();
    let error = Command::new(&program).args(arguments).exec();
    let program = program.display();
    let message = format!("cannot execute {program} again ({error}); start the agent yourself");
    Failure::new(EXIT_FAILED, message)
}
