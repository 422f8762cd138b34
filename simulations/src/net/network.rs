//! Decides the fate of each datagram (lost, held, delayed, duplicated or corrupted), computes the
//! transfer times of streams, and counts packets.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rumord::time::Instant;

use crate::net::bottleneck::Bottleneck;
use crate::net::link::{BurstState, Link, Loss};
use crate::net::rules::{Hosts, Rule, RuleId, Rules, Ruling, TransportFilter};
use crate::net::topology::Topology;
use crate::rng::{Consumer, fork};

/// The retransmission timeout of a stream.
const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
/// The send window of a stream. A loss stalls the whole window.
const WINDOW_BYTES: usize = 14_600;
/// The number of segments in a full window.
const WINDOW_SEGMENTS: f64 = 10.0;
/// A window gets through after this many retransmissions. At 30 % loss it rarely needs more than five.
const RETRANSMISSIONS_MAX: u32 = 16;
/// Time for one byte at 1 Gbit/s.
const NANOS_PER_BYTE: u64 = 8;

/// Whether the datagram was corrupted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Content {
    /// Unchanged.
    Intact,
    /// One of its bytes was changed.
    Damaged,
}

/// A datagram in flight.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Packet {
    /// The sender's address.
    pub from: SocketAddr,
    /// The destination address.
    pub to: SocketAddr,
    /// The payload.
    pub payload: Vec<u8>,
    /// Whether the datagram was corrupted.
    pub content: Content,
}

/// Why a datagram did not arrive.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Dropped {
    /// The link lost it.
    Loss,
    /// A rule lost it.
    Cut,
    /// The datagram exceeded the link's MTU.
    TooLong,
    /// No process listens there.
    NoListener,
    /// The receiver's socket was full.
    SocketFull,
    /// The receiver was in an outage.
    Outage,
}

impl Dropped {
    /// The name used in traces.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Dropped::Loss => "loss",
            Dropped::Cut => "cut",
            Dropped::TooLong => "too-long",
            Dropped::NoListener => "no-listener",
            Dropped::SocketFull => "socket-full",
            Dropped::Outage => "outage",
        }
    }
}

/// The outcome of sending a datagram.
#[derive(Debug)]
pub enum Sending {
    /// In flight, with its arrival time and any duplicate.
    UnderWay((Instant, Packet), Option<Box<(Instant, Packet)>>),
    /// Dropped for this reason.
    Dropped(Dropped),
    /// Held until a rule is removed.
    Held,
}

impl Sending {
    /// The resulting packets and their arrival times.
    pub fn arrivals(self) -> impl Iterator<Item = (Instant, Packet)> {
        let (arrival, duplicate) = match self {
            Sending::UnderWay(arrival, duplicate) => (Some(arrival), duplicate),
            Sending::Dropped(_) | Sending::Held => (None, None),
        };
        arrival.into_iter().chain(duplicate.map(|copy| *copy))
    }
}

/// Packet counters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Datagrams sent.
    pub sent: u64,
    /// Payload bytes of the datagrams sent.
    pub bytes: u64,
    /// Copies made by links.
    pub duplicated: u64,
    /// Datagrams handed to a node.
    pub delivered: u64,
    /// Datagrams that did not arrive, by reason.
    pub dropped: BTreeMap<Dropped, u64>,
    /// Datagrams that were corrupted.
    pub damaged: u64,
    /// Datagrams that were delayed to reorder them.
    pub delayed: u64,
}

impl Tally {
    /// Datagrams in flight: sent or duplicated, and neither delivered nor dropped.
    #[must_use]
    pub fn open(&self) -> u64 {
        let dropped: u64 = self.dropped.values().sum();
        (self.sent + self.duplicated).saturating_sub(self.delivered + dropped)
    }
}

/// A link that replaces the default in one direction between two sets of hosts.
struct LinkOverride {
    from: Hosts,
    to: Hosts,
    link: Link,
}

