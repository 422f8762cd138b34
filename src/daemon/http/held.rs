//! Bytes that keep their share of a budget until they have been written to the socket.

use axum::body::Bytes;

struct Held<G> {
    bytes: Bytes,
    _guard: G,
}

impl<G> AsRef<[u8]> for Held<G> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Returns `bytes`, and drops `guard` together with their last copy.
pub(crate) fn hold(bytes: Bytes, guard: impl Send + 'static) -> Bytes {
    Bytes::from_owner(Held {
        bytes,
        _guard: guard,
    })
}
