//! The file `services.reserve`, a log whose blocks are allocated in advance so that a full disk can take a record.
//!
//! ```text
//! digest of services.json (32 bytes) | sequence number (8) | checksum (32) | length (8) | body
//! ```
//!
//! The body of a record lists changes of the agent's services and tags. They amend one version of `services.json`, the
//! record's *base*, so a rewrite of that file makes all records obsolete.
//!
//! The reserve has two halves. A *log* is a run of records with consecutive sequence numbers from the start of a half.
//! The next log begins in the other half, so the old one survives if a power cut tears that write. If both logs apply,
//! the one with the higher numbers counts.
//!
//! A broken record is either a torn write, which never became durable, or a durable record that has been damaged. Only
//! damage is reported. To tell them apart, each durable record is followed by a *seal*: an empty record that is not
//! synced, and that the next record overwrites. A broken record with an intact one behind it was therefore complete
//! once, and has been damaged. Any other broken record is a torn write.
//!
//! A rewrite of `services.json` also writes a seal, which begins a log for the new base. If `services.json` is damaged
//! later, its digest is unknown and the latest log is replayed. The seal keeps that from being an obsolete one.
//!
//! A copy-on-write filesystem needs free blocks even to overwrite a file, so the reserve does not help there.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::store::digest::{self, Sum};
use crate::system::files::{PRIVATE, keep_damaged, read_private, write_atomically};

const FILE_NAME: &str = "services.reserve";
const HEADER_BYTES: usize = 80;
/// The size of a half is a multiple of this, so that the file rarely grows.
const STEP_BYTES: usize = 64 << 10;
/// The second half begins at a multiple of this, so that the halves share no disk block.
const BLOCK_BYTES: u64 = 4096;
/// The body of a seal: an empty list of changes.
const SEAL: &[u8] = b"[]";
/// No agent writes this many records, so a higher number shows that the bytes are not a record.
const SEQUENCE_MAX: u64 = 1 << 48;

pub(super) struct Reserve {
    path: PathBuf,
    /// The highest sequence number used so far, also by a failed write. The seals that this process writes do not
    /// count.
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
    /// The digest of the `services.json` that it amends.
    base: &'a Sum,
    sequence: u64,
    /// `None` if the record is torn or damaged.
    body: Option<&'a [u8]>,
}

