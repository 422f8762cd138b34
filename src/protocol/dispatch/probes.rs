//! Routes pings and their replies, over either transport.
//!
//! `probe/ping.rs` builds and sends the direct pings, and `probe/indirect.rs` the indirect ones. In an
//! indirect probe, a *relay* pings the target for the requester, and reports a relayed ack or a *nack*. Pings and acks
//! carry gossip, and a *fingerprint*, the hash of the sender's member table. A *rival* is another process that claims
//! this node's name.

use std::net::SocketAddr;
use std::time::Duration;

use super::Subsystems;
use crate::member::NameHash;
use crate::protocol::config::Spreading;
use crate::protocol::context::{Context, Punctuality};
use crate::protocol::gossip::Fill;
use crate::protocol::interface::effects::StreamId;
use crate::protocol::lifecycle::Departure;
use crate::protocol::probe::{Probe, Purpose};
use crate::protocol::stats::{ProbeOutcome, Rejection, Transport};
use crate::protocol::{lifecycle, probe};
use crate::time::Instant;
use crate::util::situation;
use crate::wire::{Ack, Message, Nack, Ping, PingReq, RelayedAck, Sender, WrongTarget};

impl Subsystems {
    /// Merges the gossip on a ping and returns the reply, which has at most `budget` bytes.
    pub(super) fn answer_ping(&mut self, cx: &mut Context, ping: &Ping, budget: usize) -> Message {
        // Even a ping for an earlier run of this node shows that a cluster exists, so this precedes the check below.
        self.lifecycle.rejoin.search.expect_sender(cx, ping);

        let own = (cx.local.hash, cx.local.generation);
        if (ping.target.member, ping.target.generation) != own {
            // A ping for a former owner of this address gets no ack, and its gossip is ignored
            // (hashicorp/serf#116, habitat-sh/habitat#5865).
            cx.reject(Rejection::WrongTarget);
            return probe::build_wrong_target(cx, ping, budget);
        }

        self.lifecycle.note_ping(cx);
        self.membership.note_ping(cx);
        // The ack says whether the table has been stable. That is noted before this ping's gossip can change it.
        let quiet = cx.is_quiet();
        let is_rival =
            self.lifecycle
                .on_rival_ping(cx, &mut self.prober, &mut self.membership, ping);
        // The sender claims this node's name. It gets an ack, but its heartbeat and gossip are not recorded.
        if is_rival {
            return probe::build_ack(cx, &mut self.piggyback, ping, budget, quiet, Fill::Updates);
        }

        // A sender whose heartbeat has gone backwards is told so, since its host may have been reverted to a snapshot.
        self.piggyback.events.check_heartbeat(cx, &ping.sender);
        cx.observe_sender(&ping.sender);
        self.prober
            .record_phase(cx, ping.sender.member, ping.period, Duration::ZERO);
        self.merge_gossip(cx, &ping.gossip);
        self.membership.note_restart(cx, ping);

        self.piggyback
            .gossip
            .on_fingerprint(cx, &ping.sender, &ping.gossip);
        self.prober.sample_clock(cx, ping);
        self.piggyback.events.note_event_sum(&ping.gossip);
        self.piggyback.keys.on_ping(&ping.gossip);

        // A peer whose table differs probably lacks a recent change, so the ack repeats those. Only the default,
        // `Prompt`, does that. The other mode models plain SWIM.
        let tables_differ = ping.gossip.fingerprint.0 != cx.table.fingerprint();
        let fill = if tables_differ && cx.config.spreading == Spreading::Prompt {
            Fill::Recent
        } else {
            Fill::Updates
        };
        probe::build_ack(cx, &mut self.piggyback, ping, budget, quiet, fill)
    }

    /// Handles a request of `bytes` to probe another member.
    pub(super) fn on_ping_req(
        &mut self,
        cx: &mut Context,
        from: SocketAddr,
        bytes: usize,
        request: &PingReq,
    ) {
        if !probe::may_relay(cx, request) {
            cx.reject(Rejection::WrongTarget);
            return;
        }

        cx.observe_sender(&request.sender);
        self.merge_gossip(cx, &request.gossip);
        self.piggyback
            .gossip
            .on_fingerprint(cx, &request.sender, &request.gossip);

        self.prober
            .serve_ping_req(cx, &mut self.piggyback, from, bytes, request);
    }

