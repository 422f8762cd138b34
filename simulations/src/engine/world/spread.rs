//! Times how long a claim about one member takes to reach every process.
//!
//! A claim is a [`StatusClaim`] (status, generation and incarnation), and optionally a version of the
//! member's metadata. A watch follows one claim. It is unrelated to the watch connections of exit
//! detection.
//!
//! Only a process whose table has changed is examined, which avoids asking every node after every
//! event.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rumord::internals::member::{NodeName, Record, Status, StatusClaim};
use rumord::internals::protocol::{Command, Input, Node};
use rumord::internals::wire::{
    self, Age, Carrier, ClusterTag, Gossip, Message, News, Sender, StatusUpdate, Update,
};
use rumord::time::Instant;

use super::World;
use crate::engine::process::ProcessId;

/// Identifies a watched claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WatchId(usize);

/// A claim and the processes that still lack it.
#[derive(Debug)]
pub(super) struct ClaimWatch {
    member: NodeName,
    at_least: StatusClaim,
    /// The minimum version of the metadata, if that is part of the claim.
    version: Option<u32>,
    /// Whether each process, by index, still lacks the claim.
    unaware: Vec<bool>,
    /// The number of processes that still lack it.
    missing: usize,
    since: Instant,
    /// The time at which the last process received it.
    known_at: Option<Instant>,
    /// One entry per process while receipts are recorded, and empty otherwise.
    receipts: Vec<Option<Receipt>>,
}

/// The first arrival of a claim at a process.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Receipt {
    /// The time since the watch began.
    pub after: Duration,
    /// The number of messages in the chain from the origin.
    pub hops: u32,
}

/// Identifies the sender of the message that a process is handling.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Datagram(SocketAddr),
    Frame(&'a [u8]),
}

impl<'a> Source<'a> {
    pub(super) fn of(command: &Command<'a>) -> Option<Self> {
        match *command {
            Command::Input(Input::Datagram { from, .. }) => Some(Source::Datagram(from)),
            Command::Input(Input::Request { frame, .. } | Input::Reply { frame, .. }) => {
                Some(Source::Frame(frame))
            }
            _ => None,
        }
    }
}

impl ClaimWatch {
    /// Records the receipt if `node` has just obtained the claim.
    fn update(&mut self, id: ProcessId, node: &Node, sender: Option<ProcessId>, now: Instant) {
        let was_unaware = self.unaware.get(id.0).copied().unwrap_or(false);
        let has_claim = |record: &Arc<Record>| {
            let stored = record.current_metadata().map(|metadata| metadata.version);
            let has_version = self
                .version
                .is_none_or(|wanted| stored.is_some_and(|stored| stored >= wanted));
            record.claim >= self.at_least && has_version
        };
        if !was_unaware || !node.record_of(&self.member).is_some_and(has_claim) {
            return;
        }

        self.unaware[id.0] = false;
        self.missing -= 1;
        if self.missing == 0 {
            self.known_at = Some(now);
        }

        if !self.receipts.is_empty() {
            let previous = sender.and_then(|sender| *self.receipts.get(sender.0)?);
            self.receipts[id.0] = Some(Receipt {
                after: now.since(self.since),
                hops: previous.map_or(1, |previous| previous.hops + 1),
            });
        }
    }
}

impl World {
    /// Watches until all processes that are up hold a claim about the member of `subject` that is
    /// not below `at_least`.
    pub fn watch(&mut self, subject: ProcessId, at_least: StatusClaim) -> WatchId {
        self.watch_claim(subject, at_least, None)
    }

    fn watch_claim(
        &mut self,
        subject: ProcessId,
        at_least: StatusClaim,
        version: Option<u32>,
    ) -> WatchId {
        let unaware: Vec<bool> = self
            .processes
            .iter()
            .map(|process| process.is_up())
            .collect();
        let mut watch = ClaimWatch {
            member: self.processes[subject.0].name.clone(),
            at_least,
            version,
            missing: unaware.iter().filter(|&&unaware| unaware).count(),
            unaware,
            since: self.now,
            known_at: None,
            receipts: Vec::new(),
        };

        for process in &self.processes {
            watch.update(process.id, &process.node, None, self.now);
        }
        self.claim_watches.push(watch);
        WatchId(self.claim_watches.len() - 1)
    }

