//! Continuously detects paths that block UDP, TCP or large datagrams.
//!
//! A path is blocked if probes keep failing on it while the member answers in another way. [`paths`] keeps that
//! evidence. This module feeds it, sends the probes that it asks for, and gossips its findings.
//!
//! A miss is *validated* once the member proves to have been alive at the time. Its weight is its *phi*: -log10 of the
//! general miss rate. At a rate of 1 % a miss weighs 2, and at 10 % only 1, because chance explains it more easily.

pub(super) mod paths;

use std::time::Duration;

use self::paths::{Blocked, PathProbe, Way};
use super::pending::{Probe, Purpose};
use super::{Priority, Prober};
use crate::member::NameHash;
use crate::protocol::config::Spreading;
use crate::protocol::context::{self, Context};
use crate::protocol::gossip::{Disseminator, Piggyback};
use crate::protocol::interface::effects::ExchangeId;
use crate::protocol::stats::Transport;
use crate::time::Instant;
use crate::util::situation;
use crate::wire;
use crate::wire::{Ack, Age, EXTENSIONS_MAX, Extension, List, Message, Unreached, Ways};

/// The maximum number of path probes per period. This keeps the cost constant however many paths are broken.
const PROBES_PER_PERIOD: usize = 2;
/// The minimum miss rate that is assumed for small datagrams. The estimate lags by dozens of probes, and a sudden rise
/// in general loss must not look like a blocked path.
const LOSS_MIN: f64 = 0.2;
/// The time for which a member is probed after it reports this node as unreachable. It equals the lifetime of that
/// report.
const WANTED: Duration = Duration::from_secs(100);
/// The validated UDP misses in a row after which an ack over TCP shows that the member needs TCP. A mistake
/// costs only a few streams, so this takes less evidence than the report of a blocked path.
const MISSES_FOR_TCP: u32 = 2;

impl Prober {
    /// Whether UDP to `member` is known to be blocked.
    pub fn is_udp_blocked(&self, member: NameHash) -> bool {
        self.paths.is_blocked(member)
    }

    /// Whether a TCP ping of `member` has failed while it was running, and none has succeeded since.
    pub fn is_tcp_failing(&self, member: NameHash) -> bool {
        self.paths.misses(member, Way::Streams) > 0
    }

    /// Records a probe that timed out. The caller has ruled out this node's own delay as the cause.
    pub(super) fn record_path_miss(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        probe: &Probe,
    ) {
        let member = probe.target.member;
        let Some(way) = way_of(probe.purpose) else {
            return;
        };
        if !is_monitored(cx, probe) {
            return;
        }

        // The floor is high shortly after this node has stalled, so that its misses then weigh little.
        let share = self.paths.loss().max(cx.health.miss_floor(cx.now));
        let weight = match way {
            Way::Datagrams => context::miss_phi(share.max(LOSS_MIN)),
            _ => context::miss_phi(share),
        };
        self.paths
            .missed(cx.now, member, way, probe.sent_at, weight);

        if way == Way::Streams {
            // An ack over UDP distinguishes blocked TCP from a dead member.
            self.ping(cx, piggyback, member, Purpose::Path { large: false });
        } else if way == Way::Datagrams && self.paths.misses(member, way) > 0 {
            // A ping with much gossip is large, so its loss may be due to the path's MTU.
            self.paths.want_large(cx.now, member);
        }
    }

    /// Records an acknowledged probe.
    pub(super) fn record_path_ack(&mut self, cx: &Context, probe: &Probe) {
        self.record_finding(cx, probe);
        let member = probe.target.member;
        match way_of(probe.purpose) {
            Some(way) => self.paths.answered(cx.now, member, way, probe.sent_at),
            None => self.paths.proved(cx.now, member, probe.sent_at),
        }
    }

    /// Records the transport that reaches `member`, after an ack that came over `transport`.
    pub(super) fn record_transport(
        &mut self,
        cx: &mut Context,
        member: NameHash,
        transport: Transport,
    ) {
        self.tcp_fallback.on_ack(member);

        // Any ack over UDP selects UDP. An ack over TCP selects TCP only if UDP keeps failing without congestion, which
        // a back-off factor above 1 would show. A congested network also loses datagrams while TCP gets through, and
        // must not get more streams.
        let is_udp_failing = || {
            self.paths.misses(member, Way::Datagrams) >= MISSES_FOR_TCP && cx.backoff.factor() == 1
        };
        if (transport == Transport::Datagram || is_udp_failing())
            && let Some(contact) = cx.contact_mut(member)
        {
            situation::note_if("member-needs-tcp", || transport == Transport::Stream);
            contact.transport = Some(transport);
        }
    }

