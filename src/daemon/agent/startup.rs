//! The steps of a start that can fail. [`check`] runs them for a start that has yet to happen.

pub(crate) mod check;
mod discarded;
mod error;
mod listeners;
pub(super) mod next;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Access, access};
use rustix::io::Errno;

pub use self::error::RunError;
pub(crate) use self::listeners::{Addresses, Listeners};
use crate::daemon::credentials::keyring::{KeyringError, Loaded, key_file};
use crate::daemon::credentials::{AdminToken, Credentials, keyring};
use crate::daemon::http::Writes;
use crate::daemon::os::subprocess::KEY_VARIABLE;
use crate::daemon::os::unix_seconds;
use crate::daemon::services::local_registry::{self, DataDir, Restored};
use crate::daemon::settings::{AgentConfig, SettingsError};
use crate::member::{Generation, Keyring, Metadata, NodeId};
use crate::node::StartError;
use crate::store::keyring_file::RingFile;
use crate::store::{SqliteStore, StoreError};
use crate::system::host::{boot_id, init_started};

/// Decides whether any HTTP address accepts writes. Fails if one would accept them from the network without
/// credentials.
pub(super) fn decide_writes(settings: &AgentConfig) -> Result<Writes, RunError> {
    let mut writes = Writes::Off;
    for address in settings.http.possible() {
        let decided = Writes::on(address, settings.http_writes, settings.identifies_writers());
        if decided.ok_or(RunError::OpenWrites(address))? == Writes::On {
            writes = Writes::On;
        }
    }
    Ok(writes)
}

pub(super) fn load_credentials(settings: &AgentConfig) -> Result<Arc<Credentials>, RunError> {
    let admin = AdminToken::new().map_err(RunError::System)?;
    let credentials = Credentials::load(&settings.http_security)?;
    Ok(Arc::new(credentials.with_admin(admin)))
}

/// Fails if gossip would be open to the network without a key. It changes nothing, so a refused start leaves the data
/// as it was.
pub(crate) fn require_key(settings: &AgentConfig) -> Result<(), RunError> {
    let has_saved_keyring = |dir| RingFile::of(dir).path().exists();
    if settings.lacks_key() && !settings.data_dir.as_deref().is_some_and(has_saved_keyring) {
        return Err(RunError::NoKey);
    }
    Ok(())
}

/// The configured keys, and the file or variable that holds them.
fn given_keys(settings: &AgentConfig) -> Result<Option<(&Path, Keyring)>, KeyringError> {
    let given = match &settings.key_file {
        Some(path) => Some((path.as_path(), key_file::read_keys(path)?)),
        None => settings
            .key
            .clone()
            .map(|keys| (Path::new(KEY_VARIABLE), keys)),
    };
    Ok(given)
}

fn valid_definitions(settings: &AgentConfig) -> Result<local_registry::Definitions, StartError> {
    let definitions = settings.all_definitions().map_err(StartError::Instances)?;
    definitions
        .validate(&settings.tags)
        .map_err(|error| StartError::Instances(error.to_string()))?;
    Ok(definitions)
}

/// Combines the configured and the saved tags and services.
pub(super) fn restore_services(
    settings: &AgentConfig,
    store: &SqliteStore,
) -> Result<(Restored, Metadata), RunError> {
    let boot = boot_id();
    let data_dir = settings.data_dir.as_deref().map(|path| DataDir {
        path,
        previous: store.previous_generation,
        boot: boot.as_deref(),
        init_started: init_started(),
    });
    let definitions = valid_definitions(settings)?;
    let dir = data_dir.map_or(Path::new(""), |dir| dir.path);
    let (mut restored, metadata) = Restored::load(&settings.tags, &definitions, data_dir)
        .map_err(|error| unusable_services(dir, &error))?;
    // A failure to save the services is reported as a failure of the store.
    restored.failures = store.failure_report();
    Ok((restored, metadata))
}

/// Forgets the last run's cluster if that run or this one is a local experiment: it gossips on loopback, and uses the
/// default data directory in the user's home. Experiments reuse names and ports, so a saved member may by now belong to
/// another cluster. An announced restart continues the same experiment.
pub(super) fn end_experiment(settings: &AgentConfig, store: &SqliteStore, restored: &Restored) {
    let is_experiment = settings.is_data_dir_in_home
        && (settings.gossips_on_loopback() || store.has_only_local_members());
    if is_experiment && !restored.is_restart() {
        store.forget_cluster();
    }
}

fn unusable_services(dir: &Path, error: &io::Error) -> RunError {
    RunError::Store(with_culprit(StoreError::File {
        path: dir.join(local_registry::FILE_NAME),
        reason: error.to_string(),
    }))
}