/// The network between all addresses.
pub struct Network {
    default_link: Link,
    pub(crate) topology: Topology,
    overrides: Vec<LinkOverride>,
    bottlenecks: Vec<Bottleneck>,
    rules: Rules,
    bursts: BTreeMap<(SocketAddr, SocketAddr), BurstState>,
    held: Vec<Packet>,
    tally: Tally,
    rngs: Rngs,
}

/// One random stream per purpose, so that one kind of fault does not shift the draws of another.
struct Rngs {
    latency: Xoshiro256PlusPlus,
    loss: Xoshiro256PlusPlus,
    bursts: Xoshiro256PlusPlus,
    /// Duplication, reordering and corruption.
    mischief: Xoshiro256PlusPlus,
    streams: Xoshiro256PlusPlus,
}

impl Network {
    /// A network in which every link is `usual`.
    #[must_use]
    pub fn new(seed: u64, usual: Link) -> Self {
        Network {
            default_link: usual,
            topology: Topology::default(),
            overrides: Vec::new(),
            bottlenecks: Vec::new(),
            rules: Rules::default(),
            bursts: BTreeMap::new(),
            held: Vec::new(),
            tally: Tally::default(),
            rngs: Rngs {
                latency: fork(seed, Consumer::Latency),
                loss: fork(seed, Consumer::Loss),
                bursts: fork(seed, Consumer::Bursts),
                mischief: fork(seed, Consumer::PacketFaults),
                streams: fork(seed, Consumer::Streams),
            },
        }
    }

    /// Overrides the link from `from` to `to` in that direction. The latest override wins.
    pub fn set_link(&mut self, from: Hosts, to: Hosts, link: Link) {
        self.overrides.push(LinkOverride { from, to, link });
    }

    /// Replaces the default link.
    pub fn set_usual_link(&mut self, link: Link) {
        self.default_link = link;
    }

    /// Replaces the links of limited capacity.
    pub fn set_bottlenecks(&mut self, bottlenecks: Vec<Bottleneck>) {
        self.bottlenecks = bottlenecks;
    }

    /// The rules in force.
    #[must_use]
    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Adds a rule.
    pub fn add_rule(&mut self, rule: Rule) -> RuleId {
        self.rules.add_rule(rule)
    }

    /// Removes a rule and returns the released datagrams, to be passed to
    /// [`resend`](Network::resend).
    pub fn remove_rule(&mut self, id: RuleId) -> Vec<Packet> {
        self.rules.remove_rule(id);
        let rules = &self.rules;
        let holds = |packet: &Packet| {
            rules.ruling(packet.from, packet.to, TransportFilter::Datagrams) == Ruling::Hold
        };
        let (held, released) = self.held.drain(..).partition(holds);
        self.held = held;
        released
    }

    /// Packet counters.
    #[must_use]
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// The number of datagrams that rules are holding back.
    #[must_use]
    pub fn held(&self) -> usize {
        self.held.len()
    }

    /// Counts `packet` as sent and routes it.
    pub fn send(&mut self, now: Instant, packet: Packet) -> Sending {
        self.tally.sent += 1;
        self.tally.bytes += packet.payload.len() as u64;
        self.resend(now, packet)
    }

    /// Routes a datagram without counting it as sent again.
    pub fn resend(&mut self, now: Instant, packet: Packet) -> Sending {
        let link = self.link(packet.from, packet.to);
        if packet.payload.len() > link.datagram_bytes_max {
            return Sending::Dropped(self.drop(Dropped::TooLong));
        }

        match self
            .rules
            .ruling(packet.from, packet.to, TransportFilter::Datagrams)
        {
            Ruling::Hold => {
                self.held.push(packet);
                return Sending::Held;
            }
            Ruling::Lose(share) => {
                if share > 0.0 && self.rngs.loss.random_bool(share) {
                    return Sending::Dropped(self.drop(Dropped::Cut));
                }
            }
        }
        if self.is_lost(&link, &packet, now) {
            return Sending::Dropped(self.drop(Dropped::Loss));
        }

        let mut bottlenecks = self.bottlenecks.iter_mut();
        let bottleneck = bottlenecks.find(|bottleneck| bottleneck.carries(packet.from, packet.to));
        let departure = match bottleneck {
            Some(bottleneck) => bottleneck.enqueue(now),
            None => Some(now),
        };
        let Some(departure) = departure else {
            // The bottleneck's queue is full.
            return Sending::Dropped(self.drop(Dropped::Loss));
        };

        let copy = self.duplicate(&link, &packet);
        let arrival = self.transmit(&link, packet, departure);
        let duplicate = copy.map(|packet| Box::new(self.transmit(&link, packet, departure)));
        Sending::UnderWay(arrival, duplicate)
    }