impl Reserve {
    /// Opens the reserve, and returns the bodies of the records that amend the `services.json` with the digest `base`.
    /// `base` is `None` if that file is damaged, and the bodies are then those of the latest log. A reserve shorter
    /// than `expected_bytes` counts as damaged. The next record begins a new log.
    pub(super) fn open(
        dir: &Path,
        base: Option<&Sum>,
        expected_bytes: u64,
    ) -> io::Result<(Self, Vec<Vec<u8>>)> {
        let path = dir.join(FILE_NAME);
        let bytes = read_private(&path)?.unwrap_or_default();

        // In a file that has been cut short, the second half still begins where it did before.
        let half_bytes = half_of(expected_bytes.max(bytes.len() as u64)) as usize;
        let (first, second) = bytes.split_at(half_bytes.min(bytes.len()));
        let logs = [first, second].map(read_log);
        let last_sequence = |log: &[Record<'_>]| log.last().map_or(0, |record| record.sequence);
        let applies = |log: &[Record<'_>]| {
            log.first()
                .is_some_and(|record| base.is_none_or(|base| record.base == base))
        };
        let halves = (0..).zip(logs.iter().map(Vec::as_slice));
        let latest = halves
            .filter(|(_, log)| applies(log))
            .max_by_key(|(_, log)| last_sequence(log));
        // Without a log, the second half counts as the last one used, so the next log begins in the first.
        let (half, log) = latest.unwrap_or((1, &[]));

        // An intact record beyond the end of the log means that damage has cut the log short.
        let base = base.or(log.first().map(|record| record.base));
        let records = base.into_iter().flat_map(|base| find_intact(&bytes, base));
        let highest = records.map(|record| record.sequence).max().unwrap_or(0);
        let is_damaged = highest > last_sequence(log)
            || (bytes.len() as u64) < expected_bytes
            || is_foreign(&bytes);
        if is_damaged {
            report_damage(&path, &bytes);
        }

        let bodies = log.iter().filter_map(|record| record.body);
        let bodies = bodies.filter(|&body| body != SEAL).map(<[u8]>::to_vec);
        let reserve = Reserve {
            path,
            sequence: logs
                .iter()
                .map(|log| last_sequence(log))
                .fold(highest, u64::max),
            half,
            log_bytes: 0,
            is_damaged,
        };
        Ok((reserve, bodies.collect()))
    }

    /// The size of the file, or 0 if that is unknown or about to be cleared.
    pub(super) fn size(&self) -> u64 {
        let metadata = fs::metadata(&self.path).ok().filter(|_| !self.is_damaged);
        metadata.map_or(0, |metadata| metadata.len())
    }

    /// Fails if the reserve in `dir` exists but cannot be read.
    pub(super) fn check(dir: &Path) -> io::Result<()> {
        read_private(&dir.join(FILE_NAME)).map(drop)
    }

    /// Makes room for logs of `log_bytes`. Growth moves the second half, so call this only when no record is still
    /// needed.
    pub(super) fn allocate(&mut self, log_bytes: usize) -> io::Result<()> {
        let half = log_bytes.next_multiple_of(STEP_BYTES);
        if self.is_damaged {
            // The file is replaced instead of truncated, because the operator's copy of the damaged one may be a hard
            // link.
            write_atomically(&self.path, &[], PRIVATE)?;
            self.is_damaged = false;
        }

        let mut options = OpenOptions::new();
        let mut file = options
            .append(true)
            .create(true)
            .mode(PRIVATE)
            .open(&self.path)?;
        let missing = (2 * half as u64).saturating_sub(file.metadata()?.len());
        if missing == 0 {
            return Ok(());
        }

        // Zeros are written, because blocks from `fallocate` can need further space when they are first written.
        io::copy(&mut io::repeat(0).take(missing), &mut file)?;
        file.sync_all()?;
        self.path
            .parent()
            .map_or(Ok(()), |dir| File::open(dir)?.sync_all())
    }

    /// Overwrites all records. None of them may still be needed.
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
        self.sequence = self.next_sequence();
        self.put(base, self.sequence, body)
    }

    /// Writes a seal, if it can. The next record overwrites it.
    pub(super) fn seal(&self, base: &Sum) {
        drop(self.put(base, self.next_sequence(), SEAL));
    }

    /// The number of the next record. The seal that ends the last log may have `sequence + 1`, and stays in the other
    /// half. A new log skips that number in order to outrank it.
    fn next_sequence(&self) -> u64 {
        self.sequence + if self.log_bytes == 0 { 2 } else { 1 }
    }

