//! Repeats pings over TCP where a firewall blocks UDP.
//!
//! A missed regular probe opens a *suspicion*, which sends its own TCP pings. This fallback serves the pings whose loss
//! starts nothing, such as those that announce a leave or look for a dead member.

use std::net::SocketAddr;
use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::context::{Context, Exchange, Timer};
use crate::protocol::probe::Prober;
use crate::protocol::probe::pending::Purpose;
use crate::protocol::probe::tcp::ping::{STREAM_PING_TIMEOUT, STREAMS_MAX};
use crate::time::Instant;
use crate::util::situation;
use crate::util::sorted::SortedMap;
use crate::wire::{Message, Ping};

/// The pause after an unanswered repeat, during which its member gets no other. It is twice the ping's timeout, so a
/// member has at most one such connection at a time.
const PAUSE: Duration = STREAM_PING_TIMEOUT.saturating_mul(2);
/// The number of unanswered repeats at which dead and former members are skipped. A connection to a
/// failed host holds one of the driver's stream slots until it times out.
const ABSENT_MAX: usize = 8;
/// One in this many pings of dead and former members uses TCP instead of UDP, if no transport is known for the member.
/// After a restart, this node does not remember which members need TCP, and would otherwise never find them. The number
/// is prime, so that the trials do not keep falling on the same members.
const TRIAL_PINGS: u32 = 31;

#[derive(Clone, Debug, Default)]
pub struct TcpFallback {
    /// The send times of recent repeats that have not been answered.
    unanswered: SortedMap<NameHash, Instant>,
    pings_since_trial: u32,
}

impl TcpFallback {
    /// Whether `member` may get a repeat now. If so, the repeat is counted.
    fn admit(&mut self, cx: &Context, member: NameHash) -> bool {
        self.unanswered.retain(|_, at| cx.now.since(*at) < PAUSE);

        let has_room = cx.table.is_active(member) || self.unanswered.len() < ABSENT_MAX;
        let is_admitted = has_room && !self.unanswered.contains_key(&member);
        if is_admitted {
            self.unanswered.insert(member, cx.now);
        }
        is_admitted
    }

    /// Counts a ping of `member`, and returns whether it should try TCP.
    fn is_trial_due(&mut self, cx: &Context, member: NameHash) -> bool {
        let is_known = cx
            .contact(member)
            .is_some_and(|contact| contact.transport.is_some());
        if is_known || cx.table.is_active(member) {
            return false;
        }
        self.pings_since_trial = (self.pings_since_trial + 1) % TRIAL_PINGS;
        self.pings_since_trial == 0
    }

    pub fn on_ack(&mut self, member: NameHash) {
        self.unanswered.remove(&member);
    }
}

impl Prober {
    /// Sends `ping` over UDP, and repeats it over TCP if its purpose and its target need that. An occasional trial
    /// uses only TCP.
    pub(crate) fn send_ping(
        &mut self,
        cx: &mut Context,
        to: SocketAddr,
        ping: Ping,
        purpose: Purpose,
    ) {
        let member = ping.target.member;
        if purpose.falls_back_to_tcp() && cx.exchange_count() < STREAMS_MAX {
            if cx.needs_tcp(member) {
                self.repeat_over_tcp(cx, to, &ping, purpose);
            } else if self.tcp_fallback.is_trial_due(cx, member) {
                // The probe was opened with the timeout for UDP, which is too short for a connection.
                let timer = Timer::Probe(ping.seq);
                cx.timers.set(timer, cx.now, STREAM_PING_TIMEOUT);
                return send_over_tcp(cx, to, ping);
            }
        }
        cx.send(to, &Message::Ping(ping));
    }

    fn repeat_over_tcp(&mut self, cx: &mut Context, to: SocketAddr, ping: &Ping, purpose: Purpose) {
        if !self.tcp_fallback.admit(cx, ping.target.member) {
            return;
        }

        let priority = purpose.priority();
        if let Some(seq) = self.open_probe(cx, ping.target, purpose, priority, STREAM_PING_TIMEOUT)
        {
            situation::note("ping-is-repeated-over-tcp");
            let mut repeat = ping.clone();
            repeat.seq = seq;
            send_over_tcp(cx, to, repeat);
        }
    }
}

fn send_over_tcp(cx: &mut Context, to: SocketAddr, ping: Ping) {
    let id = cx.new_exchange_id();
    let request = [Message::Ping(ping)];
    cx.open_exchange(id, Exchange::Ping, to, &request, STREAM_PING_TIMEOUT);
}
