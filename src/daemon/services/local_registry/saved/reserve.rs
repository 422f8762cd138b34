//! The file `services.reserve`, a log whose blocks are allocated in advance so that a full disk can take a record.
//!
//! ```text
//! digest of services.json (32 bytes) | sequence number (8) | checksum (32) | length (8) | body
//! ```
//!
//! A record amends one version of `services.json`, so a rewrite of that file makes all records obsolete. The file has
//! two halves. A log begins at the start of one and has consecutive sequence numbers. The next log begins in the
//! other half, so a torn write leaves all earlier records, and the log with the higher numbers counts.
//!
//! A copy-on-write filesystem needs free blocks even to overwrite a file, so the reserve does not help there.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::store::digest::{self, Sum};
use crate::system::files::{PRIVATE, read_private, write_atomically};

const FILE_NAME: &str = "services.reserve";
const HEADER_BYTES: usize = 80;
/// The size of a half is a multiple of this, so that the file rarely grows.
const STEP_BYTES: usize = 64 << 10;
/// The halves share no block.
const BLOCK_BYTES: u64 = 4096;

pub(super) struct Reserve {
    path: PathBuf,
    /// The highest sequence number that a record may have.
    sequence: u64,
    /// The half that has the last durable record: 0 or 1.
    half: u64,
    /// The size of the log in that half, or 0 if the next record begins a new one.
    log_bytes: usize,
    /// Whether the file had damage when it was opened, and has not been cleared since.
    pub(super) is_damaged: bool,
}

/// A record that outlasts the process, but not yet a power cut.
pub(super) struct Unsynced {
    file: File,
    half: u64,
    log_bytes: usize,
}

struct Record<'a> {
    base: &'a Sum,
    sequence: u64,
    /// `None` if the record is torn or damaged.
    body: Option<&'a [u8]>,
}

impl Reserve {
    /// Also returns the records that amend the file with the digest `base`. The next record begins a new log.
    pub(super) fn open(dir: &Path, base: &Sum) -> io::Result<(Self, Vec<Vec<u8>>)> {
        let path = dir.join(FILE_NAME);
        let bytes = read_private(&path)?.unwrap_or_default();

        let (first, second) = bytes.split_at(half_of(bytes.len() as u64) as usize);
        let first = read_log(first, base);
        let second = read_log(second, base);
        let end = |log: &[Record<'_>]| log.last().map_or(0, |record| record.sequence);
        let (half, log) = if end(&first) > end(&second) {
            (0, first)
        } else {
            (1, second)
        };

        // Records beyond the end of the log show that it is broken.
        let mut sequence = end(&log);
        let mut is_damaged = is_foreign(&bytes);
        for record in find_records(&bytes, base).filter(|record| record.sequence > end(&log)) {
            is_damaged = true;
            if record.body.is_some() {
                sequence = sequence.max(record.sequence);
            }
        }
        if is_damaged {
            keep_damaged(&path, &bytes);
        }

        let bodies = log.iter().filter_map(|record| Some(record.body?.to_vec()));
        let reserve = Reserve {
            path,
            sequence,
            half,
            log_bytes: 0,
            is_damaged,
        };
        Ok((reserve, bodies.collect()))
    }

    pub(super) fn check(dir: &Path) -> io::Result<()> {
        read_private(&dir.join(FILE_NAME)).map(drop)
    }

    /// Makes room for logs of `log_bytes`. This moves the second half, so no record may be current.
    pub(super) fn allocate(&mut self, log_bytes: usize) -> io::Result<()> {
        let half = log_bytes.next_multiple_of(STEP_BYTES);
        let mut options = OpenOptions::new();
        let mut file = options
            .append(true)
            .create(true)
            .mode(PRIVATE)
            .open(&self.path)?;
        if self.is_damaged {
            file.set_len(0)?;
            self.is_damaged = false;
        }
        let missing = (2 * half as u64).saturating_sub(file.metadata()?.len());
        if missing == 0 {
            return Ok(());
        }

        // Blocks from `fallocate` can need further space when they are first written.
        io::copy(&mut io::repeat(0).take(missing), &mut file)?;
        file.sync_all()?;
        self.path
            .parent()
            .map_or(Ok(()), |dir| File::open(dir)?.sync_all())
    }

    /// Overwrites all records, of which none may be current.
    pub(super) fn erase(&self) -> io::Result<()> {
        let mut file = OpenOptions::new().write(true).open(&self.path)?;
        let bytes = file.metadata()?.len();
        io::copy(&mut io::repeat(0).take(bytes), &mut file)?;
        file.sync_data()
    }

    pub(super) fn log_bytes(&self) -> usize {
        self.log_bytes
    }

    /// Makes the next record begin a new log, which supersedes this one.
    pub(super) fn end_log(&mut self) {
        self.log_bytes = 0;
    }

    /// Appends a record. Unless that and its [`sync`](Self::sync) succeed, the log must be ended.
    pub(super) fn write(&mut self, base: &Sum, body: &[u8]) -> io::Result<Unsynced> {
        // A failed write may leave an intact record, which the next one must outrank.
        self.sequence += 1;
        let record = [
            &base[..],
            &self.sequence.to_be_bytes(),
            &checksum(base, self.sequence, body),
            &(body.len() as u64).to_be_bytes(),
            body,
        ]
        .concat();

        let file = OpenOptions::new().write(true).open(&self.path)?;
        let half_bytes = half_of(file.metadata()?.len());
        let log_bytes = self.log_bytes + record.len();
        if log_bytes as u64 > half_bytes {
            return Err(io::ErrorKind::StorageFull.into());
        }

        let half = match self.log_bytes {
            0 => 1 - self.half,
            _ => self.half,
        };
        file.write_all_at(&record, half * half_bytes + self.log_bytes as u64)?;
        Ok(Unsynced {
            file,
            half,
            log_bytes,
        })
    }

    /// Makes the written record durable. Only then may a new log replace the one in the other half.
    pub(super) fn sync(&mut self, written: &Unsynced) -> io::Result<()> {
        written.file.sync_data()?;
        self.half = written.half;
        self.log_bytes = written.log_bytes;
        Ok(())
    }
}

fn half_of(file_bytes: u64) -> u64 {
    file_bytes / 2 / BLOCK_BYTES * BLOCK_BYTES
}

fn checksum(base: &Sum, sequence: u64, body: &[u8]) -> Sum {
    digest::sum(&[base, &sequence.to_be_bytes(), body])
}

fn decode(bytes: &[u8]) -> Option<Record<'_>> {
    let (base, rest) = bytes.split_first_chunk()?;
    let (sequence, rest) = rest.split_first_chunk()?;
    let (sum, rest) = rest.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let sequence = u64::from_be_bytes(*sequence);
    let body = rest.get(..usize::try_from(u64::from_be_bytes(*length)).unwrap_or(usize::MAX));
    Some(Record {
        base,
        sequence,
        body: body.filter(|body| checksum(base, sequence, body) == *sum),
    })
}