    /// Counts a dropped datagram and returns the reason.
    pub fn drop(&mut self, reason: Dropped) -> Dropped {
        *self.tally.dropped.entry(reason).or_insert(0) += 1;
        reason
    }

    /// Counts a delivered datagram.
    pub fn note_delivered(&mut self) {
        self.tally.delivered += 1;
    }

    /// The link from one address to another, after overrides and the topology.
    fn link(&self, from: SocketAddr, to: SocketAddr) -> Link {
        let applies = |entry: &&LinkOverride| entry.from.contain(from) && entry.to.contain(to);
        let latest = self.overrides.iter().rfind(applies);
        let link = latest.map_or(self.default_link, |entry| entry.link);
        self.topology.adjust(link, from, to)
    }

    fn is_lost(&mut self, link: &Link, packet: &Packet, now: Instant) -> bool {
        let share = match &link.loss {
            Loss::Independent(share) => *share,
            Loss::Bursty(bursts) => self
                .bursts
                .entry((packet.from, packet.to))
                .or_insert_with(|| BurstState::new(bursts, now, &mut self.rngs.bursts))
                .loss(bursts, now, &mut self.rngs.bursts),
        };
        share > 0.0 && self.rngs.loss.random_bool(share)
    }

    fn duplicate(&mut self, link: &Link, packet: &Packet) -> Option<Packet> {
        let is_duplicated =
            link.duplicated > 0.0 && self.rngs.mischief.random_bool(link.duplicated);
        self.tally.duplicated += u64::from(is_duplicated);
        is_duplicated.then(|| packet.clone())
    }

    /// Draws the arrival time of a datagram, and may corrupt it.
    fn transmit(&mut self, link: &Link, mut packet: Packet, now: Instant) -> (Instant, Packet) {
        let mut delay = link.latency.draw(&mut self.rngs.latency);
        if link.reordered > 0.0 && self.rngs.mischief.random_bool(link.reordered) {
            let part = self.rngs.mischief.random::<f64>();
            delay += link.reordered_by.mul_f64(part);
            self.tally.delayed += 1;
        }
        if link.corrupted > 0.0 && self.rngs.mischief.random_bool(link.corrupted) {
            corrupt(&mut packet.payload, &mut self.rngs.mischief);
            packet.content = Content::Damaged;
            self.tally.damaged += 1;
        }
        (now + delay, packet)
    }

    /// The one-way transfer time of `bytes` over TCP, including retransmissions.
    pub fn stream_delay(&mut self, from: SocketAddr, to: SocketAddr, bytes: usize) -> Duration {
        let is_push = false;
        self.topology.count(from, to, bytes, is_push);

        let link = self.link(from, to);
        let rule_loss = match self.rules.ruling(from, to, TransportFilter::Streams) {
            Ruling::Lose(share) => share,
            // Only datagrams are held.
            Ruling::Hold => 0.0,
        };
        let loss = 1.0 - (1.0 - link.loss.share()) * (1.0 - rule_loss);

        let mut delay = link.latency.draw(&mut self.rngs.streams);
        delay += Duration::from_nanos(bytes as u64 * NANOS_PER_BYTE);

        let full_windows = bytes / WINDOW_BYTES;
        let last_segments = (bytes % WINDOW_BYTES) as f64 / WINDOW_BYTES as f64 * WINDOW_SEGMENTS;
        let windows =
            std::iter::repeat_n(WINDOW_SEGMENTS, full_windows).chain([last_segments.max(1.0)]);
        for segments in windows {
            delay += RETRANSMISSION_TIMEOUT * self.draw_retransmissions(loss, segments);
        }
        delay
    }

