//! Instance addresses that are neither IP addresses nor host names, such as `http://localhost`.
//! Consul accepts any text.
//!
//! Released agents reject all of a member's instances if one has such an address. The text
//! therefore travels in the instance's meta, and its address is a name that never resolves
//! (RFC 6761). Without an address, they would send its traffic to the member.

#[cfg(feature = "daemon")]
pub(crate) mod local;

use crate::member::InstanceRef;

/// The address of an instance whose real address is in its meta.
pub(crate) const PLACEHOLDER: &str = "address.invalid.";
/// The key of that entry. Consul's own meta keys have no dot, so the two cannot collide.
pub(crate) const META_KEY: &str = "_rumord.address";

/// The address with which `instance` was registered.
pub(crate) fn of(instance: InstanceRef<'_>) -> Option<&str> {
    let address = instance.address?;
    let mut meta = instance
        .meta()
        .pairs()
        .take_while(|_| address == PLACEHOLDER);
    let entry = meta.find(|&(key, _)| key == META_KEY);
    Some(entry.map_or(address, |(_, text)| text))
}
