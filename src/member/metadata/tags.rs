//! Member tags whose keys the wire format does not allow.
//!
//! The wire format allows keys of up to 64 letters, digits, `_`, `.` and `-`, and receivers reject a record with any
//! other. Such a tag is therefore *escaped*: `a/b=1` travels as the key `_rumord.tag.HASH`, with the value `a/b=1`.
//!
//! The same map also holds *attributes*, which rumord itself maintains under reserved keys.

pub(crate) use super::is_wire_key;
use crate::member::{Attribute, Metadata, SharedTags, TagMap, Tags, keyed_hash};

/// Maximum length of a tag key, in bytes.
pub(crate) const KEY_BYTES_MAX: usize = 512;
const ESCAPED_PREFIX: &str = "_rumord.tag.";
/// Keeps the hashes of tag keys apart from other uses of the hash.
const KEY_HASH_DOMAIN: u64 = 32;

/// Whether a member tag may have this key.
pub(crate) fn is_tag_key(key: &str) -> bool {
    let forbidden = |c: char| c == '=' || c.is_whitespace() || c.is_control();
    (1..=KEY_BYTES_MAX).contains(&key.len()) && !key.contains(forbidden)
}

/// Splits `KEY=VALUE`. A bare `KEY` has an empty value.
pub(crate) fn split_tag(text: &str) -> (&str, &str) {
    text.split_once('=').unwrap_or((text, ""))
}

/// Whether `wanted` is the whole `tag` of an instance or its key, ignoring case.
pub(crate) fn matches_instance_tag(tag: &str, wanted: &str) -> bool {
    tag.eq_ignore_ascii_case(wanted) || split_tag(tag).0.eq_ignore_ascii_case(wanted)
}

/// Formats a tag as `KEY=VALUE`, or as `KEY` if the value is empty.
pub(crate) fn join_tag(key: &str, value: &str) -> String {
    match value {
        "" => key.to_owned(),
        value => format!("{key}={value}"),
    }
}

pub(crate) fn needs_escaping(key: &str) -> bool {
    !is_wire_key(key) && is_tag_key(key)
}

fn escaped_key(key: &str) -> String {
    format!(
        "{ESCAPED_PREFIX}{:016x}",
        keyed_hash(KEY_HASH_DOMAIN, key.as_bytes())
    )
}

/// Converts tags to their wire form. Invalid keys are left for [`Metadata::check`] to report.
pub(crate) fn escape(tags: &Tags) -> Tags {
    let mut wire = tags.clone();
    for (key, value) in tags.iter().filter(|(key, _)| needs_escaping(key)) {
        wire.remove(key);
        wire.insert(escaped_key(key), join_tag(key, value));
    }
    wire
}

/// The tags as their owner set them, without attributes. They are not sorted.
pub(crate) fn unescape(tags: &SharedTags) -> impl Iterator<Item = (&str, &str)> {
    tags.iter()
        .filter_map(|(key, value)| unescape_entry(key, value))
}

/// One tag as its owner set it, or `None` if the entry is an attribute.
pub(crate) fn unescape_entry<'a>(key: &'a str, value: &'a str) -> Option<(&'a str, &'a str)> {
    // An entry counts as escaped only if its value hashes back to its key. Any other is an ordinary tag.
    let original = key.starts_with(ESCAPED_PREFIX).then(|| split_tag(value));
    let original =
        original.filter(|(original, _)| needs_escaping(original) && escaped_key(original) == key);
    (!Attribute::is_reserved(key)).then(|| original.unwrap_or((key, value)))
}

/// Looks up `key` in tags that may or may not be escaped.
pub(crate) fn get<'a>(tags: &'a (impl TagMap + ?Sized), key: &str) -> Option<&'a str> {
    match tags.value(key) {
        Some(value) => Some(value),
        None if needs_escaping(key) => Some(split_tag(tags.value(&escaped_key(key))?).1),
        None => None,
    }
}

impl Metadata {
    /// The tags as the member set them. Unlike [`tags`](Self::tags), the result has no attributes,
    /// and keys such as `topology.kubernetes.io/zone` are not escaped.
    #[must_use]
    pub fn user_tags(&self) -> Tags {
        unescape(&self.tags)
            .map(|(key, value)| (key.into(), value.into()))
            .collect()
    }

    /// The value of the tag `key`.
    #[must_use]
    pub fn tag(&self, key: &str) -> Option<&str> {
        get(&self.tags, key)
    }

    /// A copy in which the tag `key` has `value`, or is removed if that is `None`. Returns `None` if nothing would
    /// change, or if `key` belongs to an attribute.
    pub(crate) fn with_tag(&self, key: &str, value: Option<&str>) -> Option<Metadata> {
        if Attribute::is_reserved(key) || self.tag(key) == value {
            return None;
        }
        let (key, value) = if needs_escaping(key) {
            (escaped_key(key), value.map(|value| join_tag(key, value)))
        } else {
            (key.to_owned(), value.map(str::to_owned))
        };
        let mut copy = self.clone();
        match value {
            Some(value) => copy.tags.insert(key, value),
            None => copy.tags.remove(&key),
        }
        Some(copy)
    }

    /// Replaces all tags except attributes. Returns whether anything changed.
    pub(crate) fn replace_tags(&mut self, tags: &Tags) -> bool {
        let mut replacement = escape(tags);
        for key in Attribute::ALL.map(Attribute::key) {
            match self.tags.get(key) {
                Some(value) => replacement.insert(key.into(), value.clone()),
                None => replacement.remove(key),
            };
        }
        let changed = !self.tags.iter().eq(&replacement);
        self.tags.replace(replacement);
        changed
    }
}