    /// Handles a request to probe another member that arrived over TCP.
    pub(super) fn on_tcp_ping_req(
        &mut self,
        cx: &mut Context,
        stream: StreamId,
        request: &PingReq,
    ) {
        // `serve_tcp_ping_req` repeats this check, and closes the stream if it fails.
        if probe::may_relay(cx, request) {
            cx.observe_sender(&request.sender);
            self.merge_gossip(cx, &request.gossip);
        }

        self.prober
            .serve_tcp_ping_req(cx, &mut self.piggyback, stream, request);
    }

    /// Handles an ack received over UDP.
    pub(super) fn on_ack(&mut self, cx: &mut Context, ack: &Ack) {
        let Some(probe) = self.prober.pending_probe(ack.seq) else {
            // Pings to a rival are not among the pending probes.
            if !self.lifecycle.on_rival_reply(cx, ack.seq, &ack.sender) {
                cx.reject(Rejection::Unsolicited);
            }
            return;
        };
        if probe.purpose.is_indirect() || !probe.is_for(&ack.sender) {
            cx.reject(Rejection::Unsolicited);
            return;
        }

        let member = ack.sender.member;
        let round_trip = cx.now.since(probe.sent_at);
        cx.observe_sender(&ack.sender);

        // Only scheduled probes move the network coordinate. Others come in bursts while a member is slow, and
        // several slow samples in a row would pass the median filter.
        if probe.purpose == Purpose::Scheduled {
            self.locator.on_ack(cx, ack, round_trip);
        }

        // The ack states the member's position in its probe period, which is out of date by the ack's transit time.
        // That is normally half the round trip. If the member was paused, though, the ping spent nearly all of that
        // time in its queue, and the ack is fresh.
        let was_paused = probe.timed_out && round_trip > cx.config.probe_period;
        let transit_time = if was_paused {
            Duration::ZERO
        } else {
            round_trip / 2
        };
        self.prober
            .record_phase(cx, member, ack.period, transit_time);

        self.on_probe_acked(cx, ack, &probe, Transport::Datagram);
    }

    /// Handles an ack received over TCP.
    pub(super) fn on_stream_ack(&mut self, cx: &mut Context, ack: &Ack) {
        let probe = self.prober.pending_probe(ack.seq);
        let Some(probe) = probe.filter(|probe| probe.is_for(&ack.sender)) else {
            cx.reject(Rejection::Unsolicited);
            return;
        };

        cx.observe_sender(&ack.sender);
        self.prober.record_settings(ack);
        self.on_probe_acked(cx, ack, &probe, Transport::Stream);
    }

    fn on_probe_acked(&mut self, cx: &mut Context, ack: &Ack, probe: &Probe, transport: Transport) {
        let member = probe.target.member;
        // Whether the table has been stable is noted before the ack can change it.
        let quiet = cx.is_quiet();

        cx.record_stall(ack);
        let outcome = self.prober.record_ack(cx, ack.seq, probe, transport);
        self.membership.count_probe(cx, probe, outcome);
        self.membership.sample_direct_probe(cx, probe, outcome);

        self.on_alive(cx, member, probe.sent_at);
        self.membership
            .on_contact(cx, &mut self.piggyback, &mut self.prober, member);
        if let Purpose::Remembered { address } = probe.purpose {
            // This probe went to a peer from the cache of former members, and this node may not have joined it yet.
            // Merging the ack's gossip would let it take part without having been admitted.
            return self.lifecycle.on_cached_peer_reply(cx, member, address);
        }

        let learnt = self.merge_gossip(cx, &ack.gossip);
        self.piggyback
            .gossip
            .on_fingerprint(cx, &ack.sender, &ack.gossip);
        self.route_ack(cx, probe);

        // An ack over TCP starts no sync, unless only TCP reaches the member. Where UDP works, most TCP pings are
        // caused by overload, which syncs would make worse.
        if transport == Transport::Datagram || cx.needs_tcp(member) {
            self.compare_state(cx, ack, quiet, learnt);
        }
    }

