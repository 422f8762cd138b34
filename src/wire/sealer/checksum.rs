//! The checksum of unencrypted frames.
//!
//! ```text
//!  0      2     3     4                 8      9
//!  +------+-----+-----+-----------------+------+----------------+
//!  | "rM" |  2  |  0  | cluster XOR CRC | type | body (bincode) |
//!  +------+-----+-----+-----------------+------+----------------+
//! ```
//!
//! The CRC is the big-endian CRC-32 (IEEE 802.3) of bytes 0 to 3 followed by bytes 8 to the end.
//! Folding it into the cluster tag keeps the frame's length, so size limits and the
//! anti-amplification rule are unaffected. Corruption cannot switch the check off: the version bytes
//! 1 and 2 differ in two bits, and a frame misread as having no checksum has the wrong cluster tag.
//!
//! Corrupt messages are dropped and counted as rejected, usually as `malformed`. Unencrypted join requests have only
//! the TCP checksum.

use crate::wire::{ClusterTag, HEADER_BYTES, MAGIC, VERSION};

/// The version byte of a frame with a checksum.
pub(super) const CHECKSUM_VERSION: u8 = 2;

/// Adds the checksum to an unencrypted frame that has none. Leaves any other frame unchanged.
///
/// [`decode`](crate::wire::decode) accepts both forms and verifies the checksum.
pub fn add_checksum(frame: &mut [u8]) {
    if let [_, _, version @ VERSION, 0, c0, c1, c2, c3, _, ..] = frame {
        *version = CHECKSUM_VERSION;
        let cluster = ClusterTag([*c0, *c1, *c2, *c3]);
        let tag = masked_tag(cluster, frame);
        frame[4..8].copy_from_slice(&tag);
    }
}

/// Whether `frame` belongs to `cluster` and has a correct checksum.
#[must_use]
pub fn has_valid_checksum(cluster: ClusterTag, frame: &[u8]) -> bool {
    frame.len() >= HEADER_BYTES
        && frame.starts_with(&[MAGIC[0], MAGIC[1], CHECKSUM_VERSION, 0])
        && frame[4..8] == masked_tag(cluster, frame)
}

fn masked_tag(cluster: ClusterTag, frame: &[u8]) -> [u8; 4] {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&frame[..4]);
    crc.update(&frame[8..]);
    (u32::from_be_bytes(cluster.0) ^ crc.finalize()).to_be_bytes()
}
