//! Behaviour that spans subsystems, on a few nodes joined by a lossless network.

#[allow(dead_code, reason = "the fuzz targets use more of it")]
mod cluster;
mod forget;
mod patches;
mod saved_peers;
mod versions;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use self::cluster::{Arrival, Host, HostState};
use crate::member::{Generation, Key, Keyring, MetadataError, NodeName, Remembered, Status, Tags};
use crate::protocol::context::testing::identity;
use crate::protocol::*;
use crate::time::Instant;
use crate::wire;
use crate::wire::{Carrier, ClusterTag, Message, Update};

fn address(host: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, host as u8 + 1], 7480))
}

fn name(index: usize) -> NodeName {
    format!("n{index}").parse().unwrap()
}

/// Starts the node of host `index`. All but the first have that one as their seed.
fn start_node(index: usize, own: Identity, saved: SavedState, now: Instant) -> Node {
    let startup = Startup {
        join: Vec::from_iter((index != 0).then(|| address(0).into())),
        saved,
        ..Startup::new(index as u64, Duration::ZERO)
    };
    Node::start(own, Config::lan(), startup, now, &mut Effects::new()).unwrap()
}

type Cluster = cluster::Cluster<()>;

impl Cluster {
    fn unjoined(size: usize) -> Self {
        let mut cluster = Cluster::empty((), Instant::ORIGIN, Duration::ZERO);
        for index in 0..size {
            let own = identity(index as u8);
            let node = start_node(index, own, SavedState::default(), cluster.now);
            cluster.add_host(node, address(index));
        }
        cluster
    }

    fn joined(size: usize) -> Self {
        let mut cluster = Cluster::unjoined(size);
        (1..size).for_each(|index| cluster.join(index));
        cluster.run(10);
        cluster
    }

    fn join(&mut self, index: usize) {
        let addresses = &[address(0)];
        self.feed(index, Input::Join { addresses });
    }

    /// Changes the metadata of node 1.
    fn change_metadata(&mut self, change: &MetadataChange) {
        self.call(1, |node, now, effects| {
            node.change_metadata(now, change, effects)
        })
        .unwrap();
    }

    /// Sets the advertised address of node 1.
    fn set_address(&mut self, to: SocketAddr) -> Result<MetadataOutcome, MetadataError> {
        self.call(1, |node, now, effects| node.set_address(now, to, effects))
    }

    fn run(&mut self, seconds: u64) {
        self.run_for(Duration::from_secs(seconds));
    }

    fn count(&self, wanted: impl Fn(&Event) -> bool) -> usize {
        let events = self.hosts.iter().flat_map(|host| &host.events);
        events.filter(|event| wanted(event)).count()
    }

    fn count_kind(&self, kind: EventKind) -> usize {
        self.count(|event| matches!(event, Event::Member(it) if it.kind == kind))
    }

    /// Moves node 1 to `to`.
    fn move_to(&mut self, to: SocketAddr) {
        self.hosts[1].addresses = vec![to];
        self.hosts[1].state = HostState::Online;
        assert_eq!(self.set_address(to), Ok(MetadataOutcome::Changed));
    }

    #[track_caller]
    fn assert_followed(&self, to: SocketAddr) {
        for Host { node, .. } in &self.hosts {
            let record = node.record_of(&name(1)).unwrap();
            assert_eq!(record.current_metadata().unwrap().address, to);
            assert_eq!(record.claim.generation, Generation(1));
            let alive = node
                .members(self.now)
                .filter(|it| it.status == Status::Alive);
            assert_eq!(alive.count(), self.hosts.len());
            assert!(node.state().ready);
        }
        assert_eq!(self.count_kind(EventKind::Conflict), 0);
        assert_eq!(
            self.count_joins(JoinOutcome::Refused(RefusalReason::NameConflict)),
            0
        );
        assert_eq!(self.count_joins(JoinOutcome::Itself), 0);
    }

    fn count_joins(&self, wanted: JoinOutcome) -> usize {
        self.count(|event| matches!(event, Event::Join { outcome, .. } if *outcome == wanted))
    }
}