    /// The time the claim took to reach all processes; `None` until it has.
    #[must_use]
    pub fn known_after(&self, id: WatchId) -> Option<Duration> {
        let watch = &self.claim_watches[id.0];
        watch.known_at.map(|at| at.since(watch.since))
    }

    /// Starts recording receipts. Processes that already have the claim count as its origin.
    pub(crate) fn record_receipts(&mut self, id: WatchId) {
        let watch = &mut self.claim_watches[id.0];
        let initial = |&unaware: &bool| (!unaware).then(Receipt::default);
        watch.receipts = watch.unaware.iter().map(initial).collect();
    }

    /// Stops recording and returns one receipt per informed process.
    pub(crate) fn take_receipts(&mut self, id: WatchId) -> Vec<(ProcessId, Receipt)> {
        let receipts = std::mem::take(&mut self.claim_watches[id.0].receipts);
        let numbered = receipts.into_iter().enumerate();
        numbered
            .filter_map(|(id, receipt)| Some((ProcessId(id), receipt?)))
            .collect()
    }

    /// The process that sent the message which `receiver` is handling, if the message reveals it.
    fn sender(&self, receiver: ProcessId, source: Source<'_>) -> Option<ProcessId> {
        let frame = match source {
            Source::Datagram(from) => return self.listener(from),
            Source::Frame(frame) => frame,
        };

        let cluster = ClusterTag::of(&self.processes[receiver.0].cluster);
        let sender = match wire::decode(cluster, frame, Carrier::Stream).ok()? {
            Message::Table(message) => message.sender,
            Message::Difference(message) => message.sender,
            Message::Delta(message) => message.sender,
            _ => return None,
        };
        let process = self
            .up()
            .find(|process| process.name.hash() == sender.member)?;
        Some(process.id)
    }

    /// Updates the watches after a change to the table of a process.
    pub(super) fn update_claim_watches(&mut self, id: ProcessId, source: Option<Source<'_>>) {
        let recording = self
            .claim_watches
            .iter()
            .rev()
            .any(|watch| !watch.receipts.is_empty());
        // Only receipts need the sender, and finding it may mean decoding the frame again.
        let sender = match source {
            Some(source) if recording => self.sender(id, source),
            _ => None,
        };

        let node = &self.processes[id.0].node;
        for watch in self
            .claim_watches
            .iter_mut()
            .filter(|watch| watch.missing > 0)
        {
            watch.update(id, node, sender, self.now);
        }
    }

    /// Watches the next change of the metadata of `subject` spread.
    pub(crate) fn watch_next_metadata(&mut self, subject: ProcessId) -> Option<WatchId> {
        let process = &self.processes[subject.0];
        let claim = process.node.record_of(&process.name)?.claim;
        let next = process.node.own_metadata()?.version + 1;

        Some(self.watch_claim(subject, claim, Some(next)))
    }

    /// Makes `subject` refute a suspicion and watches the refutation spread.
    pub fn accuse(&mut self, accuser: ProcessId, subject: ProcessId) -> Option<WatchId> {
        let process = &self.processes[subject.0];
        let current = process.node.record_of(&process.name)?.claim;
        let refuted = StatusClaim {
            incarnation: current.incarnation.past(),
            ..current
        };
        let watch = self.watch(subject, refuted);
        self.tell_suspicion(accuser, subject, subject);
        Some(watch)
    }

    /// Sends a suspicion of `subject` from `accuser` to `listener` only.
    pub fn tell_suspicion(&mut self, accuser: ProcessId, listener: ProcessId, subject: ProcessId) {
        let from = self.address(accuser);
        let accuser = &self.processes[accuser.0];
        let subject = &self.processes[subject.0];
        let Some(record) = subject.node.record_of(&subject.name) else {
            return;
        };

        let suspected = record.claim.with_status(Status::Suspect);
        let update = StatusUpdate::of(subject.name.hash(), &suspected, Age(0));
        let news = News {
            sender: Sender {
                member: accuser.name.hash(),
                generation: accuser.node.state().generation,
                version: Default::default(),
            },
            gossip: Gossip {
                updates: vec![Update::Status(update)].into(),
                ..Gossip::default()
            },
        };

        let payload = wire::encode(ClusterTag::of(&subject.cluster), &Message::News(news));
        self.inject(from, listener, &payload);
    }
}