    /// Starts anti-entropy for the table, the events and the keyring, as far as `ack` shows a difference.
    /// `quiet` says whether the table was quiet before the ack, and `learnt` is the number of changes that it brought.
    fn compare_state(&mut self, cx: &mut Context, ack: &Ack, quiet: bool, learnt: usize) {
        let member = ack.sender.member;
        // A node that no probe reaches stops refuting its own death. If that death is the only difference, a sync
        // could not remove it, so the tables count as equal.
        if self.membership.withholds_refutations(cx)
            && cx
                .table
                .differs_by_death(cx.local.hash, ack.gossip.fingerprint.0)
        {
            self.sync.on_equal_tables(cx);
        } else {
            self.sync.on_ack(
                cx,
                &mut self.piggyback,
                &mut self.prober,
                member,
                &ack.gossip,
                (quiet, learnt),
            );
        }
        self.checkpoints
            .on_fingerprint(cx, &ack.sender, ack.gossip.fingerprint);

        self.piggyback.events.note_answer(&ack.sender);
        self.piggyback
            .events
            .compare_events(cx, member, &ack.gossip);
        self.piggyback.keys.on_ack(cx, member, &ack.gossip);
    }

    /// Tells the subsystems that `member` was alive after `asked_at`.
    fn on_alive(&mut self, cx: &mut Context, member: NameHash, asked_at: Instant) {
        self.prober.count_losses(cx, member, asked_at);
        self.lifecycle.generations.note_contact(cx);
        self.watches.outgoing.on_alive(member, asked_at);
        self.lifecycle.removals.on_alive(cx, member, asked_at);
        self.membership.on_alive(cx, &self.prober, member, asked_at);
    }

    /// Passes an ack to the subsystem that requested the probe.
    fn route_ack(&mut self, cx: &mut Context, probe: &Probe) {
        let member = probe.target.member;
        let Self {
            piggyback,
            prober,
            membership,
            lifecycle,
            ..
        } = self;

        match probe.purpose {
            Purpose::Relay { requester, seq, .. } => {
                probe::forward_ack(cx, requester, seq);
            }
            Purpose::TcpRelay { .. } => prober.answer_tcp_ping_req(cx, probe, Punctuality::OnTime),
            Purpose::Admission(stream) => lifecycle.admissions.refuse(cx, stream, member),
            Purpose::Leave => {
                lifecycle.on_leave_ack(cx, piggyback, prober, member, Departure::Leave)
            }
            Purpose::Restart => {
                lifecycle.on_leave_ack(cx, piggyback, prober, member, Departure::Restart)
            }
            Purpose::Recovery => membership.on_recovery_ack(),
            Purpose::Forget(serial) => lifecycle.removals.on_tombstone_ack(member, serial),
            Purpose::CallBack { requester, seq } => probe::confirm_call_back(cx, requester, seq),
            Purpose::Diagnosis(_) => {
                prober.finish_diagnosis(cx);
            }
            _ => {}
        }
    }

    /// Handles a relay's report that the target did not answer.
    pub(super) fn on_nack(&mut self, cx: &mut Context, nack: &Nack) {
        let Some(probe) = self.prober.accept_nack(cx, nack) else {
            return;
        };
        self.on_relay_reply(cx, &nack.sender, &probe, ProbeOutcome::Nacked);
        self.membership
            .on_nack(cx, &mut self.piggyback, &mut self.prober, &probe, nack);
    }

    /// Handles a relay's report that the target answered.
    pub(super) fn on_relayed_ack(&mut self, cx: &mut Context, ack: &RelayedAck) {
        let Some(probe) = self.prober.accept_relayed_ack(cx, ack) else {
            return;
        };
        // A relay sends a nack when its own probe times out, and still forwards an ack that arrives later.
        let was_nacked = probe.is_nacked();
        let outcome = if was_nacked {
            ProbeOutcome::Late
        } else {
            ProbeOutcome::Acked
        };
        self.on_relay_reply(cx, &ack.sender, &probe, outcome);

        let member = probe.target.member;
        self.membership
            .sample_indirect_ack(cx, member, ack, was_nacked);
        self.membership.note_udp_from(cx, &self.prober, member);
        self.prober.record_indirect_ack(cx, member, probe.sent_at);
        self.on_alive(cx, member, probe.sent_at);
    }

    /// Like [`Self::on_nack`], for a reply over TCP, which says nothing about packet loss.
    pub(super) fn on_tcp_nack(&mut self, cx: &mut Context, nack: &Nack) {
        if let Some(probe) = self.prober.accept_nack(cx, nack) {
            self.on_relay_reply(cx, &nack.sender, &probe, ProbeOutcome::Nacked);
            self.membership
                .on_tcp_nack(cx, &mut self.piggyback, &mut self.prober, &probe, nack);
        }
    }

