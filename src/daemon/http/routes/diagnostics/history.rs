//! `GET /v1/history`: searches the event log, and puts the agent's notes between its entries.
//!
//! Notes are the agent's own records, such as of its stalls and of changes through its API. They have no ids.

mod filter;
mod service;

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};

use self::filter::Filter;
use crate::api;
use crate::api::{HistoryEntry, Note};
use crate::daemon::http::budgets::work::Lane;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, integer};
use crate::daemon::http::state::App;
use crate::node::Page;

/// The entries in one read of the log.
const CHUNK: usize = 1024;
/// A page ends after examining this many entries, even if it is empty, which bounds the cost of a request.
const EXAMINED_MAX: usize = 32 * CHUNK;
/// A page ends at this many log entries, or bytes of their payloads, which bounds its memory.
const ENTRIES_ENOUGH: usize = 1000;
const BYTES_ENOUGH: usize = 1 << 20;

pub(crate) async fn list(State(app): State<App>, query: Parameters) -> Result<Response, ApiError> {
    let mut filter = Filter::from_query(&query, &app)?;
    // The head is the id of the newest entry.
    let head = app.node.events().head();
    // A cursor beyond the head is not from this log, so the search starts at the beginning.
    let after = query
        .integer("after")?
        .filter(|&after| after <= head)
        .unwrap_or(0);

    let permit = app.budgets.wait(&app.store_reads, 1).await?;
    let Page {
        entries,
        next,
        head,
        ..
    } = search(&app, &mut filter, after).await?;

    // A note is shown after the entry whose id is `note.after`. The page has the entries in `after + 1..=next`, and the
    // notes that come before each of them. The notes after the newest entry come before none, so they belong to the
    // last page.
    let is_on_page =
        |note: &Note| (after..next).contains(&note.after) || (next, note.after) == (head, head);
    let notes = Vec::from_iter(
        app.store
            .notes()
            .filter(|note| is_on_page(note) && filter.takes_note(note)),
    );

    let response = app.renderer.json(Lane::Plain, move |output| {
        // The permit limits the pages in memory, so it lasts until this one is rendered.
        let _held = &permit;
        let entries = entries
            .iter()
            .map(|entry| HistoryEntry::Event(api::Event::new(entry)));
        let notes = notes
            .iter()
            .map(|note| HistoryEntry::Note(Note::clone(note)));
        let mut events = Vec::from_iter(entries.chain(notes));
        // The sort is stable, so each note stays behind its entry.
        events.sort_by_key(|entry| match entry {
            HistoryEntry::Event(event) => event.id,
            HistoryEntry::Note(note) => note.after,
        });
        output.json(&api::History { events, next, head })
    });
    Ok(([(header::CACHE_CONTROL, "no-store")], response.await?).into_response())
}

/// The page of matching entries after the cursor `after`.
async fn search(app: &App, filter: &mut Filter, after: u64) -> Result<Page, ApiError> {
    if after > 0
        && let Some(service) = filter.service.as_mut()
    {
        // The filter learns the service's hosts from the entries that it sees, and each request has a new filter. It is
        // therefore first shown the end of the previous page, which may name a host whose status changes on this one.
        let log = app.node.events();
        let from = after.saturating_sub(CHUNK as u64);
        let earlier = app.store.read_across_gaps(log, from, CHUNK).await?;
        for entry in earlier.entries.iter().filter(|entry| entry.id <= after) {
            service.examine(entry);
        }
    }

    let mut page = scan(app, filter, after).await?;
    // The scan has kept the status changes of all members, because a later entry could reveal any of them as a host of
    // the service. Those of the other members can be dropped now.
    if let Some(service) = &filter.service {
        page.entries.retain(|entry| service.concerns(entry));
    }
    Ok(page)
}

/// Reads the log in chunks until the page is full. The store's index skips the spans that cannot match.
async fn scan(app: &App, filter: &mut Filter, after: u64) -> Result<Page, ApiError> {
    let log = app.node.events();
    let search = filter.search();
    let mut bytes = 0;
    let mut found = Page {
        entries: Vec::new(),
        // If the entries after the cursor have expired, the scan starts with the oldest one that remains.
        next: after.max(app.store.oldest_id(log).saturating_sub(1)),
        head: after,
        reset: None,
    };

    let mut examined = 0;
    while examined < EXAMINED_MAX {
        let read = app.store.narrow(log, found.next, CHUNK, &search).await?;
        let chunk = app
            .store
            .read_across_gaps(log, read.after, read.limit)
            .await?;
        examined += read.limit;
        found.next = chunk.next;
        found.head = chunk.head;

        for entry in chunk
            .entries
            .into_iter()
            .filter(|entry| filter.takes_entry(entry))
        {
            let id = entry.id;
            bytes += entry.what.payload_bytes();
            found.entries.push(entry);
            if found.entries.len() >= ENTRIES_ENOUGH || bytes >= BYTES_ENOUGH {
                return Ok(Page { next: id, ..found });
            }
        }

        if found.next >= found.head {
            break;
        }
    }
    Ok(found)
}

pub(crate) fn list_doc() -> Operation {
    Filter::document(Operation::new("listHistory", "Read what has happened, oldest first"))
        .description(
            "The event log, with notes on paths, maintenance and node checks, the agent's stalls and \
             crashes, and changes made through its API. Repeat the request while `next` is below \
             `head`, even after an empty page. A read from `head` repeats the notes that follow it.",
        )
        .query("after", integer(0), "The `next` of the previous page.")
        .json::<api::History>(200, "The entries.")
        .error(503, "There are too many readers, or the store is unavailable.")
}
