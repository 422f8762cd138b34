//! Blocking queries of the service catalog: as in Consul, a client that already has a result waits for the next one.
//!
//! Two numbers are involved. The *version* rises with every change in the part of the catalog that the result depends
//! on, and says whether a cached result is still current. The result's *index* is what the client sees and sends back.

use std::time::Duration;

use super::Caller;
use crate::daemon::http::budgets::work::Cause;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::render::Content;
use crate::daemon::http::render::response_cache::CachedRead;
use crate::daemon::services::cluster_catalog::{Topic, View};

/// A read that waits until its result differs from the one that the client holds.
pub(crate) struct Blocking<'a> {
    pub(crate) caller: &'a Caller,
    /// The cached result. It must take its version from `View::index` for `topic`.
    pub(crate) read: &'a CachedRead<'a>,
    /// The part of the catalog whose changes wake the read.
    pub(crate) topic: Topic,
}

/// The highest index that this node has given out. That is the member table's, unless the service catalog has changed
/// since.
pub(crate) fn latest_index(view: &View) -> u64 {
    view.snapshot.index.max(view.index(Topic::All))
}

impl Blocking<'_> {
    /// Waits for the result to change. `patience` gets the result's current index, and returns how long to wait, or
    /// `None` if the client does not have that result yet.
    ///
    /// Returns the result's index, and its content if that is still cached. `view` returns the latest catalog, and an
    /// error from it ends the wait.
    pub(crate) async fn wait(
        &self,
        patience: impl FnOnce(u64) -> Option<Duration>,
        view: impl Fn() -> Result<View, ApiError>,
    ) -> Result<(u64, Option<Content>), ApiError> {
        let version = || view().map(|view| view.index(self.topic));
        let (known, content) = self.read.peek(Cause::Request, version()?).await?;
        let Some(timeout) = patience(known) else {
            return Ok((known, content));
        };
        // The content counts against the memory budget, so it is not held during the wait.
        drop(content);

        let changed = async {
            // The result is read again after subscribing, so no change can fall between the two.
            let mut watcher = self.caller.app.views.watch(self.topic);
            loop {
                let (index, content) = self.read.peek(Cause::Change, version()?).await?;
                if index != known {
                    return Ok::<_, ApiError>(Some((index, content)));
                }
                drop(content);
                let has_node_stopped = !watcher.changed().await;
                if has_node_stopped {
                    return Ok(None);
                }
            }
        };

        let waited = self
            .caller
            .block(tokio::time::timeout(timeout, changed))
            .await?;
        // A timeout or an interruption is no error: the client gets the current result.
        let found = waited.and_then(Result::ok).unwrap_or(Ok(None))?;
        match found {
            Some(found) => Ok(found),
            None => self.read.peek(Cause::Request, version()?).await,
        }
    }
}
