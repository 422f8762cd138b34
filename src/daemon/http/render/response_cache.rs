//! Remembers the result of each read and the index at which it last changed. A blocking query sends the index of the
//! result that it has, and waits until that result has another.
//!
//! A result is rendered again only after its data has changed, and once for all equal reads. If it
//! comes out the same, it keeps its index, so the clients that hold that index stay blocked.
//! Forgetting a result is safe: the read then gets the index of its data, which is no lower.
//!
//! About 8,000 recent results are remembered. A blocking query whose result was forgotten may return early
//! once.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};

use axum::response::Response;
use tokio::sync::Notify;

use super::{Content, Output, Render, Renderer};
use crate::daemon::http::budgets::Budgets;
use crate::daemon::http::budgets::work::{Cause, Lane, NO_TURN};
use crate::daemon::http::error::ApiError;
use crate::node::Snapshot;
use crate::util::mutex::locked;

/// The bodies are dropped when they would exceed this size. Their indexes are kept.
const BODY_BYTES_MAX: usize = 6 << 20;
/// A sweep runs whenever this many bytes of entries have been added. It drops those that were not requested since the
/// last sweep, and keeps at most this many bytes of the other idle ones.
const ENTRY_BYTES_MAX: usize = 2 << 20;
/// The size charged for each entry in addition to its key.
const ENTRY_BYTES: usize = 192;

/// Results by request.
pub(crate) struct ResponseCache {
    budgets: Arc<Budgets>,
    renderer: Arc<Renderer>,
    entries: Mutex<Entries>,
    /// The size of all cached bodies.
    body_bytes: Arc<AtomicUsize>,
    latest: Mutex<NumberedSnapshot>,
}

/// The snapshot that `version_of` saw last, and the version that it got.
#[derive(Default)]
struct NumberedSnapshot {
    snapshot: Weak<Snapshot>,
    number: u64,
}

#[derive(Default)]
struct Entries {
    /// Each entry, and whether it was requested since the last sweep.
    by_key: HashMap<String, (Arc<Entry>, bool)>,
    /// The bytes added since the last sweep.
    added: usize,
}

/// The result of one read.
#[derive(Default)]
struct Entry {
    rendered: Mutex<Rendered>,
    /// Wakes the equal reads that wait while one of them renders it.
    done: Notify,
}

enum Found<'a, T> {
    Cached(T),
    /// The caller must render the entry.
    Missing(Claim<'a>),
}

/// The exclusive right to render an entry, until dropped.
struct Claim<'a>(&'a Entry);

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        locked(&self.0.rendered).is_claimed = false;
        self.0.done.notify_waiters();
    }
}

/// Identifies the data that a rendering shows.
#[derive(Clone, Copy, Default)]
pub(crate) struct Stamp {
    /// Increases whenever the result may have changed, and so decides when to render it again. Clients never see it.
    pub(crate) version: u64,
    /// The index that clients see and block on. It may stay the same while `version` rises; see `version_of`.
    pub(crate) index: u64,
}

impl Stamp {
    /// For data whose index serves as its version.
    pub(crate) fn at(index: u64) -> Self {
        let version = index;
        Stamp { version, index }
    }
}

/// The latest rendering of a read.
#[derive(Default)]
struct Rendered {
    /// Its index is that of the result's last change.
    stamp: Option<Stamp>,
    /// The hash of the result, by which the next rendering is recognized as unchanged.
    hash: Option<u64>,
    body: Option<CountedBody>,
    /// Whether a read is rendering it now.
    is_claimed: bool,
    /// Whether a blocking query has read it. Only then is an oversized result, which is too large to buffer, rendered a
    /// second time for its hash.
    is_watched: bool,
}

/// A body that counts towards a total while it is cached.
struct CountedBody {
    content: Content,
    total: Arc<AtomicUsize>,
}

impl Drop for CountedBody {
    fn drop(&mut self) {
        self.total.fetch_sub(size(&self.content), Ordering::Relaxed);
    }
}

