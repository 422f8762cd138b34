//! Making, chaining and applying patches.

use proptest::prelude::*;

use super::*;
use crate::member::{
    Health, ServiceInstance, ServiceSet, Tags, WireRange, initial_metadata, keyed_hash,
};
use crate::wire::metadata_digest;

/// Metadata with `count` instances, of which those in `failing` are critical.
fn services(version: u32, count: u16, failing: &[u16]) -> Metadata {
    let instance = |n: u16| {
        let failed = failing.contains(&n);
        let health = if failed {
            Health::Critical
        } else {
            Health::Passing
        };
        ServiceInstance::new(format!("web{n}"), 1000 + n)
            .with_id(format!("{:016x}", keyed_hash(n.into(), b"id")))
            .with_tag(format!("host=web{n}.example.com"))
            .with_health(health, "connection refused")
    };
    let set = ServiceSet::new((0..count).map(instance).collect(), Vec::new());
    Metadata {
        version,
        // The pinned bytes include it.
        wire: WireRange { min: 1, max: 2 },
        ..initial_metadata(&Tags::new(), &set).unwrap()
    }
}

fn tagged(version: u32, value: &str) -> Metadata {
    Metadata {
        tags: Tags::from([("zone".into(), value.into())]).into(),
        ..services(version, 0, &[])
    }
}

fn between(base: &Metadata, target: &Metadata) -> Option<Patch> {
    Patch::between(base, target, metadata_digest(target))
}

#[test]
fn an_attachment_has_a_fixed_layout() {
    let patch = between(&tagged(6, "a"), &tagged(7, "b")).map(Arc::new);
    let attachments = vec![(
        2,
        Attachment {
            span: Span::Ring(9),
            patch,
        },
    )]
    .into();
    let extension = Extension::patches(&attachments);
    let (entry, step, edits) = ([1, 2, 1, 9, 1], [1, 6], b"\x01\x04zone\x01\x01b\0\0");
    let checksum = [42, 175, 112, 144];
    assert_eq!(extension.tag, 27);
    assert_eq!(
        *extension.bytes,
        [&entry[..], &step, edits, &checksum].concat()
    );
    assert_eq!(extension.as_patches(), Some(Ok(attachments)));
}

#[test]
fn each_span_has_a_fixed_layout() {
    let mut bytes = Vec::new();
    let spans = [
        Span::None,
        Span::Ring(7),
        Span::Neighbours(8),
        Span::Zones(9),
    ];
    codec::encode_into(&spans, &mut bytes);
    assert_eq!(bytes, [0, 1, 7, 2, 8, 3, 9]);
}

#[test]
fn one_change_makes_a_small_patch_at_any_size() {
    for count in [10, 300, 1000] {
        let failing: Vec<u16> = (0..count).step_by(7).collect();
        let base = services(1, count, &failing);
        for target in [
            services(2, count, &[&failing[..], &[5]].concat()),
            services(2, count, &failing[1..]),
            services(2, count + 1, &failing),
            services(2, count - 1, &failing),
        ] {
            let patch = between(&base, &target).unwrap();
            assert!(codec::encoded_bytes(&patch) < 200, "{count}: {patch:?}");
            assert_eq!(patch.apply(&base, metadata_digest(&target)), Some(target));
        }
    }
}

#[test]
fn the_edits_do_not_depend_on_the_other_entries() {
    let steps = |count| {
        let mut target = services(2, count, &[5]);
        target.tags.insert("zone".into(), "a".into());
        between(&services(1, count, &[3]), &target).unwrap().steps
    };
    assert_eq!(steps(6), steps(250));
}

#[test]
fn a_large_change_makes_no_patch() {
    let (base, target) = (services(1, 10, &[]), services(2, 100, &[]));
    assert_eq!(between(&base, &target), None);
}

#[test]
fn a_chain_starts_from_each_of_the_last_versions() {
    let versions: Vec<_> = (0..7).map(|n| services(n.into(), 10, &[n])).collect();
    let patches = versions
        .windows(2)
        .map(|pair| between(&pair[0], &pair[1]).unwrap());
    let chain = patches
        .reduce(|earlier, next| next.after(&earlier, STEPS_MAX))
        .unwrap();
    let (last, bases) = versions.split_last().unwrap();
    for base in bases {
        let expected = (base.version >= 2).then(|| last.clone());
        assert_eq!(chain.applies_to(base.version), expected.is_some());
        assert_eq!(chain.apply(base, metadata_digest(last)), expected);
    }
}

proptest! {
    #[test]
    fn a_patch_rebuilds_the_target(
        sides in prop::array::uniform2((
            0..4u16,
            prop::collection::vec(0..4u16, 0..3),
            prop::collection::btree_map("[abc]", "[xy]?", 0..3),
        )),
    ) {
        let [base, mut target] = sides.map(|(count, failing, tags)| {
            let mut metadata = services(1, count, &failing);
            metadata.tags.extend(tags);
            metadata
        });
        target.version = 2;
        let patched = between(&base, &target).unwrap().apply(&base, metadata_digest(&target));
        prop_assert_eq!(patched, Some(target));
    }

    #[test]
    fn a_damaged_patch_gives_the_announced_metadata_or_nothing(
        count in 3..6u16,
        position: prop::sample::Index,
        byte: u8,
    ) {
        let (base, target) = (services(1, 4, &[]), services(2, count, &[1]));
        let mut bytes = Vec::new();
        codec::encode_into(&between(&base, &target).unwrap(), &mut bytes);
        *position.get_mut(&mut bytes) = byte;
        let patch = codec::decode::<Patch>(&bytes, Carrier::Datagram).ok();
        let result = patch.and_then(|patch| patch.apply(&base, metadata_digest(&target)));
        prop_assert!(result.is_none_or(|result| result == target));
    }
}