#[test]
fn peers_follow_address_changes_without_a_death() {
    for tag_count in [0, 20] {
        let mut cluster = Cluster::joined(8);
        let tags = (0..tag_count).map(|n| (format!("tag{n}"), "x".repeat(200)));
        let change = &MetadataChange::Tags(tags.collect());
        cluster.change_metadata(change);
        cluster.run(5);
        assert_eq!(
            cluster.hosts[1].node.own_metadata().unwrap().is_large(),
            tag_count > 0
        );
        for to in [address(50), address(40), address(1)] {
            cluster.move_to(to);
            cluster.run(2);
            cluster.assert_followed(to);
        }
        assert_eq!(cluster.count_kind(EventKind::MemberDead), 0);
    }
}

#[test]
fn a_node_declared_dead_returns_at_its_new_address() {
    for (size, announcement_lost) in [(2, false), (2, true), (5, false), (5, true)] {
        let mut cluster = Cluster::joined(size);
        cluster.hosts[1].state = HostState::CutOff;
        cluster.run(60);
        assert_eq!(
            cluster.hosts[0].node.status_of(&name(1)),
            Some(Status::Dead)
        );
        cluster.move_to(address(50));
        if announcement_lost {
            cluster.hosts[1].state = HostState::CutOff;
            cluster.run(60);
            cluster.hosts[1].state = HostState::Online;
        }
        cluster.run(10);
        cluster.assert_followed(address(50));
    }
}

#[test]
fn a_joining_node_joins_at_its_new_address() {
    let mut cluster = Cluster::unjoined(2);
    cluster.hosts[1].state = HostState::CutOff;
    cluster.join(1);
    cluster.run(30);
    cluster.move_to(address(50));
    cluster.run(1);
    cluster.assert_followed(address(50));
}

#[test]
fn a_join_succeeds_while_the_old_address_is_listed_and_answers() {
    let mut cluster = Cluster::unjoined(2);
    cluster.join(1);
    let request = cluster.in_flight.pop_front().unwrap();
    cluster.deliver(request);
    cluster.in_flight.clear();
    cluster.move_to(address(50));
    cluster.hosts[1].addresses.push(address(1));
    cluster.run(5);
    cluster.assert_followed(address(50));
}

#[test]
fn an_unusable_or_equal_address_changes_nothing() {
    let mut cluster = Cluster::joined(2);
    assert!(
        cluster
            .set_address("0.0.0.0:7480".parse().unwrap())
            .is_err()
    );
    assert_eq!(
        cluster.set_address(address(1)),
        Ok(MetadataOutcome::Unchanged)
    );
    cluster.assert_followed(address(1));
}

#[test]
fn a_reset_answers_pending_requests_and_accepts_new_ones() {
    let mut cluster = Cluster::joined(2);
    let ring = &Arc::new(Keyring::of_file(&[Key::from([7; 32])]).unwrap());
    cluster.feed(0, Command::ReplaceKeyring(ring));
    cluster.hosts[1].state = HostState::CutOff;
    for round in 1..=2 {
        cluster.feed(0, Command::PollKeyrings);
        cluster.feed(0, Command::Examine);
        if round == 1 {
            cluster.now = cluster.now + Config::lan().dead_retention;
        }
        cluster.run(6);
        assert_eq!(
            cluster.count(|it| matches!(it, Event::KeyringPolled(_))),
            round
        );
        assert_eq!(cluster.count(|it| matches!(it, Event::Examined(_))), round);
    }
    let incomplete = |it: &Event| matches!(it, Event::KeyringPolled(it) if it.silent == [name(1)]);
    assert_eq!(cluster.count(incomplete), 2);
}

/// A cluster whose first node knew the `former` members in an earlier run.
fn restarted(size: usize, former: &[u8]) -> Cluster {
    let remembered = |&index: &u8| Remembered {
        name: name(index.into()),
        address: address(index.into()),
        node_id: identity(index).node_id,
        generation: Generation(1),
        silence: Duration::ZERO,
        stored: true,
    };
    let saved = SavedState {
        members: former.iter().map(remembered).collect(),
        ..SavedState::default()
    };

    let mut cluster = Cluster::unjoined(size);
    cluster.hosts[0].node = start_node(0, identity(0), saved, cluster.now);
    (1..size).for_each(|index| cluster.join(index));
    cluster.run(10);
    cluster
}

