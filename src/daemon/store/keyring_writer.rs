//! Saves the keyring file and retries failed writes.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::daemon::keyring::RingFile;
use crate::member::Keyring;

/// Delay before a failed write is retried.
const RETRY_PERIOD: Duration = Duration::from_secs(2);

/// The keyring file and any keyring not yet saved to it.
pub(super) struct KeyringWriter {
    file: RingFile,
    unsaved: Mutex<Option<Unsaved>>,
}

struct Unsaved {
    ring: Keyring,
    retry_at: Instant,
}

impl KeyringWriter {
    pub(super) fn new(file: RingFile) -> Self {
        let unsaved = Mutex::default();
        KeyringWriter { file, unsaved }
    }

    /// Writes `ring`, or keeps it for the next attempt.
    pub(super) fn write(&self, ring: &Keyring) -> io::Result<()> {
        let mut unsaved = self.unsaved();
        let outcome = self.file.write(ring);
        *unsaved = outcome.is_err().then(|| Unsaved::now(ring.clone()));
        outcome
    }

    /// Retries a failed write if it is due, or regardless if this is the `last` chance. Returns
    /// `None` if no write was attempted.
    pub(super) fn settle(&self, last: bool) -> Option<io::Result<()>> {
        let mut unsaved = self.unsaved();
        let due = |unsaved: &Unsaved| last || Instant::now() >= unsaved.retry_at;
        let ring = unsaved.take_if(|unsaved| due(unsaved))?.ring;
        let outcome = self.file.write(&ring);
        *unsaved = outcome.is_err().then(|| Unsaved::now(ring));
        Some(outcome)
    }

    fn unsaved(&self) -> MutexGuard<'_, Option<Unsaved>> {
        self.unsaved.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Unsaved {
    fn now(ring: Keyring) -> Self {
        let retry_at = Instant::now() + RETRY_PERIOD;
        Unsaved { ring, retry_at }
    }
}