fn size(content: &Content) -> usize {
    match content {
        Content::Buffered(buffer) => buffer.len(),
        Content::Oversized => 0,
    }
}

/// A read. Its entry stays in the cache at least while this exists.
pub(crate) struct CachedRead<'a> {
    cache: &'a ResponseCache,
    entry: Arc<Entry>,
    render: Render<Stamp>,
    pub(crate) lane: Lane,
}

impl ResponseCache {
    pub(crate) fn new(budgets: Arc<Budgets>, renderer: Arc<Renderer>) -> Self {
        ResponseCache {
            budgets,
            renderer,
            entries: Mutex::default(),
            body_bytes: Arc::default(),
            latest: Mutex::default(),
        }
    }

    /// The read that `key` identifies. `render` must load the latest data each time it runs.
    pub(crate) fn read(
        &self,
        key: &str,
        render: impl Fn(&mut Output<'_>) -> Result<Stamp, ApiError> + Send + Sync + 'static,
    ) -> CachedRead<'_> {
        CachedRead {
            cache: self,
            lane: Lane::Plain,
            entry: locked(&self.entries).get(key),
            render: Arc::new(move |output: &mut Output<'_>| {
                output.enable_hash();
                render(output)
            }),
        }
    }

    /// A version for results that show any part of the snapshot from `load`. It rises with every new snapshot, whereas
    /// the snapshot's own index ignores measurements such as round-trip times.
    pub(crate) fn version_of(&self, load: impl FnOnce() -> Arc<Snapshot>) -> u64 {
        // The snapshot is loaded under the lock, so that an older one can never get a higher number.
        let mut latest = locked(&self.latest);
        let snapshot = load();
        if !std::ptr::eq(latest.snapshot.as_ptr(), Arc::as_ptr(&snapshot)) {
            latest.snapshot = Arc::downgrade(&snapshot);
            latest.number += 1;
        }
        latest.number
    }

    /// Accounts for `content`, and drops the other bodies if there is no room for it.
    fn count(&self, content: Content) -> CountedBody {
        let size = size(&content);
        if self.body_bytes.fetch_add(size, Ordering::Relaxed) + size > BODY_BYTES_MAX {
            for (entry, _) in locked(&self.entries).by_key.values() {
                locked(&entry.rendered).body = None;
            }
        }
        CountedBody {
            content,
            total: Arc::clone(&self.body_bytes),
        }
    }
}

