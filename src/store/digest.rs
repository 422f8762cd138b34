//! Hashes that identify requests, events and deliveries.

use sha2::{Digest, Sha256};

use crate::member::{Delivery, EventKey, EventName, NodeId, UserEvent};

/// A SHA-256.
pub(crate) type Sum = [u8; 32];

/// Hashes an event's content, which does not depend on the node that accepted it.
pub(crate) fn content(delivery: Delivery, name: &EventName, payload: &[u8]) -> Sum {
    let delivery = delivery.as_str().as_bytes();
    sum(&[delivery, name.as_str().as_bytes(), payload])
}

/// Returns the [`content`] hash of `event`.
pub(super) fn content_of(event: &UserEvent) -> Sum {
    content(event.delivery, &event.name, &event.payload)
}

/// Returns the idempotency key of a handler or webhook delivery, as 32 hex digits. It covers the
/// content as well as the node id, so that it is unique even among clones of one data directory.
pub(crate) fn delivery_key(node_id: NodeId, target: &str, content: &[u8]) -> String {
    let sum = sum(&[&node_id.0.to_be_bytes(), target.as_bytes(), content]);
    sum[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Hashes length-prefixed parts, so that part boundaries are unambiguous.
pub(crate) fn sum(parts: &[&[u8]]) -> Sum {
    let mut digest = Sha256::new();
    for part in parts {
        digest.update((part.len() as u64).to_be_bytes());
        digest.update(part);
    }
    digest.finalize().into()
}

/// Returns the fingerprint of a request: its method, path and query, and body.
pub(crate) fn fingerprint(method: &str, path_and_query: &str, body: &[u8]) -> Sum {
    sum(&[method.as_bytes(), path_and_query.as_bytes(), body])
}

/// Derives the cluster-wide event key from the idempotency key of a `principal`, the authenticated client.
pub(crate) fn event_key(cluster: &str, principal: &str, key: &str) -> EventKey {
    let sum = sum(&[cluster.as_bytes(), principal.as_bytes(), key.as_bytes()]);
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&sum[..16]);
    EventKey(bytes)
}

#[cfg(all(test, feature = "daemon"))]
mod tests {
    use super::*;

    #[test]
    fn part_boundaries_affect_the_hash() {
        let one = fingerprint("POST", "/v1/events", b"{}");
        assert_eq!(one, fingerprint("POST", "/v1/events", b"{}"));
        assert_ne!(one, fingerprint("POST", "/v1/event", b"s{}"));
        assert_ne!(one, fingerprint("PUT", "/v1/events", b"{}"));
        assert_ne!(event_key("a", "b", "c"), event_key("a", "", "bc"));
        assert_ne!(event_key("a", "", "c"), event_key("b", "", "c"));
    }

    /// Nodes of different versions must agree, so this never changes.
    #[test]
    fn the_key_of_an_event_is_the_same_on_every_node() {
        let EventKey(bytes) = event_key("default", "", "order-1");
        let text: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(text, "ab76f7755c7ec360c5bd3c705d25cf2c");
    }
}