    /// The number of retransmission timeouts for a window of `segments`.
    fn draw_retransmissions(&mut self, loss: f64, segments: f64) -> u32 {
        let drawn = if loss > 0.0 {
            self.rngs.streams.random::<f64>()
        } else {
            0.0
        };

        // After k retransmissions, every segment has arrived with probability (1 - loss^(k+1))^segments.
        let mut retransmissions = 0;
        let mut still_lost = loss;
        while retransmissions < RETRANSMISSIONS_MAX && drawn > libm::pow(1.0 - still_lost, segments)
        {
            retransmissions += 1;
            still_lost *= loss;
        }
        retransmissions
    }
}

/// Changes one random byte.
fn corrupt(payload: &mut [u8], rng: &mut Xoshiro256PlusPlus) {
    if payload.is_empty() {
        return;
    }
    let index = rng.random_range(0..payload.len());
    payload[index] ^= rng.random_range(1..=u8::MAX);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::rules::Effect;

    fn packet(bytes: usize) -> Packet {
        Packet {
            from: ([10, 0, 0, 1], 1).into(),
            to: ([10, 0, 0, 2], 1).into(),
            payload: vec![0; bytes],
            content: Content::Intact,
        }
    }

    #[test]
    fn every_datagram_is_accounted_for() {
        let link = Link {
            loss: Loss::Independent(0.2),
            duplicated: 0.1,
            reordered: 0.1,
            reordered_by: Duration::from_millis(10),
            corrupted: 0.1,
            ..Link::LAN
        };
        let mut network = Network::new(1, link);
        let mut arrived = 0;
        for _ in 0..10_000 {
            if let Sending::UnderWay(_, duplicate) = network.send(Instant::ORIGIN, packet(100)) {
                arrived += 1 + u64::from(duplicate.is_some());
            }
        }
        let tally = network.tally();
        assert_eq!(tally.open(), arrived);
        let lost = tally.dropped[&Dropped::Loss];
        assert!((1800..2200).contains(&lost), "{lost}");
        for count in [tally.duplicated, tally.damaged, tally.delayed] {
            assert!((700..1000).contains(&count), "{tally:?}");
        }
    }

    #[test]
    fn oversized_packets_are_dropped_and_held_ones_arrive_later() {
        let mut network = Network::new(1, Link::LAN);
        let long = network.send(Instant::ORIGIN, packet(1473));
        std::assert_matches!(long, Sending::Dropped(Dropped::TooLong));
        let rule = network.add_rule(Rule {
            from: Hosts::All,
            to: Hosts::All,
            carried: TransportFilter::Datagrams,
            effect: Effect::Hold,
        });
        std::assert_matches!(network.send(Instant::ORIGIN, packet(9)), Sending::Held);
        assert_eq!(network.held(), 1);
        assert_eq!(network.remove_rule(rule), vec![packet(9)]);
        assert_eq!(network.held(), 0);
    }

    #[test]
    fn lost_segments_stall_a_stream() {
        let [from, to]: [SocketAddr; 2] = [1, 2].map(|port| ([10, 0, 0, 1], port).into());
        let mean = |network: &mut Network, bytes| {
            let total: Duration = (0..2000)
                .map(|_| network.stream_delay(from, to, bytes))
                .sum();
            total / 2000
        };
        let mut lossless = Network::new(1, Link::LAN);
        assert!(mean(&mut lossless, 100) < Duration::from_millis(1));
        let mut lossy = Network::new(1, Link::LAN.losing(0.1));
        // One segment needs 0.1 / 0.9 retransmissions on average.
        let short = mean(&mut lossy, 100);
        assert!((15..30).contains(&short.as_millis()), "{short:?}");
        assert!(mean(&mut lossy, 146_000) > 20 * short);
    }
}
