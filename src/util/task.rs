//! Spawning tasks without compiling tokio's task code once for each of them.
//!
//! That code has about 200 functions, which are generic over the future. Boxed futures with the same output
//! share one copy, at the cost of an allocation.

use std::pin::Pin;

use tokio::task::{AbortHandle, JoinHandle, JoinSet};

type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Like [`tokio::spawn`].
pub(crate) fn spawn_boxed<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(Box::pin(task) as Boxed<T>)
}

pub(crate) trait SpawnBoxed<T> {
    /// Like [`JoinSet::spawn`].
    fn spawn_boxed(&mut self, task: impl Future<Output = T> + Send + 'static) -> AbortHandle;
}

impl<T: Send + 'static> SpawnBoxed<T> for JoinSet<T> {
    fn spawn_boxed(&mut self, task: impl Future<Output = T> + Send + 'static) -> AbortHandle {
        self.spawn(Box::pin(task) as Boxed<T>)
    }
}
