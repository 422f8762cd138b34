//! Records which lock group an agent has used, so that it never switches to an unrelated one.
//!
//! A *group* is the Raft group of the agents that grant locks. Two groups could grant the same lock, so an agent *pins*
//! the first one that it uses, in the file `locks.group`.
//!
//! If a group is lost, the operator forms a new one, which lists the groups that it *replaces* and waits until their
//! leases have ended. The pin moves only to a group that lists the pinned one. An agent that was down during several
//! such recoveries may not find its group listed, and its error then asks the operator to delete the file.

use std::path::{Path, PathBuf};
use std::{fs, io};

use tokio::sync::{Mutex, MutexGuard};

use super::error::LockError;
use super::group::GroupId;
use crate::system::files::write_atomically;

const FILE_NAME: &str = "locks.group";
/// The group's id is no secret.
const FILE_MODE: u32 = 0o666;

pub(super) struct GroupPin {
    file: Option<PathBuf>,
    group: Mutex<Option<GroupId>>,
}

impl GroupPin {
    /// Without a data directory, the pin lasts until the agent stops.
    pub(super) fn new(data_dir: Option<&Path>) -> Self {
        GroupPin {
            file: data_dir.map(|dir| dir.join(FILE_NAME)),
            group: Mutex::default(),
        }
    }

    pub(super) async fn get(&self) -> Result<Option<GroupId>, LockError> {
        Ok(*self.load().await?)
    }

    /// Pins `found`, unless another group is pinned that it does not replace.
    pub(super) async fn set(&self, found: GroupId, replaces: &[GroupId]) -> Result<(), LockError> {
        let mut group = self.load().await?;
        match *group {
            Some(pinned) if pinned == found => return Ok(()),
            Some(pinned) if !replaces.contains(&pinned) => {
                return Err(LockError::Pinned { pinned, found });
            }
            _ => {}
        }
        self.with_file(move |path| write(path, found)).await?;
        *group = Some(found);
        Ok(())
    }

    /// Checks that this agent may become a voter of `new`. The rule is that of `set`, but nothing is pinned.
    pub(super) async fn admit(&self, new: GroupId, replaces: &[GroupId]) -> Result<(), LockError> {
        match self.get().await? {
            Some(old) if old != new && !replaces.contains(&old) => Err(already_exists(old)),
            _ => Ok(()),
        }
    }

    /// Locks the pin, and reads it from the file unless it is already known.
    async fn load(&self) -> Result<MutexGuard<'_, Option<GroupId>>, LockError> {
        let mut group = self.group.lock().await;
        if group.is_none() {
            *group = self.with_file(read).await?;
        }
        Ok(group)
    }

    /// Runs `work` on a blocking thread. Without a data directory, it returns the default instead.
    async fn with_file<T: Default + Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, LockError> {
        let Some(path) = self.file.clone() else {
            return Ok(T::default());
        };
        tokio::task::spawn_blocking(move || work(&path))
            .await
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(|error| LockError::Storage(format!("{FILE_NAME}: {error}")))
    }
}

pub(super) fn already_exists(group: GroupId) -> LockError {
    LockError::Refused(format!(
        "lock group {group} already exists; use `rumord voters replace`, or if its majority is \
         lost for good, stop its voters, delete their locks.db and pass --replaces {group} to init"
    ))
}

fn read(path: &Path) -> io::Result<Option<GroupId>> {
    match fs::read_to_string(path) {
        Ok(text) => text.trim().parse().map(Some).map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn write(path: &Path, group: GroupId) -> io::Result<()> {
    write_atomically(path, format!("{group}\n").as_bytes(), FILE_MODE)
}
