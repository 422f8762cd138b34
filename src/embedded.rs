//! A node with the agent's store and metrics, inside another program.
//!
//! The *node* is a member of the cluster. The *store* is the SQLite database that keeps its identity, known members and
//! events.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;

use thiserror::Error;
use tokio::runtime::Handle;

use crate::member::KeyId;
use crate::node::{Builder, LeaveReport, Node, NodeConfig, StartError, Stopped};
use crate::store::keyring_file::RingFile;
use crate::store::{SqliteStore, StoreError};
use crate::system::secret_file::CredentialError;
use crate::telemetry::Metrics;

/// The reason why an [`EmbeddedAgent`] did not start.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The node did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The data directory cannot be used.
    #[error(transparent)]
    #[doc(hidden)]
    Store(#[from] StoreError),
    /// The saved keyring cannot be read.
    #[error(transparent)]
    #[doc(hidden)]
    Keyring(#[from] CredentialError),
    /// The saved keyring has never had the builder's first key.
    #[error(
        "{}: the primary key is {saved}, but the first configured key is {given}; configure the \
         primary key, or move the saved keyring away",
        path.display()
    )]
    #[doc(hidden)]
    KeyConflict {
        /// The saved keyring.
        path: PathBuf,
        /// Its primary key.
        saved: KeyId,
        /// The builder's first key.
        given: KeyId,
    },
}

/// A [`Node`] with the agent's store and metrics. It dereferences to the node and is cheap to clone.
/// Needs the feature `store`.
#[derive(Clone)]
pub struct EmbeddedAgent {
    node: Node,
    pub(super) store: Arc<SqliteStore>,
    pub(super) metrics: Arc<Metrics>,
    pub(crate) dir: Option<PathBuf>,
}

impl EmbeddedAgent {
    /// Starts a node that keeps its identity, known members, events and rotated keys in `dir`, in
    /// the agent's format.
    ///
    /// The directory is created if necessary. It stays locked until the node has stopped and all
    /// its handles and routers are dropped.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub async fn open(builder: Builder, dir: impl Into<PathBuf>) -> Result<Self, OpenError> {
        Self::start(builder, Some(dir.into())).await
    }

    /// Like [`open`](Self::open), but keeps nothing across restarts.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub async fn in_memory(builder: Builder) -> Result<Self, OpenError> {
        Self::start(builder, None).await
    }

    async fn start(builder: Builder, dir: Option<PathBuf>) -> Result<Self, OpenError> {
        let runtime = Handle::try_current().map_err(|_| StartError::NoRuntime)?;
        let mut prepared = builder.prepare()?;
        let store_dir = dir.clone();
        let opening = runtime.spawn_blocking(move || {
            open_store(&mut prepared, store_dir).map(|store| (store, prepared))
        });
        // The outer error means that the runtime is shutting down, or that the task has panicked.
        let (store, prepared) = opening.await.map_err(|_| StartError::NoRuntime)??;
        let metrics = Arc::new(Metrics::new());
        store.count_in(&metrics);
        let node = metrics.start_node(prepared).await?;
        Ok(EmbeddedAgent {
            node,
            store,
            metrics,
            dir,
        })
    }

    /// The node. Clone it to get a handle of its own.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Renders the metrics in the Prometheus text format.
    #[must_use]
    pub fn metrics(&self) -> String {
        self.metrics.render(&self.node.snapshot())
    }

    /// Like [`Node::leave`], but also flushes the store, so that event ids continue without a gap
    /// after a restart.
    ///
    /// # Errors
    /// [`Stopped`] when the node had stopped already. The store is still flushed.
    pub async fn leave(&self) -> Result<LeaveReport, Stopped> {
        let report = self.node.leave().await;
        let store = Arc::clone(&self.store);
        // An error means that the runtime is shutting down.
        let _ = tokio::task::spawn_blocking(move || store.close()).await;
        report
    }
}

impl Deref for EmbeddedAgent {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl std::fmt::Debug for EmbeddedAgent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("EmbeddedAgent").field(&self.node).finish()
    }
}

/// Opens the store, and applies its identity and keyring to `options`.
///
/// The identity is the node's ID and its *generation*, a number that tells its runs apart. `options` proposes both, but
/// the store decides, because it knows the earlier runs.
fn open_store(
    options: &mut NodeConfig,
    dir: Option<PathBuf>,
) -> Result<Arc<SqliteStore>, OpenError> {
    let NodeConfig {
        generation,
        node_id,
        ..
    } = *options;
    let store = Arc::new(match &dir {
        Some(dir) => SqliteStore::open_as(
            Some(&options.name),
            dir,
            &options.cluster,
            generation.0,
            || node_id.0,
        )?,
        None => SqliteStore::in_memory(&options.cluster, generation, node_id)?,
    });
    if let Some(file) = dir.as_deref().map(RingFile::of) {
        restore_keyring(options, &file)?;
        store.keep_keyring(file);
    }
    let default_size = None;
    store.set_retention(options.config.event_retention, default_size);
    options.generation = store.generation();
    options.node_id = store.node_id();
    options.store = store.clone();
    Ok(store)
}

/// Replaces the keys in `options` with the saved keyring, if there is one.
fn restore_keyring(options: &mut NodeConfig, file: &RingFile) -> Result<(), OpenError> {
    let Some(ring) = file.read()? else {
        return Ok(());
    };
    let saved = ring.primary_id();
    // The saved keyring wins over the builder's keys, because it has the rotations since they were configured. A first
    // key that it has never had belongs to another cluster, or is a mistake. A builder without keys accepts any.
    let given = options
        .keyring
        .as_ref()
        .map_or(saved, |ring| ring.primary_id());
    if !ring.knows(given) {
        return Err(OpenError::KeyConflict {
            path: file.path().into(),
            saved,
            given,
        });
    }

    let keys = ring.keys().count();
    tracing::info!(source = %file.path().display(), keys, primary = %saved, "loaded the gossip encryption keys");
    if given != saved {
        tracing::warn!("the configured gossip keys are out of date; put key {saved} first");
    }
    options.keyring = Some(Arc::new(ring));
    Ok(())
}