#[test]
fn a_keyring_poll_reports_stored_members_until_a_former_peer_is_back() {
    for (size, former, later) in [
        (1, &[9][..], vec![name(9)]),
        (2, &[9], vec![name(9)]),
        (2, &[1, 9], vec![]),
    ] {
        let mut cluster = restarted(size, former);
        let ring = &Arc::new(Keyring::of_file(&[Key::from([7; 32])]).unwrap());
        for index in 0..size {
            cluster.feed(index, Command::ReplaceKeyring(ring));
        }
        for silent in [vec![name(9)], later] {
            cluster.hosts[0].events.clear();
            cluster.feed(0, Command::PollKeyrings);
            cluster.run(31);
            let fits = |it: &Event| matches!(it, Event::KeyringPolled(it) if it.silent == silent);
            assert_eq!(cluster.count(fits), 1, "{size}, {former:?}: {silent:?}");
        }
    }
}

#[test]
fn a_node_that_stays_alone_after_a_restart_forgets_nobody() {
    let (mut cluster, name) = (restarted(1, &[8, 9]), &name(9));
    for _ in 0..5 {
        cluster.feed(0, Command::Forget { name });
        cluster.run(20);
        assert_eq!(cluster.hosts[0].node.forgetting(name), Forgetting::Isolated);
    }
}

#[test]
fn a_forgotten_node_takes_the_next_generation_and_stays_ready() {
    let mut cluster = Cluster::joined(2);
    let before = cluster.hosts[1].node.state().generation;
    cluster.hosts[1].state = HostState::CutOff;
    cluster.run(60);
    cluster.feed(0, Command::Forget { name: &name(1) });
    assert_eq!(cluster.hosts[0].node.status_of(&name(1)), None);
    cluster.hosts[1].state = HostState::Online;
    cluster.run(10);
    let state = cluster.hosts[1].node.state();
    assert!(state.ready);
    assert_eq!(state.generation.0, before.0 + 1);
    assert!(cluster.hosts[0].node.record_of(&name(1)).is_some());
}

#[test]
fn a_member_corrects_corrupted_copies_of_its_metadata() {
    // The corrupted value sorts before or after the true one, or has a higher version.
    for (size, value, version) in [
        (2, "c", 1),
        (3, "a", 1),
        (3, "c", 1),
        (3, "c", 65),
        (30, "a", 1),
        (30, "c", 1),
    ] {
        let mut cluster = Cluster::joined(size);
        let tags = Tags::from([("zone".into(), "b".into())]);
        let change = &MetadataChange::Tags(tags.clone());
        cluster.change_metadata(change);
        cluster.now = cluster.now + Config::lan().push_delay;
        cluster.feed(1, Input::Deadline);
        let tag = ClusterTag::of("test");
        let corrupted = cluster.in_flight.iter_mut().find_map(|message| {
            let Arrival::Datagram(_, payload) = &mut message.arrival else {
                return None;
            };
            let Ok(Message::News(mut news)) = wire::decode(tag, payload, Carrier::Datagram) else {
                return None;
            };
            let Update::Record(mut update) = news.gossip.updates.first()?.clone() else {
                return None;
            };
            let copy = Arc::make_mut(Arc::make_mut(&mut update.record).metadata.as_mut()?);
            copy.tags.insert("zone".into(), value.into());
            copy.version = version;
            news.gossip.updates = vec![Update::Record(update)].into();
            *payload = wire::encode(tag, &Message::News(news));
            Some(())
        });
        assert!(corrupted.is_some());
        cluster.run(20);
        for Host { node, .. } in &cluster.hosts {
            let held = node
                .record_of(&name(1))
                .unwrap()
                .current_metadata()
                .unwrap();
            assert_eq!(
                Tags::from(&held.tags),
                tags,
                "{size} members, {value}, version {version}"
            );
        }
    }
}

#[test]
fn a_node_with_a_slow_clock_learns_of_members_that_start_much_later() {
    let mut cluster = Cluster::joined(4);
    let generation = Generation(RELEASE_UNIX_SECONDS + 90 * 24 * 3600);
    let restarted = Identity {
        generation,
        ..identity(3)
    };
    cluster.hosts[3].node = start_node(3, restarted, SavedState::default(), cluster.now);
    for index in [0, 2, 3] {
        let since_epoch = Duration::from_secs(generation.0);
        cluster.feed(index, Input::WallClock { since_epoch });
    }
    cluster.join(3);
    cluster.run(2);
    let held = cluster.hosts[1].node.record_of(&name(3)).unwrap().claim;
    assert_eq!((held.generation, held.status), (generation, Status::Alive));
}

