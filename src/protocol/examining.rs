//! Asking members by every way at once, and being asked back for it.

use std::net::SocketAddr;

use super::examination::{CALL_BACKS_MAX, Findings, ROUND};
use super::outbox::{Inquiry, PathReport, PathsReport};
use super::probe::{Probe, Purpose};
use super::spreading::Fill;
use super::streams::Exchange;
use super::{Event, Node, Outbox, Queue, Timer};
use crate::member::NameHash;
use crate::wire::{self, Extension, Flags, Message, Nack, Ping, PingReq, ProbeSeq, RelayedAck};

impl Node {
    /// Asks the members by every way. Who asks for that while it is under way gets its answer.
    pub(super) fn on_examine(&mut self) {
        if self.examination.is_running() {
            return;
        }
        let begins = self.examination.begin(self.now, self.table.active());
        let pause = begins.since(self.now);
        self.timers.set(Timer::Examination, self.now, pause);
    }

    /// The next round of an examination, or its end.
    pub(super) fn on_examination_round(&mut self, out: &mut Outbox) {
        let largest = u16::try_from(self.datagram_budget()).unwrap_or(u16::MAX);
        for (member, asked) in self.examination.next_round(largest) {
            self.ask_by(member, asked, out);
        }
        if !self.end_examination(out) {
            self.timers.set(Timer::Examination, self.now, ROUND);
        }
    }

    fn ask_by(&mut self, member: NameHash, asked: Inquiry, out: &mut Outbox) {
        let purpose = Purpose::Examined(asked);
        match asked {
            Inquiry::Datagram | Inquiry::Largest | Inquiry::Sized(_) => {
                self.ping(member, purpose, out)
            }
            Inquiry::Stream => self.ping_by_stream_for(member, purpose, out),
            Inquiry::Back | Inquiry::BackByStream => self.ask_to_ask_back(member, asked, out),
        }
    }

    /// Asks `member` to ping this node, as it is asked to ping others.
    fn ask_to_ask_back(&mut self, member: NameHash, asked: Inquiry, out: &mut Outbox) {
        let own = self.target(self.local.hash);
        let (Some(to), Some(target), Some(own)) =
            (self.address_of(member), self.target(member), own)
        else {
            return;
        };
        let seq = self.open_probe(target, Purpose::Examined(asked));
        self.timers
            .set(Timer::Probe(seq), self.now, self.relay_timeout());
        let flags = Flags {
            quiet: self.is_quiet(),
        };
        let mark = Extension::mark(Extension::BY_STREAM);
        let budget = self.datagram_budget() - mark.encoded_bytes();
        let mut gossip = self.gossip(Some(member), budget, flags, Fill::Riders);
        if asked == Inquiry::BackByStream {
            gossip.extensions.push(mark);
        }
        let request = PingReq {
            sender: self.sender(),
            seq,
            target: own,
            gossip,
        };
        self.send(to, &Message::PingReq(request), out);
    }

    /// Makes `ping` as long as so many `bytes`, by what asks for no long answer.
    pub(super) fn fill_ping(&self, ping: &mut Ping, bytes: u16) {
        let length = wire::encode(self.cluster, &Message::Ping(ping.clone())).len();
        let room = usize::from(bytes).saturating_sub(length);
        for filling in Extension::filling(room) {
            ping.gossip.extensions.push(filling);
        }
    }

    /// A question was answered, `probe` being that.
    pub(super) fn note_examined(&mut self, probe: &Probe) {
        let Purpose::Examined(asked) = probe.purpose else {
            return;
        };
        let (round_trip, largest) = (self.now.since(probe.sent_at), self.datagram_budget());
        let Some(findings) = self.examination.of(probe.target.member) else {
            return;
        };
        match asked {
            Inquiry::Datagram => {
                let shortest = findings
                    .datagram
                    .map_or(round_trip, |it| it.min(round_trip));
                findings.datagram = Some(shortest);
            }
            Inquiry::Largest => {
                findings.largest_answered = true;
                findings.largest_bytes = largest;
            }
            Inquiry::Sized(bytes) => {
                findings.largest_bytes = findings.largest_bytes.max(bytes.into());
            }
            Inquiry::Stream => findings.stream = Some(round_trip),
            Inquiry::Back | Inquiry::BackByStream => {}
        }
    }

