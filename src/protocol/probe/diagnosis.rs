//! Tests on request, as for `rumord doctor`, whether UDP and TCP work in both directions between this node and the
//! members.
//!
//! Each probe answers one [`Inquiry`], and a few *rounds* of probes allow for lost packets.
//!
//! The reverse direction is tested by a *call-back*: this node sends a request for an indirect probe, a *ping-req*,
//! that names this node itself as the target. The member pings it over UDP or TCP, and reports success with a *relayed
//! ack*, or a missed UDP ping with a *nack*.

pub(super) mod findings;
pub(super) mod shared_settings;

use std::net::SocketAddr;

use self::findings::{CALL_BACKS_MAX, Findings, ROUND};
use self::shared_settings::SharedSettings;
use super::Prober;
use super::deadlines::relay_timeout;
use super::pending::{Probe, Purpose};
use crate::member::{NameHash, NodeName};
use crate::protocol::context::{Context, Timer};
use crate::protocol::gossip::{Fill, Piggyback};
use crate::protocol::interface::effects::{Event, Inquiry, PathReport, PathsReport};
use crate::protocol::stats::Queue;
use crate::wire;
use crate::wire::{
    Ack, EXTENSIONS_MAX, Extension, Gossip, Message, Nack, Ping, PingReq, ProbeSeq, RelayedAck,
};

/// The bytes of filler in a large TCP ping. They exceed a jumbo frame, so the ping needs full-size segments, and fails
/// on a path that drops those.
const SEGMENTS_BYTES: usize = 10_000;

impl Prober {
    /// Starts a diagnosis. A request during a running one shares its result.
    pub fn start_diagnosis(&mut self, cx: &mut Context) {
        if self.diagnosis.is_running() {
            return;
        }

        let begins = self.diagnosis.begin(cx.now, cx.table.active());
        let pause = begins.since(cx.now);
        cx.timers.set(Timer::Diagnosis, cx.now, pause);
    }

    /// Runs the next round of the diagnosis, or ends it.
    pub fn on_diagnosis_timer(&mut self, cx: &mut Context, piggyback: &mut Piggyback) {
        let largest = u16::try_from(cx.datagram_budget()).unwrap_or(u16::MAX);
        for (member, inquiry) in self.diagnosis.next_round(largest) {
            self.send_inquiry(cx, piggyback, member, inquiry);
        }

        if !self.finish_diagnosis(cx) {
            cx.timers.set(Timer::Diagnosis, cx.now, ROUND);
        }
    }

    fn send_inquiry(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        inquiry: Inquiry,
    ) {
        let purpose = Purpose::Diagnosis(inquiry);
        match inquiry {
            Inquiry::Datagram | Inquiry::Largest | Inquiry::Sized(_) => {
                self.ping(cx, piggyback, member, purpose)
            }
            Inquiry::Stream | Inquiry::FullStream => {
                self.ping_over_tcp_for(cx, piggyback, member, purpose)
            }
            Inquiry::Back | Inquiry::BackByStream => {
                self.request_call_back(cx, piggyback, member, inquiry)
            }
        }
    }

    /// Sends `member` a ping-req whose target is this node.
    fn request_call_back(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        member: NameHash,
        inquiry: Inquiry,
    ) {
        let own = cx.target(cx.local.hash);
        let (Some(to), Some(target), Some(own)) = (cx.address_of(member), cx.target(member), own)
        else {
            return;
        };

        let purpose = Purpose::Diagnosis(inquiry);
        let timeout = relay_timeout(cx, member);
        let Some(seq) = self.open_probe(cx, target, purpose, purpose.priority(), timeout) else {
            return;
        };

        // This extension asks the member to ping over TCP. The gossip leaves room for it.
        let mark = Extension::mark(Extension::BY_STREAM);
        let budget = cx.datagram_budget() - mark.encoded_bytes();
        let mut gossip = piggyback.build(cx, member, budget, Fill::Updates);
        if inquiry == Inquiry::BackByStream {
            gossip.extensions.push(mark);
        }

        let request = PingReq {
            sender: cx.sender(),
            seq,
            target: own,
            gossip,
        };
        cx.send(to, &Message::PingReq(request));
    }

