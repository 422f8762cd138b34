//! `rumord keys` and `rumord keygen`: gossip encryption keys.
//!
//! `rumord keys` connects `as_admin`: it prefers the admin token, which a local agent gives to root and its own user.

use std::io::Read;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::api::Keys;
use crate::cli::client::requests::read;
use crate::cli::client::{Client, Request, Target};
use crate::cli::display::names;
use crate::cli::display::table::align;
use crate::cli::output::{ListFormat, escape, print, print_stderr, show};
use crate::cli::{EXIT_FAILED, EXIT_USAGE, Failure};
use crate::daemon::credentials::keyring::{KeyTextError, key_name, key_text, new_key, read_key};

const PATH: &str = "/v1/keys";
/// The request timeout. It is long, because the agent polls every member before and after a change.
const WAIT: Duration = Duration::from_secs(30);
/// A generous bound on the input from stdin. A key has 44 characters.
const STDIN_BYTES_MAX: u64 = 4096;

/// Subcommands of `rumord keys`.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Changes apply to the whole cluster. To rotate keys, install the new key, use it, then remove the \
old one. The agent refuses any step that would leave a member unable to decrypt gossip. After the \
first change, edits of a key file no longer rotate keys.

A change needs root or the agent's user on the agent's host, or else a token with the scope admin.")]
pub(crate) enum Command {
    /// List keys and the number of members that have and use each
    List(ListArguments),
    /// Install a key on all members, for decryption only
    Install(KeyArguments),
    /// Make an installed key the primary key, which encrypts messages
    Use(NameArguments),
    /// Remove a key from all members
    Remove(RemoveArguments),
}

/// Arguments of `rumord keys list`.
#[derive(Args, Debug)]
pub(crate) struct ListArguments {
    #[command(flatten)]
    target: Target,
    /// Output format
    #[arg(long, value_enum, default_value_t = ListFormat::Table)]
    format: ListFormat,
}

/// Arguments of `rumord keys install`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord keygen | tee new.key | rumord keys install -")]
pub(crate) struct KeyArguments {
    #[command(flatten)]
    target: Target,
    /// Base64-encoded 32-byte key. Use - to read it from stdin, which keeps it out of `ps`
    #[arg(value_name = "KEY", allow_hyphen_values = true)]
    key: String,
    /// Output format
    #[arg(long, value_enum, default_value_t = ListFormat::Table)]
    format: ListFormat,
}

/// Arguments of `rumord keys use` and `remove`.
#[derive(Args, Debug)]
pub(crate) struct NameArguments {
    #[command(flatten)]
    target: Target,
    /// Key ID from `rumord keys list`, or the key itself. Use - to read it from stdin
    #[arg(value_name = "KEY", allow_hyphen_values = true)]
    key: String,
    /// Output format
    #[arg(long, value_enum, default_value_t = ListFormat::Table)]
    format: ListFormat,
}

/// Arguments of `rumord keys remove`.
#[derive(Args, Debug)]
pub(crate) struct RemoveArguments {
    #[command(flatten)]
    named: NameArguments,
    /// Remove the key even if that locks out members that are not running
    #[arg(long)]
    force: bool,
}

/// Applies the change, if any, and prints the keyring.
pub(crate) fn run(command: &Command) -> Result<(), Failure> {
    let (body, format) = match command {
        Command::List(ListArguments { target, format }) => {
            let client = target.as_admin().client()?;
            (client.get_blocking(PATH, &[], WAIT)?, *format)
        }
        Command::Install(arguments) => {
            let key = read_argument(&arguments.key)?;
            // An invalid key is a usage error, so it is rejected before the agent is contacted.
            read_key(&key).map_err(usage)?;
            let client = arguments.target.as_admin().client()?;
            (change(&client, "install", &key, false)?, arguments.format)
        }
        Command::Use(arguments) => (change_named(arguments, "use", false)?, arguments.format),
        Command::Remove(RemoveArguments { named, force }) => {
            (change_named(named, "remove", *force)?, named.format)
        }
    };
    let keyring: Keys = read(&body)?;
    show(format, &body, |_| text(&keyring))?;

    if let Some(warning) = &keyring.warning {
        print_stderr(&format!("warning: {}", escape(warning)));
    }
    if matches!(command, Command::Use(_)) {
        let primary = escape(&keyring.primary);
        print_stderr(&format!(
            "note: make sure that key {primary} is first in the key file of every host"
        ));
    }
    Ok(())
}

