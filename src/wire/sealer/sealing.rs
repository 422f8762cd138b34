//! Frame encryption. The plaintext header hints at the key; the rest is encrypted and
//! authenticated.
//!
//! ```text
//!  0      2        3        4         8       32                        end-16
//!  +------+--------+--------+---------+-------+-------------------------+-----+
//!  | "rM" | version| key    | cluster | nonce | type, body (encrypted)  | tag |
//!  +------+--------+--------+---------+-------+-------------------------+-----+
//! ```
//!
//! The cipher is XChaCha20-Poly1305 (RFC 8439 with the extended nonce of draft-irtf-cfrg-xchacha).
//! Pseudorandom 192-bit nonces make it safe for all nodes to share a key. The associated data is
//! the header, the transport and the cluster name. The key byte, never 0, only speeds up key lookup.
//!
//! The caller derives the nonce from a random secret, a counter and the message, so a reverted or cloned virtual
//! machine does not reuse it for another message.

use std::ops::Range;

use chacha20poly1305::aead::AeadInOut;
use chacha20poly1305::{KeyInit, Tag, XChaCha20Poly1305, XNonce};

use super::checksum::{CHECKSUM_VERSION, has_valid_checksum};
use crate::member::{Key, KeyId};
use crate::wire::{Carrier, DecodeError, HEADER_BYTES, MAGIC, SEALING_BYTES, VERSION};

/// Nonce length in bytes.
pub const NONCE_BYTES: usize = 24;

const TAG_BYTES: usize = 16;
/// Bytes before the nonce: the frame header without its last byte, the message type, which is encrypted.
const HEAD_BYTES: usize = 8;
const KEY_BYTE_OFFSET: usize = 3;
const _: () = assert!(NONCE_BYTES + TAG_BYTES == SEALING_BYTES);
const _: () = assert!(HEAD_BYTES + 1 == HEADER_BYTES);

/// The header byte that hints at a key. Several keys may share one. It is never 0, which marks an unencrypted frame.
pub(crate) fn key_byte(id: KeyId) -> u8 {
    id.0[0].max(1)
}

/// The key byte of `frame`; `None` if it is not an encrypted frame.
pub(crate) fn sealed_with(frame: &[u8]) -> Option<u8> {
    frame
        .get(KEY_BYTE_OFFSET)
        .copied()
        .filter(|&byte| byte != 0)
}

/// The associated data for the cipher.
fn associated(head: &[u8], carrier: Carrier, cluster: &str) -> Vec<u8> {
    let carrier = match carrier {
        Carrier::Datagram => 1,
        Carrier::Stream => 2,
    };
    let mut bytes = Vec::with_capacity(head.len() + 1 + cluster.len());
    bytes.extend_from_slice(head);
    bytes.push(carrier);
    bytes.extend_from_slice(cluster.as_bytes());
    bytes
}

/// Encrypts `frame` with `key`, adding 40 bytes. Each frame needs its own unpredictable nonce.
pub(super) fn seal(
    (key, nonce): (&Key, [u8; NONCE_BYTES]),
    (carrier, cluster): (Carrier, &str),
    frame: &[u8],
) -> Vec<u8> {
    let (head, rest) = frame.split_at(HEAD_BYTES.min(frame.len()));
    let mut sealed = Vec::with_capacity(frame.len() + SEALING_BYTES);
    sealed.extend_from_slice(head);
    sealed[KEY_BYTE_OFFSET] = key_byte(key.id());
    let associated = associated(&sealed, carrier, cluster);
    sealed.extend_from_slice(&nonce);
    let body_start = sealed.len();
    sealed.extend_from_slice(rest);
    let cipher = XChaCha20Poly1305::new(key.secret().into());
    let (_, body) = sealed.split_at_mut(body_start);
    match cipher.encrypt_inout_detached(&XNonce::from(nonce), &associated, body.into()) {
        Ok(tag) => sealed.extend_from_slice(&tag),
        // Only bodies far above the frame limit fail. Never fall back to plaintext.
        Err(_) => sealed.clear(),
    }
    sealed
}

/// Decrypts `sealed` in place with the first matching key. Returns the plaintext's range and the
/// key.
///
/// # Errors
/// No key decrypts the frame. The buffer is left unchanged.
pub(super) fn open<'k>(
    keys: impl Iterator<Item = &'k Key>,
    (carrier, cluster): (Carrier, &str),
    sealed: &mut [u8],
) -> Result<(Range<usize>, KeyId), DecodeError> {
    let body_start = HEAD_BYTES + NONCE_BYTES;
    let length = sealed.len();
    if length < body_start + TAG_BYTES {
        return Err(DecodeError::Sealed);
    }

    let (head, rest) = sealed.split_at_mut(HEAD_BYTES);
    let associated = associated(head, carrier, cluster);
    let (nonce, rest) = rest.split_at_mut(NONCE_BYTES);
    let (body, tag) = rest.split_at_mut(length - body_start - TAG_BYTES);
    let (Ok(nonce), Ok(tag)) = (XNonce::try_from(&*nonce), Tag::try_from(&*tag)) else {
        return Err(DecodeError::Sealed);
    };

    let opened = keys
        .filter(|key| key_byte(key.id()) == head[KEY_BYTE_OFFSET])
        .find(|key| {
            // The tag is verified before decryption, so a wrong key leaves the buffer intact.
            let cipher = XChaCha20Poly1305::new(key.secret().into());
            let body = (&mut *body).into();
            cipher
                .decrypt_inout_detached(&nonce, &associated, body, &tag)
                .is_ok()
        });
    let key = opened.ok_or(DecodeError::Sealed)?;

    // Move the header up to the body, over the end of the nonce, and clear its key byte. That forms a contiguous
    // unencrypted frame.
    sealed.copy_within(..HEAD_BYTES, body_start - HEAD_BYTES);
    sealed[body_start - HEAD_BYTES + KEY_BYTE_OFFSET] = 0;
    Ok((body_start - HEAD_BYTES..length - TAG_BYTES, key.id()))
}

/// A bare header with a key byte, as the reply to a request that cannot be decrypted. It never decrypts itself, and is
/// shorter than any request.
pub(crate) fn mark(cluster: crate::wire::ClusterTag, id: KeyId) -> Vec<u8> {
    let mut bytes = crate::wire::head(cluster);
    bytes[KEY_BYTE_OFFSET] = key_byte(id);
    bytes
}

/// Checks the header's magic, version and cluster tag.
pub(crate) fn check_head(
    cluster: crate::wire::ClusterTag,
    frame: &[u8],
) -> Result<(), DecodeError> {
    let Some(&[m0, m1, version, _, c0, c1, c2, c3]) = frame.first_chunk::<HEAD_BYTES>() else {
        return Err(DecodeError::NotOurs);
    };
    if [m0, m1] != MAGIC {
        return Err(DecodeError::NotOurs);
    }
    if version == CHECKSUM_VERSION {
        // Such a frame holds the cluster tag XOR a CRC in place of the tag, so one comparison checks both.
        return has_valid_checksum(cluster, frame).ok_or(DecodeError::Malformed);
    }
    if version != VERSION {
        return Err(DecodeError::Version);
    }
    if [c0, c1, c2, c3] != cluster.0 {
        return Err(DecodeError::Cluster);
    }
    Ok(())
}
