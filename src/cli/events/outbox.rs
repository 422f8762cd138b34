//! `rumord outbox`: pending and failed handler and webhook deliveries.
//!
//! A delivery passes one event to one handler or webhook. The API's name for it is `Call`.

use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use crate::api::{Call, Calls};
use crate::cli::Failure;
use crate::cli::client::requests::read;
use crate::cli::client::{Request, Target};
use crate::cli::display::table::align;
use crate::cli::output::{Format, escape, or_dash, print_stderr, show};

/// Request timeout.
const WAIT: Duration = Duration::from_secs(30);

/// Subcommands of `rumord outbox`.
#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// List failed and pending deliveries, starting with those that have no retries left
    List {
        #[command(flatten)]
        target: Target,
        /// Maximum number of deliveries to list, 1 to 1000
        #[arg(long, value_name = "N", default_value_t = 1000)]
        #[arg(value_parser = clap::value_parser!(u16).range(1..=1000))]
        limit: u16,
        /// Continue from the cursor printed by a previous, truncated list
        #[arg(long, value_name = "CURSOR")]
        after: Option<String>,
        /// Output format
        #[arg(long, value_enum, default_value_t = Format::Text)]
        format: Format,
    },
    /// Discard a delivery without retrying it
    Discard(Selection),
    /// Retry a delivery, resetting its attempt count
    #[command(visible_alias = "retry")]
    Redrive(Selection),
}

/// Arguments that select one delivery.
#[derive(Args, Debug)]
pub(crate) struct Selection {
    #[command(flatten)]
    target: Target,
    /// Delivery ID from `rumord outbox list`
    #[arg(value_name = "ID")]
    id: u64,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// Runs `rumord outbox`.
pub(crate) fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::List {
            target,
            limit,
            after,
            format,
        } => {
            let mut query = vec![("limit", limit.to_string())];
            query.extend(after.iter().map(|after| ("after", after.clone())));
            // `as_admin` prefers the admin token, which a local agent gives to root and to its own user.
            let client = target.as_admin().client()?;
            let body: Value = client.get_blocking("/v1/outbox", &query, WAIT)?;
            let Calls { calls, next } = read(&body)?;

            show(*format, &body, |_| table(&calls))?;
            if let Some(next) = next {
                print_stderr(&format!(
                    "list truncated; continue with --after {}",
                    escape(&next)
                ));
            }
            Ok(())
        }
        Command::Discard(Selection { target, id, format }) => {
            let path = format!("/v1/outbox/{id}");
            target
                .client()?
                .send(Request::delete(&path, WAIT))?
                .done()?;

            let body = json!({ "call": id, "done": "discarded" });
            show(*format, &body, |_| format!("delivery {id} discarded\n"))
        }
        Command::Redrive(Selection { target, id, format }) => {
            let path = format!("/v1/outbox/{id}/redrive");
            let answer = target
                .client()?
                .send(Request::post(&path, &json!({}), WAIT))?;
            let answer = answer.done()?;

            let name = escape(&read::<Call>(&answer.body)?.target);
            show(*format, &answer.body, |_| {
                format!("delivery {id} to {name} queued for retry\n")
            })
        }
    }
}

fn table(calls: &[Call]) -> String {
    let heading = ["ID", "TARGET", "EVENT", "STATE", "ATTEMPTS", "DUE", "ERROR"];
    let mut rows = vec![heading.map(str::to_owned)];
    rows.extend(calls.iter().map(|call| {
        [
            call.id.to_string(),
            escape(&call.target),
            call.event.to_string(),
            escape(&call.state),
            call.attempts.to_string(),
            or_dash(call.due.as_ref()),
            or_dash(call.error.as_ref()),
        ]
    }));
    align(&rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deliveries_are_listed_with_their_last_error() {
        let call = |id, due: Option<&str>| Call {
            id,
            target: "pager".into(),
            event: 17,
            state: if due.is_some() { "waiting" } else { "parked" }.into(),
            attempts: 8,
            due: due.map(str::to_owned),
            error: Some("answered 503\u{1b}".into()),
            created: String::new(),
        };
        let text = table(&[call(3, None), call(4, Some("2026-12-01T00:00:00.000Z"))]);
        let expected = "\
ID  TARGET  EVENT  STATE    ATTEMPTS  DUE                       ERROR
3   pager   17     parked   8         -                         answered 503\\u{1b}
4   pager   17     waiting  8         2026-12-01T00:00:00.000Z  answered 503\\u{1b}
";
        assert_eq!(text, expected);
    }
}
