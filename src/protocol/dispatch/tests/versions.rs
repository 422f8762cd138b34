//! Members with other ranges of wire versions.

use super::*;
use crate::member::{Incarnation, Record, StatusClaim, WireRange};
use crate::wire::{Age, Gossip, News, RecordUpdate, StatusUpdate};

const COMPATIBLE: [WireRange; 3] = [range(1, 5), range(5, 5), range(4, 9)];
const INCOMPATIBLE: [WireRange; 3] = [range(1, 1), range(1, 4), range(6, 9)];

/// The node that has another range, in clusters of three.
const OTHER: usize = 2;

const fn range(min: u8, max: u8) -> WireRange {
    WireRange { min, max }
}

impl Cluster {
    /// Makes a node advertise `wire`.
    fn advertise(&mut self, index: usize, wire: WireRange) {
        let table = &mut self.hosts[index].node.cx.table;
        let own = &mut table.get_mut(name(index).hash()).unwrap().record;
        Arc::make_mut(Arc::make_mut(own).metadata.as_mut().unwrap()).wire = wire;
    }

    /// Two members, and the node [`OTHER`], which advertises `wire` and has not joined.
    fn beside(wire: WireRange) -> Self {
        let mut cluster = Cluster::unjoined(3);
        cluster.advertise(OTHER, wire);
        cluster.join(1);
        cluster.run(5);
        cluster
    }

    fn record_of_other(&self) -> RecordUpdate {
        let cx = &self.hosts[OTHER].node.cx;
        cx.record_update(cx.table.get(cx.local.hash).unwrap())
    }

    fn tombstone_of_other(&self, status: Status) -> RecordUpdate {
        let mut update = self.record_of_other();
        Arc::make_mut(&mut update.record).claim.status = status;
        update
    }

    /// Sends node 0 an update in the name of node 1.
    fn gossip(&mut self, update: Update) {
        let news = Message::News(News {
            sender: self.hosts[1].node.cx.sender(),
            gossip: Gossip {
                updates: vec![update].into(),
                ..Gossip::default()
            },
        });
        let from = address(1);
        let payload = &wire::encode(ClusterTag::of("test"), &news);
        self.feed(0, Input::Datagram { from, payload });
    }

    fn status_at(&self, observer: usize, member: usize) -> Option<Status> {
        let record = self.hosts[observer].node.record_of(&name(member))?;
        Some(record.claim.status)
    }

    /// The members that `observer` has reported as incompatible, with repetitions.
    fn reported_by(&self, observer: usize) -> Vec<(NodeName, WireRange)> {
        let events = self.hosts[observer].events.iter();
        let reports = events.filter_map(|event| match event {
            Event::IncompatibleMember { name, wire, .. } => Some((name.clone(), *wire)),
            _ => None,
        });
        reports.collect()
    }

    fn members_agree(&self) -> bool {
        self.hosts[0].node.cx.table.fingerprint() == self.hosts[1].node.cx.table.fingerprint()
    }
}

#[test]
fn a_compatible_range_is_accepted_from_a_joiner_a_seed_and_gossip() {
    for wire in COMPATIBLE {
        let mut cluster = Cluster::beside(wire);
        cluster.advertise(0, wire);
        cluster.join(OTHER);
        cluster.run(5);

        for observer in 0..3 {
            let statuses = [0, 1, OTHER].map(|member| cluster.status_at(observer, member));
            assert_eq!(statuses, [Some(Status::Alive); 3], "{wire:?}");
            assert_eq!(cluster.reported_by(observer), []);
        }
    }
}

#[test]
fn an_incompatible_joiner_is_refused() {
    for wire in INCOMPATIBLE {
        let mut cluster = Cluster::beside(wire);
        cluster.join(OTHER);
        cluster.run(30);

        assert!(cluster.count_joins(JoinOutcome::Refused(RefusalReason::Record)) > 1);
        assert_eq!(cluster.status_at(0, OTHER), None);
        assert_eq!(cluster.reported_by(0), [(name(OTHER), wire)]);
        assert!(
            cluster.hosts[0]
                .node
                .stats()
                .rejected
                .get(Rejection::Version)
                > 1
        );
    }
}

