//! Shared setup and assertions.

use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Parser;
use rumord::internals::protocol::{Config, Direction, EventKind, Transport};
use rumord::member::Status;
use rumord::time::Instant;
use rumord_sim::commands::{CommandLine, run};
use rumord_sim::engine::world::{Checking, Recording};
use rumord_sim::{Options, ProcessId, World};
use tempfile::TempDir;

/// A cluster of `count` nodes that list each other as alive.
pub fn cluster(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    let mut world = World::new(Options::seeded(seed));
    let nodes = world.start_cluster(count);
    (world, nodes)
}

/// A cluster that has run for a minute, so every member has been probed many times.
pub fn settled(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    let (mut world, nodes) = cluster(seed, count);
    world.run_for(Duration::from_secs(60));
    (world, nodes)
}

/// Like [`settled`], with the watches that reveal process exits.
pub fn settled_with_watches(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    let mut world = World::new(Options::seeded(seed));
    world.enable_watches();
    let nodes = world.start_cluster(count);
    world.run_for(Duration::from_secs(60));
    (world, nodes)
}

/// Members that know each other from the start.
pub fn quiet_cluster(seed: u64, count: usize) -> (World, Vec<ProcessId>) {
    let mut world = World::new(Options {
        recording: Recording::Nothing,
        checking: checking(count),
        ..Options::seeded(seed)
    });
    let nodes = world.start_full(count);
    world.run_for(seconds(10.0));
    (world, nodes)
}

/// Members that know each other from the start, and have run with `config` for ten seconds.
pub fn configured(config: Config, count: usize) -> (World, Vec<ProcessId>) {
    let mut world = World::new(Options {
        config,
        ..Options::seeded(1)
    });
    let nodes = world.start_full(count);
    world.run_for(seconds(10.0));
    (world, nodes)
}

/// Enables invariant checks only for clusters small enough to check quickly.
pub fn checking(count: usize) -> Checking {
    if count > 100 {
        Checking::Nothing
    } else {
        Checking::Everything
    }
}

/// A duration in seconds.
pub fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

/// Makes members lose 80 % of their packets until all have evicted them. The loss then ends, but
/// their quarantine continues.
pub fn evict(world: &mut World, members: &[ProcessId]) {
    let rules: Vec<_> = members.iter().map(|&id| world.lose(id, 0.8)).collect();
    let evicted = world.run_until(seconds(60.0), |world| {
        let knows = |id| world.process(id).node.state().quarantine_ends.is_some();
        let gone = |&id: &ProcessId| knows(id) && world.everyone_marks_dead(id);
        members.iter().all(gone)
    });
    assert!(evicted.is_some(), "{members:?} stay");
    for rule in rules.into_iter().flatten() {
        world.remove_rule(rule);
    }
    world.run_for(seconds(3.0));
}

/// The members reported dead after `since`, with their observers.
pub fn deaths(world: &World, since: Instant) -> Vec<String> {
    let dead = world
        .member_events()
        .filter(|news| news.at >= since && news.event.kind == EventKind::MemberDead);
    dead.map(|news| {
        let (member, evidence) = (&news.event.member, &news.event.evidence);
        format!("{:?} {}: {member} {evidence:?}", news.at, news.observer)
    })
    .collect()
}

/// The deaths after `since`, except those of `except`.
pub fn other_deaths(world: &World, since: Instant, except: &[ProcessId]) -> Vec<String> {
    let names: Vec<_> = except.iter().map(|&id| &world.process(id).name).collect();
    let dead = world.member_events().filter(|news| {
        news.at >= since
            && news.event.kind == EventKind::MemberDead
            && !names.contains(&&news.event.member)
    });
    dead.map(|news| format!("{:?} {}: {:?}", news.at, news.observer, news.event))
        .collect()
}

/// The number of `kind` events about `subject` since `since`, for each other running process.
pub fn counts(
    world: &World,
    subject: ProcessId,
    kind: EventKind,
    since: Instant,
) -> Vec<(ProcessId, usize)> {
    let name = &world.process(subject).name;
    let count = |observer: ProcessId| {
        world
            .member_events_of(subject, kind, since)
            .filter(|news| news.observer == observer)
            .count()
    };
    world
        .up()
        .filter(|process| process.name != *name)
        .map(|process| (process.id, count(process.id)))
        .collect()
}

/// Asserts that every observer emitted `kind` about `subject` exactly `times` times.
#[track_caller]
pub fn assert_each_said(
    world: &World,
    subject: ProcessId,
    kind: EventKind,
    times: usize,
    since: Instant,
) {
    for (observer, said) in counts(world, subject, kind, since) {
        assert_eq!(said, times, "{observer} on {kind:?} of {subject}");
    }
}

/// The statuses that `observer` shows of `others`.
pub fn views(world: &World, observer: ProcessId, others: &[ProcessId]) -> Vec<Option<Status>> {
    others
        .iter()
        .map(|&other| world.status(observer, other))
        .collect()
}

/// Mean, median, 99th percentile and maximum, in milliseconds, as text.
pub fn summary(mut lengths: Vec<Duration>) -> String {
    lengths.sort();
    let ms = |length: Duration| length.as_secs_f64() * 1000.0;
    let at = |share: f64| lengths[((lengths.len() - 1) as f64 * share) as usize];
    let mean = lengths.iter().copied().map(ms).sum::<f64>() / lengths.len() as f64;
    format!(
        "mean {mean:.1}, p50 {:.1}, p99 {:.1}, max {:.1} ms of {}",
        ms(at(0.5)),
        ms(at(0.99)),
        ms(at(1.0)),
        lengths.len()
    )
}

/// Datagrams and the bytes of their payload, sent by all nodes so far.
pub fn sent(world: &World) -> (u64, u64) {
    let messages = world.total(|stats| {
        let datagrams = stats.messages.iter().filter(|&((direction, _, by), _)| {
            (direction, by) == (Direction::Sent, Transport::Datagram)
        });
        datagrams.map(|(_, count)| count).sum()
    });
    let key = (Direction::Sent, Transport::Datagram);
    let bytes = world.total(|stats| stats.bytes.get(key));
    (messages, bytes)
}

/// Runs for `length` and returns the mean datagrams sent per node and second.
pub fn datagrams_per_second(world: &mut World, length: Duration) -> f64 {
    let before = sent(world).0;
    world.run_for(length);
    let nodes = world.up().count() as f64;
    (sent(world).0 - before) as f64 / length.as_secs_f64() / nodes
}

/// Runs a simulator command and returns its output and its error message, if any.
pub fn printed(arguments: &[&str]) -> (String, Option<String>) {
    let all = ["rumord-sim"].iter().chain(arguments);
    let command_line = CommandLine::try_parse_from(all).expect("parse the arguments");
    let mut out = Vec::new();
    let trouble = run(&command_line, &mut out).err();
    let text = String::from_utf8(out).expect("the output is UTF-8");
    (text, trouble.map(|trouble| trouble.to_string()))
}

/// The path of a directory that does not exist yet. It is removed on drop.
pub struct Directory {
    path: PathBuf,
    _parent: TempDir,
}

pub fn directory(name: &str) -> Directory {
    let _parent = TempDir::with_prefix("rumord-sim-").expect("create a temporary directory");
    let path = _parent.path().join(name);
    Directory { path, _parent }
}

impl Deref for Directory {
    type Target = Path;

    fn deref(&self) -> &Path {
        &self.path
    }
}
