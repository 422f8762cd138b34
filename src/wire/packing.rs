//! Converts a member's metadata, its tags and services, to and from the form in which its record is sent.
//!
//! The service definitions are compressed. If the result exceeds the limits of a record, the record holds an *excerpt*,
//! as much as fits. The whole *content*, all tags and services, is then fetched in parts.

use std::sync::Arc;

use super::values::list::{List, Text};
use super::{Carrier, codec};
use crate::member::{
    Attribute, Compression, METADATA_BYTES_MAX, METADATA_ENTRIES_MAX, METADATA_ENTRIES_TOTAL_MAX,
    Metadata, Service, SharedTags, TAG_KEY_BYTES_MAX, TAGS_MAX, keyed_hash,
};

/// The tag that marks an excerpt. Its value is a hash of the whole content.
const EXCERPT_KEY: &str = "_rumord.excerpt";
/// Keeps these hashes apart from other uses of `keyed_hash`.
const CONTENT_DOMAIN: u64 = 34;
/// The maximum size of the whole content. It exceeds that of all valid metadata.
pub const CONTENT_BYTES_MAX: usize = 3 << 20;
/// The maximum size of one part of it, chosen to fit a stream frame.
pub const PART_BYTES_MAX: usize = 192 * 1024;

/// The tags and the services. The limit on the tags is doubled to leave room for *attributes*, the tags that rumord
/// itself maintains.
type Content = (
    List<(Text<TAG_KEY_BYTES_MAX>, Text<CONTENT_BYTES_MAX>), { 2 * TAGS_MAX }>,
    List<Service, METADATA_ENTRIES_MAX>,
);

/// `metadata` with its definitions compressed. It may not fit into a record.
fn compress(metadata: &Arc<Metadata>, compression: &mut Compression) -> Arc<Metadata> {
    with_definitions(metadata, |text| Some(compression.of(text).to_string()))
}

/// Reverses [`compress`].
pub fn expand(metadata: &Arc<Metadata>, compression: &mut Compression) -> Arc<Metadata> {
    with_definitions(metadata, |compressed| compression.expand(compressed))
}

fn with_definitions(
    metadata: &Arc<Metadata>,
    convert: impl FnOnce(&str) -> Option<String>,
) -> Arc<Metadata> {
    let definitions = metadata.attribute(Attribute::Services);
    let mut result = Arc::clone(metadata);
    if let Some(converted) = definitions.and_then(convert) {
        Arc::make_mut(&mut result)
            .tags
            .insert(Attribute::Services.key().into(), converted);
    }
    result
}

/// The metadata for a record. If that is only an excerpt, the bytes are the whole content; otherwise they are empty.
pub fn pack(metadata: &Arc<Metadata>, compression: &mut Compression) -> (Arc<Metadata>, Vec<u8>) {
    let whole = compress(metadata, compression);
    let mut content = Vec::new();
    // Metadata that happens to have the excerpt's tag must be sent as a real excerpt, or receivers would misread it.
    if whole.check_record_limits().is_ok() && !is_excerpt(&whole) {
        return (whole, content);
    }
    codec::encode_into(&(&whole.tags, &whole.services), &mut content);
    (excerpt(&whole, &content).into(), content)
}

/// Whether received metadata is an excerpt.
pub fn is_excerpt(metadata: &Metadata) -> bool {
    metadata.tags.contains_key(EXCERPT_KEY)
}

/// The compressed metadata of which `excerpt` was made, if `content` belongs to it.
pub fn complete(excerpt: &Metadata, content: &[u8]) -> Option<Metadata> {
    excerpt
        .tags
        .get(EXCERPT_KEY)
        .filter(|stated| **stated == hash(content))?;
    let (tags, services): Content = codec::decode(content, Carrier::Stream).ok()?;
    Some(Metadata {
        tags: tags
            .into_vec()
            .into_iter()
            .map(|(key, value)| (key.0, value.0))
            .collect(),
        services: services.into_vec(),
        maintenance: excerpt.maintenance.clone(),
        ..*excerpt
    })
}

fn hash(content: &[u8]) -> String {
    format!("{:016x}", keyed_hash(CONTENT_DOMAIN, content))
}

/// As much of `whole` as fits into a record. Discovery needs the services and the attributes, so they come before the
/// user's tags. The tag that marks the excerpt takes one entry.
fn excerpt(whole: &Metadata, content: &[u8]) -> Metadata {
    let mut excerpt = Metadata {
        tags: SharedTags::from_iter([(EXCERPT_KEY.into(), hash(content))]),
        services: Vec::new(),
        maintenance: whole.maintenance.clone(),
        ..*whole
    };

    let mut bytes_left = METADATA_BYTES_MAX - excerpt.content_bytes();
    let mut entries_left = METADATA_ENTRIES_TOTAL_MAX - 1;
    let mut take = |bytes: usize, entries: usize| {
        let fits = bytes <= bytes_left && entries <= entries_left;
        if fits {
            bytes_left -= bytes;
            entries_left -= entries;
        }
        fits
    };

    let services = whole
        .services
        .iter()
        .filter(|service| take(service.content_bytes(), 1 + service.tags.len()));
    excerpt.services = services.cloned().collect();

    let tags = |reserved: bool| {
        whole
            .tags
            .iter()
            .filter(move |&(key, _)| Attribute::is_reserved(key) == reserved)
    };
    let attributes = tags(true);
    let user_tags = tags(false);
    let fitting = attributes
        .chain(user_tags)
        .filter(|(key, value)| *key != EXCERPT_KEY && take(key.len() + value.len(), 1))
        .take(METADATA_ENTRIES_MAX - 1);
    excerpt
        .tags
        .extend(fitting.map(|(key, value)| (key.clone(), value.clone())));
    excerpt
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{Health, ServiceInstance, ServiceSet, Tags, initial_metadata};

    #[test]
    fn a_record_has_all_instances_and_the_content_restores_the_rest() {
        let web = ServiceInstance::new("web", 80).with_health(Health::Warning, "slow");
        let set = ServiceSet::new(vec![web], Vec::new());
        let tags = |count, bytes| {
            Tags::from_iter((0..count).map(|n| (format!("K{n:04}"), "v".repeat(bytes))))
        };
        for (tags, fits) in [
            (tags(254, 1), true),
            (tags(255, 1), false),
            (tags(1, 500_000), false),
            (tags(4096, 123), false),
            (Tags::from([(EXCERPT_KEY.into(), "a user's".into())]), false),
        ] {
            let metadata = Arc::new(initial_metadata(&tags, &set).unwrap());
            let (mut record, content) = pack(&metadata, &mut Compression::default());
            assert_eq!(record.check_record_limits(), Ok(()));
            assert_eq!(record.service_set(), set);
            assert_eq!((is_excerpt(&record), content.is_empty()), (!fits, fits));
            if !fits {
                assert_eq!(complete(&record, &content[1..]), None);
                record = complete(&record, &content).unwrap().into();
            }
            assert_eq!(expand(&record, &mut Compression::default()), metadata);
        }
    }
}
