//! Deserializers that accept the usual spellings of a JSON value.

use std::fmt;

use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::query::split_tag;
use crate::member::Tags;

/// The contents of a string, or the source text of any other value. Using the source keeps `1.10`,
/// large integers and the order of keys exactly as the client wrote them.
fn to_text<E: Error>(value: &RawValue) -> Result<String, E> {
    match value.get() {
        string if string.starts_with('"') => serde_json::from_str(string).map_err(E::custom),
        other => Ok(other.to_owned()),
    }
}

/// Reads any value as text.
pub(crate) fn text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    to_text(<&RawValue>::deserialize(deserializer)?)
}

/// Reads any value as text, and `null` as `None`.
pub(crate) fn optional_text<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<String>, D::Error> {
    Option::<&RawValue>::deserialize(deserializer)?
        .map(to_text)
        .transpose()
}

/// Reads `8080` or `"8080"`.
pub(crate) fn port<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u16, D::Error> {
    let port = text(deserializer)?;
    let invalid = |_| format!("invalid port {port:.32}: expected a number from 1 to 65535");
    port.parse().map_err(invalid).map_err(D::Error::custom)
}

/// Reads a string or a list of strings, and splits each at commas.
pub(crate) fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    // An untagged enum would first copy a value of any other type, at many times its size.
    let value = <&RawValue>::deserialize(deserializer)?;
    let strings = String::deserialize(value)
        .map(|string| vec![string])
        .or_else(|_| Vec::deserialize(value))
        .map_err(|_| D::Error::custom("expected a string or a list of strings"))?;
    let items = strings.iter().flat_map(|string| string.split(','));
    Ok(items.map(|item| item.trim().to_owned()).collect())
}

/// Reads tags from an object, from a list such as `["primary", "v=2"]`, or from `null`.
pub(crate) fn tags<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Tags, D::Error> {
    deserializer.deserialize_any(TagsVisitor)
}

struct TagsVisitor;

impl<'de> Visitor<'de> for TagsVisitor {
    type Value = Tags;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(r#"tags, such as {"zone": "a"}"#)
    }

    fn visit_unit<E: Error>(self) -> Result<Tags, E> {
        Ok(Tags::new())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Tags, A::Error> {
        let mut tags = Tags::new();
        while let Some(item) = items.next_element::<String>()? {
            let (key, value) = split_tag(&item);
            insert_new::<A::Error>(&mut tags, key, value.unwrap_or_default().to_owned())?;
        }
        Ok(tags)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Tags, A::Error> {
        let mut tags = Tags::new();
        while let Some((key, value)) = entries.next_entry::<String, &RawValue>()? {
            if value.get() == "null" || value.get().starts_with(['{', '[']) {
                return Err(A::Error::custom(format_args!(
                    "tag {key:?} must be a string, number or boolean (omit a tag to remove it)"
                )));
            }
            insert_new::<A::Error>(&mut tags, &key, to_text::<A::Error>(value)?)?;
        }
        Ok(tags)
    }
}

fn insert_new<E: Error>(tags: &mut Tags, key: &str, value: String) -> Result<(), E> {
    match tags.insert(key.to_owned(), value) {
        Some(_) => Err(E::custom(format_args!("tag {key:?} is given twice"))),
        None => Ok(()),
    }
}
