//! Translates between the network and the protocol core. The core sees only plaintext, and only the datagrams that
//! have passed the rate limit.
//!
//! The core's TCP traffic has three forms. An *exchange* is a request of this node with its reply, and a *stream* is an
//! inbound connection. A *watch* is an idle connection whose end reveals that the peer's process has exited. *Channels*
//! are connections that bypass the core, as for locks.

pub(super) mod peers;
mod streams;

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use self::peers::AddressConflicts;
use self::streams::Streams;
use crate::member::Keyring;
use crate::node::crypto::encryption::Encryption;
use crate::node::net::advertise::Advertised;
use crate::node::net::rate_limit::RateLimiter;
use crate::node::net::sockets::Sockets;
use crate::node::net::stream::channels::Channels;
use crate::node::net::stream::{ExchangeFault, StreamInput, outbound};
use crate::node::net::udp::send_failures::SendFailures;
use crate::node::net::udp::{Received, Udp};
use crate::node::snapshot::{MemberView, Snapshot};
use crate::protocol::{Input, StreamId, Transmit, WatchAction};
use crate::time::Instant;
use crate::wire;
use crate::wire::{Carrier, ClusterTag, Message, MessageKind, RefusalCode, SealingMode};

/// Largest datagram that can arrive.
const RECEIVE_BYTES: usize = 65_536;

/// The gossip sockets, with the rate limit, checksums and encryption.
pub(in crate::node) struct Transport {
    cluster: ClusterTag,
    udp: Udp,
    buffer: Vec<u8>,
    streams: Streams,
    /// Channels encrypt on their own tasks, with a copy of the keys.
    channels: Arc<Channels>,
    rate_limiter: RateLimiter,
    encryption: Encryption,
    /// The addresses that several members advertise, so that each is reported once.
    conflicts: AddressConflicts,
    /// The core's orders to open, accept or close watches, which await the next `flush`.
    watch_actions: Vec<WatchAction>,
}

impl Transport {
    /// Starts accepting connections on the current runtime.
    pub(in crate::node) fn new(
        cluster: &str,
        sockets: Sockets,
        encryption: Encryption,
        channels: Arc<Channels>,
    ) -> Self {
        let cluster = ClusterTag::of(cluster);
        Transport {
            cluster,
            udp: sockets.udp,
            buffer: vec![0; RECEIVE_BYTES],
            streams: Streams::new(sockets.tcp),
            channels,
            rate_limiter: RateLimiter::default(),
            encryption,
            conflicts: AddressConflicts::default(),
            watch_actions: Vec::new(),
        }
    }

    pub(super) fn encryption(&self) -> &Encryption {
        &self.encryption
    }

    pub(super) fn set_ring(&mut self, ring: &Arc<Keyring>) {
        self.encryption.set_ring(ring);
        self.channels.sealer().set_ring(Arc::clone(ring));
    }

    pub(super) fn set_mode(&mut self, mode: SealingMode) {
        self.encryption.set_mode(mode);
        self.channels.sealer().set_mode(mode);
    }

    /// The UDP sends since the last call, if any have failed.
    pub(super) fn take_send_failures(&mut self, now: Instant) -> Option<SendFailures> {
        self.udp.tally.take(now)
    }

    /// Total datagrams dropped by the rate limit.
    pub(super) fn refused(&self) -> u64 {
        self.rate_limiter.refused()
    }

    /// Exempts the members' `addresses` from the rate limit. `revision` changes with them, so that an unchanged list
    /// need not be built again.
    pub(super) fn exempt_members(
        &mut self,
        revision: u64,
        now: Instant,
        addresses: impl FnOnce() -> Vec<SocketAddr>,
    ) {
        self.rate_limiter.follow(revision, now, addresses);
    }

    /// Warns if several members now advertise one of the `changed` addresses.
    pub(super) fn update_peers(&mut self, snapshot: &Snapshot, changed: &BTreeSet<SocketAddr>) {
        let is_affected =
            |member: &&MemberView| member.address.is_some_and(|at| changed.contains(&at));
        let members = snapshot.members.iter().filter(is_affected).collect();
        self.conflicts.update(changed, members);
    }

    /// Waits for an input from a connection, or returns `None` when datagrams are ready.
    pub(super) async fn next_input(&mut self) -> Option<StreamInput> {
        tokio::select! {
            biased;
            () = self.udp.readable() => None,
            Some(input) = self.streams.next_input() => Some(input),
        }
    }

    pub(super) fn queued_input(&mut self) -> Option<StreamInput> {
        self.streams.queued_input()
    }

