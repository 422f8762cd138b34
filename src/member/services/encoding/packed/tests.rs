//! The packed form must equal the decoded one and reuse what has not changed.

use proptest::prelude::*;

use super::*;
use crate::member::services::encoding::{self, compress};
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
fn a_change_reuses_the_definitions_and_instances_that_it_leaves_alone() {
    use Health::{Critical, Passing};
    let first = PackedServices::new(&metadata(&[(2, Passing), (3, Passing)]), None);
    assert!(first.slots.iter().all(|slot| slot.decoded.get().is_none()));
    let read: Vec<_> = first.instances().map(PackedInstance::get).collect();

    let failed = PackedServices::new(&metadata(&[(2, Passing), (3, Critical)]), Some(&first));
    assert!(Arc::ptr_eq(&first.layout, &failed.layout));
    assert!(std::ptr::eq(failed.at(0).get(), read[0]));
    assert_eq!(failed.at(1).get(), &web(3, Critical));

    let grown = PackedServices::new(&metadata(&[(1, Passing), (2, Passing)]), Some(&failed));
    assert!(std::ptr::eq(grown.at(1).get(), read[0]));
}

#[test]
fn both_readers_enforce_the_count_limits() {
    for (instances, tags, meta, checks, node_checks, accepted) in [
        (1024, 0, 0, 2, 0, true),
        (1025, 0, 0, 0, 0, false),
        (1024, 0, 0, 2, 1, false),
        (2, 0, 0, 1025, 0, false),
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
        let bytes = expanded(&set);
        let decoded = encoding::decode(&compress(&bytes), &encoding::states(&set, 0));
        assert_eq!(decoded.is_some(), accepted);
        assert_eq!(Layout::scan(&bytes).is_some(), accepted);
    }
}

proptest! {
    #[test]
    fn damaged_attributes_read_as_in_the_decoded_set(
        steps in prop::collection::vec(
            (
                prop::option::of(any::<(prop::sample::Index, u8)>()),
                "([pwc]é?\\|){3}[pwcx|é]{0,3}",
            ),
            1..8,
        ),
    ) {
        let intact = metadata(&[1, 2, 3].map(|port| (port, Health::Passing)));
        let mut packed = PackedServices::new(&intact, None);
        for (damage, states) in steps {
            let mut bytes = expanded(&intact.service_set());
            if let Some((index, byte)) = damage {
                *index.get_mut(&mut bytes) = byte;
            }
            let mut next = Metadata::clone(&intact);
            next.tags.insert(Attribute::Services.key().into(), compress(&bytes));
            next.tags.insert(Attribute::Health.key().into(), states);
            let set = next.service_set();
            packed = PackedServices::new(&Arc::new(next), Some(&packed));
            prop_assert!(packed.instances().map(PackedInstance::get).eq(set.instances()));
            prop_assert!(packed.serving("WEB").map(PackedInstance::get).eq(set.serving("web")));
            prop_assert_eq!(packed.node_checks(), set.node_checks());
            for one in set.instances() {
                prop_assert_eq!(packed.instance(&one.id).unwrap().health(), set.health(one));
            }
        }
    }
}
