//! `rumord event`: sends an event to all members.

use std::io::Read;
use std::thread;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use clap::{Args, ValueEnum};
use serde_json::{Value, json};

use crate::api::Published;
use crate::cli::client::requests::read;
use crate::cli::client::{Answer, Client, Request, Target};
use crate::cli::output::{Format, escape, print_stderr};
use crate::cli::{EXIT_FAILED, EXIT_UNREACHABLE, Failure, print};
use crate::member::EVENT_PAYLOAD_BYTES_MAX;
use crate::time::doubled;

const PATH: &str = "/v1/events";
/// Request timeout.
const WAIT: Duration = Duration::from_secs(15);
/// The attempts to send one event. Retries are safe, because all attempts share an idempotency key.
const TRIES_MAX: u32 = 4;
/// Delay before the first retry. It doubles each time.
const PAUSE: Duration = Duration::from_millis(250);

/// Arguments of `rumord event`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord event charge 250 --key order-1001")]
pub(crate) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Event name, 1-128 bytes
    name: String,
    /// Event payload, up to 64 KiB; use - to read it from stdin
    #[arg(allow_negative_numbers = true)]
    payload: Option<String>,
    /// Delivery guarantee
    #[arg(long, value_enum, default_value_t = Delivery::AtLeastOnce)]
    delivery: Delivery,
    /// Idempotency key. Repeating the command with the same key, on any node, does not create a
    /// second event [default: random]
    #[arg(long, value_parser = crate::cli::input::idempotency_key)]
    key: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
enum Delivery {
    /// Best effort: gossip the event a limited number of times
    AtMostOnce,
    /// Retry until every alive member has acknowledged the event
    AtLeastOnce,
}

/// Publishes the event and prints its identifiers.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    let body = body(arguments)?;
    let key = match &arguments.key {
        Some(key) => quoted(key),
        None => random_key()?,
    };
    let answer = send(&client, &body, &key)?.done()?;
    let text = match arguments.format {
        Format::Json => answer.body.to_string(),
        Format::Text => line(&arguments.name, &answer)?,
    };
    print(&format!("{text}\n"))?;
    let name = arguments.name.as_str();
    // The user probably took such a name for a subcommand that reads events.
    if arguments.payload.is_none()
        && matches!(name, "history" | "list" | "ls" | "show" | "tail" | "watch")
    {
        print_stderr(&format!(
            "note: this sent an event called {name:?}; to read events, run `rumord history --kind user` \
             or `rumord watch`"
        ));
    }
    Ok(())
}

fn body(arguments: &Arguments) -> Result<Value, Failure> {
    let delivery = match arguments.delivery {
        Delivery::AtMostOnce => "at-most-once",
        Delivery::AtLeastOnce => "at-least-once",
    };
    let body = json!({ "name": arguments.name, "delivery": delivery });
    with_payload(body, arguments.payload.as_deref())
}

/// Adds a payload argument to a request body. `-` stands for stdin.
pub(super) fn with_payload(mut body: Value, argument: Option<&str>) -> Result<Value, Failure> {
    let payload = match argument {
        Some("-") => from_stdin()?,
        Some(text) => text.as_bytes().to_vec(),
        None => Vec::new(),
    };
    match String::from_utf8(payload) {
        Ok(text) => body["payload"] = text.into(),
        Err(bytes) => body["payload_base64"] = BASE64.encode(bytes.as_bytes()).into(),
    }
    Ok(body)
}

/// Reads one byte more than the limit, so that the agent rejects an oversized payload.
fn from_stdin() -> Result<Vec<u8>, Failure> {
    let mut payload = Vec::new();
    let mut stdin = std::io::stdin().take(EVENT_PAYLOAD_BYTES_MAX as u64 + 1);
    match stdin.read_to_end(&mut payload) {
        Ok(_) => Ok(payload),
        Err(error) => Err(Failure::new(
            EXIT_FAILED,
            format!("cannot read the payload from stdin ({error})"),
        )),
    }
}

/// Quotes the key for the `Idempotency-Key` header, so that it may contain commas.
fn quoted(key: &str) -> String {
    format!("\"{}\"", key.replace('\\', "\\\\").replace('"', "\\\""))
}

fn random_key() -> Result<String, Failure> {
    let failed = |error: getrandom::Error| {
        let message = format!("the system's random number generator failed ({error}); pass --key");
        Failure::new(EXIT_FAILED, message)
    };
    let high = getrandom::u64().map_err(failed)?;
    let low = getrandom::u64().map_err(failed)?;
    Ok(format!("{high:016x}{low:016x}"))
}

/// Retries if the agent is unreachable, is overloaded (429), or is still working on an earlier attempt (409).
fn send(client: &Client, body: &Value, key: &str) -> Result<Answer, Failure> {
    for retries in 0..TRIES_MAX - 1 {
        match client.send(Request::post(PATH, body, WAIT).header("Idempotency-Key", Some(key))) {
            Ok(answer) if !matches!(answer.status, 409 | 429) => return Ok(answer),
            Err(failure) if failure.code != EXIT_UNREACHABLE => return Err(failure),
            _ => {}
        }
        thread::sleep(doubled(PAUSE, retries, WAIT));
    }
    client.send(Request::post(PATH, body, WAIT).header("Idempotency-Key", Some(key)))
}

/// `published deploy: id 17, origin n1, sequence 4, uid n1/1764516000/4`
fn line(name: &str, answer: &Answer) -> Result<String, Failure> {
    let Published {
        uid,
        id,
        origin,
        sequence,
        ..
    } = read(&answer.body)?;
    // A new event gets 201, and a repeated key gets 200.
    let repeat = match answer.status {
        200 => "already ",
        _ => "",
    };
    Ok(escape(&format!(
        "{repeat}published {name}: id {id}, origin {origin}, sequence {sequence}, uid {uid}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_quoted_and_the_answer_one_line() {
        assert_eq!(quoted(r#"a"b\c,d"#), r#""a\"b\\c,d""#);
        assert_ne!(random_key(), random_key());
        let answer = Answer {
            status: 200,
            body: json!({
                "uid": "ab", "id": 17, "origin": "n\u{1b}1", "origin_generation": 7, "sequence": 4,
            }),
            etag: None,
            hint: None,
        };
        assert_eq!(
            line("deploy", &answer).expect("a result"),
            "already published deploy: id 17, origin n\\u{1b}1, sequence 4, uid ab"
        );
    }
}
