//! Indirect probes (SWIM's ping-req), as the requester and as the relay.
//!
//! A node that has missed an ack asks other members to ping the target for it, in case only its own path is bad:
//!
//! ```text
//! requester ---PingReq---> relay --Ping--> target
//! requester <-RelayedAck-- relay <--Ack--- target     if the target answers
//! requester <----Nack----- relay                      if the relay's ping times out
//! ```
//!
//! A nack is evidence against the target. A relay that sends neither reply proves nothing about it.
//!
//! A relay pings only listed members, at their advertised addresses, for listed members and at a
//! limited rate. It cannot be used to reach arbitrary addresses or to amplify traffic.

use std::net::SocketAddr;
use std::time::Duration;

use super::deadlines::{ack_timeout, relay_timeout};
use super::pending::{Probe, Purpose};
use super::ping::build_ping;
use super::relay_limiter::RELAYING_MAX;
use super::{Priority, Prober};
use crate::member::NameHash;
use crate::protocol::context::{Context, Timer};
use crate::protocol::gossip::{Fill, Piggyback};
use crate::protocol::stats::{Queue, Rejection};
use crate::wire::{
    Centiseconds, Extension, List, Message, MissRate, Nack, PingReq, ProbeSeq, RelayedAck, Sender,
    Target,
};

impl Prober {
    /// Asks `relay` to ping `member`. Returns whether the request was sent.
    pub fn ping_through(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        relay: NameHash,
        member: NameHash,
        priority: Priority,
    ) -> bool {
        let timeout = relay_timeout(cx, member);
        let Some((to, request)) =
            self.open_ping_req(cx, piggyback, relay, member, priority, timeout)
        else {
            return false;
        };
        cx.send(to, &request);
        true
    }

    /// Registers an indirect probe. Returns the relay's address and the request, which must be sent.
    pub(super) fn open_ping_req(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        relay: NameHash,
        member: NameHash,
        priority: Priority,
        timeout: Duration,
    ) -> Option<(SocketAddr, Message)> {
        let to = cx.address_of(relay)?;
        let target = cx.target(member)?;
        let purpose = Purpose::Relayed {
            relay,
            nacked: false,
        };
        let seq = self.open_probe(cx, target, purpose, priority, timeout)?;

        let gossip = piggyback.build(cx, relay, cx.datagram_budget(), Fill::Updates);
        let request = PingReq {
            sender: cx.sender(),
            seq,
            target,
            gossip,
        };
        Some((to, Message::PingReq(request)))
    }

    /// Matches a nack to its indirect probe. Returns `None` if it is unsolicited or part of a
    /// diagnosis.
    pub fn accept_nack(&mut self, cx: &mut Context, nack: &Nack) -> Option<Probe> {
        if self.on_call_back_nack(cx, nack) {
            return None;
        }
        let probe = self.match_relay_reply(cx, nack.seq, &nack.sender);
        // A relay sends at most one nack for a request.
        let Some(probe) = probe.filter(|probe| !probe.is_nacked()) else {
            cx.reject(Rejection::Unsolicited);
            return None;
        };

        // The probe stays pending, because the relay also forwards a late ack.
        if let Some(pending) = self.pending.get_mut(nack.seq) {
            pending.purpose = Purpose::Relayed {
                relay: nack.sender.member,
                nacked: true,
            };
            pending.timed_out = true;
        }
        Some(probe)
    }

    /// Closes the indirect probe that `ack` answers. Returns `None` if it is unsolicited or part of a diagnosis.
    pub fn accept_relayed_ack(&mut self, cx: &mut Context, ack: &RelayedAck) -> Option<Probe> {
        if self.on_call_back_ack(cx, ack) {
            return None;
        }
        if self.match_relay_reply(cx, ack.seq, &ack.sender).is_none() {
            cx.reject(Rejection::Unsolicited);
            return None;
        }
        self.pending.close(ack.seq)
    }

    /// Finds the probe that was sent through `sender`, and cancels its timer.
    fn match_relay_reply(&self, cx: &mut Context, seq: ProbeSeq, sender: &Sender) -> Option<Probe> {
        let probe = *self.pending.get(seq)?;
        match probe.purpose {
            Purpose::Relayed { relay, .. } if relay == sender.member => {
                cx.timers.cancel(Timer::Probe(seq));
                Some(probe)
            }
            _ => None,
        }
    }

