//! The file `services.reserve`, whose blocks are allocated in advance so that a full disk can take a record.
//!
//! The file has two halves, which are overwritten in turn. A torn write therefore leaves the previous record.
//! A record's checksum includes the digest of the `services.json` that it amends, so a rewrite of that file makes
//! all records obsolete.
//!
//! ```text
//! checksum (32 bytes) | sequence number (8) | length (8) | body
//! ```
//!
//! A copy-on-write filesystem needs free blocks even to overwrite a file, so the reserve does not help there.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::daemon::digest::{self, Sum};
use crate::daemon::files::{PRIVATE, read_private};

const FILE_NAME: &str = "services.reserve";
/// Each half has room for at least this much growth of the state.
const HEADROOM_BYTES: usize = 32 << 10;
/// The size of a half is a multiple of this, so that the file rarely grows.
const STEP_BYTES: usize = 64 << 10;
/// The halves share no block.
const BLOCK_BYTES: u64 = 4096;

pub(super) struct Reserve {
    path: PathBuf,
    /// The sequence number of the last durable record.
    sequence: u64,
}

impl Reserve {
    /// Also returns the latest record that amends the file with the digest `base`.
    pub(super) fn open(dir: &Path, base: &Sum) -> (Self, Option<Vec<u8>>) {
        let path = dir.join(FILE_NAME);
        let bytes = read_private(&path).unwrap_or_else(|error| {
            tracing::warn!(path = %path.display(), %error, "cannot read the saved state of services");
            None
        });
        let bytes = bytes.unwrap_or_default();

        let (first, second) = bytes.split_at(half_of(bytes.len() as u64) as usize);
        let latest = decode(first, base).max(decode(second, base));
        let sequence = latest.map_or(0, |(sequence, _)| sequence);
        let record = latest.map(|(_, body)| body.to_vec());
        (Reserve { path, sequence }, record)
    }

    /// Makes room for a state that now has `state_bytes`. This moves the second half, so no record may be current.
    pub(super) fn allocate(&self, state_bytes: usize) -> io::Result<()> {
        let half = (state_bytes + state_bytes / 2 + HEADROOM_BYTES).next_multiple_of(STEP_BYTES);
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

        // Blocks from `fallocate` can need further space when they are first written.
        io::copy(&mut io::repeat(0).take(missing), &mut file)?;
        file.sync_all()?;
        self.path
            .parent()
            .map_or(Ok(()), |dir| File::open(dir)?.sync_all())
    }

    /// Writes a record that the next process will read. It outlasts a power cut after [`sync`](Self::sync).
    pub(super) fn write(&self, base: &Sum, body: &[u8]) -> io::Result<File> {
        let sequence = self.sequence + 1;
        let record = [
            &checksum(base, sequence, body)[..],
            &sequence.to_be_bytes(),
            &(body.len() as u64).to_be_bytes(),
            body,
        ]
        .concat();

        let file = OpenOptions::new().write(true).open(&self.path)?;
        let half = half_of(file.metadata()?.len());
        if record.len() as u64 > half {
            return Err(io::ErrorKind::StorageFull.into());
        }
        file.write_all_at(&record, sequence % 2 * half)?;
        Ok(file)
    }

    /// Makes the written record durable. Only then may the next one replace its predecessor.
    pub(super) fn sync(&mut self, written: &File) -> io::Result<()> {
        written.sync_data()?;
        self.sequence += 1;
        Ok(())
    }
}

fn half_of(file_bytes: u64) -> u64 {
    file_bytes / 2 / BLOCK_BYTES * BLOCK_BYTES
}

fn checksum(base: &Sum, sequence: u64, body: &[u8]) -> Sum {
    digest::sum(&[base, &sequence.to_be_bytes(), body])
}

/// The sequence number and the body of the record at the start of `bytes`, if it is intact and amends `base`.
fn decode<'a>(bytes: &'a [u8], base: &Sum) -> Option<(u64, &'a [u8])> {
    let (sum, rest) = bytes.split_first_chunk()?;
    let (sequence, rest) = rest.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let sequence = u64::from_be_bytes(*sequence);
    let body = rest.get(..usize::try_from(u64::from_be_bytes(*length)).ok()?)?;
    (checksum(base, sequence, body) == *sum).then_some((sequence, body))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const BASE: Sum = [1; 32];

    #[test]
    fn the_latest_intact_record_of_the_same_base_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let latest = |base| Reserve::open(dir.path(), base).1;
        Reserve::open(dir.path(), &BASE).0.allocate(0).unwrap();
        assert_eq!(latest(&BASE), None);

        for body in ["the first", "second", "third"] {
            let (mut reserve, _) = Reserve::open(dir.path(), &BASE);
            let written = reserve.write(&BASE, body.as_bytes()).unwrap();
            reserve.sync(&written).unwrap();
            assert_eq!(latest(&BASE), Some(body.into()));
        }
        assert_eq!(latest(&[2; 32]), None);

        let (reserve, _) = Reserve::open(dir.path(), &BASE);
        reserve.write(&BASE, &vec![0; STEP_BYTES]).unwrap_err();
        let mut bytes = fs::read(&reserve.path).unwrap();
        let third = bytes.windows(5).position(|text| text == b"third").unwrap();
        bytes[third] = 0;
        fs::write(&reserve.path, bytes).unwrap();
        assert_eq!(latest(&BASE), Some("second".into()));
    }
}
