//! The tagged addresses of an instance, which are entries of its meta.
//!
//! Every release stores and gossips them in this form. Consul's own meta keys have no dot, so the
//! two cannot collide.

use serde::Serialize;

const KEY_PREFIX: &str = "_rumord.address.";

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct TaggedAddress<'a> {
    /// Any text. Kratos, for example, registers URLs.
    pub(super) address: &'a str,
    pub(super) port: u16,
}

impl<'a> TaggedAddress<'a> {
    pub(super) fn to_meta(&self, tag: &str) -> (String, String) {
        (
            format!("{KEY_PREFIX}{tag}"),
            format!("{}:{}", self.address, self.port),
        )
    }

    /// The tag and the address, unless this is an ordinary entry.
    pub(crate) fn from_meta((key, value): (&'a str, &'a str)) -> Option<(&'a str, Self)> {
        let tag = key.strip_prefix(KEY_PREFIX)?;
        let (address, port) = value.rsplit_once(':')?;
        let port = port.parse().ok()?;
        Some((tag, TaggedAddress { address, port }))
    }
}