    /// Records that `member` answered, through a relay, a probe sent at `asked_at`.
    pub fn record_indirect_ack(&mut self, cx: &Context, member: NameHash, asked_at: Instant) {
        self.paths.proved(cx.now, member, asked_at);
    }

    /// Records that UDP from the sender of `message` arrives.
    pub fn record_datagram(&mut self, cx: &Context, message: &Message) {
        let sender = match message {
            Message::Ping(ping) => ping.sender,
            Message::Ack(ack) => ack.sender,
            Message::PingReq(request) => request.sender,
            Message::Nack(nack) => nack.sender,
            Message::RelayedAck(ack) => ack.sender,
            Message::News(news) => news.sender,
            _ => return,
        };

        if let Some(findings) = self.diagnosis.of(sender.member) {
            findings.heard = true;
        }
        if self.paths.is_tracked(sender.member) && cx.is_current(&sender) {
            self.paths.heard(cx.now, sender.member);
        }
    }

    /// Schedules an MTU check after an anti-entropy exchange has failed, because those use full-size datagrams.
    pub fn on_sync_failed(&mut self, cx: &Context, member: NameHash) {
        if cx.table.is_active(member) {
            self.paths.want_large(cx.now, member);
        }
    }

    /// Records a reply on an outgoing stream.
    pub fn on_stream_reply(&mut self, cx: &Context, exchange: ExchangeId) {
        self.tcp_check.heard(exchange, cx.now);
    }

    /// Counts an outgoing stream that ended without a reply.
    pub fn on_stream_ended(&mut self, cx: &mut Context, exchange: ExchangeId) {
        if !self.tcp_check.ended(exchange) {
            cx.stats.streams_failed += 1;
        }
    }

    /// The time of the latest reply on an outgoing stream.
    pub fn stream_answered_at(&self) -> Option<Instant> {
        self.tcp_check.answered_at()
    }

    /// Pings the next member over TCP when a check is due. A failure is counted but raises no
    /// suspicion.
    pub fn check_tcp(&mut self, cx: &mut Context, piggyback: &mut Piggyback) {
        let due = self.tcp_check.take_due(cx.table.active(), cx.now);
        if let Some(member) = due {
            self.ping_over_tcp(cx, piggyback, member, Priority::Auxiliary);
            self.try_large_datagram(cx, piggyback, member);
        }
    }

    /// Occasionally sends a full-size ping, since small ones would hide an MTU problem.
    fn try_large_datagram(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
    ) {
        // The mode that models plain SWIM allows no extra probes, because they would carry extra gossip.
        let may_probe = cx.config.spreading != Spreading::Infection;
        if may_probe && self.paths.take_large_turn(cx.now, member) {
            self.ping(cx, piggyback, member, Purpose::Path { large: true });
        }
    }

    /// Probes doubtful paths and publishes the findings. Runs once per period.
    pub fn check_paths(&mut self, cx: &mut Context, piggyback: &mut Piggyback) {
        if self.paths.is_empty() && piggyback.gossip.reach_reports().is_empty() {
            return;
        }

        let table = &cx.table;
        self.paths.sweep(cx.now, |member| table.is_active(member));
        if !piggyback.gossip.reach_reports().is_empty() {
            self.probe_complainers(cx, &mut piggyback.gossip);
        }

        for _ in 0..PROBES_PER_PERIOD {
            let Some(probe) = self.paths.take_due(cx.now) else {
                break;
            };
            self.probe_path(cx, piggyback, probe);
        }

        self.report_paths(cx, &mut piggyback.gossip);
    }

    /// Schedules probes of the members that report this node as unreachable, so that they learn whether the reverse
    /// direction works. A *reach report* is the list of blocked paths that a member, its `observer`, gossips.
    fn probe_complainers(&mut self, cx: &Context, gossip: &mut Disseminator) {
        gossip.sweep_reports(cx);
        let own = cx.local.hash;
        let complains = |&(unreached, _): &(Unreached, Instant)| {
            unreached.subject == own && unreached.ways.datagrams_lost
        };
        for (observer, report) in gossip.reach_reports().iter() {
            if observer != own && report.unreached.iter().any(complains) {
                self.paths.want(cx.now, observer, WANTED);
            }
        }
    }

