//! Reads and writes the registry's files, which are private because checks may hold credentials.
//!
//! `services.json` holds everything, and is replaced atomically. A record in the [reserve](super::reserve) amends it
//! in two cases: if it is large and only a few TTL states have changed, and if it cannot be replaced, as on a full
//! disk. A shutdown rewrites it, so that a copy of that one file is complete.
//!
//! Releases up to 0.9.0 ignore the transient state and the reserve, and may leave both in place. Both are out of date
//! once such a release has run. The store detects that run, unless the disk was full for all of it.

use std::mem::take;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::error::RegistryError;
use super::legacy;
use super::reserve::Reserve;
use super::saved::{FILE_NAME, Reports, Saved, Transient};
use crate::daemon::digest::Sum;
use crate::daemon::files::{PRIVATE, read_private, write_atomically};
use crate::member::Generation;

/// Rewriting a file of up to this size costs no more than amending it.
const BLOCK_BYTES: usize = 4096;

/// A record in the reserve.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Amendment {
    Reports(Reports),
    Everything(Box<Saved>),
}

/// The files and what they hold.
pub(super) struct Files {
    dir: PathBuf,
    reserve: Reserve,
    base: Saved,
    /// The TTL states that supersede those of `base`.
    amended: Reports,
    /// The digest and the size of `services.json`.
    digest: Sum,
    size: usize,
    /// The digest of the `services.json` whose record in the reserve holds `base`.
    reserved_for: Option<Sum>,
    older_run: Option<u64>,
    /// Whether the next save rewrites `services.json` in any case, because it may not hold `base`.
    pub(super) must_rewrite: bool,
}

impl Files {
    /// Reads the files, and creates those that are missing. A damaged `services.json` is renamed, so that the
    /// agent can start. [`DataDir`](super::DataDir) describes the arguments.
    pub(super) fn open(
        dir: &Path,
        previous: Option<Generation>,
        older_run: Option<u64>,
    ) -> io::Result<Self> {
        let path = dir.join(FILE_NAME);
        let bytes = read_private(&path)?;
        let parsed = match bytes.as_deref().map(serde_json::from_slice).transpose() {
            Ok(parsed) => parsed,
            Err(error) => move_aside(&path, &error).map(|()| None)?,
        };
        let bytes = bytes.unwrap_or_default();

        let digest = digest(&bytes);
        let (reserve, record) = Reserve::open(dir, &digest);
        let mut files = Files {
            dir: dir.to_owned(),
            reserve,
            must_rewrite: parsed.is_none(),
            base: parsed.unwrap_or_default(),
            amended: Reports::new(),
            digest,
            size: bytes.len(),
            reserved_for: None,
            older_run,
        };

        // A new database knows of no earlier run.
        let is_current = |saved: &Saved| older_run.is_none() || saved.older_run == older_run;
        if !is_current(&files.base) {
            files.base.transient = Transient::default();
            files.must_rewrite = true;
        }
        files.must_rewrite |= legacy::merge(dir, previous, &digest, &mut files.base);

        // Failed writes do not stop the start. The saver repeats and reports them.
        match record.and_then(|body| serde_json::from_slice(&body).ok()) {
            Some(Amendment::Reports(reports)) if is_current(&files.base) => files.amended = reports,
            Some(Amendment::Everything(saved)) if is_current(&saved) => {
                files.base = *saved;
                files.must_rewrite = true;
            }
            _ if files.must_rewrite => drop(files.rewrite(&mut files.contents())),
            _ => files.must_rewrite = files.reserve.allocate(files.size).is_err(),
        }
        Ok(files)
    }

    pub(super) fn check(dir: &Path) -> io::Result<()> {
        read_private(&dir.join(FILE_NAME)).map(drop)
    }

    pub(super) fn contents(&self) -> Saved {
        let mut saved = self.base.clone();
        saved.reports.extend(self.amended.clone());
        saved
    }