    /// Like [`Self::on_relayed_ack`], for a reply over TCP.
    pub(super) fn on_tcp_relayed_ack(&mut self, cx: &mut Context, ack: &RelayedAck) {
        if let Some(probe) = self.prober.accept_relayed_ack(cx, ack) {
            self.on_relay_reply(cx, &ack.sender, &probe, ProbeOutcome::Acked);
            self.on_alive(cx, probe.target.member, probe.sent_at);
        }
    }

    /// Treats any reply from a relay as proof that the relay is alive and reachable.
    fn on_relay_reply(
        &mut self,
        cx: &mut Context,
        relay: &Sender,
        probe: &Probe,
        outcome: ProbeOutcome,
    ) {
        self.membership.count_probe(cx, probe, outcome);
        cx.observe_sender(relay);
        cx.record_reply(relay.member, probe.sent_at);
        self.on_alive(cx, relay.member, probe.sent_at);
        self.membership
            .on_contact(cx, &mut self.piggyback, &mut self.prober, relay.member);
    }

    /// Treats a reply other than an ack as proof of contact with `member`.
    pub(super) fn note_reply_from(&mut self, cx: &mut Context, member: NameHash) {
        self.membership
            .on_reply(cx, &mut self.piggyback, &mut self.prober, member);
    }

    /// Handles the reply of another member or generation at a probed address.
    pub(super) fn on_wrong_target(&mut self, cx: &mut Context, answer: &WrongTarget) {
        if self
            .lifecycle
            .on_rival_reply(cx, answer.seq, &answer.sender)
        {
            return;
        }

        let probe = self.prober.pending_probe(answer.seq);
        let Some(probe) = probe.filter(|probe| !probe.is_for(&answer.sender)) else {
            return cx.reject(Rejection::Unsolicited);
        };
        self.prober.close_probe(cx, answer.seq);
        self.membership
            .count_probe(cx, &probe, ProbeOutcome::WrongTarget);

        // The responder has not been admitted at this address, so its updates are merged only if all of these hold:
        // - It is a present or former member. Any other could bring in a foreign cluster.
        // - The probe did not go to a former member's cached address. A reply from there leads to a join instead.
        // - It is another generation of the target, or is not active. It could otherwise displace an active member
        //   that is listed at another address.
        let responder = answer.sender.member;
        let is_acquainted = self.lifecycle.rejoin.cache.is_acquainted(cx, responder);
        let is_cached = matches!(probe.purpose, Purpose::Remembered { .. });
        let is_trusted = is_acquainted
            && !is_cached
            && (responder == probe.target.member || !cx.table.is_active(responder));
        if is_trusted {
            self.merge_updates(cx, &answer.updates, &[]);
        }

        let admissions = &mut self.lifecycle.admissions;
        match probe.purpose {
            Purpose::Scheduled | Purpose::Suspicion | Purpose::Early => self
                .membership
                .on_wrong_target(cx, &mut self.piggyback, &mut self.prober, &probe),
            // The probe asked whether a joiner's name is still in use. A holder of the name that has just taken a
            // new generation answers as a wrong target, but the name is not free.
            Purpose::Admission(stream) if admissions.is_name_holder(cx, stream, &answer.sender) => {
                situation::note("name-holder-has-a-new-generation");
                admissions.refuse(cx, stream, responder);
            }
            Purpose::Admission(stream) => self.admit_pending(cx, stream),
            // The probe announced this node's departure. If the target has restarted, its new run must hear of it.
            Purpose::Leave | Purpose::Restart => {
                lifecycle::notify_successor(cx, &mut self.prober, &probe, &answer.sender);
            }
            Purpose::Remembered { address } if is_acquainted => {
                self.lifecycle
                    .on_cached_peer_reply(cx, probe.target.member, address);
            }
            // Without a nack the requester would never get a confirmation, and the former owner of
            // the address would stay listed forever.
            Purpose::Relay { requester, seq, .. } => {
                probe::send_nack(cx, requester, seq, probe.target.member);
            }
            Purpose::TcpRelay { .. } => {
                self.prober
                    .answer_tcp_ping_req(cx, &probe, Punctuality::OnTime)
            }
            _ => {}
        }

        if is_trusted {
            self.sync
                .on_wrong_target(cx, &mut self.prober, &probe, &answer.sender);
        }
    }
}
