//! The `kind` and `name` filters of `GET /v1/events`, and the reads that apply them.

use crate::api;
use crate::api::{GAP_KIND, HEALTH_KIND};
use crate::daemon::http::budgets::Permit;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::state::App;
use crate::json::kind;
use crate::node::{LogEntry, Logged, Page};
use crate::protocol::EventKind;
use crate::store::{Search, Term, Unreadable};

/// Entries examined per read while filtering.
const CHUNK: usize = 1024;
/// The payload bytes at which a page ends.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// A page of the log. If its entries are copies from the database, it holds a permit, which limits how many such copies
/// are in memory.
pub(crate) struct HeldPage {
    page: Page,
    permit: Option<Permit>,
}

impl HeldPage {
    /// Waits for the permit to read after the cursor `after`, if one is needed.
    async fn read(
        app: &App,
        after: u64,
        read: impl Future<Output = Result<Page, Unreadable>>,
    ) -> Result<Self, ApiError> {
        let permit = if app.store.needs_database(app.node.events(), after) {
            Some(app.budgets.wait(&app.store_reads, 1).await?)
        } else {
            None
        };
        Ok(HeldPage {
            page: read.await?,
            permit,
        })
    }

    pub(crate) fn page(&self) -> &Page {
        &self.page
    }

    /// Frees what an empty page does not need, before a long wait.
    pub(crate) fn release(&mut self) {
        self.page.entries.shrink_to_fit();
        self.permit = None;
    }
}

/// A conjunction of conditions; empty ones match everything.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventFilter {
    kinds: Vec<&'static str>,
    name: Option<String>,
}

impl EventFilter {
    /// Reads the conditions of a query.
    ///
    /// # Errors
    /// Names the parameter that cannot be used.
    pub(crate) fn from_query(query: &Parameters) -> Result<Self, ApiError> {
        Ok(EventFilter {
            kinds: parse_kinds(query, api::event_kinds())?,
            name: query.one("name")?.map(str::to_owned),
        })
    }

    /// Whether `entry` meets every condition.
    fn matches(&self, entry: &LogEntry) -> bool {
        let named = |wanted: &String| match &entry.what {
            Logged::User(event) => event.name.as_str() == wanted,
            Logged::Conflict(conflict) => conflict.event.name.as_str() == wanted,
            // A gap stands for lost events, which may have had any name. Like health entries, it passes a name filter
            // only if its kind was asked for.
            Logged::Gap(_) => self.kinds.contains(&GAP_KIND),
            Logged::Health(event) => {
                self.kinds.contains(&HEALTH_KIND) && event.service.eq_ignore_ascii_case(wanted)
            }
            Logged::Member(_) | Logged::Update(_) | Logged::Rejected(_) => false,
        };
        (self.kinds.is_empty() || self.kinds.contains(&kind(&entry.what)))
            && self.name.as_ref().is_none_or(named)
    }

    /// Whether the filter can match the *routine* entries `member-updated` and `service-health`. They are frequent, so
    /// the store *trims* them: it deletes them earlier than the rest. Only a reader that wants them is told that
    /// entries are missing there.
    fn may_match_routine(&self) -> bool {
        let updates =
            self.kinds.is_empty() || self.kinds.contains(&EventKind::MemberUpdated.as_str());
        (updates && self.name.is_none()) || self.kinds.contains(&HEALTH_KIND)
    }

    /// The part of the filter that the store's index can apply.
    fn search(&self) -> Search {
        let mut search = Search {
            stops_at_trimmed: self.may_match_routine(),
            ..Search::default()
        };
        search.require_any(self.kinds.iter().copied().map(Term::kind));
        if let Some(name) = &self.name {
            let if_wanted = |kind, term| self.kinds.contains(&kind).then_some(term);
            let terms = [
                Some(Term::event(name)),
                if_wanted(GAP_KIND, Term::kind(GAP_KIND)),
                if_wanted(HEALTH_KIND, Term::service(name)),
            ];
            search.require_any(terms.into_iter().flatten());
        }
        search
    }