impl CachedRead<'_> {
    /// For a blocking query: the index of the result as of `version` or later, and its content if that is still cached.
    /// A dropped body is not rendered again just to learn the index.
    pub(crate) async fn peek(
        &self,
        cause: Cause,
        version: u64,
    ) -> Result<(u64, Option<Content>), ApiError> {
        locked(&self.entry.rendered).watch();
        match self.find(cause, |rendered| rendered.since(version)).await? {
            Found::Cached(found) => Ok(found),
            Found::Missing(claim) => {
                let (index, content) = Box::pin(self.refresh(cause, claim)).await?;
                Ok((index, Some(content)))
            }
        }
    }

    /// The index and the response as of `version` or later.
    pub(crate) async fn get(&self, version: u64) -> Result<(u64, Response), ApiError> {
        let whole = |rendered: &Rendered| {
            let (index, content) = rendered.since(version)?;
            Some((index, content?))
        };
        let (index, content) = match self.find(Cause::Request, whole).await? {
            Found::Cached(found) => found,
            Found::Missing(claim) => Box::pin(self.refresh(Cause::Request, claim)).await?,
        };
        Ok((index, self.respond(content).await?))
    }

    /// Sends the `content` from [`peek`](Self::peek).
    pub(crate) async fn respond(&self, content: Content) -> Result<Response, ApiError> {
        // The boxes keep these states out of the futures of blocked requests.
        Box::pin(self.cache.renderer.respond(content, &self.render)).await
    }

    /// Returns the cached value that `pick` selects. On a miss, it waits for any rendering in
    /// progress, and returns the claim to render the entry if the value is still missing.
    async fn find<T>(
        &self,
        cause: Cause,
        pick: impl Fn(&Rendered) -> Option<T>,
    ) -> Result<Found<'_, T>, ApiError> {
        let attempt = || {
            let mut rendered = locked(&self.entry.rendered);
            match pick(&rendered) {
                Some(found) => Some(Found::Cached(found)),
                // If another read has the claim, this one must wait. Otherwise it takes the claim.
                None if std::mem::replace(&mut rendered.is_claimed, true) => None,
                None => Some(Found::Missing(Claim(&self.entry))),
            }
        };
        if let Some(outcome) = attempt() {
            return Ok(outcome);
        }

        let turn = Box::pin(async {
            loop {
                let done = self.entry.done.notified();
                if let Some(outcome) = attempt() {
                    return outcome;
                }
                done.await;
            }
        });
        // A new request is refused if it waits too long. A blocking query that a change has woken waits as long as it
        // takes.
        match cause {
            Cause::Request => Box::pin(self.cache.budgets.queue(NO_TURN, turn)).await,
            Cause::Change => Ok(turn.await),
        }
    }

    /// Renders the result and caches it. It keeps its old index if its hash is unchanged.
    async fn refresh(&self, cause: Cause, _claim: Claim<'_>) -> Result<(u64, Content), ApiError> {
        // The old body is outdated, and its memory may be needed for the new one.
        locked(&self.entry.rendered).body = None;
        let (mut stamp, content) = self
            .cache
            .renderer
            .render(self.lane, cause, &self.render)
            .await?;

        let is_watched = locked(&self.entry.rendered).is_watched;
        let hash = match &content {
            Content::Buffered(buffer) => buffer.hash,
            Content::Oversized if is_watched => {
                let hashed = self
                    .cache
                    .renderer
                    .hash(self.lane, cause, &self.render)
                    .await;
                // Hashing is a second run, which may have seen later data.
                stamp = hashed.map_or(stamp, |(later, _)| later);
                hashed.map(|(_, hash)| hash)
            }
            Content::Oversized => None,
        };

        let body = Some(self.cache.count(content.clone()));
        let mut rendered = locked(&self.entry.rendered);
        let is_unchanged = hash.is_some() && hash == rendered.hash;
        if is_unchanged && let Some(old) = rendered.stamp {
            stamp.index = old.index;
        }

        rendered.stamp = Some(stamp);
        rendered.hash = hash;
        rendered.body = body;
        Ok((stamp.index, content))
    }
}

impl Rendered {
    /// Notes a blocking query, which needs a hash to recognize an unchanged result. An oversized result has none before
    /// the first such query. That query therefore discards the stamp, so that the result is rendered again and hashed.
    fn watch(&mut self) {
        if !std::mem::replace(&mut self.is_watched, true) && self.hash.is_none() {
            self.stamp = None;
        }
    }

    /// The index and any cached content, unless the rendering is older than `version`.
    fn since(&self, version: u64) -> Option<(u64, Option<Content>)> {
        let stamp = self.stamp.filter(|stamp| stamp.version >= version)?;
        let content = self.body.as_ref().map(|body| body.content.clone());
        Some((stamp.index, content))
    }
}

impl Entries {
    fn get(&mut self, key: &str) -> Arc<Entry> {
        if let Some((entry, used)) = self.by_key.get_mut(key) {
            *used = true;
            return Arc::clone(entry);
        }
        self.added += ENTRY_BYTES + key.len();
        if self.added > ENTRY_BYTES_MAX {
            self.sweep();
        }
        let entry = Arc::<Entry>::default();
        self.by_key
            .insert(key.to_owned(), (Arc::clone(&entry), true));
        entry
    }