    /// Discards everything that has arrived but was not read. After a long suspend, that input could bring back
    /// members that the cluster has forgotten.
    pub(super) fn discard_queued(&mut self) {
        self.udp.discard_queued(&mut self.buffer);
        while let Some(input) = self.streams.queued_input() {
            // The core will never answer or close these streams, so their state is released here.
            if let StreamInput::Closed { stream } | StreamInput::Request { stream, .. } = input {
                self.forget_stream(stream);
            }
        }
    }

    /// Reads one datagram, and tells `advertised` where it arrived. `None` if it is dropped.
    pub(super) fn receive(
        &mut self,
        advertised: &mut Advertised,
        now: Instant,
    ) -> io::Result<Option<Input<'_>>> {
        let Received { bytes, from, to } = self.udp.try_receive(&mut self.buffer, now)?;
        let payload = &mut self.buffer[..bytes];
        // The rate limit comes first, because examining a stranger's bytes takes time from members.
        if !self.rate_limiter.admit(from, now) {
            return Ok(None);
        }

        let is_member = self.rate_limiter.has_member(from);
        let Some(payload) = self.encryption.decrypt_datagram((from, is_member), payload) else {
            return Ok(None);
        };

        // Only gossip of this cluster shows which local address the peers can reach.
        if let Some(to) = to
            && wire::peek_kind(self.cluster, payload).is_some()
        {
            advertised.observe(from.ip(), to, is_member, now);
        }
        Ok(Some(Input::Datagram { from, payload }))
    }

    /// The input for the core that `input` implies, if any. It borrows its frame from `storage`.
    pub(super) fn accept<'a>(
        &mut self,
        input: StreamInput,
        storage: &'a mut Vec<u8>,
        now: Instant,
    ) -> Option<Input<'a>> {
        let input = match input {
            // The core learns of a connection only from its first request.
            StreamInput::Opened { stream, reply } => {
                self.streams.insert(stream, reply);
                return None;
            }
            StreamInput::Request {
                stream,
                from,
                frame,
            } => {
                *storage = frame;
                let frame = self.open_request(stream, storage)?;
                Input::Request {
                    stream,
                    from,
                    frame,
                }
            }
            StreamInput::Closed { stream } => {
                self.forget_stream(stream);
                Input::StreamClosed { stream }
            }
            StreamInput::Reply {
                exchange,
                from,
                frame,
            } => {
                *storage = frame;
                let frame = self.open_reply(from, storage, now);
                Input::Reply { exchange, frame }
            }
            // A refused connection shows that the host is up but the process is gone, which no other failure does.
            StreamInput::Failed {
                exchange,
                fault: ExchangeFault::Connect(io::ErrorKind::ConnectionRefused),
                ..
            } => Input::ExchangeRefused { exchange },
            StreamInput::Ended { exchange } | StreamInput::Failed { exchange, .. } => {
                Input::ExchangeEnded { exchange }
            }
            StreamInput::WatchEnded { exchange, end } => {
                self.streams.close_watch(exchange);
                Input::WatchEnded { exchange, end }
            }
        };
        Some(input)
    }

    /// Decrypts a request frame. Returns `None` if it is not for the core.
    fn open_request<'a>(&mut self, stream: StreamId, frame: &'a mut [u8]) -> Option<&'a [u8]> {
        let Some(frame) = self.encryption.decrypt_request(stream, frame) else {
            // The mark is a bare header, from which the peer learns that the keys differ.
            self.streams.reply(stream, vec![self.encryption.mark()]);
            return None;
        };

        // A channel takes over its whole connection, unless that has been answered or closed meanwhile.
        if let Some(handover) = self.channels.claim(frame)
            && self.streams.reply(stream, handover)
        {
            return None;
        }
        Some(frame)
    }

    /// Decrypts a reply frame. If that fails, the core gets a refusal for a wrong key instead. The peer is then told
    /// of the mismatch over UDP, because a TCP connection does not reveal this node's gossip address.
    fn open_reply<'a>(
        &mut self,
        from: SocketAddr,
        frame: &'a mut Vec<u8>,
        now: Instant,
    ) -> &'a [u8] {
        if let Some(plaintext) = self.encryption.decrypt_reply(from, frame) {
            return &frame[plaintext];
        }

        if let Some(notice) = self.encryption.mismatch_notice(from) {
            self.udp.send(&notice, from, now);
        }
        *frame = self.encryption.refusal();
        frame
    }

    fn forget_stream(&mut self, stream: StreamId) {
        self.streams.remove(stream);
        self.encryption.forget_stream(stream);
    }

    /// Keeps `action` for the next flush.
    pub(super) fn defer(&mut self, action: WatchAction) {
        self.watch_actions.push(action);
    }

    /// Executes the deferred actions and then sends `transmits`. The core requires this order, because a transmit may
    /// end a watch that an action accepts.
    pub(super) fn flush(&mut self, transmits: impl Iterator<Item = Transmit>, now: Instant) {
        for action in std::mem::take(&mut self.watch_actions) {
            self.apply(action);
        }
        for transmit in transmits {
            self.send(transmit, now);
        }
    }

    fn apply(&mut self, action: WatchAction) {
        match action {
            WatchAction::Connect {
                exchange,
                to,
                frame,
            } => {
                let frames = self.seal_request(to, vec![frame]);
                self.streams.connect_watch(exchange, to);
                self.streams.send_on_watch(exchange, frames);
            }
            WatchAction::Confirm {
                exchange,
                to,
                frame,
            } => {
                let frames = self.seal_request(to, vec![frame]);
                self.streams.send_on_watch(exchange, frames);
                tracing::debug!(%to, "watch established");
            }
            WatchAction::Close { exchange } => self.streams.close_watch(exchange),
            WatchAction::Accept { stream, frame } => {
                let frames = self.seal_reply(stream, vec![frame]);
                self.streams.accept_watch(stream, frames);
            }
        }
    }

    fn send(&mut self, transmit: Transmit, now: Instant) {
        match transmit {
            Transmit::Datagram { to, payload } => {
                let Some(mut payload) = self.encryption.encrypt_datagram(to, payload) else {
                    return;
                };

                add_checksum(self.cluster, &mut payload);
                self.udp.send(&payload, to, now);
            }
            Transmit::Open {
                exchange,
                to,
                frames,
                timeout,
            } => {
                let frames = self.seal_request(to, frames);
                self.streams.open(outbound::Request {
                    exchange,
                    to,
                    frames,
                    timeout,
                });
            }
            Transmit::Answer { stream, frames } => {
                let frames = self.seal_reply(stream, frames);
                self.streams.reply(stream, frames);
            }
        }
    }

    /// Encrypts the `frames`, or adds checksums to them if they go out as plaintext.
    fn seal_request(&mut self, to: SocketAddr, frames: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        let mut frames = self.encryption.encrypt_request(to, frames);
        for frame in &mut frames {
            add_checksum(self.cluster, frame);
        }
        frames
    }

    fn seal_reply(&mut self, stream: StreamId, frames: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
        let mut frames = self.encryption.encrypt_reply(stream, frames);
        for frame in &mut frames {
            add_checksum(self.cluster, frame);
        }
        frames
    }

    /// Closes all connections and waits for their tasks.
    pub(super) async fn end(&mut self) {
        self.streams.end().await;
    }
}