    /// Examines one chunk of the log after `after`, and returns up to `limit` matches with about
    /// `bytes_max` of payloads. The page's cursor also moves past entries that do not match.
    pub(crate) async fn read_chunk(
        &self,
        app: &App,
        after: u64,
        limit: usize,
        bytes_max: usize,
    ) -> Result<HeldPage, ApiError> {
        let mut held = HeldPage::read(app, after, self.scan_chunk(app, after, limit)).await?;
        limit_bytes(&mut held.page, bytes_max);
        Ok(held)
    }

    /// Reads until it has `limit` matches, reaches the head, or holds [`PAGE_BYTES_MAX`] of
    /// payloads.
    pub(crate) async fn read(
        &self,
        app: &App,
        after: u64,
        limit: usize,
    ) -> Result<HeldPage, ApiError> {
        let mut held = HeldPage::read(app, after, self.scan(app, after, limit)).await?;
        limit_bytes(&mut held.page, PAGE_BYTES_MAX);
        Ok(held)
    }

    async fn scan_chunk(&self, app: &App, after: u64, limit: usize) -> Result<Page, Unreadable> {
        let store = &app.store;
        let log = app.node.events();
        let search = self.search();
        // If nothing is filtered out, `limit` entries suffice. Otherwise the index chooses the next chunk that may
        // match.
        let (after, chunk) = if search.matches_everything() || limit == 0 {
            (after, limit)
        } else {
            let read = store.narrow(log, after, CHUNK, &search).await?;
            (read.after, read.limit)
        };

        let mut page = if self.may_match_routine() {
            store.read_log(log, after, chunk).await?
        } else {
            store.read_log_ignoring_trimmed(log, after, chunk).await?
        };
        page.entries.retain(|entry| self.matches(entry));
        // A full page moves the cursor only to its last match, so that the next read finds the matches that were cut
        // off.
        if page.entries.len() >= limit {
            page.entries.truncate(limit);
            page.next = page.entries.last().map_or(page.next, |last| last.id);
        }
        Ok(page)
    }

    async fn scan(&self, app: &App, after: u64, limit: usize) -> Result<Page, Unreadable> {
        let bytes = |page: &Page| -> usize {
            page.entries
                .iter()
                .map(|entry| entry.what.payload_bytes())
                .sum()
        };
        let mut found = self.scan_chunk(app, after, limit).await?;
        let head = found.head;
        while found.entries.len() < limit && found.next < head && bytes(&found) < PAGE_BYTES_MAX {
            let page = self
                .scan_chunk(app, found.next, limit - found.entries.len())
                .await?;
            if page.reset.is_some() && !found.entries.is_empty() {
                // A reset says that entries are missing before the first one of its page. This page has entries
                // already, so it ends here, and the next read reports the reset.
                break;
            }
            found.reset = found.reset.or(page.reset);
            found.entries.extend(page.entries);
            (found.next, found.head) = (page.next, page.head);
        }
        Ok(found)
    }
}

/// Truncates a page to `bytes_max` of payloads, keeping at least one entry.
pub(super) fn limit_bytes(page: &mut Page, bytes_max: usize) {
    let mut bytes = 0;
    let fitting = page.entries.iter().take_while(|entry| {
        let first = bytes == 0;
        // An empty payload counts as a byte, so that `bytes` is 0 only for the first entry.
        bytes += entry.what.payload_bytes().max(1);
        first || bytes <= bytes_max
    });
    let fitting = fitting.count();
    if fitting < page.entries.len() {
        page.entries.truncate(fitting);
        page.next = page.entries.last().map_or(page.next, |last| last.id);
    }
}

/// Reads the `kind` parameters, which must be among the `known` ones.
pub(crate) fn parse_kinds(
    query: &Parameters,
    known: impl Iterator<Item = &'static str>,
) -> Result<Vec<&'static str>, ApiError> {
    let known = Vec::from_iter(known);
    let parse = |word: &str| {
        let found = known
            .iter()
            .find(|kind| kind.eq_ignore_ascii_case(word.trim()));
        found.copied().ok_or_else(|| {
            ApiError::parameter("kind", &format!("must be one of {}", known.join(", ")))
        })
    };
    query
        .all("kind")
        .flat_map(|list| list.split(','))
        .map(parse)
        .collect()
}