    /// Records the ack of a diagnostic probe.
    pub(super) fn record_finding(&mut self, cx: &Context, probe: &Probe) {
        let Purpose::Diagnosis(inquiry) = probe.purpose else {
            return;
        };
        let round_trip = cx.now.since(probe.sent_at);
        let Some(findings) = self.diagnosis.of(probe.target.member) else {
            return;
        };

        match inquiry {
            Inquiry::Datagram => {
                let shortest = findings
                    .datagram
                    .map_or(round_trip, |shortest| shortest.min(round_trip));
                findings.datagram = Some(shortest);
            }
            Inquiry::Largest => {
                findings.largest_answered = true;
                findings.largest_bytes = cx.datagram_budget();
            }
            Inquiry::Sized(bytes) => {
                findings.largest_bytes = findings.largest_bytes.max(bytes.into());
            }
            Inquiry::Stream => findings.stream = Some(round_trip),
            Inquiry::FullStream => findings.full_stream = true,
            // A call-back is confirmed by a relayed ack, in `on_call_back_ack`.
            Inquiry::Back | Inquiry::BackByStream => {}
        }
    }

    /// Records the settings on an ack that came over TCP. These are the ones that should be equal on all members.
    pub fn record_settings(&mut self, ack: &Ack) {
        if let Some(findings) = self.diagnosis.of(ack.sender.member)
            && let Some(settings) = SharedSettings::in_ack(ack)
        {
            findings.settings = Some(settings);
        }
    }

    /// Handles the confirmation of a call-back. Returns `false` if `ack` is something else.
    pub(super) fn on_call_back_ack(&mut self, cx: &mut Context, ack: &RelayedAck) -> bool {
        let Some(inquiry) = self.pending_call_back(ack.seq, ack.sender.member) else {
            return false;
        };
        self.close_probe(cx, ack.seq);
        cx.observe_sender(&ack.sender);

        if let Some(findings) = self.diagnosis.of(ack.sender.member) {
            match inquiry {
                Inquiry::BackByStream => {
                    // Only the extension proves that the member used TCP. One that does not know it pings over UDP.
                    findings.back_by_stream |= ack.extensions.has(Extension::BY_STREAM)
                }
                _ => findings.back = true,
            }
        }

        self.finish_diagnosis(cx);
        true
    }

    /// Handles a failed call-back, which a later round retries. Returns `false` if `nack` is
    /// something else.
    pub(super) fn on_call_back_nack(&self, cx: &mut Context, nack: &Nack) -> bool {
        let inquiry = self.pending_call_back(nack.seq, nack.sender.member);
        if inquiry.is_some() {
            cx.observe_sender(&nack.sender);
        }
        inquiry.is_some()
    }

    fn pending_call_back(&self, seq: ProbeSeq, member: NameHash) -> Option<Inquiry> {
        let probe = self.pending.get(seq)?;
        match probe.purpose {
            Purpose::Diagnosis(inquiry @ (Inquiry::Back | Inquiry::BackByStream))
                if probe.target.member == member =>
            {
                Some(inquiry)
            }
            _ => None,
        }
    }

    /// Pings the member `asker` over TCP at its own request. The confirmation will go to the address `requester`, under
    /// the request's number `seq`.
    pub(super) fn call_back(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        requester: SocketAddr,
        asker: NameHash,
        seq: ProbeSeq,
    ) {
        if self.pending.calling_back() >= CALL_BACKS_MAX {
            return cx.drop_for_limit(Queue::Relays);
        }

        let purpose = Purpose::CallBack { requester, seq };
        self.open_tcp_ping(cx, piggyback, asker, purpose, purpose.priority());
    }

    /// Reports the diagnosis if it is complete or has timed out. Returns whether none is running
    /// now.
    pub fn finish_diagnosis(&mut self, cx: &mut Context) -> bool {
        let Some(found) = self.diagnosis.take_ended(cx.now) else {
            return !self.diagnosis.is_running();
        };
        cx.timers.cancel(Timer::Diagnosis);

        self.diagnosis.lost_segments = found
            .iter()
            .filter(|(_, findings)| findings.stream.is_some() && !findings.full_stream)
            .filter_map(|(&member, _)| cx.name_of(member))
            .collect();

        let own = (cx.local.name.clone(), SharedSettings::of(&cx.config));
        let stated = found
            .iter()
            .filter_map(|(&member, findings)| cx.name_of(member).zip(findings.settings.clone()));
        self.diagnosis.settings = stated.chain([own]).collect();

        let mut paths: Vec<PathReport> = found
            .into_iter()
            .filter_map(|(member, findings)| self.build_path_report(cx, member, findings))
            .collect();
        paths.sort_by(|a, b| a.member.cmp(&b.member));

        cx.emit(Event::Examined(PathsReport {
            paths,
            others: cx.table.active().len(),
            datagram_bytes: cx.datagram_budget(),
        }));
        true
    }

