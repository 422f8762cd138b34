//! Sends direct pings over TCP, which works where a firewall blocks UDP. Each ping opens a stream of its own.

use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::context::{Context, Exchange};
use crate::protocol::gossip::Piggyback;
use crate::protocol::interface::effects::StreamId;
use crate::protocol::probe::deadlines::ack_timeout;
use crate::protocol::probe::diagnosis::complete_stream_ping;
use crate::protocol::probe::ping::build_ping;
use crate::protocol::probe::{Priority, Prober, Purpose};
use crate::protocol::stats::{Queue, Transport};
use crate::wire::Message;

/// The number of open streams at which TCP pings are skipped. Other streams have their own limits.
pub const STREAMS_MAX: usize = 512;
/// The timeout of a TCP ping. It allows for one retransmission of the SYN, which follows after a second.
pub const STREAM_PING_TIMEOUT: Duration = Duration::from_secs(2);

impl Prober {
    /// Pings `member` over TCP, unless too many streams are open.
    pub fn ping_over_tcp(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        priority: Priority,
    ) {
        if cx.exchange_count() >= STREAMS_MAX {
            return cx.count_dropped(Queue::Streams);
        }
        let purpose = Purpose::Stream(cx.new_exchange_id());
        self.open_tcp_ping(cx, piggyback, member, purpose, priority);
    }

    /// Like [`Self::ping_over_tcp`], for another `purpose` and at its priority.
    pub fn ping_over_tcp_for(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        purpose: Purpose,
    ) {
        if cx.exchange_count() >= STREAMS_MAX {
            return cx.count_dropped(Queue::Streams);
        }
        self.open_tcp_ping(cx, piggyback, member, purpose, purpose.priority());
    }

    /// Pings `member` over TCP, because the joiner on `stream` claims its name. A host without the process refuses the
    /// connection at once, whereas a paused process stays silent.
    pub fn ping_name_holder(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        stream: StreamId,
        member: NameHash,
    ) {
        let purpose = Purpose::Admission(stream);
        self.open_tcp_ping(cx, piggyback, member, purpose, purpose.priority());
    }

    /// Pings `member` for the test of this node's link, which compares TCP with UDP. Returns whether the ping was sent.
    pub fn ping_for_link_test(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        transport: Transport,
    ) -> bool {
        let purpose = Purpose::LinkTest(transport);
        let priority = purpose.priority();
        match transport {
            Transport::Datagram => {
                let timeout = ack_timeout(cx, member);
                self.ping_within(cx, piggyback, member, purpose, priority, timeout)
            }
            Transport::Stream if cx.exchange_count() >= STREAMS_MAX => false,
            Transport::Stream => self.open_tcp_ping(cx, piggyback, member, purpose, priority),
        }
    }

    /// Opens a stream and sends a ping on it, regardless of [`STREAMS_MAX`]. Returns whether it did.
    pub fn open_tcp_ping(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        purpose: Purpose,
        priority: Priority,
    ) -> bool {
        let id = match purpose {
            Purpose::Stream(id) => id,
            _ => cx.new_exchange_id(),
        };
        let (Some(to), Some(target)) = (cx.address_of(member), cx.target(member)) else {
            return false;
        };
        let Some(seq) = self.open_probe(cx, target, purpose, priority, STREAM_PING_TIMEOUT) else {
            return false;
        };

        let budget = cx.datagram_budget();
        let mut ping = build_ping(cx, piggyback, seq, target, purpose, budget);
        complete_stream_ping(&mut ping, purpose);

        let until = cx.now + STREAM_PING_TIMEOUT;

        // The check of a name has an exchange of its own kind, because a refused connection shortens the joiner's wait.
        let exchange = match purpose {
            Purpose::Admission(stream) => Exchange::AskHolder { stream, until },
            _ => Exchange::Ping,
        };
        let request = [Message::Ping(ping)];
        cx.open_exchange(id, exchange, to, &request, STREAM_PING_TIMEOUT);
        true
    }
}
