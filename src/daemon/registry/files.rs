//! Reads and writes the registry's files, which are private because checks may hold credentials.
//!
//! `services.json` holds everything. When it is large and only a few TTL states have changed, they
//! go to `services.reports.json` instead. That file names the digest of the `services.json` that it
//! amends, so any rewrite makes it obsolete. A shutdown rewrites it, so that a copy of that one file is complete.

use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::error::RegistryError;
use super::saved::{FILE_NAME, Reports, Saved};
use crate::daemon::files::{PRIVATE, restrict_permissions, write_atomically};

const REPORTS_FILE_NAME: &str = "services.reports.json";
/// Rewriting a file of up to this size costs no more than amending it.
const BLOCK_BYTES: usize = 4096;

/// The contents of the reports file.
#[derive(Serialize, Deserialize)]
struct Amendment {
    amends: [u8; 32],
    reports: Reports,
}

/// The files and what they hold.
pub(super) struct Files {
    dir: PathBuf,
    base: Saved,
    /// The digest of `services.json`, if it may be amended.
    digest: Option<[u8; 32]>,
    /// The TTL states that supersede those of `base`.
    amended: Reports,
    /// Whether the last write failed. It may still have replaced its file.
    has_failed: bool,
}

impl Files {
    /// Reads the files that exist. A damaged `services.json` is renamed, so that the agent can start.
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        let mut files = Files {
            dir: dir.to_owned(),
            base: Saved::default(),
            digest: None,
            amended: Reports::new(),
            has_failed: false,
        };
        let path = dir.join(FILE_NAME);
        let Some(bytes) = read(&path)? else {
            return Ok(files);
        };
        match serde_json::from_slice(&bytes) {
            Ok(saved) => files.base = saved,
            Err(error) => move_aside(&path, &error)?,
        }
        if let Some(text) = read(&dir.join(REPORTS_FILE_NAME))? {
            match serde_json::from_slice(&text) {
                Ok(Amendment { amends, reports }) if amends == digest(&bytes) => {
                    files.amended = reports;
                }
                Ok(_) => {}
                Err(error) => tracing::warn!(
                    %error,
                    "{REPORTS_FILE_NAME} is damaged; report the state of TTL checks again"
                ),
            }
        }
        Ok(files)
    }

    pub(super) fn check(dir: &Path) -> io::Result<()> {
        [FILE_NAME, REPORTS_FILE_NAME]
            .iter()
            .try_for_each(|name| read(&dir.join(name)).map(drop))
    }

    pub(super) fn contents(&self) -> Saved {
        let mut saved = self.base.clone();
        saved.reports.extend(self.amended.clone());
        saved
    }

    /// Makes `saved` durable, in `services.json` alone if `is_final`. Writes nothing if it already is.
    pub(super) fn save(&mut self, saved: Saved, is_final: bool) -> Result<(), RegistryError> {
        let reports = saved.reports_since(&self.base).filter(|_| !self.has_failed);
        match (reports, self.digest.filter(|_| !is_final)) {
            (Some(reports), _) if reports.is_empty() && self.amended.is_empty() => {}
            (Some(reports), Some(_)) if reports == self.amended => {}
            (Some(reports), Some(amends)) if reports.len() <= saved.reports.len() / 2 => {
                let amendment = Amendment { amends, reports };
                self.write(REPORTS_FILE_NAME, &amendment)?;
                self.amended = amendment.reports;
            }
            _ => {
                let bytes = self.write(FILE_NAME, &saved)?;
                // The file is usually absent, and is ignored if it remains.
                let _ = fs::remove_file(self.dir.join(REPORTS_FILE_NAME));
                self.digest = (bytes.len() > BLOCK_BYTES).then(|| digest(&bytes));
                self.base = saved;
                self.amended.clear();
            }
        }
        Ok(())
    }

    /// Replaces the file `name` and returns the bytes written.
    fn write(&mut self, name: &str, contents: &impl Serialize) -> Result<Vec<u8>, RegistryError> {
        let path = self.dir.join(name);
        let bytes = serde_json::to_vec(contents).map_err(io::Error::from);
        let written = bytes.and_then(|it| write_atomically(&path, &it, PRIVATE).map(|()| it));
        self.has_failed = written.is_err();
        written.map_err(|source| RegistryError::Save { path, source })
    }
}

fn digest(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}

fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    restrict_permissions(path);
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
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
