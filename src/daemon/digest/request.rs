//! Hashes of HTTP requests with an idempotency key.

use super::{Sum, sum};
use crate::member::EventKey;

/// Returns the fingerprint of a request: its method, path and query, and body.
pub(in crate::daemon) fn fingerprint(method: &str, target: &str, body: &[u8]) -> Sum {
    sum(&[method.as_bytes(), target.as_bytes(), body])
}

/// Derives the cluster-wide event key from a principal's idempotency key.
pub(in crate::daemon) fn event_key(cluster: &str, principal: &str, key: &str) -> EventKey {
    let sum = sum(&[cluster.as_bytes(), principal.as_bytes(), key.as_bytes()]);
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&sum[..16]);
    EventKey(bytes)
}

#[cfg(test)]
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