    /// Keeps the entries that a `CachedRead` holds, and a bounded amount of those requested since the last sweep.
    fn sweep(&mut self) {
        let mut room = ENTRY_BYTES_MAX;
        self.added = 0;
        self.by_key.retain(|key, (entry, used)| {
            if Arc::strong_count(entry) > 1 {
                return true;
            }
            if *used {
                room = room.saturating_sub(ENTRY_BYTES + key.len());
            }
            std::mem::take(used) && room > 0
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::http::tests::snapshot;

    fn cache() -> ResponseCache {
        let budgets = Arc::new(Budgets::new(8, Arc::default()));
        ResponseCache::new(Arc::clone(&budgets), Arc::new(Renderer::new(budgets)))
    }

    /// A read that renders `length` bytes.
    fn read<'a>(cache: &'a ResponseCache, key: &str, index: u64, length: usize) -> CachedRead<'a> {
        cache.read(key, move |output| {
            output.text(&"x".repeat(length))?;
            Ok(Stamp::at(index))
        })
    }

    /// The index and length of the result.
    async fn get(cache: &ResponseCache, key: &str, version: u64, length: usize) -> (u64, usize) {
        let read = read(cache, key, version, length);
        let (index, response) = read.get(version).await.unwrap();
        let body = axum::body::to_bytes(response.into_body(), usize::MAX);
        (index, body.await.unwrap().len())
    }

    #[tokio::test]
    async fn a_result_is_rendered_once_per_change_and_keeps_its_index_while_it_is_equal() {
        let cache = cache();
        assert_eq!(get(&cache, "a", 1, 1).await, (1, 1));
        assert_eq!(get(&cache, "b", 1, 2).await, (1, 2));
        assert_eq!(get(&cache, "a", 1, 9).await, (1, 1), "it is cached");
        assert_eq!(get(&cache, "a", 2, 1).await, (1, 1));
        assert_eq!(get(&cache, "a", 3, 4).await, (3, 4));
        assert_eq!(get(&cache, "a", 2, 9).await, (3, 4), "a later one serves");
    }

    #[tokio::test]
    async fn results_of_any_size_arrive_whole() {
        let cache = cache();
        for limit in [16 << 10, 64 << 10, 128 << 10, 6 << 20] {
            for length in limit - 1..=limit + 1 {
                let key = length.to_string();
                assert_eq!(get(&cache, &key, 1, length).await, (1, length));
            }
        }
    }

    #[tokio::test]
    async fn a_watched_oversized_result_keeps_its_index_while_it_is_equal() {
        let (cache, length) = (cache(), 7 << 20);
        assert_eq!(get(&cache, "a", 1, length).await, (1, length));
        for (version, length, index) in [(1, length, 1), (2, length, 1), (3, length + 1, 3)] {
            let read = read(&cache, "a", version, length);
            assert_eq!(read.peek(Cause::Change, version).await.unwrap().0, index);
        }
    }

    #[tokio::test]
    async fn memory_is_bounded_and_held_entries_keep_their_index() {
        let cache = cache();
        let _held = read(&cache, "held", 1, 1);
        get(&cache, "held", 1, 1).await;
        get(&cache, "idle", 1, 1).await;
        for number in 0..4 * ENTRY_BYTES_MAX / 4096 {
            get(&cache, &format!("{number:04096}"), 1, 16_000).await;
            assert!(cache.body_bytes.load(Ordering::Relaxed) <= BODY_BYTES_MAX);
            assert!(locked(&cache.entries).by_key.len() <= 2 * ENTRY_BYTES_MAX / 4096);
        }
        assert_eq!(get(&cache, "held", 2, 1).await, (1, 1));
        assert_eq!(get(&cache, "idle", 2, 1).await, (2, 1));
    }

    #[test]
    fn each_snapshot_gets_a_higher_version() {
        let (cache, first, second) = (cache(), Arc::new(snapshot()), Arc::new(snapshot()));
        let versions = [&first, &first, &second].map(|it| cache.version_of(|| Arc::clone(it)));
        assert_eq!(versions, [1, 1, 2]);
    }
}
