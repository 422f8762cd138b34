//! Routes the frames and socket events of outgoing watches.
//!
//! A *watch* is an idle TCP connection to a peer. The peer's kernel closes it when the process exits, which reveals
//! a crash sooner than probes do.

use super::Subsystems;
use crate::protocol::context::Context;
use crate::protocol::interface::effects::{ExchangeId, WatchEnd};
use crate::protocol::stats::Transport;
use crate::protocol::watch::WatchSignal;
use crate::wire;
use crate::wire::{Carrier, Message};

impl Subsystems {
    /// Handles the answer to a handshake, or the last message of a leaving member.
    pub(super) fn on_watch_reply(&mut self, cx: &mut Context, exchange: ExchangeId, frame: &[u8]) {
        let message = match wire::decode(cx.cluster, frame, Carrier::Stream) {
            Ok(message) => message,
            Err(error) => return cx.reject(error.into()),
        };
        cx.count_received(&message, Transport::Stream, frame.len());

        let (sender, gossip) = match &message {
            Message::Ack(ack) => {
                // An ack that completes the handshake shows that the member was alive after `asked_at`.
                if let Some(asked_at) = self.watches.outgoing.on_ack(cx, exchange, ack) {
                    self.membership
                        .on_alive(cx, &self.prober, ack.sender.member, asked_at);
                }
                (&ack.sender, &ack.gossip)
            }
            Message::News(news) => (&news.sender, &news.gossip),
            // Any other answer is a refusal, and the end of the connection follows.
            _ => return,
        };

        cx.observe_sender(sender);
        self.merge_gossip(cx, gossip);
    }

    /// Handles the end of a watch's connection.
    pub(super) fn on_watch_ended(&mut self, cx: &mut Context, exchange: ExchangeId, end: WatchEnd) {
        let Some((member, signal)) = self.watches.outgoing.on_ended(cx, exchange, end) else {
            return;
        };

        let Self {
            piggyback,
            prober,
            membership,
            ..
        } = self;
        match signal {
            // An established watch was closed, as by an exit. A new connection is being tried.
            WatchSignal::Closed => membership.verify_exit(cx, piggyback, prober, member),
            // That new connection was refused.
            WatchSignal::Refused => {
                membership.on_connection_refused(cx, piggyback, prober, member);
            }
            // The watch ended in a way that does not suggest an exit, so a probe decides.
            WatchSignal::Lost => membership.probe_early(cx, piggyback, prober, member),
        }
    }
}
