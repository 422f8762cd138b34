//! `rumord bench charge`: publishes events over many connections and verifies idempotency.
//!
//! The event imitates a payment, which must be logged only once however often it is sent with the same idempotency key.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::{Value, json};

use super::tally::Tally;
use crate::cli::client::{Client, Request, Target, block_on};
use crate::cli::display::progress::Progress;
use crate::cli::output::{Format, show};
use crate::cli::{EXIT_FAILED, Failure};

/// Backoff after a 429 response or a failed request.
const PAUSE: Duration = Duration::from_millis(10);
/// The time after which a request counts as unanswered.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of `rumord bench charge`.
#[derive(Args, Debug)]
#[command(after_help = "Example: rumord bench charge --key k1 --seconds 5")]
pub(in crate::cli) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// Send this idempotency key with every request. By default no key is sent
    #[arg(long, conflicts_with = "distinct_keys")]
    #[arg(value_parser = crate::cli::input::idempotency_key)]
    key: Option<String>,
    /// Send a different idempotency key with each request
    #[arg(long)]
    distinct_keys: bool,
    /// Duration of the test in seconds
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Number of concurrent connections
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..=512))]
    connections: u64,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// The idempotency keys to send.
enum Keys {
    None,
    One(String),
    /// A key prefix unique to this run.
    Distinct(String),
}

/// The agent's running totals of logged user events, of commits to its database, and of the time that those took.
#[derive(Clone, Copy, Default)]
struct Metrics {
    events: f64,
    commits: f64,
    commit_seconds: f64,
}

/// Runs the load test and prints its results.
///
/// # Errors
/// The agent is unreachable, a request failed, or one key produced several events.
pub(in crate::cli) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let client = arguments.target.client()?;
    block_on(load(arguments, &client))
}

async fn load(arguments: &Arguments, client: &Client) -> Result<(), Failure> {
    let keys = Arc::new(Keys::new(arguments)?);
    let before = scrape(client).await?;

    let seconds = arguments.seconds;
    let progress = Progress::start(format!("sending for {seconds} s"));
    let began = Instant::now();
    let end = began + Duration::from_secs(arguments.seconds);
    let tasks: Vec<_> = (0..arguments.connections)
        .map(|connection| {
            let client = client.clone();
            let keys = Arc::clone(&keys);
            tokio::spawn(async move { send(&client, &keys, connection, end).await })
        })
        .collect();

    let mut tally = Tally::default();
    for task in tasks {
        match task.await {
            Ok(seen) => tally.add(seen),
            Err(error) => tally.fail(&error.to_string()),
        }
    }
    let took = began.elapsed();
    drop(progress);

    let after = scrape(client).await?;
    let figures = figures(&mut tally, took, (before, after));
    show(arguments.format, &figures, |_| {
        report(arguments, &mut tally, took, (before, after))
    })?;
    verify(&keys, &tally, after.events - before.events)
}

impl Keys {
    fn new(arguments: &Arguments) -> Result<Self, Failure> {
        if let Some(key) = &arguments.key {
            return Ok(Keys::One(key.clone()));
        }
        if !arguments.distinct_keys {
            return Ok(Keys::None);
        }
        let run = getrandom::u64().map_err(|error| {
            let message = format!("the system's random number generator failed ({error})");
            Failure::new(EXIT_FAILED, message)
        })?;
        Ok(Keys::Distinct(format!("{run:016x}")))
    }

    fn key(&self, connection: u64, request: u64) -> Option<String> {
        match self {
            Keys::None => None,
            Keys::One(key) => Some(key.clone()),
            Keys::Distinct(run) => Some(format!("{run}-{connection}-{request}")),
        }
    }
}

/// Sends one request after another until `end`, which keeps one connection busy.
async fn send(client: &Client, keys: &Keys, connection: u64, end: Instant) -> Tally {
    let mut tally = Tally::default();
    let event = json!({"name": "charge", "payload": "{\"account\":1,\"amount\":5}"});

    for count in (1..).take_while(|_| Instant::now() < end) {
        let key = keys.key(connection, count);
        let request =
            Request::post("/v1/events", &event, TIMEOUT).header("Idempotency-Key", key.as_deref());

        let sent = Instant::now();
        let answer = client.exchange(request).await;
        match &answer {
            Ok((status, body)) => tally.record(*status, body, sent.elapsed()),
            Err(failure) => tally.fail(&failure.message),
        }
        if matches!(answer, Ok((429, _)) | Err(_)) {
            tokio::time::sleep(PAUSE).await;
        }
    }
    tally
}

async fn scrape(client: &Client) -> Result<Metrics, Failure> {
    let (_, body) = client.exchange(Request::get("/metrics", TIMEOUT)).await?;
    let text = String::from_utf8_lossy(&body);
    let value = |name: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        line.and_then(|rest| rest.trim().parse().ok())
            .unwrap_or(0.0)
    };
    Ok(Metrics {
        events: value("rumord_events_total{kind=\"user\"} "),
        commits: value("rumord_store_commit_seconds_count "),
        commit_seconds: value("rumord_store_commit_seconds_sum "),
    })
}