    /// Pings the target of a request of `bytes` that [`may_relay`] has accepted, unless this node relays too much.
    pub fn serve_ping_req(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        from: SocketAddr,
        bytes: usize,
        request: &PingReq,
    ) {
        let asker = request.sender.target();
        let is_full = self.pending.relaying() >= RELAYING_MAX;
        if is_full || !self.relay_limiter.take(cx.now, asker.member) {
            cx.drop_for_limit(Queue::Relays);
            return;
        }

        // A member that diagnoses its paths asks to be pinged itself, here over TCP.
        let target = request.target;
        if asker == target && request.gossip.extensions.has(Extension::BY_STREAM) {
            return self.call_back(cx, piggyback, from, asker.member, request.seq);
        }

        let Some(to) = cx.address_of(target.member) else {
            return;
        };
        let purpose = Purpose::Relay {
            // Behind a port mapping, the request's source differs from the advertised address. The source may be
            // forged, but the reply is smaller than the request.
            requester: from,
            asker: asker.member,
            seq: request.seq,
            prolonged: false,
        };
        let timeout = ack_timeout(cx, target.member);
        let Some(seq) = self.open_probe(cx, target, purpose, purpose.priority(), timeout) else {
            return;
        };

        // The request may be forged, so the ping is no larger than it unless the requester's address is verified.
        let budget = cx.reply_budget(&request.sender, from, bytes);
        let ping = build_ping(cx, piggyback, seq, target, purpose, budget);
        cx.send(to, &Message::Ping(ping));
    }
}

/// Whether this node serves `request`. The requester and the target must be listed peers, in their current
/// generations, which change with each restart. They may be the same member, testing whether it can be reached. A node
/// that `is_silent` has yielded its name to another process, and serves nothing.
pub fn may_relay(cx: &Context, request: &PingReq) -> bool {
    let is_peer = |named: Target| {
        let entry = cx.table.get(named.member);
        // A member is `listed` until its dead or left record expires, and forgotten once an operator has removed it.
        let listed = entry.is_some_and(|entry| entry.listed && !entry.is_forgotten());
        listed && cx.target(named.member) == Some(named) && named.member != cx.local.hash
    };
    is_peer(request.sender.target()) && is_peer(request.target) && !cx.is_silent()
}

/// Informs `requester` that its target has answered.
pub fn forward_ack(cx: &mut Context, requester: SocketAddr, seq: ProbeSeq) {
    let ack = build_relayed_ack(cx, seq);
    cx.send(requester, &Message::RelayedAck(ack));
}

pub(super) fn build_relayed_ack(cx: &Context, seq: ProbeSeq) -> RelayedAck {
    RelayedAck {
        sender: cx.sender(),
        seq,
        extensions: List::default(),
    }
}

/// Informs `requester` that `member` has not answered, unless the member has announced a restart. `seq` is the number
/// of the request.
pub fn send_nack(cx: &mut Context, requester: SocketAddr, seq: ProbeSeq, member: NameHash) {
    if !cx.is_restarting(member) {
        // This is the share of its own probes that this node expects to miss. A recent stall raises it to the floor.
        let miss_rate = cx.loss.share().max(cx.health.miss_floor(cx.now));
        let nack = build_nack(cx, seq, member, miss_rate);
        cx.send(requester, &Message::Nack(nack));
    }
}

/// Builds a nack. The requester weighs it by this node's `miss_rate`, and discards it if `member` has answered this
/// node since the suspicion began.
pub(super) fn build_nack(cx: &Context, seq: ProbeSeq, member: NameHash, miss_rate: f64) -> Nack {
    let answered = match cx.answered_at(member) {
        Some(at) => Centiseconds::from_duration(cx.now.since(at)),
        None => Centiseconds::UNKNOWN,
    };
    // The nack passes on the longest stall that the member has reported, so that the requester allows for it. If there
    // was none, the extension is omitted, which means the same and saves bytes under heavy loss.
    let stall = if cx.is_stalling(member) {
        cx.stall_of(member)
    } else {
        None
    };
    Nack {
        sender: cx.sender(),
        seq,
        miss_rate: MissRate::from_share(miss_rate),
        answered,
        extensions: Vec::from_iter(stall.map(Extension::stall)).into(),
    }
}