    /// A member has pinged this node because it was asked to, and says so; whether it was.
    pub(super) fn note_asked_back(&mut self, ack: &RelayedAck, out: &mut Outbox) -> bool {
        let Some(asked) = self.asked_back(ack.seq, ack.sender.member) else {
            return false;
        };
        self.probes.close(ack.seq);
        self.timers.cancel(Timer::Probe(ack.seq));
        self.hear_sender(&ack.sender);
        let by_stream = ack
            .extensions
            .iter()
            .any(|extension| extension.tag == Extension::BY_STREAM);
        if let Some(findings) = self.examination.of(ack.sender.member) {
            match (asked, by_stream) {
                (Inquiry::BackByStream, true) => findings.back_by_stream = true,
                (Inquiry::BackByStream, false) => findings.streams_unknown = true,
                _ => findings.back = true,
            }
        }
        self.end_examination(out);
        true
    }

    /// A member got no answer when it asked back; whether it was asked to. It is asked again.
    pub(super) fn note_not_asked_back(&mut self, nack: &Nack) -> bool {
        let asked = self.asked_back(nack.seq, nack.sender.member);
        if asked.is_some() {
            self.hear_sender(&nack.sender);
        }
        asked.is_some()
    }

    fn asked_back(&self, seq: ProbeSeq, member: NameHash) -> Option<Inquiry> {
        let probe = self.probes.get(seq)?;
        match probe.purpose {
            Purpose::Examined(asked @ (Inquiry::Back | Inquiry::BackByStream))
                if probe.target.member == member =>
            {
                Some(asked)
            }
            _ => None,
        }
    }

    /// Opens a stream to `asker`, which asked for that from `requester`.
    pub(super) fn call_back(
        &mut self,
        (requester, asker): (SocketAddr, NameHash),
        seq: ProbeSeq,
        out: &mut Outbox,
    ) {
        if self.probes.calling_back() >= CALL_BACKS_MAX {
            return self.drop_for_limit(Queue::Relays);
        }
        let exchange = self.new_exchange_id();
        let purpose = Purpose::CallBack { requester, seq };
        self.open_ping(asker, purpose, (exchange, Exchange::Ping), out);
    }

    /// The member that asked to be asked back over a stream has answered there.
    pub(super) fn confirm_call_back(
        &mut self,
        requester: SocketAddr,
        seq: ProbeSeq,
        out: &mut Outbox,
    ) {
        let ack = RelayedAck {
            sender: self.sender(),
            seq,
            extensions: vec![Extension::mark(Extension::BY_STREAM)].into(),
        };
        self.send(requester, &Message::RelayedAck(ack), out);
    }

    /// Reports an examination that is over; whether none is left.
    pub(super) fn end_examination(&mut self, out: &mut Outbox) -> bool {
        let Some(found) = self.examination.take_ended(self.now) else {
            return !self.examination.is_running();
        };
        self.timers.cancel(Timer::Examination);
        let others = self.table.active().len();
        let found = found.into_iter();
        let mut paths: Vec<PathReport> = found
            .filter_map(|(member, findings)| self.path_report(member, findings))
            .collect();
        paths.sort_by(|one, other| one.member.cmp(&other.member));
        out.events.push(Event::Examined(PathsReport {
            paths,
            others,
            datagram_bytes: self.datagram_budget(),
        }));
        true
    }

    /// Ends a running diagnosis with an empty report: partial findings would look like faults.
    pub(super) fn abort_examination(&mut self, out: &mut Outbox) {
        if self.examination.abort() {
            out.events.push(Event::Examined(PathsReport {
                paths: Vec::new(),
                others: self.table.active().len(),
                datagram_bytes: self.datagram_budget(),
            }));
        }
    }

    /// None for a member that is gone meanwhile.
    fn path_report(&self, member: NameHash, findings: Findings) -> Option<PathReport> {
        Some(PathReport {
            member: self.table.get(member)?.record.name.clone(),
            address: self.address_of(member)?,
            datagram: findings.datagram,
            largest_bytes: findings.largest_bytes,
            largest_answered: findings.largest_answered,
            stream: findings.stream,
            back: findings.back,
            back_by_stream: match findings.streams_unknown {
                true => None,
                false => Some(findings.back_by_stream),
            },
            heard: findings.heard,
            clock_ahead: findings.clock_ahead.or_else(|| self.skew.ahead(member)),
        })
    }
}
