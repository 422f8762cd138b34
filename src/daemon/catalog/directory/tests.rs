//! A change must affect only its own topics.

use super::*;
use crate::daemon::catalog::tests::{in_sites, offering, place, service};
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
        assert_eq!(directory.names().count(), 2);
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
