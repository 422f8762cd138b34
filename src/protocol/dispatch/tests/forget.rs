//! The cost and the confirmation of many removals at once.

use std::ops::Range;

use super::*;
use crate::member::Attribute;
use crate::protocol::lifecycle::LIVENESS_CHECKS_MAX;
use crate::protocol::stats::{Direction, Transport};
use crate::wire::MessageKind;

const ALIVE: usize = 30;
const ALL_KNOW: Forgetting = Forgetting::Spreading {
    known: ALIVE,
    alive: ALIVE,
};

impl Cluster {
    /// A cluster from which `count` members have left. They come in small groups, because the cost of
    /// gossip grows with the square of the running nodes.
    fn with_departed(count: usize) -> Self {
        Self::with_departed_groups(count, 10, None)
    }

    /// The members of each group leave together, after each has made `change`.
    fn with_departed_groups(count: usize, size: usize, change: Option<&MetadataChange>) -> Self {
        let mut cluster = Cluster::unjoined(ALIVE + count);
        cluster.join_in_turn(1..ALIVE);
        for first in (ALIVE..ALIVE + count).step_by(size) {
            let group = first..(first + size).min(ALIVE + count);
            cluster.join_in_turn(group.clone());
            for (index, change) in group.clone().zip(change.into_iter().cycle()) {
                let apply = |node: &mut Node, now, effects: &mut Effects| {
                    node.change_metadata(now, change, effects)
                };
                cluster.call(index, apply).unwrap();
            }
            cluster.run(if change.is_some() { 3 } else { 1 });

            let timeout = Duration::from_secs(1);
            for index in group {
                cluster.feed(index, Command::Leave { timeout });
            }
            cluster.run(2);
        }

        cluster.hosts.truncate(ALIVE);
        cluster.run(10);
        cluster
    }

    fn join_in_turn(&mut self, hosts: Range<usize>) {
        for index in hosts {
            self.join(index);
            self.run_for(Duration::from_millis(50));
        }
    }

    /// Asks node 0 to forget `members`, at the pace of `rumord forget`, and returns its answers.
    fn forget(&mut self, members: Range<usize>) -> Vec<Forgetting> {
        let request = |index| {
            let name = &name(index);
            self.feed(0, Command::Forget { name });
            let progress = self.hosts[0].node.forgetting(name);
            self.run_for(Duration::from_millis(2));
            progress
        };
        members.map(request).collect()
    }

    /// The datagrams that node 0 and all nodes send during `work`.
    fn datagrams(&mut self, work: impl FnOnce(&mut Self)) -> (u64, u64) {
        let is_sent = |(direction, _, transport): (Direction, MessageKind, Transport)| {
            direction == Direction::Sent && transport == Transport::Datagram
        };
        let sent = |host: &Host| -> u64 {
            let messages = host.node.stats().messages.iter();
            let sent = messages.filter(|&(label, _)| is_sent(label));
            sent.map(|(_, count)| count).sum()
        };
        let total = |hosts: &[Host]| hosts.iter().map(sent).sum::<u64>();

        let own = sent(&self.hosts[0]);
        let all = total(&self.hosts);
        work(self);
        (sent(&self.hosts[0]) - own, total(&self.hosts) - all)
    }

    /// The number of hosts that no longer list `member`.
    fn count_without(&self, member: usize) -> usize {
        let statuses = self
            .hosts
            .iter()
            .map(|host| host.node.status_of(&name(member)));
        statuses.filter(Option::is_none).count()
    }
}

#[test]
#[ignore = "slow"]
fn slow_a_batch_costs_a_small_multiple_of_one_removal() {
    let mut cluster = Cluster::with_departed(101);
    let mut cost = |members: Range<usize>| {
        cluster.datagrams(|cluster| {
            cluster.forget(members.clone());
            cluster.run(2);
            assert_eq!(
                cluster.forget(members.clone()),
                vec![ALL_KNOW; members.len()]
            );
            for member in members {
                assert_eq!(cluster.count_without(member), ALIVE);
            }
        })
    };

    let one = cost(ALIVE..ALIVE + 1);
    let batch = cost(ALIVE + 1..ALIVE + 101);
    assert!(batch.0 < 8 * one.0, "{batch:?} against {one:?}");
    assert!(batch.1 < 8 * one.1, "{batch:?} against {one:?}");
}

#[test]
fn a_member_confirms_only_the_tombstones_that_have_reached_it() {
    let mut cluster = Cluster::with_departed(60);
    let batch = ALIVE..ALIVE + 60;
    let one_is_missing = Forgetting::Spreading {
        known: ALIVE - 1,
        alive: ALIVE,
    };

    // Node 1 confirms the first removal, and is then cut off.
    cluster.forget(ALIVE..ALIVE + 1);
    cluster.run_for(Duration::from_millis(50));
    cluster.hosts[1].state = HostState::CutOff;
    cluster.forget(batch.clone());
    cluster.run(1);
    let progress = cluster.forget(batch.clone());
    assert_eq!(progress[0], ALL_KNOW);
    assert_eq!(progress[1..], [one_is_missing; 59]);

    cluster.hosts[1].state = HostState::Online;
    for _ in 0..20 {
        cluster.run_for(Duration::from_millis(100));
        for member in batch.clone() {
            let is_complete = cluster.hosts[0].node.forgetting(&name(member)) == ALL_KNOW;
            assert!(!is_complete || cluster.count_without(member) == ALIVE);
        }
    }
    assert_eq!(cluster.forget(batch), [ALL_KNOW; 60]);
}

#[test]
#[ignore = "slow"]
fn slow_ephemeral_members_that_expire_together_share_their_datagrams() {
    let ephemeral = MetadataChange::Attribute(Attribute::Ephemeral, "15".into());
    let [one, batch] = [1, 100].map(|count| {
        let mut cluster = Cluster::with_departed_groups(count, count, Some(&ephemeral));
        assert_eq!(cluster.count_without(ALIVE), 0);
        let (_, all) = cluster.datagrams(|cluster| cluster.run(7));
        for member in ALIVE..ALIVE + count {
            assert_eq!(cluster.count_without(member), ALIVE);
        }
        all
    });
    assert!(batch < 5 * one, "{batch} against {one}");
}

#[test]
fn only_a_limited_number_of_members_are_probed_at_once() {
    let limit = LIVENESS_CHECKS_MAX;
    let mut cluster = Cluster::unjoined(limit + 2);
    cluster.join_in_turn(1..limit + 2);
    cluster.run(3);

    for index in 1..limit + 2 {
        let name = &name(index);
        cluster.feed(0, Command::Forget { name });
        let progress = cluster.hosts[0].node.forgetting(name);
        assert_eq!(progress == Forgetting::Busy, index > limit, "{progress:?}");
    }
}
