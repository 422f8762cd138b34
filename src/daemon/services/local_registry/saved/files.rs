//! Reads and writes the registry's files, which are private because checks may hold credentials.
//!
//! `services.json` holds a whole state, and is replaced atomically. Later [changes](Change) are appended to a log in
//! the [reserve](super::reserve), a file whose blocks are allocated in advance. Once they amount to half of
//! `services.json`, that is rewritten. A change therefore costs a fixed multiple of its own size on average. A shutdown
//! rewrites the file too, so that a copy of it is complete. Each record of the log names the `services.json` that it
//! amends by the digest of that file, so a rewrite makes the log obsolete.
//!
//! While the file cannot be rewritten, as on a full disk, each save begins a new log with the whole state. The reserve
//! thus never runs out unless the state grows.
//!
//! A file of up to 4 KiB is rewritten at every change, and any file when the configured instances change.
//!
//! At startup, a damaged file is copied to `NAME.damaged-SECONDS`. An altered `services.json` is still used if it can
//! be parsed, and the changes in the reserve apply up to any damage there.
//!
//! While the agent runs, `services.json` starts with a [guard](super::guard): a checksum and the size of the reserve,
//! which reveal damage to either file after a crash. A clean stop omits it, so that an operator can edit the file.

use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use sha2::{Digest, Sha256};

use super::change::Change;
use super::guard::Guard;
use super::reserve::Reserve;
use super::{FILE_NAME, Saved, legacy};
use crate::daemon::services::local_registry::error::RegistryError;
use crate::daemon::services::local_registry::state::State;
use crate::member::Generation;
use crate::store::digest::Sum;
use crate::system::files::{PRIVATE, keep_damaged, read_private, write_atomically};

/// Rewriting a file of up to this size costs no more than amending it.
const BLOCK_BYTES: usize = 4096;
/// The log may exceed half of the file by this much.
const LOG_EXTRA_BYTES: usize = 16 << 10;
/// On a full disk, the state may grow by half of the file and this much.
const HEADROOM_BYTES: usize = 32 << 10;

/// The files and what they hold.
pub(crate) struct Files {
    dir: PathBuf,
    reserve: Reserve,
    /// The saved state: `services.json` with the changes in the reserve applied.
    contents: Saved,
    /// The state that `contents` were made from, against which the next save finds its changes. `None` if the last save
    /// has failed or there has been none.
    last_saved: Option<State>,
    /// The digest and the size of `services.json`.
    digest: Sum,
    size: usize,
    /// Whether `services.json` has its guard, the checksum that it carries while the agent runs.
    is_guarded: bool,
    /// Set once `save_in_reserve` has logged all of `contents`, to the digest of the `services.json` at that time.
    reserved_for: Option<Sum>,
    /// Whether the next save rewrites `services.json` in any case.
    pub(crate) must_rewrite: bool,
}

impl Files {
    /// Reads the files, and creates those that are missing. Damage does not keep the agent from starting.
    /// `previous` is the generation of the last run that used `dir`. Only the files of old releases need it.
    pub(super) fn open(dir: &Path, previous: Option<Generation>) -> io::Result<Self> {
        let path = dir.join(FILE_NAME);
        let bytes = read_private(&path)?;
        let parsed = bytes.as_deref().map(serde_json::from_slice);
        let guard = bytes.as_deref().map_or(Guard::Absent, Guard::of);
        let bytes = bytes.unwrap_or_default();

        let error = parsed.as_ref().and_then(|parsed| parsed.as_ref().err());
        let is_damaged = error.is_some() || guard == Guard::Broken;
        if is_damaged {
            report_damage(&path, &bytes, error)?;
        }

        let digest = digest(&bytes);
        // The arguments are the digest that the records must name, and the least size of an intact reserve.
        let (reserve, records) = match guard {
            // The digest of a damaged file matches no record, so the latest log is taken instead.
            _ if is_damaged => Reserve::open(dir, None, 0)?,
            Guard::Intact { reserve_bytes } => Reserve::open(dir, Some(&digest), reserve_bytes)?,
            Guard::Absent | Guard::Broken => Reserve::open(dir, Some(&digest), 0)?,
        };
        let mut files = Files {
            dir: dir.to_owned(),
            must_rewrite: parsed.is_none() || is_damaged || reserve.is_damaged,
            reserve,
            contents: parsed.and_then(Result::ok).unwrap_or_default(),
            last_saved: None,
            digest,
            size: bytes.len(),
            is_guarded: guard != Guard::Absent,
            reserved_for: None,
        };

        // Releases up to 0.9.0 kept a part of the state in two other files.
        files.must_rewrite |= legacy::merge(dir, previous, &digest, &mut files.contents);

        // Growing the reserve would move these records while they are still needed. It is therefore left to the first
        // save, which rewrites `services.json` before it does that.
        if !records.is_empty() {
            files.must_rewrite = true;
            let parse = |body: &Vec<u8>| serde_json::from_slice::<Vec<Change>>(body).ok();
            for change in records.iter().map_while(parse).flatten() {
                change.apply(&mut files.contents);
            }
            return Ok(files);
        }

        // Failed writes do not stop the start. The saver repeats and reports them.
        if files.must_rewrite {
            let with_guard = false;
            drop(files.rewrite(files.contents.clone(), with_guard));
        } else {
            files.must_rewrite = files.allocate().is_err();
        }
        Ok(files)
    }