#[test]
fn an_incompatible_seed_is_refused() {
    for wire in INCOMPATIBLE {
        let mut cluster = Cluster::unjoined(2);
        cluster.advertise(0, wire);
        cluster.join(1);
        cluster.run(30);

        assert!(cluster.count_joins(JoinOutcome::Refused(RefusalReason::Version)) > 0);
        assert_eq!(cluster.status_at(1, 0), None);
        assert!(!cluster.hosts[1].node.state().ready);
        assert_eq!(cluster.reported_by(1), [(name(0), wire)]);
    }
}

#[test]
fn a_peers_incompatible_member_is_refused_until_it_is_a_tombstone() {
    let wire = range(1, 4);
    let mut cluster = Cluster::beside(wire);
    let record = cluster.record_of_other();
    cluster.gossip(Update::Record(record.clone()));
    assert_eq!(cluster.reported_by(0), [(name(OTHER), wire)]);

    // Node 1 stands for a peer that accepts the member. Syncs cannot remove the difference, and back off.
    cluster.hosts[1].node.cx.merge(&record);
    cluster.run(150);
    assert_eq!(cluster.status_at(1, OTHER), Some(Status::Alive));
    assert_eq!(cluster.status_at(0, OTHER), None);
    assert_eq!(cluster.reported_by(0).len(), 3);
    let syncs = |cluster: &Cluster| cluster.hosts[0].node.stats().exchanges;
    assert!((1..=30).contains(&syncs(&cluster)), "{}", syncs(&cluster));

    // Only a sync brings this tombstone to node 0.
    cluster.hosts[OTHER].state = HostState::CutOff;
    let tombstone = cluster.tombstone_of_other(Status::Dead);
    cluster.hosts[1].node.cx.merge(&tombstone);
    cluster.run(30);
    assert_eq!(cluster.status_at(0, OTHER), Some(Status::Dead));
    assert!(cluster.members_agree());
    let settled = syncs(&cluster);
    cluster.run(60);
    assert_eq!(syncs(&cluster), settled);
}

#[test]
fn only_a_compatible_process_replaces_the_tombstone() {
    for status in [Status::Dead, Status::Left] {
        let mut cluster = Cluster::beside(range(1, 4));
        cluster.hosts[OTHER].state = HostState::CutOff;
        let alive = cluster.record_of_other().record.claim;
        let tombstone = cluster.tombstone_of_other(status);
        cluster.gossip(Update::Record(tombstone));
        cluster.run(5);
        assert!(cluster.members_agree());
        assert_eq!(cluster.reported_by(0), []);

        let refuted = StatusClaim {
            incarnation: Incarnation(1),
            ..alive
        };
        let refutation = StatusUpdate::of(name(OTHER).hash(), &refuted, Age(0));
        cluster.gossip(Update::Status(refutation));
        assert_eq!(cluster.status_at(0, OTHER), Some(status));

        let upgraded = Identity {
            generation: Generation(2),
            ..identity(OTHER as u8)
        };
        cluster.gossip(Update::Record(upgraded.record().unwrap()));
        assert_eq!(cluster.status_at(0, OTHER), Some(Status::Alive));
    }
}

#[test]
fn an_announced_member_is_dead_once_its_metadata_proves_incompatible() {
    for (wire, expected) in [(range(1, 4), Status::Dead), (range(1, 5), Status::Alive)] {
        let mut cluster = Cluster::beside(wire);
        let mut large = cluster.record_of_other();
        let Record { metadata, .. } = Arc::make_mut(&mut large.record);
        let metadata = Arc::make_mut(metadata.as_mut().unwrap());
        metadata.version += 1;
        metadata.tags.insert("large".into(), "x".repeat(2000));

        let cx = &mut cluster.hosts[OTHER].node.cx;
        cx.merge(&large);
        let update = cx.datagram_update(cx.local.hash, cx.table.get(cx.local.hash).unwrap());
        std::assert_matches!(update, Update::Announced(_));
        cluster.gossip(update);
        cluster.run(30);

        for observer in [0, 1] {
            assert_eq!(cluster.status_at(observer, OTHER), Some(expected));
            assert!(cluster.hosts[observer].node.cx.announced.is_idle());
        }
        assert!(cluster.members_agree());
        assert_eq!(cluster.reported_by(0).is_empty(), expected == Status::Alive);
    }
}