    /// Makes the state durable, in `services.json` alone if `is_final`. Writes nothing if it already is.
    ///
    /// `planned` is the state after the additions that wait for this write, if there are any. A failure refuses
    /// those, so the reserve then gets `in_effect`.
    pub(super) fn save(
        &mut self,
        mut in_effect: Saved,
        mut planned: Option<Saved>,
        is_final: bool,
    ) -> Result<(), RegistryError> {
        let saved = planned.as_mut().unwrap_or(&mut in_effect);
        if self.save_reports(saved, is_final) {
            return Ok(());
        }
        let Err(source) = self.rewrite(saved) else {
            return Ok(());
        };

        let path = self.dir.join(FILE_NAME);
        let is_full = matches!(
            source.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        );
        match self.save_in_reserve(in_effect) {
            Err(_) if is_full => Err(RegistryError::NoRoom { path }),
            _ => Err(RegistryError::Save { path, source }),
        }
    }

    /// Puts all of `saved` into the reserve, unless it is there already.
    fn save_in_reserve(&mut self, mut saved: Saved) -> io::Result<()> {
        let changes = saved.reports_since(&self.base);
        let is_unchanged = changes.is_some_and(|reports| reports.is_empty());
        if is_unchanged && self.reserved_for == Some(self.digest) {
            return Ok(());
        }

        self.reserved_for = None;
        saved.older_run = self.older_run;
        let written = self.amend(&Amendment::Everything(Box::new(saved.clone())))?;
        // If this fails, the record still outlasts the process.
        if self.reserve.sync(&written).is_ok() {
            self.base = saved;
            self.amended.clear();
            self.reserved_for = Some(self.digest);
        }
        Ok(())
    }

    /// Saves `saved` without a rewrite if few TTL states have changed, and nothing else. Returns whether it has.
    fn save_reports(&mut self, saved: &Saved, is_final: bool) -> bool {
        let reports = saved.reports_since(&self.base);
        let Some(reports) = reports.filter(|_| !self.must_rewrite) else {
            return false;
        };
        if reports == self.amended {
            return reports.is_empty() || !is_final;
        }
        if is_final || self.size <= BLOCK_BYTES || reports.len() > saved.reports.len() / 2 {
            return false;
        }

        let written = self.amend(&Amendment::Reports(reports.clone()));
        self.amended = reports;
        written.and_then(|file| self.reserve.sync(&file)).is_ok()
    }

    fn amend(&self, amendment: &Amendment) -> io::Result<fs::File> {
        let body = serde_json::to_vec(amendment)?;
        self.reserve.write(&self.digest, &body)
    }

    /// Replaces `services.json`. Takes the contents of `saved` if that succeeds.
    fn rewrite(&mut self, saved: &mut Saved) -> io::Result<()> {
        self.must_rewrite = true;
        saved.written = Some(SystemTime::now());
        saved.older_run = self.older_run;
        let bytes = serde_json::to_vec(saved)?;
        let path = self.dir.join(FILE_NAME);
        if let Err(error) = write_atomically(&path, &bytes, PRIVATE) {
            // Only the sync of the directory may have failed, after the file was replaced.
            if let Ok(present) = fs::read(&path) {
                self.digest = digest(&present);
            }
            return Err(error);
        }

        self.base = take(saved);
        self.amended.clear();
        self.digest = digest(&bytes);
        self.size = bytes.len();
        self.must_rewrite = false;

        legacy::remove(&self.dir);
        if let Err(error) = self.reserve.allocate(self.size) {
            tracing::warn!(%error, "cannot reserve disk space for the state of services");
        }
        Ok(())
    }
}

fn digest(bytes: &[u8]) -> Sum {
    Sha256::digest(bytes).into()
}

fn move_aside(path: &Path, error: &serde_json::Error) -> io::Result<()> {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let moved = path.with_extension(format!("json.damaged-{}", now.as_secs()));
    fs::rename(path, &moved)?;
    // The message of the error could quote a check's credentials.
    tracing::error!(
        moved_to = %moved.display(), line = error.line(), column = error.column(),
        "the saved services are damaged; register them again"
    );
    Ok(())
}
