//! The index must show the same as the decoded set, and name what has changed.

use proptest::prelude::*;

use super::*;
use crate::member::{ServiceSet, Tags, initial_metadata};

fn web(port: u16, health: Health) -> ServiceInstance {
    ServiceInstance::new("web", port)
        .with_id(format!("web-{port}"))
        .with_tag("t")
        .with_meta("k", "v")
        .with_health(health, "why")
}

fn metadata(instances: &[(u16, Health)]) -> Arc<Metadata> {
    let instances = instances.iter().map(|&(port, health)| web(port, health));
    let set = ServiceSet::new(instances.collect(), web(0, Health::Warning).checks);
    Arc::new(initial_metadata(&Tags::new(), &set).unwrap())
}

#[test]
fn a_new_version_lists_its_changed_keys_once() {
    use Health::{Critical, Passing};
    let names = |keys: &[ChangedKey]| Vec::from_iter(keys.iter().map(ToString::to_string));
    let first = ServiceIndex::new(&metadata(&[(2, Passing), (3, Passing)]), None);
    let failed = ServiceIndex::new(&metadata(&[(2, Passing), (3, Critical)]), Some(&first));
    assert_eq!(names(&failed.changes), ["health:web-3"]);
    assert!(Arc::ptr_eq(&failed.changes_since(&first), &failed.changes));
    assert!(Arc::ptr_eq(&first.derived, &failed.derived));

    let mut next = metadata(&[(1, Passing), (3, Passing)]);
    Arc::make_mut(&mut next).replace_tags(&Tags::from([("a:b".into(), String::new())]));
    let moved = ServiceIndex::new(&next, Some(&failed));
    let expected = [
        "tag:a:b",
        "instance:web-1",
        "instance:web-2",
        "health:web-3",
    ];
    assert_eq!(names(&moved.changes_since(&failed)), expected);
    assert_eq!(names(&moved.changes_since(&first)), expected[..3]);
}

#[test]
fn both_readers_enforce_the_count_limits() {
    for (instances, tags, meta, checks, node_checks, accepted) in [
        (1024, 0, 0, 3, 0, true),
        (1025, 0, 0, 0, 0, false),
        (1024, 0, 0, 3, 1, false),
        (2, 0, 0, 1026, 0, false),
        (1, 256, 256, 0, 0, true),
        (1, 257, 0, 0, 0, false),
        (1, 0, 257, 0, 0, false),
    ] {
        let check = web(0, Health::Passing).checks.remove(0);
        let instance = |port| ServiceInstance {
            tags: vec![String::new(); tags],
            meta: (0..meta)
                .map(|key| (format!("k{key}"), String::new()))
                .collect(),
            checks: vec![check.clone(); checks],
            ..web(port, Health::Passing)
        };
        let set = ServiceSet::new(
            (0..instances).map(instance).collect(),
            vec![check; node_checks],
        );
        let mut source = metadata(&[]);
        Arc::make_mut(&mut source).tags = SharedTags::from_iter([
            (
                Attribute::Services.key().into(),
                encoding::definitions(&set),
            ),
            (Attribute::Health.key().into(), encoding::states(&set, 0)),
        ]);
        assert_eq!(source.service_set().instances().is_empty(), !accepted);
        assert_eq!(ServiceIndex::new(&source, None).len() == 0, !accepted);
    }
}

proptest! {
    #[test]
    fn damaged_attributes_read_as_in_the_decoded_set(
        steps in prop::collection::vec(
            (
                prop::option::of((any::<prop::sample::Index>(), "[0-9:\\x00aé]")),
                any::<bool>(),
                "([pwc]é?\\|){3}[pwcx|é]{0,3}",
            ),
            1..8,
        ),
    ) {
        let intact = metadata(&[1, 2, 3].map(|port| (port, Health::Passing)));
        let mut indexed = ServiceIndex::new(&intact, None);
        for (damage, is_compressed, states) in steps {
            let mut text = encoding::definitions(&intact.service_set());
            if let Some((index, character)) = damage {
                let at = index.index(text.len());
                text.replace_range(at..=at, &character);
            }
            let text = compression::compress(&text).filter(|_| is_compressed).unwrap_or(text);
            let mut next = Metadata::clone(&intact);
            next.tags.insert(Attribute::Services.key().into(), text);
            next.tags.insert(Attribute::Health.key().into(), states);
            let set = next.service_set();
            indexed = ServiceIndex::new(&Arc::new(next), Some(&indexed));
            let all = indexed.instances().map(IndexedInstance::decode);
            prop_assert!(all.eq(set.instances().iter().cloned()));
            let serving = indexed.serving("WEB").map(IndexedInstance::decode);
            prop_assert!(serving.eq(set.serving("web").cloned()));
            prop_assert_eq!(indexed.node_checks(), set.node_checks());
            for one in set.instances() {
                prop_assert_eq!(indexed.instance(&one.id).unwrap().health(), set.health(one));
            }
        }
    }
}