/// Makes `error` name a companion of its file, such as the database's log, if access to that companion is denied. The
/// error would otherwise blame a file whose permissions are right.
fn with_culprit(error: StoreError) -> StoreError {
    let StoreError::File { path, .. } = &error else {
        return error;
    };
    let is_denied =
        |path: &PathBuf| access(path, Access::READ_OK | Access::WRITE_OK) == Err(Errno::ACCESS);
    // These are SQLite's log and shared memory beside `rumord.db`, and `services.reserve` beside `services.json`.
    let mut companions = ["db-wal", "db-shm", "reserve"]
        .map(|extension| path.with_extension(extension))
        .into_iter();
    match companions.find(|path| path.exists() && is_denied(path)) {
        Some(path) => StoreError::File {
            path,
            reason: io::Error::from(Errno::ACCESS).to_string(),
        },
        None => error,
    }
}

/// Chooses between the key file and the keyring that the last run saved. Returns the keys, and the saved keyring's file
/// if it is obsolete. A mere check of the settings has no `store`.
fn choose_keys(
    settings: &AgentConfig,
    store: Option<&SqliteStore>,
) -> Result<(Option<Loaded>, Option<RingFile>), RunError> {
    let given = given_keys(settings)?;
    let dir = settings.data_dir.as_deref();
    let saved_ring = dir.map(RingFile::of);
    let is_unrotated =
        |file: &RingFile| matches!(file.read(), Ok(Some(ring)) if !ring.is_rotated());

    let loaded = keyring::read(given.clone(), saved_ring.as_ref());
    let key_file_disagrees = match &loaded {
        Ok(loaded) => loaded.as_ref().is_some_and(Loaded::has_stale_file),
        Err(error) => matches!(error, KeyringError::Conflict { .. }),
    };

    // The saved keyring normally wins. The key file replaces it only if both of these hold:
    // - The keyring was never rotated, so its primary key merely came from an earlier key file.
    // - The node knows no other member, which might still use that key.
    let knows_no_member = || {
        store.is_some_and(SqliteStore::has_forgotten_cluster)
            || dir.is_some_and(SqliteStore::knows_no_member)
    };
    if key_file_disagrees && saved_ring.as_ref().is_some_and(is_unrotated) && knows_no_member() {
        return Ok((keyring::read(given, None)?, saved_ring));
    }
    Ok((loaded?, None))
}

/// The keyring of this start. An obsolete saved one is moved aside.
pub(super) fn load_keys(
    settings: &AgentConfig,
    store: &SqliteStore,
) -> Result<Option<Keyring>, RunError> {
    let (ring, obsolete) = choose_keys(settings, Some(store))?;
    if let Some(file) = obsolete {
        let aside = file.path().with_extension("json.unused");
        std::fs::rename(file.path(), &aside).map_err(RunError::System)?;
        tracing::warn!(
            kept = %aside.display(),
            "the key file replaces the saved keyring, which no known member uses"
        );
    }
    Ok(ring.map(Loaded::announce))
}

/// The store in the data directory. Without one it is in memory, the generation comes from the
/// clock, and the node id is random.
pub(crate) fn open_store(settings: &AgentConfig) -> Result<Arc<SqliteStore>, RunError> {
    let cluster = &settings.cluster;
    let now = unix_seconds();
    let random =
        getrandom::u64().map_err(|error| RunError::System(io::Error::other(error.to_string())))?;
    let store = match &settings.data_dir {
        Some(dir) => SqliteStore::open_as(Some(&settings.name), dir, cluster, now, || random)
            .map_err(|error| unusable_store(settings, error))?,
        None => SqliteStore::in_memory(cluster, Generation(now), NodeId(random))?,
    };
    store.set_retention(
        settings.protocol.event_retention,
        settings.event_retention_size,
    );
    // Older routine log entries need not stay in memory once they are in the database.
    store.evict_stored_entries();
    if let Some(dir) = &settings.data_dir {
        store.keep_keyring(RingFile::of(dir));
    }
    Ok(Arc::new(store))
}

/// If the failing directory is the default in the user's home, the error also says how to choose another.
fn unusable_store(settings: &AgentConfig, error: StoreError) -> RunError {
    let error = with_culprit(error);
    match error {
        StoreError::Directory { .. }
        | StoreError::Access { .. }
        | StoreError::File { .. }
        | StoreError::NoSharedMemory { .. }
            if settings.is_data_dir_in_home =>
        {
            RunError::Home(SettingsError::no_home(&error.to_string()))
        }
        _ => error.into(),
    }
}
