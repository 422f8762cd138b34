//! Finds the frames (records of one page each) that a write-ahead log has in use.
//!
//! After a checkpoint, SQLite overwrites the file from its start, so old frames may follow the current ones. It then
//! changes the *salt*, a number that the file's header holds and each frame repeats. A frame is in use only if the two
//! salts match. See <https://sqlite.org/fileformat2.html#walformat>.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::io::Errno;

use crate::store::sqlite::page_cache::{block_bytes, read_from_disk};

const HEADER_BYTES: usize = 32;
const FRAME_HEADER_BYTES: usize = 24;

/// The file's header. Bytes `8..12` hold the page size, and bytes `16..24` the salt.
struct Header([u8; HEADER_BYTES]);

impl Header {
    /// The position of the frame with this index, counted from 0.
    fn offset(&self, frame: u64) -> u64 {
        let page_bytes = u32::from_be_bytes([self.0[8], self.0[9], self.0[10], self.0[11]]);
        HEADER_BYTES as u64 + frame * (FRAME_HEADER_BYTES as u64 + u64::from(page_bytes))
    }

    /// Whether a frame's salt, in its bytes `8..16`, is that of this header.
    fn owns(&self, frame_header: &[u8; FRAME_HEADER_BYTES]) -> bool {
        frame_header[8..16] == self.0[16..24]
    }
}

/// Whether the log has at least `count` frames in use.
pub(super) fn has_frames(log: &Path, count: u64) -> io::Result<bool> {
    let file = File::open(log)?;
    let header = Header(read(&file, log, 0)?);
    Ok(header.owns(&read(&file, log, header.offset(count - 1))?))
}

/// The byte range from the last frame that is known to be in use to the first that is known to be unused. That is one
/// frame, unless later ones have unreadable headers.
pub(super) fn last_frames(log: &Path) -> io::Result<Range<u64>> {
    let file = File::open(log)?;
    let length = file.metadata()?.len();
    let Ok(header) = read(&file, log, 0).map(Header) else {
        // Without the header, the whole file counts as in use, and its last byte stands in for the last frame.
        return Ok(length.saturating_sub(1)..length);
    };

    let mut start = header.offset(0);
    let offsets = (0..).map(|frame| header.offset(frame));
    for offset in offsets.take_while(|&offset| offset < length) {
        match read(&file, log, offset) {
            Ok(frame) if header.owns(&frame) => start = offset,
            Ok(_) => return Ok(start..offset),
            // This frame may be in use or not. A later one may tell.
            Err(_) => {}
        }
    }
    Ok(start..length)
}

/// The start of the first run of unreadable blocks that reaches into `range`.
pub(super) fn first_unreadable(log: &Path, range: Range<u64>) -> Option<u64> {
    let block_bytes = block_bytes(&log.metadata().ok()?);
    let is_unreadable = |&block: &u64| {
        let outcome = read_from_disk(log, block * block_bytes, block_bytes as usize);
        outcome.is_err_and(|error| Errno::from_io_error(&error) == Some(Errno::IO))
    };

    let found = (range.start / block_bytes..range.end.div_ceil(block_bytes)).find(is_unreadable)?;
    // The run may begin before `range`.
    let first = (0..found).rev().take_while(is_unreadable).last();
    Some(first.unwrap_or(found) * block_bytes)
}

/// Reads from the cache, which still has the data of any failed write. If that fails, it reads from the disk, because
/// one bad block can make the cache refuse its neighbours too.
fn read<const N: usize>(file: &File, path: &Path, offset: u64) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    match file.read_exact_at(&mut bytes, offset) {
        Ok(()) => Ok(bytes),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(error),
        Err(error) => read_from_disk(path, offset, N)?
            .try_into()
            .map_err(|_| error),
    }
}