fn text(ring: &Keys) -> String {
    let heading = ["KEY", "IN USE", "HELD BY", "USED BY", "MISSING AT"];
    let mut rows = vec![heading.map(str::to_owned)];
    rows.extend(ring.keys.iter().map(|key| {
        let in_use = if key.primary { "yes" } else { "no" };
        [
            escape(&key.id),
            in_use.to_owned(),
            format!("{} of {}", key.held_by, ring.members),
            format!("{} of {}", key.used_by, ring.members),
            names::list(&key.missing_at, usize::MAX),
        ]
    }));
    let silent = match ring.silent.len() {
        0 => String::new(),
        _ => format!("no answer from {}\n", names::list(&ring.silent, usize::MAX)),
    };
    align(&rows) + &silent
}

/// Prints a new key.
pub(crate) fn generate() -> Result<(), Failure> {
    let key = new_key().map_err(|error| {
        let message = format!("the system's random number generator failed ({error})");
        Failure::new(EXIT_FAILED, message)
    })?;
    print(&format!("{}\n", *key_text(&key)))
}

/// Applies `op` to a key that is already installed.
fn change_named(arguments: &NameArguments, op: &str, force: bool) -> Result<Value, Failure> {
    let key = read_argument(&arguments.key)?;
    // Send only the ID, never the secret.
    let id = key_name(&key).map_err(usage)?;
    change(
        &arguments.target.as_admin().client()?,
        op,
        &id.to_string(),
        force,
    )
}

/// Requests the operation `op`, and returns the resulting keyring. `force` is the `--force` of `rumord keys remove`.
fn change(client: &Client, op: &str, key: &str, force: bool) -> Result<Value, Failure> {
    let mut body = json!({ "op": op, "key": key });
    if force {
        body["force"] = true.into();
    }
    let answer = client.send(Request::post(PATH, &body, WAIT))?;
    Ok(answer.done()?.body)
}

/// The key as given, or from stdin.
fn read_argument(key: &str) -> Result<Zeroizing<String>, Failure> {
    if key != "-" {
        return Ok(Zeroizing::new(key.to_owned()));
    }
    let mut text = Zeroizing::new(String::new());
    let taken = std::io::stdin()
        .take(STDIN_BYTES_MAX)
        .read_to_string(&mut text);
    taken.map_err(|error| Failure::new(EXIT_FAILED, format!("cannot read stdin ({error})")))?;
    Ok(text)
}

fn usage(error: KeyTextError) -> Failure {
    Failure::new(EXIT_USAGE, format!("the key {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_lists_members_that_lack_a_key() {
        let ring = json!({
            "sealing": "require", "primary": "0123456789abcdef", "members": 3,
            "silent": ["n9\u{7}"],
            "keys": [
                {"id": "0123456789abcdef", "primary": true, "held_by": 2, "used_by": 2,
                 "missing_at": []},
                {"id": "fedcba9876543210", "primary": false, "held_by": 1, "used_by": 0,
                 "missing_at": ["n2"]},
            ],
        });
        let text = text(&serde_json::from_value(ring).expect("a ring"));
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "KEY               IN USE  HELD BY  USED BY  MISSING AT",
                "0123456789abcdef  yes     2 of 3   2 of 3",
                "fedcba9876543210  no      1 of 3   0 of 3   n2",
                "no answer from n9\\u{7}",
            ]
        );
    }
}