    /// Fails if `open` could not read the files.
    pub(crate) fn check(dir: &Path) -> io::Result<()> {
        read_private(&dir.join(FILE_NAME))?;
        Reserve::check(dir)
    }

    pub(super) fn contents(&self) -> &Saved {
        &self.contents
    }

    /// Makes the state durable, in `services.json` alone if the agent is stopping. Writes nothing if it already is.
    ///
    /// Persistent registrations take effect only once they are saved. If some wait for this write, `planned` is the
    /// state with them, and `in_effect` the state without. A failure refuses them, so the reserve then gets
    /// `in_effect`.
    pub(crate) fn save(
        &mut self,
        in_effect: &State,
        planned: Option<&State>,
    ) -> Result<(), RegistryError> {
        let state = planned.unwrap_or(in_effect);
        let is_running = state.departure.is_none() && !state.is_terminated;
        let result = match self.last_saved.take() {
            _ if self.must_rewrite => self.rewrite(Saved::of(state), is_running),
            // The log has no record for a change of the configured instances.
            Some(old) if is_running && old.configured == state.configured => {
                self.amend(&old, state)
            }
            _ => self.complete_file(Saved::of(state), is_running),
        };
        let Err(source) = result else {
            if !is_running {
                // The file is complete now. The log is erased, because it would apply again if an operator restored an
                // earlier copy of the file.
                drop(self.reserve.erase());
            }
            self.last_saved = Some(state.clone());
            return Ok(());
        };

        let path = self.dir.join(FILE_NAME);
        let is_full = matches!(
            source.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        );
        // The save has failed even if the reserve takes the state. `NoRoom` says that the state is not there either.
        match self.save_in_reserve(Saved::of(in_effect)) {
            Err(_) if is_full => Err(RegistryError::NoRoom { path }),
            _ => Err(RegistryError::Save { path, source }),
        }
    }

    /// Saves the changes from `old`, which the files hold, to `new`.
    fn amend(&mut self, old: &State, new: &State) -> io::Result<()> {
        let changes = Change::between(old, new);
        if changes.is_empty() {
            return Ok(());
        }

        // The log does not record the boot id, and a file that was written for an empty state has none either.
        let lacks_boot = self.contents.transient.boot != new.boot;
        if self.size <= BLOCK_BYTES || lacks_boot || !self.append(&changes).unwrap_or(false) {
            let with_guard = true;
            return self.rewrite(Saved::of(new), with_guard);
        }
        for change in changes {
            change.apply(&mut self.contents);
        }
        Ok(())
    }

    /// Adds `changes` to the log, unless it is time for a rewrite. Returns whether it has.
    fn append(&mut self, changes: &[Change]) -> io::Result<bool> {
        let body = serde_json::to_vec(changes)?;
        // The log is useless if the file has been deleted or replaced.
        let is_in_place = fs::metadata(self.dir.join(FILE_NAME))?.len() == self.size as u64;
        if !is_in_place || self.reserve.log_bytes() + body.len() > self.log_bytes_max() {
            return Ok(false);
        }

        let written = self.reserve.write(&self.digest, &body)?;
        self.reserve.sync(&self.digest, &written).map(|()| true)
    }

