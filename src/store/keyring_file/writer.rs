//! Saves the keyring file and retries failed writes.
//!
//! The protocol saves a changed keyring with `write`, and must not stall on a slow disk, or peers would suspect the
//! node. The store's writer thread calls `settle` regularly, which saves whatever `write` has left unsaved.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{io, thread};

use super::RingFile;
use crate::member::Keyring;
use crate::util::mutex::locked;

/// Delay before a failed write is retried.
const RETRY_PERIOD: Duration = Duration::from_secs(2);
/// Maximum time for which the protocol waits for a write. It is too short to cause a suspicion.
const PROTOCOL_PATIENCE: Duration = Duration::from_millis(250);

/// The keyring file and any keyring not yet saved to it.
pub(crate) struct KeyringWriter {
    /// Locked during a write.
    file: Mutex<RingFile>,
    unsaved: Mutex<Option<Unsaved>>,
    /// Whether the thread of an earlier [`write`](Self::write) is still running.
    is_writing: AtomicBool,
}

struct Unsaved {
    ring: Keyring,
    retry_at: Instant,
}

impl KeyringWriter {
    pub(crate) fn new(file: RingFile) -> Arc<Self> {
        Arc::new(KeyringWriter {
            file: Mutex::new(file),
            unsaved: Mutex::default(),
            is_writing: AtomicBool::new(false),
        })
    }

    /// Writes `ring` on another thread, and waits briefly for that. After an error or a timeout,
    /// [`settle`](Self::settle) completes the work.
    pub(crate) fn write(self: &Arc<Self>, ring: &Keyring) -> io::Result<()> {
        let slow = || io::Error::new(io::ErrorKind::TimedOut, "the disk is slow; retrying");
        *locked(&self.unsaved) = Some(Unsaved::new(ring.clone()));
        if self.is_writing.swap(true, Ordering::AcqRel) {
            return Err(slow());
        }
        let writer = Arc::clone(self);
        let (done, outcome) = sync_channel(1);
        let write = move || {
            let is_urgent = true;
            let outcome = writer.settle(is_urgent);
            writer.is_writing.store(false, Ordering::Release);
            // The caller may have stopped waiting.
            let _ = done.send(outcome.unwrap_or(Ok(())));
        };
        thread::Builder::new()
            .name("keyring".into())
            .spawn(write)
            .inspect_err(|_| self.is_writing.store(false, Ordering::Release))?;
        outcome
            .recv_timeout(PROTOCOL_PATIENCE)
            .unwrap_or_else(|_| Err(slow()))
    }

    /// Whether a write is running or remains to be made.
    pub(crate) fn is_pending(&self) -> bool {
        let Ok(_file) = self.file.try_lock() else {
            return true;
        };
        locked(&self.unsaved).is_some()
    }

    pub(crate) fn wait_for_running_write(&self) {
        drop(locked(&self.file));
    }

    /// Writes any unsaved keyring. Before the retry time, this does nothing and returns `None`, unless the write
    /// `is_urgent`.
    pub(crate) fn settle(&self, is_urgent: bool) -> Option<io::Result<()>> {
        let file = locked(&self.file);
        if locked(&self.unsaved).is_none() {
            return Some(Ok(()));
        }

        let due = |unsaved: &mut Unsaved| is_urgent || Instant::now() >= unsaved.retry_at;
        let ring = locked(&self.unsaved).take_if(due)?.ring;
        let outcome = file.write(&ring);
        if outcome.is_err() {
            // A newer keyring that arrived during the write takes precedence.
            locked(&self.unsaved).get_or_insert(Unsaved::new(ring));
        }
        Some(outcome)
    }
}

impl Unsaved {
    fn new(ring: Keyring) -> Self {
        let retry_at = Instant::now() + RETRY_PERIOD;
        Unsaved { ring, retry_at }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::key_text::new_key;

    #[test]
    fn a_hanging_disk_does_not_hold_the_caller_and_the_newest_ring_is_saved() {
        let dir = tempfile::tempdir().unwrap();
        let writer = KeyringWriter::new(RingFile::of(dir.path()));
        let rings = [(); 2].map(|()| Keyring::of_file(&[new_key().unwrap()]).unwrap());
        let hang = locked(&writer.file);
        for ring in &rings {
            let error = writer.write(ring).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        }
        drop(hang);
        writer.settle(true).transpose().unwrap();
        let saved = RingFile::of(dir.path()).read().unwrap().unwrap();
        assert_eq!(saved.primary(), rings[1].primary());
    }
}