    fn put(&self, base: &Sum, sequence: u64, body: &[u8]) -> io::Result<Unsynced> {
        let record = [
            &base[..],
            &sequence.to_be_bytes(),
            &checksum(base, sequence, body),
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

        // A new log begins in the other half.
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
    pub(super) fn sync(&mut self, base: &Sum, written: &Unsynced) -> io::Result<()> {
        written.file.sync_data()?;
        self.half = written.half;
        self.log_bytes = written.log_bytes;
        self.seal(base);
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

/// The intact records with one base and consecutive numbers at the start of `bytes`.
fn read_log(mut bytes: &[u8]) -> Vec<Record<'_>> {
    let mut log: Vec<Record<'_>> = Vec::new();
    while let Some(record) = decode(bytes)
        && let Some(body) = record.body
        && log.last().is_none_or(|last| {
            record.base == last.base && record.sequence.checked_sub(1) == Some(last.sequence)
        })
    {
        bytes = &bytes[HEADER_BYTES + body.len()..];
        log.push(record);
    }
    log
}

/// All intact records that amend `base`, wherever they are.
fn find_intact<'a>(bytes: &'a [u8], base: &'a Sum) -> impl Iterator<Item = Record<'a>> {
    let starts =
        (0..bytes.len()).filter(|&at| bytes[at] == base[0] && bytes[at..].starts_with(base));
    let records = starts.filter_map(|at| decode(&bytes[at..]));
    records.filter(|record| record.body.is_some())
}

/// Whether the file begins with something other than unused space or a record, which may be torn.
fn is_foreign(bytes: &[u8]) -> bool {
    let is_unused = bytes.iter().take(HEADER_BYTES).all(|&byte| byte == 0);
    !is_unused && decode(bytes).is_none_or(|record| record.sequence > SEQUENCE_MAX)
}

fn report_damage(path: &Path, bytes: &[u8]) {
    tracing::error!(
        "the latest saved changes of services and tags are damaged; check them and repeat those that are missing"
    );
    if let Err(error) = keep_damaged(path, bytes) {
        tracing::warn!(%error, "cannot copy the damaged file");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: Sum = [1; 32];

    fn append(reserve: &mut Reserve, body: &str) {
        let written = reserve.write(&BASE, body.as_bytes()).unwrap();
        reserve.sync(&BASE, &written).unwrap();
    }

    /// The records, and whether damage was noticed.
    fn read(dir: &Path, base: &Sum) -> (String, bool) {
        let records = Reserve::open(dir, Some(base), 2 * STEP_BYTES as u64)
            .unwrap()
            .1;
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
        let open = || Reserve::open(dir.path(), Some(&BASE), 0).unwrap().0;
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
        let mut reserve = Reserve::open(dir.path(), Some(&BASE), 0).unwrap().0;
        reserve.allocate(1).unwrap();
        for body in ["a", "b", "c"] {
            append(&mut reserve, body);
        }

        let intact = fs::read(&reserve.path).unwrap();
        let record_bytes = HEADER_BYTES + 1;
        for at in 0..3 * record_bytes {
            let mut bytes = intact.clone();
            bytes[at] ^= 1;
            fs::write(&reserve.path, bytes).unwrap();
            let expected = ["", "a", "a b"][at / record_bytes];
            assert_eq!(read(dir.path(), &BASE), (expected.into(), true), "{at}");
        }
        for (length, expected) in [(0, ""), (record_bytes + 1, "a"), (STEP_BYTES, "a b c")] {
            fs::write(&reserve.path, &intact[..length]).unwrap();
            assert_eq!(read(dir.path(), &BASE), (expected.into(), true));
        }
        fs::write(&reserve.path, vec![b'x'; intact.len()]).unwrap();
        assert_eq!(read(dir.path(), &BASE), (String::new(), true));
    }

    #[test]
    fn every_damaged_version_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE_NAME);
        for byte in *b"xy" {
            fs::write(&path, [byte; HEADER_BYTES]).unwrap();
            let mut reserve = Reserve::open(dir.path(), Some(&BASE), 0).unwrap().0;
            // A full disk has room only for a link.
            fs::hard_link(&path, path.with_extension(format!("link-{byte}"))).unwrap();
            reserve.allocate(1).unwrap();
        }

        let files = fs::read_dir(dir.path()).unwrap().flatten();
        let kept = files.filter(|file| file.path() != path);
        let mut first_bytes = Vec::from_iter(kept.map(|file| fs::read(file.path()).unwrap()[0]));
        first_bytes.sort_unstable();
        assert_eq!(first_bytes, b"xxyy");
    }

    #[test]
    fn a_torn_write_is_no_damage() {
        let dir = tempfile::tempdir().unwrap();
        let mut reserve = Reserve::open(dir.path(), Some(&BASE), 0).unwrap().0;
        reserve.allocate(1).unwrap();

        let body = "x".repeat(700);
        for durable in [vec![], vec![&*body], vec![&*body; 2]] {
            let before = fs::read(&reserve.path).unwrap();
            let written = reserve.write(&BASE, body.as_bytes()).unwrap();
            let after = fs::read(&reserve.path).unwrap();

            // One of the record's sectors has not reached the disk.
            for start in (0..written.log_bytes).step_by(512) {
                let sector = start..start + 512;
                let mut torn = after.clone();
                torn[sector.clone()].copy_from_slice(&before[sector]);
                if torn != after {
                    fs::write(&reserve.path, torn).unwrap();
                    assert_eq!(read(dir.path(), &BASE), (durable.join(" "), false));
                }
            }
            fs::write(&reserve.path, after).unwrap();
            reserve.sync(&BASE, &written).unwrap();
        }
    }
}