#[test]
fn pings_that_waited_through_a_pause_show_no_skew_but_a_wrong_clock_still_does() {
    const PAUSED: usize = 1;
    let mut cluster = Cluster::joined(3);
    let set_clock = |cluster: &mut Cluster, index, ahead| {
        let since_epoch = Duration::from_secs(RELEASE_UNIX_SECONDS + ahead);
        cluster.feed(index, Input::WallClock { since_epoch });
    };
    (0..3).for_each(|index| set_clock(&mut cluster, index, 0));
    let warnings = |cluster: &Cluster| {
        cluster.count(|event| matches!(event, Event::ClockSkew { wrong: true, .. }))
    };

    // The others keep running for a moment, and their datagrams stay in the socket.
    let mut queued = Vec::new();
    let resumes = cluster.now + Duration::from_secs(15);
    for _ in 0..60 {
        cluster.now = cluster.now + Duration::from_millis(50);
        cluster.feed(0, Input::Deadline);
        cluster.feed(2, Input::Deadline);
        while let Some(message) = cluster.in_flight.pop_front() {
            match message.to {
                PAUSED => queued.push(message),
                _ => cluster.deliver(message),
            }
        }
    }

    cluster.now = resumes;
    cluster.feed(PAUSED, Input::Deadline);
    for message in queued {
        cluster.deliver(message);
    }
    assert_eq!(warnings(&cluster), 0);

    cluster.run(20);
    assert_eq!(warnings(&cluster), 0);
    set_clock(&mut cluster, PAUSED, 300);
    cluster.run(20);
    assert_eq!(warnings(&cluster), 1);
}

/// A cluster, and an undelivered push in which node 1 patches its large metadata.
fn pending_patch(size: usize) -> (Cluster, wire::News) {
    let mut cluster = Cluster::joined(size);
    for zone in ["a", "b"] {
        cluster.run(5);
        let tags = [
            ("pad".into(), "x".repeat(500)),
            ("zone".into(), zone.into()),
        ];
        let change = &MetadataChange::Tags(tags.into());
        cluster.change_metadata(change);
    }
    let last = cluster.in_flight.drain(..).next_back();
    let Some(Arrival::Datagram(_, payload)) = last.map(|message| message.arrival) else {
        panic!("expected a datagram")
    };
    match wire::decode(ClusterTag::of("test"), &payload, Carrier::Datagram) {
        Ok(Message::News(news)) => (cluster, news),
        other => panic!("expected a push, got {other:?}"),
    }
}

/// Delivers `news` from node 1 to node 0, and returns whether it was applied as a patch.
fn push(cluster: &mut Cluster, news: wire::News) -> bool {
    let payload = &wire::encode(ClusterTag::of("test"), &Message::News(news));
    let from = address(1);
    cluster.hosts[0].events.clear();
    cluster.feed(0, Input::Datagram { from, payload });
    cluster.hosts[0].events.contains(&Event::MetadataPatched)
}

#[test]
fn a_malformed_patch_is_counted_and_the_metadata_is_fetched() {
    for reason in [Rejection::Malformed, Rejection::Metadata] {
        let (mut cluster, mut news) = pending_patch(3);
        let mut extension = news.gossip.extensions[0].clone();
        let mut bytes = extension.bytes.into_vec();
        let zone = bytes.iter().rposition(|&byte| byte == b'b').unwrap();
        match reason {
            Rejection::Malformed => bytes.truncate(zone),
            _ => bytes[zone] = b'c',
        }
        extension.bytes = bytes.into();
        news.gossip.extensions = vec![extension].into();
        let revision = cluster.hosts[0].node.revision();
        assert!(!push(&mut cluster, news));
        assert_eq!(cluster.hosts[0].node.revision(), revision);
        cluster.run(2);
        for (index, Host { node, .. }) in cluster.hosts.iter().enumerate() {
            let record = node.record_of(&name(1)).unwrap();
            assert_eq!(record.current_metadata().unwrap().tags["zone"], "b");
            assert_eq!(node.stats().rejected.get(reason), u64::from(index == 0));
        }
    }
}

#[test]
fn a_replayed_patch_is_applied_and_forwarded_once() {
    let (mut cluster, news) = pending_patch(17);
    assert!(push(&mut cluster, news.clone()));
    assert_eq!(cluster.in_flight.drain(..).count(), 1);
    assert!(!push(&mut cluster, news));
    assert!(cluster.in_flight.is_empty());
}
