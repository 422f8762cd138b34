//! Instance addresses that are neither IP addresses nor host names, such as `http://localhost`.
//! Consul accepts any text.
//!
//! The wire format does not allow such an address, and peers would reject all of the member's instances.
//! The text therefore travels in the instance's meta, and its address is a name that never resolves
//! (RFC 6761). Without an address, its traffic would go to the member.
//!
//! Imported settings and the Rust library show such an address as `address.invalid.`, with the text in the meta entry
//! `_rumord.address`.

use crate::member::{InstanceRef, ServiceInstance};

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

/// Like [`of`], for an instance in the local registry.
pub(crate) fn of_local(instance: &ServiceInstance) -> Option<&str> {
    let address = instance.address.as_deref()?;
    if address == PLACEHOLDER
        && let Some(text) = instance.meta.get(META_KEY)
    {
        return Some(text.as_str());
    }
    Some(address)
}

/// Stores `text` as the address of `instance`. Call this after setting the meta, to which it may add. A wildcard such
/// as `0.0.0.0` is stored as it is, so that validation refuses the instance.
pub(crate) fn set(instance: &mut ServiceInstance, text: String) {
    let bare = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let ip = bare.unwrap_or(&text).parse::<std::net::IpAddr>();
    let is_host = ServiceInstance::new("any", 0)
        .with_address(&text)
        .validate()
        .is_ok();
    if is_host || ip.is_ok_and(|ip| ip.is_unspecified()) {
        instance.address = Some(text);
    } else {
        instance.address = Some(PLACEHOLDER.into());
        instance.meta.insert(META_KEY.into(), text);
    }
}
