//! Counters of the core: plain numbers under closed label sets, for any exporter to read.

use std::marker::PhantomData;
use std::time::Duration;

use crate::wire::MessageKind;

/// Declares an enum of label values and their exported names.
macro_rules! labels {
    (
        $(#[$doc:meta])*
        $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $word:literal,)+ }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
        pub enum $name { $($(#[$variant_doc])* $variant,)+ }

        impl $name {
            /// Every value, in order.
            pub const ALL: &'static [$name] = &[$($name::$variant,)+];

            /// The exported name of this value.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $($name::$variant => $word,)+ }
            }
        }

        impl $crate::protocol::stats::Label for $name {
            const COUNT: usize = $name::ALL.len();

            fn index(self) -> usize {
                self as usize
            }

            fn at(index: usize) -> Self {
                $name::ALL[index]
            }
        }
    };
}
pub(crate) use labels;

labels! {
    /// The direction of a message.
    Direction {
        /// From this node.
        Sent = "sent",
        /// To this node.
        Received = "received",
    }
}

labels! {
    /// The transport of a message.
    Transport {
        /// A UDP datagram.
        Datagram = "datagram",
        /// A TCP stream.
        Stream = "stream",
    }
}

labels! {
    /// The kind of a probe.
    ProbeKind {
        /// A ping straight to the member.
        Direct = "direct",
        /// A ping-req through a relay.
        Relayed = "relayed",
        /// A ping over TCP.
        Stream = "stream",
    }
}

labels! {
    /// The outcome of a probe.
    ProbeOutcome {
        /// The member answered in time.
        Acked = "acked",
        /// The member answered after the timeout.
        Late = "late",
        /// No answer within the timeout.
        Missed = "missed",
        /// The relay reported that the member did not answer.
        Nacked = "nacked",
        /// Another member or generation answered at the address.
        WrongTarget = "wrong-target",
        /// This node was stalled, so the timeout proves nothing.
        Void = "void",
    }
}

labels! {
    /// The stages and outcomes of a suspicion raised by this node.
    SuspicionOutcome {
        /// The member was declared suspect.
        Raised = "raised",
        /// The member proved to be alive.
        Refuted = "refuted",
        /// The member was declared dead.
        Confirmed = "confirmed",
    }
}

labels! {
    /// Counters for user events.
    EventCount {
        /// Events that clients sent through this node.
        Published = "published",
        /// Copies of events gossiped to other members.
        Told = "told",
        /// Events of other members that were delivered in order.
        Delivered = "delivered",
        /// Duplicate copies received.
        Duplicate = "duplicate",
        /// Events buffered until earlier ones arrive.
        Held = "held",
        /// At-most-once events dropped because later ones were already delivered.
        Late = "late",
        /// Events too far ahead to be buffered.
        Beyond = "beyond",
        /// Events of generations too old to deduplicate.
        Old = "old",
        /// Direct retries to members that had not acknowledged.
        Asked = "asked",
        /// Ack messages received.
        Acks = "acks",
        /// Comparisons of high-water marks started.
        Compared = "compared",
        /// Events fetched over TCP.
        Pulled = "pulled",
        /// Events lost because no member retains them.
        Missed = "missed",
        /// Events dropped from retention by age or size.
        Expired = "expired",
    }
}

labels! {
    /// The reason why received input was dropped.
    Rejection {
        /// Shorter than a frame, or not of this protocol.
        NotOurs = "not-ours",
        /// A frame or a member of a wire version that this node does not speak.
        Version = "version",
        /// A frame of another cluster.
        Cluster = "cluster",
        /// An encrypted frame that no installed key decrypts.
        Sealing = "sealing",
        /// An unencrypted frame, although encryption is required.
        Plain = "plain",
        /// A message type this node does not know.
        UnknownType = "unknown-type",
        /// A body that does not decode, is too long, or has trailing bytes.
        Malformed = "malformed",
        /// A probe for another member or another generation of this one.
        WrongTarget = "wrong-target",
        /// A message that makes sense only over the other transport.
        WrongTransport = "wrong-transport",
        /// A reply without a matching request.
        Unsolicited = "unsolicited",
        /// A generation more than a day ahead of the clock.
        FutureGeneration = "future-generation",
        /// An incarnation or eviction count that is implausibly far ahead.
        Incarnation = "incarnation",
        /// A heartbeat that is stale or implausibly far ahead.
        Heartbeat = "heartbeat",
        /// Invalid metadata.
        Metadata = "metadata",
        /// A name whose hash collides with another name's.
        NameCollision = "name-collision",
        /// A list of the members that hold the sender's table, which does not fit that table.
        Agreement = "agreement",
        /// A user event or ack with an impossible sender or origin.
        Event = "event",
        /// Input that was queued during a long suspension.
        Stale = "stale",
        /// Input for a node that was removed from the cluster.
        Forgotten = "forgotten",
        /// A request beyond a stated limit.
        Limit = "limit",
    }
}

labels! {
    /// A bounded resource. The [`limits`](super::limits) module lists the bounds.
    Queue {
        /// Members, dead ones included.
        Members = "members",
        /// Cached addresses of former members.
        Remembered = "remembered",
        /// Join addresses.
        Joins = "join",
        /// Joins waiting for a probe of the member that already has their name.
        Admissions = "admission",
        /// Pings on behalf of other members.
        Relays = "relays",
        /// Pending probes.
        Probes = "probes",
        /// Streams that this node opened.
        Streams = "streams",
        /// Open suspicions.
        Cases = "cases",
        /// Deferred verdicts from a healing partition.
        HeldVerdicts = "held-verdicts",
        /// Members being forgotten.
        Forgettings = "forget",
        /// Table comparisons for other members.
        Digests = "digest",
        /// Incomplete multi-frame deltas.
        Adopting = "adopting",
        /// Metadata requests being served.
        Pulls = "pull",
        /// Pending metadata fetches.
        MetadataPulls = "metadata-pulls",
        /// Event requests being served.
        EventPull = "event-pull",
        /// Pending event fetches.
        EventPulls = "event-pulls",
        /// Local events waiting to be pushed.
        EventOwn = "event-own",
        /// Events waiting to be forwarded.
        EventForwarding = "event-told-on",
        /// Announced events that have not arrived.
        EventAnnounced = "event-announced",
        /// Origins waiting for an ack.
        EventQuestions = "event-questions",
        /// Origins for which acks are being aggregated.
        EventCollections = "event-collections",
    }
}

/// One counter per value of a closed label set, stored in an array because every message is
/// counted.
#[derive(Clone, Debug, PartialEq)]
pub struct Counts<L> {
    counts: Vec<u64>,
    labels: PhantomData<L>,
}

/// A closed set of values, numbered from 0.
pub trait Label: Copy {
    /// The number of values.
    const COUNT: usize;

    /// The number of this value.
    fn index(self) -> usize;

    /// The value of this number, which is below [`COUNT`](Label::COUNT).
    fn at(index: usize) -> Self;
}

impl<L: Label> Counts<L> {
    /// The count of one value.
    #[must_use]
    pub fn get(&self, label: L) -> u64 {
        self.counts[label.index()]
    }

    /// Adds `amount` to the count of one value.
    pub fn add(&mut self, label: L, amount: u64) {
        self.counts[label.index()] += amount;
    }

    /// All counts above 0, in the order of the values.
    pub fn iter(&self) -> impl Iterator<Item = (L, u64)> {
        let counts = self.counts.iter().enumerate();
        counts
            .filter(|&(_, &count)| count > 0)
            .map(|(index, &count)| (L::at(index), count))
    }
}

impl<L: Label> Default for Counts<L> {
    fn default() -> Self {
        Counts {
            counts: vec![0; L::COUNT],
            labels: PhantomData,
        }
    }
}

impl Label for MessageKind {
    const COUNT: usize = MessageKind::ALL.len();

    fn index(self) -> usize {
        // The linear search is short, because `ALL` lists the common kinds first.
        let index = Self::ALL.iter().position(|&kind| kind == self);
        index.unwrap_or_default()
    }

    fn at(index: usize) -> Self {
        MessageKind::ALL[index]
    }
}

impl<A: Label, B: Label> Label for (A, B) {
    const COUNT: usize = A::COUNT * B::COUNT;

    fn index(self) -> usize {
        self.0.index() * B::COUNT + self.1.index()
    }

    fn at(index: usize) -> Self {
        (A::at(index / B::COUNT), B::at(index % B::COUNT))
    }
}

impl<A: Label, B: Label, C: Label> Label for (A, B, C) {
    const COUNT: usize = A::COUNT * B::COUNT * C::COUNT;

    fn index(self) -> usize {
        (self.0, (self.1, self.2)).index()
    }

    fn at(index: usize) -> Self {
        let (first, (second, third)) = Label::at(index);
        (first, second, third)
    }
}

/// All counters since the node started. Labels come from closed sets and never from a peer, so the
/// size is fixed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Stats {
    /// Messages by direction, kind and transport.
    pub messages: Counts<(Direction, MessageKind, Transport)>,
    /// Payload bytes (without IP, UDP and TCP headers) by direction and transport.
    pub bytes: Counts<(Direction, Transport)>,
    /// Dropped input by reason.
    pub rejected: Counts<Rejection>,
    /// Ended probes by kind and outcome.
    pub probes: Counts<(ProbeKind, ProbeOutcome)>,
    /// Suspicions raised by this node, by outcome.
    pub suspicions: Counts<SuspicionOutcome>,
    /// Members shown as dead that returned in the same generation.
    pub false_deaths: u64,
    /// Claims against this node that it refuted.
    pub refutations: u64,
    /// Members that this node evicted for packet loss.
    pub evictions: u64,
    /// Streams this node opened that ended without an answer.
    pub streams_failed: u64,
    /// Anti-entropy syncs started.
    pub exchanges: u64,
    /// Syncs that transferred nothing, because another sync or gossip was faster.
    pub exchanges_needless: u64,
    /// Syncs abandoned because the peer was silent or overloaded.
    pub exchanges_failed: u64,
    /// Records transferred by syncs, in either direction.
    pub exchanged_records: u64,
    /// Joins and syncs turned away because of overload.
    pub busy: u64,
    /// Counters for user events.
    pub events: Counts<EventCount>,
    /// Local queries that were started.
    pub queries_sent: u64,
    /// Local queries that the rate limit refused.
    pub queries_rate_limited: u64,
    /// Queries that were passed to the local handler, without their retries.
    pub queries_received: u64,
    /// Occurrences of different metadata under one version.
    pub metadata_conflicts: u64,
    /// Items dropped at a limit, by resource.
    pub dropped: Counts<Queue>,
}

/// The limits and counters of a node's probe budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProbeLoad {
    /// The time in which the budget regains one ping.
    pub interval: Duration,
    /// The number of pings that may be sent at once.
    pub burst: u32,
    /// The probes and probe rounds skipped or postponed for lack of budget.
    pub shed: u64,
    /// The probes sent outside the budget, for an operator or another member.
    pub exempt: u64,
    /// The factor by which the node slows down because acks are late. It is normally 1.
    pub backoff: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_has_a_count_of_its_own() {
        type Key = (Direction, MessageKind, Transport);
        let mut counts = Counts::<Key>::default();
        let all: Vec<Key> = (0..Key::COUNT).map(Label::at).collect();
        for (amount, &key) in (1..).zip(&all) {
            counts.add(key, amount);
        }
        let counted: Vec<_> = counts.iter().collect();
        let expected: Vec<_> = all.iter().copied().zip(1..).collect();
        assert_eq!(counted, expected);
        assert_eq!(all.len(), 2 * MessageKind::ALL.len() * 2);
        assert_eq!(counts.get(all[7]), 8);
    }
}