    /// Probes a path, and checks over another transport that the member is alive.
    fn probe_path(&mut self, cx: &mut Context, piggyback: &mut Piggyback, probe: PathProbe) {
        let PathProbe {
            member,
            way,
            number,
        } = probe;
        match way {
            Way::Streams => self.ping_over_tcp(cx, piggyback, member, Priority::Auxiliary),
            Way::LargeDatagrams => {
                self.ping(cx, piggyback, member, Purpose::Path { large: true });
                self.ping(cx, piggyback, member, Purpose::Path { large: false });
            }
            Way::Datagrams => {
                self.ping(cx, piggyback, member, Purpose::Path { large: false });
                match control_relay(cx, member, number) {
                    Some(relay) => {
                        self.ping_through(cx, piggyback, relay, member, Priority::Auxiliary);
                    }
                    None => self.ping_over_tcp(cx, piggyback, member, Priority::Auxiliary),
                }
            }
        }
    }

    fn report_paths(&self, cx: &Context, gossip: &mut Disseminator) {
        let unreached: Vec<(Unreached, Instant)> =
            self.paths.blocked(cx.now).map(unreached).collect();
        gossip.report_unreached(cx, unreached);
    }
}

/// Whether the probed process is still an active member. The mode [`Spreading::Infection`] models plain SWIM, and
/// allows no follow-up probes, because they would carry extra gossip.
fn is_monitored(cx: &Context, probe: &Probe) -> bool {
    let member = probe.target.member;
    cx.target(member) == Some(probe.target)
        && cx.table.is_active(member)
        && cx.config.spreading != Spreading::Infection
}

/// The relay through which to check that `member` is alive, for the path probe with this `number`. Even numbers take
/// the relays in turn. Odd ones get `None` and use TCP, which may work where all relays fail.
fn control_relay(cx: &Context, member: NameHash, number: u32) -> Option<NameHash> {
    let active = cx.table.active();
    let index = number as usize / 2 % active.len().max(1);
    let relay = active.get(index).filter(|&&relay| relay != member)?;
    number.is_multiple_of(2).then_some(*relay)
}

/// Pads `ping` to the maximum datagram size.
pub(super) fn pad_ping(cx: &Context, ping: &mut wire::Ping) {
    let bytes = wire::encode(cx.cluster, &Message::Ping(ping.clone())).len();
    let extensions = std::mem::take(&mut ping.gossip.extensions);
    ping.gossip.extensions = padded(cx, extensions, bytes);
}

/// Pads the ack of a padded ping, as far as `budget` allows.
pub(super) fn pad_ack(cx: &Context, ping: &wire::Ping, ack: &mut Ack, budget: usize) {
    if ping.gossip.extensions.iter().any(Extension::is_padding) {
        let bytes = wire::encode(cx.cluster, &Message::Ack(ack.clone())).len();

        // Counting the bytes beyond the budget as used keeps the padding within it.
        let beyond_budget = cx.datagram_budget() - budget.min(cx.datagram_budget());
        let extensions = std::mem::take(&mut ack.gossip.extensions);
        ack.gossip.extensions = padded(cx, extensions, bytes + beyond_budget);
    }
}

/// Adds the padding that fills a datagram of which `bytes` are used.
fn padded(
    cx: &Context,
    extensions: List<Extension, EXTENSIONS_MAX>,
    bytes: usize,
) -> List<Extension, EXTENSIONS_MAX> {
    let mut extensions = extensions.into_vec();
    let room = cx.datagram_budget().saturating_sub(bytes);
    let places = EXTENSIONS_MAX - extensions.len();
    extensions.extend(Extension::padding(room).into_iter().take(places));
    extensions.into()
}

/// The transport that a probe tests, if it says something about a direct path.
fn way_of(purpose: Purpose) -> Option<Way> {
    match purpose {
        Purpose::Stream(_) => Some(Way::Streams),
        Purpose::Path { large: true } => Some(Way::LargeDatagrams),
        Purpose::Scheduled
        | Purpose::Suspicion
        | Purpose::Check
        | Purpose::Relay { .. }
        | Purpose::Path { large: false } => Some(Way::Datagrams),
        _ => None,
    }
}

/// The entry for a blocked path in this node's report, and the time since which any traffic on it is blocked.
fn unreached((subject, blocked): (NameHash, Blocked)) -> (Unreached, Instant) {
    let [datagrams, large, streams] = blocked.since;
    let since = [datagrams, large, streams].into_iter().flatten().min();
    let entry = Unreached {
        subject,
        ways: Ways {
            datagrams_lost: datagrams.is_some(),
            large_lost: large.is_some(),
            streams_lost: streams.is_some(),
            streams_pass: blocked.streams_pass,
            heard: blocked.heard,
        },
        // The age is computed from that time when the report is sent.
        age: Age(0),
    };
    (entry, since.unwrap_or_default())
}