    fn log_bytes_max(&self) -> usize {
        self.size / 2 + LOG_EXTRA_BYTES
    }

    /// Makes room for the largest state that the file and its log can hold, and for growth on a full disk.
    fn allocate(&mut self) -> io::Result<()> {
        let state_bytes = self.size + self.log_bytes_max();
        self.reserve
            .allocate(state_bytes + self.size / 2 + HEADROOM_BYTES)
    }

    /// Makes `services.json` alone hold `saved`, unless it already does.
    fn complete_file(&mut self, saved: Saved, is_running: bool) -> io::Result<()> {
        // The file has a guard while the agent runs, and none after a stop. An empty state needs none, so that an agent
        // with nothing to save writes nothing at its start or its stop.
        let has_right_guard = match is_running {
            true => self.is_guarded || saved.has_same_state(&Saved::default()),
            false => !self.is_guarded,
        };
        if has_right_guard && self.reserve.log_bytes() == 0 && saved.has_same_state(&self.contents)
        {
            return Ok(());
        }
        self.rewrite(saved, is_running)
    }

    /// Puts all of `saved` into the reserve, unless it is there already.
    fn save_in_reserve(&mut self, saved: Saved) -> io::Result<()> {
        if self.reserved_for == Some(self.digest) && saved.has_same_state(&self.contents) {
            return Ok(());
        }

        self.reserved_for = None;
        let body = serde_json::to_vec(&[Change::Everything(Box::new(saved.clone()))])?;
        self.reserve.end_log();
        let written = self.reserve.write(&self.digest, &body)?;
        // If this fails, the record still outlasts the process.
        if self.reserve.sync(&self.digest, &written).is_ok() {
            self.contents = saved;
            self.reserved_for = Some(self.digest);
        }
        Ok(())
    }

    /// Replaces `services.json`.
    fn rewrite(&mut self, mut saved: Saved, with_guard: bool) -> io::Result<()> {
        // This stays set if the write fails.
        self.must_rewrite = true;
        saved.written = Some(SystemTime::now());
        let mut bytes = serde_json::to_vec(&saved)?;
        let reserve_bytes = self.reserve.size();
        if with_guard {
            bytes = Guard::add(&bytes, reserve_bytes);
        }

        let path = self.dir.join(FILE_NAME);
        if let Err(error) = write_atomically(&path, &bytes, PRIVATE) {
            // The file may have been replaced all the same, if only the sync of the directory has failed. The next log
            // must name the file that is there.
            if let Ok(present) = fs::read(&path) {
                self.digest = digest(&present);
            }
            return Err(error);
        }

        self.contents = saved;
        self.reserve.end_log();
        self.digest = digest(&bytes);
        self.size = bytes.len();
        self.is_guarded = with_guard;
        self.must_rewrite = false;

        legacy::remove(&self.dir);
        if let Err(error) = self.allocate() {
            tracing::warn!(%error, "cannot reserve disk space for the state of services");
        } else if with_guard && self.reserve.size() != reserve_bytes {
            // The guard states the size of the reserve, which has just changed.
            return self.rewrite(self.contents.clone(), with_guard);
        }
        // The seal is an empty log for the new file. It keeps the obsolete log from being the latest, which `open`
        // would apply if the file were damaged.
        self.reserve.seal(&self.digest);
        Ok(())
    }
}

fn digest(bytes: &[u8]) -> Sum {
    Sha256::digest(bytes).into()
}

fn report_damage(path: &Path, bytes: &[u8], error: Option<&serde_json::Error>) -> io::Result<()> {
    let copy = keep_damaged(path, bytes)?;
    let copied_to = copy.display();
    match error {
        // The message of the error could quote a check's credentials.
        Some(error) => tracing::error!(
            %copied_to, line = error.line(), column = error.column(),
            "the saved services are damaged; register them again"
        ),
        None => tracing::error!(
            %copied_to,
            "the saved services have been altered since the agent wrote them; check them"
        ),
    }
    Ok(())
}
