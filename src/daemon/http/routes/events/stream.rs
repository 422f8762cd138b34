//! The log as server-sent events.
//!
//! A stream's only state is its cursor, so a slow client never holds up the node. A client that
//! stops reading is disconnected, and gets a `reset` on resuming if entries have expired meanwhile.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures_core::Stream;
use tokio::sync::{mpsc, watch};

use super::filter::{EventFilter, HeldPage};
use crate::api;
use crate::daemon::http::budgets::work::{Cause, Lane};
use crate::daemon::http::budgets::{Limit, Permit};
use crate::daemon::http::caller::Caller;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::render::{Content, Output, Render};
use crate::daemon::http::state::App;
use crate::node::{Page, Reset};
use crate::util::task::spawn_boxed;

/// Maximum entries and payload bytes per chunk, which bounds the memory that a stalled client
/// holds.
const PAGE: usize = 64;
const PAGE_BYTES_MAX: usize = 64 * 1024;
/// Interval between keep-alive comments on an idle stream, which is well below the usual idle timeouts of proxies.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// The preamble, which sets the client's reconnection delay.
const PREAMBLE: &str = ": rumord events\nretry: 2000\n\n";

/// A response body fed by a channel.
pub(crate) struct Chunks(pub(crate) mpsc::Receiver<Bytes>);

impl Stream for Chunks {
    type Item = Result<Bytes, !>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_recv(context).map(|chunk| chunk.map(Ok))
    }
}

impl IntoResponse for Chunks {
    fn into_response(self) -> Response {
        // Without the second header, nginx forwards nothing until its buffer is full.
        let head = [("cache-control", "no-store"), ("x-accel-buffering", "no")];
        (head, Body::from_stream(self)).into_response()
    }
}

/// A stream of the events after `after`.
pub(crate) fn serve(
    caller: Caller,
    streams: &Limit,
    after: u64,
    filter: EventFilter,
) -> Result<Response, ApiError> {
    let budgets = &caller.app.budgets;
    // A stream counts against the limit on streams, and against that on all waiting requests.
    let permits = [budgets.hold(streams)?, budgets.hold(&budgets.blocked)?];
    let (chunks, body) = mpsc::channel(1);
    spawn_boxed(feed(caller, after, filter, chunks, permits));
    let head = [
        (header::CONTENT_TYPE, "text/event-stream"),
        (header::CONNECTION, "close"),
    ];
    Ok((head, Chunks(body)).into_response())
}

/// Writes until the reader has gone or is interrupted.
async fn feed(
    caller: Caller,
    after: u64,
    filter: EventFilter,
    chunks: mpsc::Sender<Bytes>,
    _permits: [Permit; 2],
) {
    let app = &caller.app;

    // This ends only with `None`, after a failure. The client then reconnects and resumes at its last id.
    let write = async {
        let mut changes = app.node.events().changes();
        let mut cursor = after;
        chunks.send(PREAMBLE.into()).await.ok()?;

        loop {
            let next = next_page(app, &filter, &mut cursor, &mut changes);
            let Ok(held) = tokio::time::timeout(KEEP_ALIVE, next).await else {
                // An empty comment serves as the keep-alive.
                chunks.send(":\n\n".into()).await.ok()?;
                continue;
            };
            let held = held.ok()?;

            let render: Render<()> = Arc::new(move |output| encode(held.page(), output));
            let rendered = app
                .renderer
                .render(Lane::Plain, Cause::Request, &render)
                .await;
            // This frees the page and its permit before the wait for a slow client.
            drop(render);
            // A page is far too small to be anything but buffered.
            let ((), Content::Buffered(buffer)) = rendered.ok()? else {
                return None::<!>;
            };

            for piece in buffer.pieces() {
                chunks.send(piece).await.ok()?;
            }
        }
    };

    tokio::select! {
        biased;
        _ = caller.interrupted() => {}
        () = chunks.closed() => {}
        None = write => {}
    }
}

/// Waits for the next matching entries. Cancel-safe: `cursor` keeps the progress.
async fn next_page(
    app: &App,
    filter: &EventFilter,
    cursor: &mut u64,
    changes: &mut watch::Receiver<u64>,
) -> Result<HeldPage, ApiError> {
    loop {
        let held = filter
            .read_chunk(app, *cursor, PAGE, PAGE_BYTES_MAX)
            .await?;
        let page = held.page();
        *cursor = page.next;
        if !page.entries.is_empty() || page.reset.is_some() {
            return Ok(held);
        }
        drop(held);
        // The log outlives its streams.
        let _ = changes.wait_for(|&head| head != *cursor).await;
    }
}

fn encode(page: &Page, output: &mut Output<'_>) -> Result<(), ApiError> {
    if let Some(reset) = page.reset {
        // The reset carries the id just before the first entry, so that a client which reconnects then misses nothing.
        let next = page.entries.first().map_or(page.next, |first| first.id - 1);
        let reason = reason(reset);
        output.text(&format!(
            "id: {next}\nevent: reset\ndata: {{\"reason\":\"{reason}\",\"next\":{next}}}\n\n"
        ))?;
    }
    for entry in &page.entries {
        let event = api::Event::new(entry);
        output.text(&format!("id: {}\nevent: {}\ndata: ", entry.id, event.kind))?;
        // Compact JSON has no line breaks.
        output.json(&event)?;
        output.text("\n\n")?;
    }
    Ok(())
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
    use std::time::SystemTime;

    use super::super::filter::limit_bytes;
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
            limit_bytes(&mut page, PAGE_BYTES_MAX);
            chunks.push(page.entries.len());
            cursor = page.next;
        }
        assert_eq!(chunks, [2, 3]);
    }
}
