//! Member names and their wire form, the name hash.

use std::fmt;
use std::ops::Deref;
use std::str::FromStr;
use std::sync::Arc;

use thiserror::Error;

/// Longest member name, in bytes.
pub const NAME_BYTES_MAX: usize = 63;

/// Longest name that [`NodeName::shorten`] accepts: the limit of a DNS name.
const FULL_NAME_BYTES_MAX: usize = 253;

/// Keeps the hashes of names apart from other uses of the hash.
const NAME_HASH_DOMAIN: u64 = 1;

/// The name of a member: 1 to 63 bytes of `[A-Za-z0-9._-]`, unique in a cluster ignoring case.
///
/// Cloning is cheap: copies share the text.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeName {
    text: Arc<str>,
    /// Cached, because it is needed for every lookup.
    hash: NameHash,
}

/// A member name validation error.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum NameError {
    /// The text is empty.
    #[error("a name cannot be empty; give 1-63 characters of A-Z a-z 0-9 . _ -")]
    Empty,
    /// The text has more than 63 bytes.
    #[error("a name can have at most 63 bytes, this one has {0}; shorten it")]
    TooLong(usize),
    /// The text has a byte outside the allowed set, at this position (counted from 0).
    #[error(
        "a name can contain only A-Z a-z 0-9 . _ -; byte {position} is 0x{byte:02x}; replace it"
    )]
    Forbidden {
        /// The offset of the byte.
        position: usize,
        /// The byte.
        byte: u8,
    },
}

impl NodeName {
    /// Validates `bytes` as a name.
    ///
    /// # Errors
    /// See [`NameError`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, NameError> {
        if bytes.is_empty() {
            return Err(NameError::Empty);
        }
        if bytes.len() > NAME_BYTES_MAX {
            return Err(NameError::TooLong(bytes.len()));
        }
        check_characters(bytes)?;
        // The bytes are ASCII, so nothing is replaced or copied.
        let text = String::from_utf8_lossy(bytes);
        Ok(NodeName {
            hash: hash(bytes),
            text: text.into(),
        })
    }

    /// Parses a name of up to 253 bytes, such as a cloud host name. A name longer than
    /// [`NAME_BYTES_MAX`] becomes its first 50 bytes and a hash of the whole, ignoring case. The
    /// result is the same on every node and in every release.
    ///
    /// # Errors
    /// The name is empty, longer than 253 bytes, or contains a forbidden character.
    pub fn shorten(full: &str) -> Result<Self, NameError> {
        if !(NAME_BYTES_MAX + 1..=FULL_NAME_BYTES_MAX).contains(&full.len()) {
            // A short name is accepted as it is, and one that is too long to shorten gets its error.
            return full.parse();
        }
        check_characters(full.as_bytes())?;
        let hash = super::keyed_hash(NAME_HASH_DOMAIN, full.to_ascii_lowercase().as_bytes());
        // 50 bytes, a hyphen and 12 hex digits make the longest name. A dot is trimmed from the prefix, because the
        // hyphen would otherwise begin a DNS label.
        let prefix = full[..50].trim_end_matches('.');
        format!("{prefix}-{:012x}", hash >> 16).parse()
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The hash that stands for this name on the wire. Names that differ only in case share it.
    #[must_use]
    #[doc(hidden)]
    pub fn hash(&self) -> NameHash {
        self.hash
    }
}

fn check_characters(name: &[u8]) -> Result<(), NameError> {
    for (position, &byte) in name.iter().enumerate() {
        if !(byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')) {
            return Err(NameError::Forbidden { position, byte });
        }
    }
    Ok(())
}

/// The hash of a name, without regard to case.
fn hash(name: &[u8]) -> NameHash {
    let mut lower = [0; NAME_BYTES_MAX];
    let lower = &mut lower[..name.len()];
    lower.copy_from_slice(name);
    lower.make_ascii_lowercase();
    NameHash(super::keyed_hash(NAME_HASH_DOMAIN, lower))
}

impl FromStr for NodeName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        Self::from_bytes(text.as_bytes())
    }
}

/// Lets a `&NodeName` be passed wherever a name is taken as `&str`.
impl Deref for NodeName {
    type Target = str;

    fn deref(&self) -> &str {
        &self.text
    }
}

#[cfg(feature = "serde-config")]
impl serde::Serialize for NodeName {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

#[cfg(feature = "serde-config")]
impl<'de> serde::Deserialize<'de> for NodeName {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text: String = serde::Deserialize::deserialize(deserializer)?;
        NodeName::shorten(&text).map_err(serde::de::Error::custom)
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The keyed hash of a lower-cased name. It identifies a member on the wire and in tables.
///
/// Gossip chooses the peers to push a change to by walking the members in hash order, so a table that is sorted by hash
/// needs no second index for that.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NameHash(u64);

impl NameHash {
    /// The smallest hash, at which a walk over all members begins.
    pub const MIN: NameHash = NameHash(0);

    /// The hash from its raw wire bytes.
    #[must_use]
    pub const fn from_wire(bytes: [u8; 8]) -> Self {
        NameHash(u64::from_be_bytes(bytes))
    }

    /// The raw wire bytes.
    #[must_use]
    pub const fn to_wire(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }
}

impl fmt::Debug for NameHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_are_shortened_to_distinct_names() {
        let shorten = |suffix: &str| NodeName::shorten(&format!("{}{suffix}", "a".repeat(63)));
        let hash = |suffix| shorten(suffix).expect("valid").hash();
        assert_eq!(shorten("").expect("valid").as_str(), "a".repeat(63));
        assert_ne!(hash(".one"), hash(".two"));
        assert_eq!(hash(".one"), hash(".ONE"));
        std::assert_matches!(shorten("é"), Err(NameError::Forbidden { .. }));
        assert_eq!(shorten(&"b".repeat(191)), Err(NameError::TooLong(254)));
    }

    /// hashicorp/nomad PR#915, hashicorp/serf PR#612, ansible/receptor#396: names counted in
    /// characters but limited in bytes, blanks and control characters accepted.
    #[test]
    fn odd_names_are_rejected_with_the_reason() {
        let check = |text: &str| text.parse::<NodeName>();
        assert!(check("a").is_ok());
        assert!(check("A-b_c.9").is_ok());
        assert!(check(&"x".repeat(63)).is_ok());
        assert_eq!(check(""), Err(NameError::Empty));
        assert_eq!(check(&"x".repeat(64)), Err(NameError::TooLong(64)));
        for bad in [" ", "a b", "a\nb", "a\0", "../x", "é", "\u{202e}x", "a:b"] {
            assert!(
                matches!(check(bad), Err(NameError::Forbidden { .. })),
                "{bad:?}"
            );
        }
        assert_eq!(
            NodeName::from_bytes(&[b'a', 0xff]),
            Err(NameError::Forbidden {
                position: 1,
                byte: 0xff
            })
        );
    }

    #[test]
    fn names_that_differ_in_case_collide() {
        let name = |text: &str| text.parse::<NodeName>().expect("valid").hash();
        assert_eq!(name("Web-1"), name("web-1"));
        assert_ne!(name("web-1"), name("web-2"));
    }

    #[test]
    fn the_hash_is_pinned() {
        let hash = "n1".parse::<NodeName>().expect("valid").hash();
        assert_eq!(NameHash::from_wire(hash.to_wire()), hash);
        assert_eq!(format!("{hash:?}"), "65c45503cfc8c4f7");
    }
}
