//! Injected bugs, which prove that the simulator's checks can fail.
//!
//! The protocol state machine (the core) is never modified. Its incoming messages are rewritten
//! instead, so that it behaves like a faulty one. A status claim states a member's status,
//! generation and incarnation.

use std::sync::Arc;

use rumord::internals::member::{Incarnation, NameHash, Record, Status, StatusClaim};
use rumord::internals::protocol::Node;
use rumord::internals::wire::{
    self, Age, Carrier, ClusterTag, Gossip, HeartbeatEntry, List, Message, NameHashHigh,
    RecordUpdate, Sender, StatusUpdate, Update,
};
use serde::{Deserialize, Serialize};

/// The names of all injected bugs.
pub const INJECTED_BUG_NAMES: [&str; 4] = [
    "none",
    "heartbeats-revive-the-dead",
    "refutations-raise-nothing",
    "suspicion-is-a-verdict",
];

/// An injected bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InjectedBug {
    /// No bug.
    None,
    /// A forwarded heartbeat revives a dead member.
    HeartbeatsReviveTheDead,
    /// A refutation does not raise the incarnation.
    RefutationsRaiseNothing,
    /// A suspicion is treated as a dead verdict.
    SuspicionIsAVerdict,
}

impl InjectedBug {
    /// Parses one of the [`INJECTED_BUG_NAMES`].
    #[must_use]
    pub fn from_word(word: &str) -> Option<Self> {
        let bugs = [
            InjectedBug::None,
            InjectedBug::HeartbeatsReviveTheDead,
            InjectedBug::RefutationsRaiseNothing,
            InjectedBug::SuspicionIsAVerdict,
        ];
        let index = INJECTED_BUG_NAMES.iter().position(|&name| name == word)?;
        bugs.get(index).copied()
    }

    /// The rewritten frame that `node` receives; `None` if it is unchanged.
    #[must_use]
    pub fn rewrite(
        self,
        node: &Node,
        cluster: &str,
        frame: &[u8],
        carrier: Carrier,
    ) -> Option<Vec<u8>> {
        if self == InjectedBug::None {
            return None;
        }
        let tag = ClusterTag::of(cluster);
        let mut message = wire::decode(tag, frame, carrier).ok()?;
        self.rewrite_message(node, &mut message);
        Some(wire::encode(tag, &message))
    }

    fn rewrite_message(self, node: &Node, message: &mut Message) {
        match message {
            Message::Ping(ping) => self.rewrite_gossip(node, ping.sender, &mut ping.gossip),
            Message::Ack(ack) => self.rewrite_gossip(node, ack.sender, &mut ack.gossip),
            Message::PingReq(request) => {
                self.rewrite_gossip(node, request.sender, &mut request.gossip)
            }
            Message::News(news) => self.rewrite_gossip(node, news.sender, &mut news.gossip),
            Message::Table(table) => self.rewrite_records(node, &mut table.records),
            Message::Difference(difference) => self.rewrite_records(node, &mut difference.records),
            Message::Delta(delta) => self.rewrite_records(node, &mut delta.records),
            Message::Values(values) => self.rewrite_records(node, &mut values.records),
            _ => {}
        }
    }

    fn rewrite_records<const MAX: usize>(self, node: &Node, list: &mut List<RecordUpdate, MAX>) {
        let mut records = std::mem::take(list).into_vec();
        for update in &mut records {
            self.rewrite_record(node, &mut update.record);
        }
        *list = records.into();
    }

    fn rewrite_gossip(self, node: &Node, sender: Sender, gossip: &mut Gossip) {
        let mut updates = std::mem::take(&mut gossip.updates).into_vec();
        for update in &mut updates {
            match update {
                Update::Record(received) => {
                    self.rewrite_record(node, &mut received.record);
                }
                Update::Status(received) => {
                    let Some(stored) = stored_claim(node, received.member) else {
                        continue;
                    };
                    let Some(claimed) = received.claim(&stored) else {
                        continue;
                    };
                    let claim = self.rewrite_claim(Some(stored), claimed);
                    *received = StatusUpdate::of(received.member, &claim, received.age);
                }
                Update::Announced(received) => {
                    let stored = stored_claim(node, received.name.hash());
                    received.claim = self.rewrite_claim(stored, received.claim);
                }
            }
        }

        if self == InjectedBug::HeartbeatsReviveTheDead {
            let member_of = |heartbeat: HeartbeatEntry| {
                let mut members = node.records().map(|record| record.name.hash());
                members.find(|&member| NameHashHigh::of(member) == heartbeat.member)
            };
            let heard = gossip.heartbeats.iter().filter_map(member_of);
            for member in heard.chain([sender.member]) {
                updates.extend(revival(node, member));
            }
            updates.truncate(List::<Update, 128>::MAX);
        }

        gossip.updates = updates.into();
    }

    fn rewrite_record(self, node: &Node, record: &mut Arc<Record>) {
        let stored = stored_claim(node, record.name.hash());
        let claim = self.rewrite_claim(stored, record.claim);
        Arc::make_mut(record).claim = claim;
    }

    fn rewrite_claim(self, stored: Option<StatusClaim>, received: StatusClaim) -> StatusClaim {
        match (self, stored) {
            (InjectedBug::RefutationsRaiseNothing, Some(stored))
                if received.process() == stored.process() && received.status == Status::Alive =>
            {
                let incarnation = received.incarnation.min(stored.incarnation);
                StatusClaim {
                    incarnation,
                    ..received
                }
            }
            (InjectedBug::SuspicionIsAVerdict, _) if received.status == Status::Suspect => {
                received.with_status(Status::Dead)
            }
            _ => received,
        }
    }
}

/// The status claim about `member` in the table of `node`.
fn stored_claim(node: &Node, member: NameHash) -> Option<StatusClaim> {
    let mut records = node.records();
    let record = records.find(|record| record.name.hash() == member)?;
    Some(record.claim)
}

/// A claim that `member` is alive, if `node` lists it as dead.
fn revival(node: &Node, member: NameHash) -> Option<Update> {
    let stored = stored_claim(node, member).filter(|stored| stored.status == Status::Dead)?;
    let alive = StatusClaim {
        incarnation: Incarnation(stored.incarnation.0 + 1),
        ..stored.with_status(Status::Alive)
    };
    Some(Update::Status(StatusUpdate::of(member, &alive, Age(0))))
}
