//! A change must affect only its own topics.

use super::*;
use crate::daemon::services::cluster_catalog::tests::{
    crowd, give_long_name, in_sites, offering, place, service, set_instances,
};
use crate::member::{Health, ServiceInstance, ServiceSet};

#[test]
fn a_health_change_affects_one_service_and_one_row() {
    let mut members = offering().members;
    let mut directory = Directory::new(&members);
    let others = directory.rows[1..].to_vec();
    let host = Topic::host("n1");
    let mut report = |health, index| {
        let instances = vec![
            ServiceInstance::new("db", 1).with_health(health, ""),
            ServiceInstance::new("web", 2),
        ];
        let metadata = Arc::make_mut(members[0].metadata.as_mut().unwrap());
        metadata
            .set_services(
                &ServiceSet::new(instances, Vec::new()),
                &mut Default::default(),
            )
            .unwrap();
        directory.update(&members, Some([0].into()), index)
    };
    report(Health::Passing, 10);
    assert_eq!(
        report(Health::Critical, 20),
        [Topic::All, host, Topic::service("db")].into()
    );
    assert_eq!(report(Health::Critical, 30), [].into());
    assert_eq!(
        ["web", "DB"].map(|name| directory.index(Topic::service(name))),
        [10, 20]
    );
    assert!(
        others
            .iter()
            .zip(&directory.rows[1..])
            .all(|(a, b)| Arc::ptr_eq(a, b))
    );
}

#[test]
fn only_a_move_of_this_node_affects_the_services_of_other_members() {
    let mut members = in_sites().members;
    let mut directory = Directory::new(&members);
    let web = Topic::service("web");
    let metadata = Arc::make_mut(members[0].metadata.as_mut().unwrap());
    metadata.tags.insert("load".into(), "7".into());
    assert!(
        !directory
            .update(&members, Some([0].into()), 10)
            .contains(&web)
    );
    place(&mut members[0], "eu/b");
    let changed = directory.update(&members, Some([0].into()), 20);
    assert!(changed.contains(&web) && !changed.contains(&Topic::host("n4")));
}

#[test]
fn removed_services_advance_their_index_and_use_bounded_memory() {
    let mut members = offering().members;
    let mut directory = Directory::new(&members);
    for index in 10..3 * REMOVED_SCOPES_MAX as u64 {
        let metadata = Arc::make_mut(members[0].metadata.as_mut().unwrap());
        let removed = Topic::service(metadata.services[0].name.as_str());
        metadata.services = vec![service(&format!("job{index}"), 1, &[])];
        directory.update(&members, None, index);
        assert_eq!(directory.index(removed), index);
        assert_eq!(directory.providers.len(), 2);
        assert!(directory.indexes.len() < 2 * REMOVED_SCOPES_MAX);
    }
}

#[test]
fn the_time_of_changes_follows_the_clock_but_never_falls() {
    let at = |seconds| SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(seconds);
    let mut change = Change::default();
    for (clock, time) in [
        (100, 1_000_000),
        (100, 1_000_001),
        (5, 1_000_002),
        (101, 1_010_000),
    ] {
        change = change.next(1, at(clock));
        assert_eq!(change.time, time);
    }
}

#[test]
fn updated_indexes_equal_those_that_are_built_afresh() {
    type Step = fn(&mut Vec<MemberView>);
    fn db(id: &str, address: &str) -> ServiceInstance {
        ServiceInstance::new("db.EU", 1)
            .with_id(id)
            .with_address(address)
            .with_tag("Primary")
    }
    let steps: [Step; 11] = [
        |members| {
            set_instances(
                &mut members[1],
                vec![db("b", "10.9.0.1"), db("c", "10.9.0.1")],
            )
        },
        |members| {
            set_instances(
                &mut members[1],
                vec![db("a", "10.1.0.1"), db("C", "10.9.0.1")],
            )
        },
        |members| members[1].address = Some(([10, 9, 0, 1], 7480).into()),
        |members| members[1].status = Status::Suspect,
        |members| members[1].status = Status::Left,
        |members| set_instances(&mut members[1], vec![db("a", "10.9.0.2")]),
        |members| members[1].status = Status::Alive,
        |members| drop(members.remove(0)),
        |members| give_long_name(&mut members[0]),
        |members| members[0].metadata = None,
        Vec::clear,
    ];

    let mut members = crowd(4).members;
    let mut directory = Directory::new(&members);
    for (number, step) in steps.iter().enumerate() {
        step(&mut members);
        directory.update(&members, None, 10);
        let fresh = Directory::new(&members);
        assert_eq!(directory.postings, fresh.postings, "step {number}");
        assert_eq!(directory.positions, fresh.positions, "step {number}");

        let found = |directory: &Directory| {
            let rows = directory.rows.iter();
            Vec::from_iter(
                rows.map(|row| Some(row.instance_at([10, 9, 0, 1].into())?.id().to_owned())),
            )
        };
        assert_eq!(found(&directory), found(&fresh), "step {number}");
    }
}

#[test]
fn a_change_touches_only_its_own_postings() {
    let mut members = crowd(1).members;
    let mut directory = Directory::new(&members);
    let mut change = |address: &str, health| {
        let others = (0..200).map(|number| {
            ServiceInstance::new(format!("job{number}"), 1).with_address(format!("10.2.0.{number}"))
        });
        let web = ServiceInstance::new("web", 1)
            .with_address(address)
            .with_health(health, "");
        set_instances(&mut members[0], others.chain([web]).collect());

        let before = directory.postings.clone();
        directory.update(&members, Some([0].into()), 10);
        directory.postings.copied_shards(&before)
    };

    change("10.9.0.1", Health::Passing);
    assert_eq!(change("10.9.0.1", Health::Warning), 1);
    assert_eq!(change("10.9.0.1", Health::Critical), 0);
    assert!(change("10.9.0.2", Health::Critical) <= 2);
}
