//! The address of an instance in the local registry.

use std::net::IpAddr;

use super::{META_KEY, PLACEHOLDER};
use crate::member::ServiceInstance;

/// The address with which `instance` was registered.
pub(crate) fn get(instance: &ServiceInstance) -> Option<&str> {
    let address = instance.address.as_deref()?;
    let text = instance
        .meta
        .get(META_KEY)
        .filter(|_| address == PLACEHOLDER);
    Some(text.map_or(address, String::as_str))
}

/// Stores `text` as the address of `instance`, whose meta must be complete. A wildcard makes the instance
/// invalid.
pub(crate) fn set(instance: &mut ServiceInstance, text: String) {
    let bare = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let ip = bare.unwrap_or(&text).parse::<IpAddr>();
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