/// The intact records with consecutive numbers at the start of `bytes`, if they amend `base`.
fn read_log<'a>(mut bytes: &'a [u8], base: &Sum) -> Vec<Record<'a>> {
    let mut log: Vec<Record<'a>> = Vec::new();
    while let Some(record) = decode(bytes)
        && let Some(body) = record.body
        && record.base == base
        && log
            .last()
            .is_none_or(|last| record.sequence.checked_sub(1) == Some(last.sequence))
    {
        bytes = &bytes[HEADER_BYTES + body.len()..];
        log.push(record);
    }
    log
}

/// All records that amend `base`, wherever they are.
fn find_records<'a>(bytes: &'a [u8], base: &'a Sum) -> impl Iterator<Item = Record<'a>> {
    let starts =
        (0..bytes.len()).filter(|&at| bytes[at] == base[0] && bytes[at..].starts_with(base));
    starts.filter_map(|at| decode(&bytes[at..]))
}

/// Whether the file begins with something other than a record or unused space.
fn is_foreign(bytes: &[u8]) -> bool {
    let is_unused = bytes.iter().take(HEADER_BYTES).all(|&byte| byte == 0);
    !is_unused && decode(bytes).is_none_or(|record| record.body.is_none())
}

fn keep_damaged(path: &Path, bytes: &[u8]) {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let copy = path.with_extension(format!("reserve.damaged-{}", now.as_secs()));
    tracing::error!(
        copied_to = %copy.display(),
        "the latest saved changes of services and tags are damaged; check them and repeat those that are missing"
    );
    if let Err(error) = write_atomically(&copy, bytes, PRIVATE) {
        tracing::warn!(%error, "cannot copy the damaged file");
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const BASE: Sum = [1; 32];

    fn append(reserve: &mut Reserve, body: &str) {
        let written = reserve.write(&BASE, body.as_bytes()).unwrap();
        reserve.sync(&written).unwrap();
    }

    /// The records, and whether damage was noticed.
    fn read(dir: &Path, base: &Sum) -> (String, bool) {
        let records = Reserve::open(dir, base).unwrap().1;
        let mut is_damaged = false;
        for file in fs::read_dir(dir).unwrap().flatten() {
            if file.file_name() != FILE_NAME {
                is_damaged = true;
                fs::remove_file(file.path()).unwrap();
            }
        }
        (String::from_utf8(records.join(&b' ')).unwrap(), is_damaged)
    }

    #[test]
    fn the_latest_log_of_the_same_base_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Reserve::open(dir.path(), &BASE).unwrap().0;
        open().allocate(1).unwrap();
        assert_eq!(read(dir.path(), &BASE), (String::new(), false));

        // The third log ends where an old record begins.
        for log in ["a b c", "d e", "f", "g h i"] {
            let mut reserve = open();
            log.split(' ').for_each(|body| append(&mut reserve, body));
            assert_eq!(read(dir.path(), &BASE), (log.into(), false));
        }
        assert_eq!(read(dir.path(), &[2; 32]), (String::new(), false));
        assert!(open().write(&BASE, &vec![0; STEP_BYTES]).is_err());
    }

    #[test]
    fn damage_is_noticed_and_keeps_the_records_before_it() {
        let dir = tempfile::tempdir().unwrap();
        let mut reserve = Reserve::open(dir.path(), &BASE).unwrap().0;
        reserve.allocate(1).unwrap();
        for body in ["a", "b", "c"] {
            append(&mut reserve, body);
        }

        let intact = fs::read(&reserve.path).unwrap();
        for (index, expected) in ["", "a", "a b"].into_iter().enumerate() {
            let mut bytes = intact.clone();
            bytes[index * (HEADER_BYTES + 1) + HEADER_BYTES] = 0;
            fs::write(&reserve.path, bytes).unwrap();
            assert_eq!(read(dir.path(), &BASE), (expected.into(), true));
        }
        fs::write(&reserve.path, "damaged").unwrap();
        assert_eq!(read(dir.path(), &BASE), (String::new(), true));
    }
}
