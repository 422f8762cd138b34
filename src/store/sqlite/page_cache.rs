//! Fills, empties and bypasses the kernel's cache of a file.

use std::fs::{File, Metadata};
use std::io::{self, BufReader};
use std::num::NonZeroU64;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Reads a whole file in order, which takes few requests to the disk.
pub(crate) fn read_through(path: &Path) -> io::Result<()> {
    let mut file = BufReader::with_capacity(256 * 1024, File::open(path)?);
    io::copy(&mut file, &mut io::sink()).map(drop)
}

/// Drops the clean pages of a range. Without a `length`, the range extends to the end.
#[cfg(target_os = "linux")]
pub(crate) fn evict(file: &File, offset: u64, length: Option<NonZeroU64>) {
    // A sandbox may forbid this call, which must not make a healthy store fail.
    let _ = rustix::fs::fadvise(file, offset, length, rustix::fs::Advice::DontNeed);
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn evict(_: &File, _: u64, _: Option<NonZeroU64>) {}

/// The smallest range that [`read_from_disk`] reads of this file.
pub(super) fn block_bytes(metadata: &Metadata) -> u64 {
    metadata.blksize().clamp(512, 4096)
}

/// Reads a range without the cache. The result is shorter at the end of the file.
#[cfg(target_os = "linux")]
pub(super) fn read_from_disk(path: &Path, offset: u64, length: usize) -> io::Result<Vec<u8>> {
    use std::os::unix::fs::FileExt;

    use rustix::fs::{Mode, OFlags, open};

    // The range and the buffer must be aligned to the filesystem's blocks.
    let file = File::from(open(path, OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty())?);
    let block_bytes = block_bytes(&file.metadata()?) as usize;
    let skipped = (offset % block_bytes as u64) as usize;
    let aligned_length = (skipped + length).next_multiple_of(block_bytes);

    let mut buffer = vec![0; block_bytes + aligned_length];
    let start = buffer.as_ptr().align_offset(block_bytes);
    let aligned = &mut buffer[start..][..aligned_length];
    let read = file.read_at(aligned, offset - skipped as u64)?;

    Ok(aligned[skipped.min(read)..read.min(skipped + length)].to_vec())
}

#[cfg(not(target_os = "linux"))]
pub(super) fn read_from_disk(_: &Path, _: u64, _: usize) -> io::Result<Vec<u8>> {
    Err(io::ErrorKind::Unsupported.into())
}
