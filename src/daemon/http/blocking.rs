//! Blocking queries of the service catalog.

use std::time::Duration;

use super::permits::Pool;
use super::problem::{Problem, too_many_blocked};
use super::render::Content;
use super::response_cache::CachedRead;
use super::state::App;
use super::work::Cause;
use crate::daemon::services::{Scope, View};

/// A read that waits until its result differs from the one that the client holds.
pub(crate) struct Blocking<'a> {
    pub(crate) app: &'a App,
    /// Its version and index must be the index of `scope`.
    pub(crate) read: &'a CachedRead<'a>,
    pub(crate) scope: Scope,
    /// The index that the client holds.
    pub(crate) after: u64,
    pub(crate) timeout: Duration,
}

/// The highest index that this node has given out: the table's, unless the catalog has changed
/// ahead of it.
pub(crate) fn latest_index(view: &View) -> u64 {
    view.snapshot.index.max(view.index(Scope::All))
}

impl Blocking<'_> {
    /// Blocks if this node has given out the client's index since the result changed. Any other
    /// index, including one from another node or from before a restart, returns immediately.
    ///
    /// Returns the result's index, and its content if that is at hand. An error from `view` ends
    /// the wait.
    pub(crate) async fn wait(
        &self,
        view: impl Fn() -> Result<View, Problem>,
    ) -> Result<(u64, Option<Content>), Problem> {
        let version = || view().map(|view| view.index(self.scope));
        let (known, content) = self.read.peek(Cause::Request, version()?).await?;
        if self.after < known || self.after > latest_index(&self.app.view()) {
            return Ok((known, content));
        }
        drop(content);
        let permit = self.app.permits.take(Pool::Blocked);
        let permit = permit.ok_or_else(|| too_many_blocked("index"))?;
        let changed = async {
            // The result is read again after subscribing, so no change can fall between the two.
            let mut watcher = self.app.views.watch(self.scope);
            loop {
                let found = self.read.peek(Cause::Change, version()?).await?;
                if found.0 != known {
                    return Ok::<_, Problem>(Some(found));
                }
                drop(found);
                if !watcher.changed().await {
                    return Ok(None);
                }
            }
        };
        let found = tokio::select! {
            found = changed => found?,
            () = tokio::time::sleep(self.timeout) => None,
            () = self.app.stopping() => None,
        };
        drop(permit);
        match found {
            Some(found) => Ok(found),
            None => self.read.peek(Cause::Request, version()?).await,
        }
    }
}
