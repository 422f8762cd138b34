//! `rumord tags`: this node's tags.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use http::StatusCode;
use serde_json::{Value, json};

use crate::cli::client::{Client, Request, Target};
use crate::cli::output::{Format, count, print_stderr, show};
use crate::cli::{EXIT_FAILED, EXIT_USAGE, Failure, input};

const PATH: &str = "/v1/self/tags";
/// Request timeout.
const WAIT: Duration = Duration::from_secs(30);
/// Maximum attempts when concurrent writers conflict. One writer wins every round, so this allows for as many
/// writers at once.
const TRIES_MAX: usize = 64;

type Tags = BTreeMap<String, String>;

/// Subcommands of `rumord tags`.
#[derive(Subcommand, Debug)]
#[command(
    after_help = "Changes survive a crash or an announced restart of the agent. Without --persist, a stop or a \
reboot ends them. The change of a tag also ends when its configured value changes."
)]
pub(crate) enum Command {
    /// Add or update tags, keeping the others
    #[command(alias = "add")]
    Set(SetArguments),
    /// Remove tags
    #[command(aliases = ["remove", "rm", "delete"])]
    Unset(UnsetArguments),
}

/// Arguments of `rumord tags set`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord tags set zone=a rack=7")]
pub(crate) struct SetArguments {
    #[command(flatten)]
    target: Target,
    /// Tags to set. A bare key has an empty value
    #[arg(required = true, value_name = "KEY[=VALUE]")]
    tags: Vec<String>,
    /// Keep the resulting tags after a stop or a reboot
    #[arg(long)]
    persist: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Arguments of `rumord tags unset`.
#[derive(Args, Debug)]
pub(crate) struct UnsetArguments {
    #[command(flatten)]
    target: Target,
    /// Keys of the tags to remove
    #[arg(required = true, value_name = "KEY", value_delimiter = ',')]
    keys: Vec<String>,
    /// Keep the resulting tags after a stop or a reboot
    #[arg(long)]
    persist: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Changes the tags and prints the result.
pub(crate) fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::Set(arguments) => set(arguments),
        Command::Unset(arguments) => unset(arguments),
    }
}

fn set(arguments: &SetArguments) -> Result<(), Failure> {
    let given = input::tags(&arguments.tags)?;
    if let [key, value] = &arguments.tags[..]
        && !key.contains('=')
        && !value.contains('=')
    {
        print_stderr(&format!(
            "warning: these are two tags; did you mean {key}={value}?"
        ));
    }

    let add = |tags: &mut Tags| {
        check_bare_keys(&arguments.tags, tags)?;
        tags.extend(given.clone());
        Ok(())
    };
    let tags = change(&arguments.target.client()?, arguments.persist, add)?;
    show_tags(&tags, arguments.format)
}

fn unset(arguments: &UnsetArguments) -> Result<(), Failure> {
    for tag in arguments.keys.iter().filter(|key| key.contains('=')) {
        print_stderr(&format!("warning: ignoring {tag:?}; specify only the key"));
    }

    let remove = |tags: &mut Tags| {
        tags.retain(|key, _| !arguments.keys.contains(key));
        Ok(())
    };
    let tags = change(&arguments.target.client()?, arguments.persist, remove)?;
    show_tags(&tags, arguments.format)
}

fn show_tags(tags: &Tags, format: Format) -> Result<(), Failure> {
    show(format, &json!(tags), |_| {
        format!("this node has {}\n", count(tags.len(), "tag"))
    })
}

/// Keeps `tags set zone b`, a likely typo for `zone=b`, from erasing the value of `zone`.
fn check_bare_keys(arguments: &[String], current: &Tags) -> Result<(), Failure> {
    let has_value = |key: &&String| current.get(*key).is_some_and(|value| !value.is_empty());
    arguments.iter().find(has_value).map_or(Ok(()), |key| {
        let message = format!("tag {key} has a value; use {key}=VALUE, or {key}= to clear it");
        Err(Failure::new(EXIT_USAGE, message))
    })
}

/// Applies `edit` with compare-and-swap, retrying on conflict. Returns the resulting tags.
fn change(
    client: &Client,
    persist: bool,
    edit: impl Fn(&mut Tags) -> Result<(), Failure>,
) -> Result<Tags, Failure> {
    for _ in 0..TRIES_MAX {
        let answer = client.send(Request::get(PATH, WAIT))?.done()?;
        let mut tags: Tags = crate::cli::client::requests::read(&answer.body)?;
        let before = tags.clone();
        edit(&mut tags)?;
        // With `--persist`, even unchanged tags must be sent, so that the agent saves them.
        if tags == before && !persist {
            return Ok(tags);
        }

        let body: Value = json!(tags);
        let path = format!("{PATH}{}", if persist { "?persist" } else { "" });
        let answer = client
            .send(Request::put(&path, &body, WAIT).header("If-Match", answer.etag.as_deref()))?;
        if answer.status != StatusCode::PRECONDITION_FAILED {
            return answer.done().map(|_| tags);
        }
    }

    let message = "too many concurrent tag updates; try again";
    Err(Failure::new(EXIT_FAILED, message))
}
