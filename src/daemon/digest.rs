//! Hashes that identify requests, events and deliveries.

#[cfg(feature = "daemon")]
mod request;

use sha2::{Digest, Sha256};

use crate::member::{Delivery, EventName, NodeId, UserEvent};

#[cfg(feature = "daemon")]
pub(super) use self::request::{event_key, fingerprint};

/// A SHA-256.
pub(super) type Sum = [u8; 32];

/// Hashes an event's content, which does not depend on the node that accepted it.
pub(super) fn content(delivery: Delivery, name: &EventName, payload: &[u8]) -> Sum {
    let delivery = delivery.as_str().as_bytes();
    sum(&[delivery, name.as_str().as_bytes(), payload])
}

/// Returns the [`content`] hash of `event`.
pub(super) fn content_of(event: &UserEvent) -> Sum {
    content(event.delivery, &event.name, &event.payload)
}

/// Returns the idempotency key of a handler or webhook delivery, as 32 hex digits. It covers the
/// content as well as the node id, so that it is unique even among clones of one data directory.
pub(super) fn delivery_key(node_id: NodeId, target: &str, content: &[u8]) -> String {
    let sum = sum(&[&node_id.0.to_be_bytes(), target.as_bytes(), content]);
    sum[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Hashes length-prefixed parts, so that part boundaries are unambiguous.
pub(super) fn sum(parts: &[&[u8]]) -> Sum {
    let mut digest = Sha256::new();
    for part in parts {
        digest.update((part.len() as u64).to_be_bytes());
        digest.update(part);
    }
    digest.finalize().into()
}