    /// The members for which only the large TCP ping of the last diagnosis failed.
    pub fn lost_segments(&self) -> &[NodeName] {
        &self.diagnosis.lost_segments
    }

    /// The settings of this node, and of the members that stated theirs in the last diagnosis.
    pub fn shared_settings(&self) -> &[(NodeName, SharedSettings)] {
        &self.diagnosis.settings
    }

    /// Ends a running diagnosis with an empty report: partial findings would look like faults.
    pub(super) fn abort_diagnosis(&mut self, cx: &mut Context) {
        if self.diagnosis.abort() {
            cx.emit(Event::Examined(PathsReport {
                paths: Vec::new(),
                others: cx.table.active().len(),
                datagram_bytes: cx.datagram_budget(),
            }));
        }
    }

    /// Returns `None` if the member has been removed in the meantime.
    fn build_path_report(
        &self,
        cx: &Context,
        member: NameHash,
        findings: Findings,
    ) -> Option<PathReport> {
        Some(PathReport {
            member: cx.table.get(member)?.record.name.clone(),
            address: cx.address_of(member)?,
            datagram: findings.datagram,
            largest_bytes: findings.largest_bytes,
            largest_answered: findings.largest_answered,
            stream: findings.stream,
            back: findings.back,
            back_by_stream: findings.back_by_stream,
            heard: findings.heard,
            clock_ahead: findings.clock_ahead.or_else(|| self.skew.ahead(member)),
        })
    }
}

/// Extends `ping` to `bytes` with filler that does not ask for a padded ack.
pub(super) fn fill_ping(cx: &Context, ping: &mut Ping, bytes: u16) {
    let length = wire::encode(cx.cluster, &Message::Ping(ping.clone())).len();
    let room = usize::from(bytes).saturating_sub(length);
    for filling in Extension::filling(room) {
        ping.gossip.extensions.push(filling);
    }
}

/// Adds to a TCP ping what `purpose` needs: a request for settings, or filler for several segments.
pub(super) fn complete_stream_ping(ping: &mut Ping, purpose: Purpose) {
    match purpose {
        Purpose::Diagnosis(Inquiry::Stream) => {
            append(&mut ping.gossip, [Extension::mark(Extension::SETTINGS)]);
        }
        Purpose::Diagnosis(Inquiry::FullStream) => {
            append(&mut ping.gossip, Extension::filling(SEGMENTS_BYTES));
        }
        _ => {}
    }
}

/// Adds to the ack of a TCP ping the settings that it requests, and its filler, which tests the
/// other direction.
pub fn complete_stream_ack(cx: &Context, ping: &Ping, answer: &mut Message) {
    let Message::Ack(ack) = answer else {
        return;
    };

    let extensions = || ping.gossip.extensions.iter();
    if extensions().any(|extension| extension.tag == Extension::SETTINGS) {
        let settings = SharedSettings::of(&cx.config).extension();
        append(&mut ack.gossip, [settings]);
    }

    let filling = extensions().filter(|extension| extension.tag == Extension::FILLING);
    append(&mut ack.gossip, filling.cloned());
}

/// Adds `extensions`, up to the number that one message can hold.
fn append(gossip: &mut Gossip, extensions: impl IntoIterator<Item = Extension>) {
    let places = EXTENSIONS_MAX - gossip.extensions.len();
    for extension in extensions.into_iter().take(places) {
        gossip.extensions.push(extension);
    }
}

/// Confirms that a TCP call-back was answered.
pub fn confirm_call_back(cx: &mut Context, requester: SocketAddr, seq: ProbeSeq) {
    let ack = RelayedAck {
        sender: cx.sender(),
        seq,
        extensions: vec![Extension::mark(Extension::BY_STREAM)].into(),
    };
    cx.send(requester, &Message::RelayedAck(ack));
}