/// Adds a checksum to an unencrypted frame, unless a node of another cluster should recognize it.
///
/// The checksum is mixed into the header's cluster tag, so a node of another cluster would take the frame for a corrupt
/// one. A join request, and a refusal because of the cluster, therefore go without it. Both sides can then tell that
/// the join address leads to the wrong cluster.
fn add_checksum(cluster: ClusterTag, frame: &mut [u8]) {
    let may_cross_clusters = match wire::peek_kind(cluster, frame) {
        Some(MessageKind::Join) => true,
        Some(MessageKind::Refused) => matches!(
            wire::decode(cluster, frame, Carrier::Stream),
            Ok(Message::Refused(refused)) if refused.reason == RefusalCode::CLUSTER
        ),
        _ => false,
    };
    if !may_cross_clusters {
        wire::add_checksum(frame);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{HEADER_BYTES, List, Refused};

    fn has_checksum(mut frame: Vec<u8>) -> bool {
        add_checksum(ClusterTag::of("test"), &mut frame);
        wire::has_valid_checksum(ClusterTag::of("test"), &frame)
    }

    #[test]
    fn only_a_join_and_the_refusal_of_another_cluster_lack_a_checksum() {
        let cluster = ClusterTag::of("test");
        for &kind in MessageKind::ALL {
            let mut frame = wire::head(cluster);
            frame[HEADER_BYTES - 1] = kind as u8;
            assert_eq!(has_checksum(frame), kind != MessageKind::Join, "{kind:?}");
        }

        let refusal = |reason| {
            let holder = List::default();
            wire::encode(cluster, &Message::Refused(Refused { reason, holder }))
        };
        assert!(has_checksum(refusal(RefusalCode::NAME_CONFLICT)));
        assert!(!has_checksum(refusal(RefusalCode::CLUSTER)));
    }
}
