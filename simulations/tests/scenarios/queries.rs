//! Queries under packet loss, blocked paths and failing members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rumord::internals::member::{NodeName, QUERY_BYTES_MAX, QueryOutcome, QueryReply};
use rumord::protocol::{Command, Event, QueryAnswer, QueryToken};
use rumord_sim::net::network::Dropped;
use rumord_sim::{Link, ProcessId, Restart, TransportFilter, World};

use crate::support::{quiet_cluster, seconds};

const TIMEOUT: Duration = Duration::from_secs(120);
const STEP: Duration = Duration::from_millis(1);

/// A query to all members, whose handlers echo the payload. Panics on any duplicate.
#[derive(Default)]
struct Run {
    payload: Vec<u8>,
    handled: BTreeSet<ProcessId>,
    unanswered: BTreeMap<ProcessId, QueryToken>,
    replies: BTreeMap<NodeName, QueryReply>,
    is_finished: bool,
}

impl Run {
    /// Sends the query from the first of `nodes`.
    fn start(world: &mut World, nodes: &[ProcessId], bytes: usize) -> Self {
        let members = world.process(nodes[0]).node.members(world.now());
        let members: Vec<_> = members.map(|member| member.name).collect();
        let payload = vec![7; bytes];
        world
            .start_query(nodes[0], "echo", &payload, &members, TIMEOUT)
            .expect("a valid query");
        Run {
            payload,
            ..Run::default()
        }
    }

    fn advance(&mut self, world: &mut World, length: Duration) {
        world.run_for(length);
        for (node, query) in world.take_queries() {
            assert_eq!(query.payload, self.payload);
            assert!(self.handled.insert(node), "{node:?} handled it twice");
            self.unanswered.insert(node, query.token);
        }
        for (_, event) in world.take_events() {
            match event {
                Event::QueryReplied { reply, .. } => {
                    assert_eq!(self.replies.insert(reply.member.clone(), reply), None);
                }
                Event::QueryFinished { .. } => self.is_finished = true,
                _ => {}
            }
        }
    }

    fn answer(&mut self, world: &mut World) {
        while let Some((node, token)) = self.unanswered.pop_first() {
            let answer = QueryAnswer::Response(self.payload.clone());
            world.command(node, Command::AnswerQuery { token, answer });
        }
    }

    /// Runs to the end of the query and returns the time that took.
    fn finish(&mut self, world: &mut World) -> Duration {
        let mut took = Duration::ZERO;
        while !self.is_finished {
            assert!(took < 2 * TIMEOUT, "the query never ended");
            self.answer(world);
            self.advance(world, STEP);
            took += STEP;
        }
        // Lets delayed duplicates arrive.
        self.advance(world, seconds(1.0));
        took
    }

    /// The members that did not echo the payload, with their status.
    fn exceptions(&self) -> Vec<(&str, &str)> {
        let echo = QueryOutcome::Response(self.payload.clone());
        let others = self.replies.values().filter(|reply| reply.outcome != echo);
        others
            .map(|reply| (reply.member.as_str(), reply.outcome.as_str()))
            .collect()
    }
}

#[test]
fn a_thousand_members_respond_once_each_at_ten_percent_loss() {
    for (seed, bytes, bound) in [(1, 100, 10.0), (2, 1000, 10.0), (3, 2000, 60.0)] {
        let (mut world, nodes) = quiet_cluster(seed, 1000);
        world.set_usual_link(Link {
            duplicated: 0.05,
            reordered: 0.05,
            reordered_by: seconds(0.5),
            ..Link::LAN.losing(0.1)
        });
        let mut run = Run::start(&mut world, &nodes, bytes);
        let took = run.finish(&mut world);
        println!("1,000 responses of {bytes} bytes at 10 % loss: {took:?}");
        assert_eq!(run.exceptions(), []);
        assert_eq!((run.handled.len(), run.replies.len()), (1000, 1000));
        assert!(took < seconds(bound));
        assert_eq!(world.tally().dropped.get(&Dropped::SocketFull), None);
    }
}

#[test]
fn simultaneous_responses_do_not_overflow_a_stalled_origin() {
    let (mut world, nodes) = quiet_cluster(1, 1000);
    world.set_usual_link(Link::LAN.losing(0.1));
    let mut run = Run::start(&mut world, &nodes, 1000);
    run.advance(&mut world, seconds(2.0));
    assert_eq!(run.unanswered.len(), 1000);
    world.block_io(nodes[0], seconds(0.05));
    run.answer(&mut world);
    run.advance(&mut world, seconds(0.04));
    let queued = world.tally().open();
    assert!((50..=256).contains(&queued), "{queued} datagrams");
    run.finish(&mut world);
    assert_eq!((run.exceptions(), run.replies.len()), (vec![], 1000));
}

#[test]
fn a_query_ends_as_soon_as_all_have_responded() {
    let (mut world, nodes) = quiet_cluster(1, 100);
    for (bytes, bound) in [(0, 0.01), (QUERY_BYTES_MAX, 1.0)] {
        let mut run = Run::start(&mut world, &nodes, bytes);
        let took = run.finish(&mut world);
        assert_eq!((run.exceptions(), run.replies.len()), (vec![], 100));
        assert!(took < seconds(bound), "{bytes} bytes: {took:?}");
    }
}

#[test]
fn tcp_replaces_blocked_udp_and_a_small_mtu() {
    let (mut world, nodes) = quiet_cluster(1, 5);
    world.cut(nodes[0], nodes[1], TransportFilter::Datagrams);
    world.cut(nodes[2], nodes[0], TransportFilter::Datagrams);
    world.set_usual_link(Link {
        datagram_bytes_max: 600,
        ..Link::LAN
    });
    for bytes in [10, 1000] {
        let mut run = Run::start(&mut world, &nodes, bytes);
        run.finish(&mut world);
        assert_eq!((run.exceptions(), run.replies.len()), (vec![], 5));
    }
}

#[test]
fn stuck_crashed_and_restarted_members_are_named() {
    let (mut world, nodes) = quiet_cluster(1, 6);
    let mut run = Run::start(&mut world, &nodes, 10);
    run.advance(&mut world, seconds(0.05));
    run.unanswered.retain(|node, _| !nodes[1..4].contains(node));
    world.crash(nodes[2]);
    world.crash(nodes[3]);
    let restarted = world.restart(nodes[3], Restart::default());
    run.finish(&mut world);
    assert_eq!(
        run.exceptions(),
        [
            ("n2", "timed-out"),
            ("n3", "unreachable"),
            ("n4", "unreachable")
        ]
    );
    assert!(!run.handled.contains(&restarted));
}
