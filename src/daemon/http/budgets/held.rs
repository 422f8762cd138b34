//! Bytes that keep their share of a budget until they have been written to the socket, and
//! requests that keep theirs until their work ends.

use std::sync::{Arc, Mutex};

use axum::body::Bytes;

use super::Permit;
use crate::util::mutex::locked;

/// The permits for a request's memory, which is an extension of the request. Work that
/// continues after the client has gone must keep a clone.
#[derive(Clone, Default)]
pub(crate) struct Charge(Arc<Mutex<Vec<Permit>>>);

impl Charge {
    pub(crate) fn add(&self, permit: Permit) {
        locked(&self.0).push(permit);
    }
}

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
