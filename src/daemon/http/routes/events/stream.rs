//! The log as server-sent events.
//!
//! A stream's only state is its cursor, so a slow client never holds up the node. A client that
//! stops reading is disconnected, and gets a `reset` on resuming if entries have expired meanwhile.

use std::convert::Infallible;
use std::fmt::Write as _;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_core::Stream;
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};

use super::filter::EventFilter;
use crate::api;
use crate::daemon::http::permits::Pool;
use crate::daemon::http::problem::Problem;
use crate::daemon::http::state::App;
use crate::daemon::store::Unreadable;
use crate::node::{Page, Reset};

/// Maximum concurrent streams.
pub(crate) const STREAMS_MAX: usize = 64;
/// Maximum entries and payload bytes per chunk, which bounds the memory that a stalled client
/// holds.
const PAGE: usize = 64;
const PAGE_BYTES_MAX: usize = 64 * 1024;
/// Interval between keep-alive comments on an idle stream.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// The preamble, which sets the client's reconnection delay.
const PREAMBLE: &str = ": rumord events\nretry: 2000\n\n";

/// A response body fed by a channel.
pub(crate) struct Chunks(pub(crate) mpsc::Receiver<String>);

impl Stream for Chunks {
    type Item = Result<String, Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(context).map(|chunk| chunk.map(Ok))
    }
}

/// A stream of the events after `after`.
pub(crate) fn serve(app: &App, after: u64, filter: EventFilter) -> Result<Response, Problem> {
    let permit = app.permits.take(Pool::Streams);
    // Streams count as blocking reads, so that connections remain for other requests.
    let connection = app.permits.take(Pool::Blocked);
    let (Some(permit), Some(connection)) = (permit, connection) else {
        let detail = "too many event streams are open; close one, or read without streaming";
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail));
    };
    let (chunks, body) = mpsc::channel(1);
    tokio::spawn(feed(
        app.clone(),
        after,
        filter,
        chunks,
        [permit, connection],
    ));
    let head = [
        (
            header::CONTENT_TYPE,
            HeaderValue::from_static("text/event-stream"),
        ),
        (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
    ];
    Ok((head, Body::from_stream(Chunks(body))).into_response())
}

/// Writes until the reader has gone or the server stops.
async fn feed(
    app: App,
    after: u64,
    filter: EventFilter,
    chunks: mpsc::Sender<String>,
    _permits: [OwnedSemaphorePermit; 2],
) {
    let write = async {
        let mut changes = app.node.events().changes();
        let mut cursor = after;
        let mut chunk = PREAMBLE.to_owned();
        // An error means that the reader has gone.
        while chunks.send(chunk).await.is_ok() {
            let next = next_page(&app, &filter, &mut cursor, &mut changes);
            chunk = match tokio::time::timeout(KEEP_ALIVE, next).await {
                Ok(Ok(page)) => text(&page),
                // The client reconnects and resumes at its last id.
                Ok(Err(Unreadable)) => return,
                Err(_) => ":\n\n".to_owned(),
            };
        }
    };
    tokio::select! {
        () = write => {}
        () = chunks.closed() => {}
        () = app.stopping() => {}
    }
}

/// Waits for the next matching entries. Cancel-safe: `cursor` keeps the progress.
async fn next_page(
    app: &App,
    filter: &EventFilter,
    cursor: &mut u64,
    changes: &mut watch::Receiver<u64>,
) -> Result<Page, Unreadable> {
    loop {
        let mut page = filter.read_chunk(app, *cursor, PAGE).await?;
        limit_bytes(&mut page);
        *cursor = page.next;
        if !page.entries.is_empty() || page.reset.is_some() {
            return Ok(page);
        }
        // The log outlives its streams.
        let _ = changes.wait_for(|&head| head != page.next).await;
    }
}

/// Truncates a page to [`PAGE_BYTES_MAX`], keeping at least one entry.
fn limit_bytes(page: &mut Page) {
    let mut bytes = 0;
    let fitting = page.entries.iter().take_while(|entry| {
        let first = bytes == 0;
        bytes += entry.what.payload_bytes().max(1);
        first || bytes <= PAGE_BYTES_MAX
    });
    let fitting = fitting.count();
    if fitting < page.entries.len() {
        page.entries.truncate(fitting);
        page.next = page.entries.last().map_or(page.next, |last| last.id);
    }
}

fn text(page: &Page) -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    if let Some(reset) = page.reset {
        let next = page.entries.first().map_or(page.next, |first| first.id - 1);
        let reason = reason(reset);
        let _ = write!(
            text,
            "id: {next}\nevent: reset\ndata: {{\"reason\":\"{reason}\",\"next\":{next}}}\n\n"
        );
    }
    for entry in &page.entries {
        let event = api::Event::new(entry);
        // Plain fields always serialize, on one line.
        let data = serde_json::to_string(&event).unwrap_or_default();
        let (id, kind) = (entry.id, &event.kind);
        let _ = write!(text, "id: {id}\nevent: {kind}\ndata: {data}\n\n");
    }
    text
}

/// The API name of a reset.
pub(crate) const fn reason(reset: Reset) -> &'static str {
    match reset {
        Reset::Gap => "gap",
        Reset::Ahead => "ahead",
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::SystemTime;

    use super::*;
    use crate::member::{Delivery, EventName, Generation, UserEvent};
    use crate::node::{EventLog, Logged};

    fn sized(sequence: u64, bytes: usize) -> Logged {
        Logged::User(Arc::new(UserEvent {
            origin: "n1".parse().expect("valid"),
            generation: Generation(1),
            delivery: Delivery::AtLeastOnce,
            sequence,
            key: None,
            unix_ms: 0,
            name: EventName::new("tick").expect("valid"),
            payload: vec![b'x'; bytes],
        }))
    }

    /// Each stalled client holds one chunk.
    #[test]
    fn chunks_are_bounded_in_bytes_and_skip_nothing() {
        let log = EventLog::new(Generation(0), Vec::new(), None);
        for (number, bytes) in [10, 60_000, 60_000, 10, 10].into_iter().enumerate() {
            log.append(SystemTime::now(), sized(number as u64 + 1, bytes));
        }
        let mut cursor = 0;
        let mut chunks = Vec::new();
        while cursor < log.head() {
            let mut page = log.read(cursor, PAGE);
            limit_bytes(&mut page);
            chunks.push(page.entries.len());
            cursor = page.next;
        }
        assert_eq!(chunks, [2, 3]);
    }
}
