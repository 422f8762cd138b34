//! Makes the write-ahead log (WAL) of an SQLite database durable before a new connection extends it.
//!
//! After a failed `fsync`, Linux keeps the unwritten pages in its cache and marks them as clean. A new
//! connection, also in a new process, reads them back as commits and appends after them. The next power cut
//! would then leave a hole, at which SQLite discards the rest of the log.
//!
//! A checkpoint would close the hole too, but it needs free space and has to wait for a running backup.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

const CHUNK_BYTES: usize = 64 * 1024;

/// Writes the log of `database` over itself, and syncs it. Nobody else may write to it meanwhile.
pub(super) fn rewrite(database: &Path) -> io::Result<()> {
    // SQLite puts the log beside the target of a link. It holds no lock on that file which closing this
    // descriptor could release.
    let mut path = database.canonicalize()?.into_os_string();
    path.push("-wal");
    let file = match File::options().read(true).write(true).open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened?,
    };

    // A copy-on-write filesystem needs free space even to overwrite. Comparing with the disk is only a
    // fallback, because some filesystems silently serve direct reads from the cache.
    let is_space_short = rustix::fs::fstatvfs(&file).is_ok_and(|stats| {
        let needed = file.metadata().map_or(0, |metadata| 2 * metadata.len());
        stats.f_bavail.saturating_mul(stats.f_frsize) < needed
    });

    let mut chunk = vec![0; CHUNK_BYTES];
    let mut offset = 0;
    while let length @ 1.. = file.read_at(&mut chunk, offset)? {
        let cached = &chunk[..length];
        let is_on_disk =
            is_space_short && read_from_disk(path.as_ref(), offset).is_ok_and(|it| it == cached);
        if !is_on_disk {
            file.write_all_at(cached, offset)?;
        }
        offset += length as u64;
    }
    if offset > 0 {
        file.sync_all()?;
    }
    Ok(())
}

/// Reads the chunk at `offset` without the page cache.
#[cfg(target_os = "linux")]
fn read_from_disk(path: &Path, offset: u64) -> io::Result<Vec<u8>> {
    use rustix::fs::{Mode, OFlags, open};

    let file = File::from(open(path, OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty())?);
    let mut buffer = vec![0; 2 * CHUNK_BYTES];
    let start = buffer.as_ptr().align_offset(CHUNK_BYTES);
    let aligned = &mut buffer[start..][..CHUNK_BYTES];

    let length = file.read_at(aligned, offset)?;
    Ok(aligned[..length].to_vec())
}

#[cfg(not(target_os = "linux"))]
fn read_from_disk(_: &Path, _: u64) -> io::Result<Vec<u8>> {
    Err(io::ErrorKind::Unsupported.into())
}