/// The JSON form of [`report`].
fn figures(tally: &mut Tally, took: Duration, (before, after): (Metrics, Metrics)) -> Value {
    let median = tally.percentile(0.5);
    let p99 = tally.percentile(0.99);
    json!({
        "seconds": took.as_secs_f64(), "answers": tally.answers(), "statuses": tally.statuses,
        "errors": tally.errors, "p50_ms": median, "p99_ms": p99,
        "distinct_bodies": tally.distinct_bodies(), "events": after.events - before.events,
        "commits": after.commits - before.commits,
        "commit_seconds": after.commit_seconds - before.commit_seconds,
    })
}

fn report(
    arguments: &Arguments,
    tally: &mut Tally,
    took: Duration,
    (before, after): (Metrics, Metrics),
) -> String {
    let seconds = took.as_secs_f64();
    let answers = tally.answers();
    let mut text = String::new();
    let keys = match (&arguments.key, arguments.distinct_keys) {
        (Some(_), _) => "one key",
        (None, true) => "distinct keys",
        (None, false) => "no key",
    };

    // Writing to a string cannot fail.
    let _ = writeln!(
        text,
        "{}, {seconds:.1} s, {keys}\nresponses        {answers}, {:.0}/s",
        crate::cli::output::count(arguments.connections as usize, "connection"),
        answers as f64 / seconds
    );
    for (status, count) in &tally.statuses {
        let _ = writeln!(text, "status {status}       {count}");
    }

    let median = tally.percentile(0.5);
    let p99 = tally.percentile(0.99);
    let commits = after.commits - before.commits;
    let committing = after.commit_seconds - before.commit_seconds;
    let _ = writeln!(
        text,
        "errors           {}\nlatency          p50 {median:.2} ms, p99 {p99:.2} ms\n\
         distinct bodies  {}\nevents logged    {:.0}\n\
         commits          {commits:.0}, taking {:.1} % of the time",
        tally.errors,
        tally.distinct_bodies(),
        after.events - before.events,
        100.0 * committing / seconds,
    );
    text
}

/// Checks that every request succeeded and that idempotency held. `events` is the number that the agent logged during
/// the run.
fn verify(keys: &Keys, tally: &Tally, events: f64) -> Result<(), Failure> {
    let failed = |message: String| Err(Failure::new(EXIT_FAILED, message));
    // The agent answers 201 for a new event, 200 for a repeated key, and 429 if it is overloaded.
    let created = tally.count(201);
    if tally.errors > 0 {
        let reason = tally.reason.as_deref().unwrap_or("unknown");
        return failed(format!(
            "{} requests got no answer ({reason})",
            tally.errors
        ));
    }

    let wrong = tally.answers() - created - tally.count(200) - tally.count(429);
    if wrong > 0 {
        return failed(format!("{wrong} requests failed; see the statuses"));
    }

    match keys {
        Keys::One(_) if created > 1 => failed(format!("one key created {created} events")),
        // A 429 has a body of its own, so the bodies can be compared only if there was none.
        Keys::One(_) if tally.count(429) == 0 && tally.distinct_bodies() > 1 => {
            let bodies = tally.distinct_bodies();
            failed(format!("one key produced {bodies} different responses"))
        }
        // More logged events than accepted ones are no fault, because other clients may have sent some.
        Keys::None | Keys::Distinct(_) if (created as f64) > events => failed(format!(
            "{created} events were accepted but only {events} logged"
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(statuses: &[u16]) -> Tally {
        let mut tally = Tally::default();
        for &status in statuses {
            tally.record(status, b"a", PAUSE);
        }
        tally
    }

    #[test]
    fn more_than_one_creation_under_a_key_is_a_failure() {
        let one = Keys::One("k".into());
        assert_eq!(verify(&one, &tally(&[201, 200, 200]), 1.0), Ok(()));
        assert_eq!(verify(&one, &tally(&[200, 200]), 0.0), Ok(()));
        assert!(verify(&one, &tally(&[201, 201]), 2.0).is_err());
        assert!(verify(&one, &tally(&[201, 503]), 1.0).is_err());
        let each = Keys::Distinct("r".into());
        assert_eq!(verify(&each, &tally(&[201, 201, 429]), 2.0), Ok(()));
        assert!(
            verify(&each, &tally(&[201, 201]), 1.0).is_err(),
            "one is lost"
        );
        let mut lost = tally(&[201]);
        lost.fail("reset");
        assert!(verify(&Keys::None, &lost, 1.0).is_err());
        assert_ne!(each.key(1, 2), each.key(2, 1));
    }
}
