//! Routes both sides of a join: the requests of joiners, and the replies to this node's own requests.
//!
//! An admitted joiner receives the event *heads* (the last event that this node has of each sender), the keyring,
//! some gossip and then the table, whose last frame completes the join. A *seed* is an address through which a
//! node tries to join. A *new* member has never joined before.

use std::net::SocketAddr;

use super::Subsystems;
use crate::protocol::context::Context;
use crate::protocol::gossip::bare_gossip;
use crate::protocol::interface::effects::{ExchangeId, RefusalReason, StreamId};
use crate::protocol::lifecycle::{JoinRoute, Lifecycle};
use crate::protocol::membership::Source;
use crate::protocol::stats::Rejection;
use crate::protocol::{lifecycle, membership, metadata, sync};
use crate::util::situation;
use crate::wire::{Extension, Join, Message, News, Table};

impl Subsystems {
    /// Handles a join request, unless it must wait for this node's own join.
    pub(super) fn on_join(&mut self, cx: &mut Context, stream: StreamId, join: Join) {
        situation::note_if("silent-node-serves-a-join", || cx.is_silent());
        let Lifecycle { joins, rejoin, .. } = &mut self.lifecycle;
        if let Some(join) = joins.hold(cx, rejoin, stream, join) {
            self.serve_join(cx, stream, join);
        }
    }

    /// Answers the requests that no longer wait for this node's own join.
    pub(super) fn serve_held_joins(&mut self, cx: &mut Context) {
        let Lifecycle { joins, rejoin, .. } = &mut self.lifecycle;
        for (stream, join) in joins.release(cx, rejoin) {
            self.serve_join(cx, stream, join);
        }
    }

    fn serve_join(&mut self, cx: &mut Context, stream: StreamId, join: Join) {
        // If the joiner has peers, a cluster already exists. A node that is alone thereby learns that its table is
        // incomplete.
        if join.extensions.has(Extension::HAS_PEERS) {
            self.lifecycle.rejoin.search.expect_cluster(cx);
        }

        // `None` means that the request is not admitted now. It may still be, through `admit_pending`.
        let admitted =
            self.lifecycle
                .on_join_request(cx, &mut self.piggyback, &mut self.prober, stream, join);
        if let Some(request) = admitted {
            self.admit(cx, stream, &request);
        }
    }

    /// Admits a joiner that had to wait while this node checked whether its name is still in use.
    pub(super) fn admit_pending(&mut self, cx: &mut Context, stream: StreamId) {
        if let Some(request) = self.lifecycle.admissions.take(cx, stream) {
            self.admit(cx, stream, &request);
        }
    }

    /// Merges the joiner's record and sends it the table, unless its generation is too old or this node is busy.
    fn admit(&mut self, cx: &mut Context, stream: StreamId, request: &Join) {
        let joiner = &request.record;
        let member = joiner.record.name.hash();
        if !lifecycle::check_generation(cx, stream, joiner) {
            return;
        }
        // A node sends only a few tables at once.
        if !self.sync.reserve_stream(cx, stream) {
            return lifecycle::redirect_joiner(cx, stream, member);
        }

        self.merge_record(cx, joiner, Source::Peer);
        // If an old record of the joiner's death has won the merge, the joiner is told, so that it can refute it.
        membership::invite_refutation(cx, &joiner.record);
        self.lifecycle.on_admitted(cx, &mut self.piggyback.events);

        cx.current_sender = Some(member);
        let is_new = request.extensions.has(Extension::NEW_MEMBER);
        self.answer_table(cx, stream, is_new);

        // This node may need a table itself, and now has a member to ask. It does not ask if it still waits for most
        // of its cluster and the joiner is new. The request could reach the joiner before the answer above does. The
        // joiner would then know nothing of that cluster, and would present its own empty table as complete.
        if !(is_new && self.lifecycle.rejoin.is_in_minority(cx)) {
            self.lifecycle.join_through_any(cx);
        }
    }

    /// Sends a joiner the event heads, the keyring and the table.
    fn answer_table(&self, cx: &mut Context, stream: StreamId, is_new: bool) {
        let mut answer = self.piggyback.events.heads_for_joiner(cx, is_new);
        answer.extend(self.piggyback.keys.ring_for_joiner(cx));

        let rejoin = &self.lifecycle.rejoin;
        // These extensions warn the joiner that the table is partial, or lacks members that may be restarting.
        let marks = [
            rejoin.search.table_mark(cx),
            rejoin.limits.awaited_restarts(cx, &rejoin.cache),
        ];
        for mark in marks.into_iter().flatten() {
            let sender = cx.sender();
            let mut gossip = bare_gossip(cx, Vec::new());
            gossip.extensions.push(mark);
            answer.push(Message::News(News { sender, gossip }));
        }

        // The table has no address for a member whose large metadata this node has yet to fetch. Its announcement
        // does.
        answer.extend(metadata::announcements_for_joiner(cx).map(|update| {
            Message::News(News {
                sender: cx.sender(),
                gossip: bare_gossip(cx, vec![update]),
            })
        }));

        answer.extend(sync::table_frames(cx).into_iter().map(Message::Table));
        cx.answer(stream, &answer);
    }

    /// Handles one frame of the reply to this node's join request.
    pub(super) fn on_join_reply(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        route: JoinRoute,
        message: Message,
    ) {
        match message {
            Message::EventHeads(heads) => {
                self.piggyback.events.on_join_heads(exchange, &heads);
            }
            Message::KeyringPush(incoming) => {
                if !self.piggyback.keys.merge(cx, &incoming) {
                    cx.reject(Rejection::Unsolicited);
                }
            }
            Message::News(news) => {
                self.lifecycle
                    .rejoin
                    .on_join_news(cx, exchange, &news.gossip);
                self.merge_updates(cx, &news.gossip.updates, &[]);
            }
            Message::Table(table) => {
                self.on_join_table(cx, exchange, route, &table);
            }
            Message::Refused(refused) => {
                cx.close_exchange(exchange);
                self.lifecycle.on_refused(
                    cx,
                    &mut self.piggyback,
                    &mut self.prober,
                    &mut self.membership,
                    route,
                    &refused,
                );
            }
            Message::Busy(busy) => {
                cx.close_exchange(exchange);
                let Lifecycle { joins, rejoin, .. } = &mut self.lifecycle;
                joins.on_busy(cx, rejoin, route.seed, &busy);
            }
            Message::Superseded(superseded) => {
                cx.close_exchange(exchange);
                self.lifecycle.on_superseded(
                    cx,
                    &mut self.piggyback,
                    &mut self.membership,
                    route,
                    superseded.generation,
                );
            }
            _ => cx.reject(Rejection::Unsolicited),
        }
    }

    /// Merges one frame of the table, and completes the join after the last.
    fn on_join_table(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        route: JoinRoute,
        table: &Table,
    ) {
        let sender = table.sender.member;
        // The sender's own record says which protocol versions it speaks.
        let of_sender = table
            .records
            .iter()
            .find(|update| update.record.name.hash() == sender);
        if of_sender.is_some_and(|update| cx.reject_if_incompatible(&update.record)) {
            return self.abandon_join(cx, exchange, route.seed, RefusalReason::Version);
        }

        cx.current_sender = Some(sender);
        self.merge_records(cx, &table.records, Source::JoinTable);
        // A member that the table shows running, but that this node still holds dead, is told so that it can refute.
        for update in table.records.iter() {
            membership::invite_refutation(cx, &update.record);
        }

        cx.observe_sender(&table.sender);
        // A reply normally counts as contact with its sender. For an *isolated* node, whose probes reach nobody, it
        // counts only if the request went to the sender's own address. A reply through a balancer or a NAT gateway
        // does not show that probes arrive again.
        if !self.membership.is_isolated() || cx.address_of(sender) == Some(route.asked) {
            self.note_reply_from(cx, sender);
        }

        if table.last {
            cx.close_exchange(exchange);
            let is_outsider = self.lifecycle.is_outsider(cx);
            self.lifecycle
                .rejoin
                .on_table(cx, exchange, sender, is_outsider);
            self.piggyback.events.begin_events(cx, exchange, sender);
            self.lifecycle.on_joined(
                cx,
                &mut self.piggyback,
                &mut self.prober,
                route.seed,
                sender,
            );
            metadata::start_fetches(cx);
        } else {
            cx.note_download(exchange);
        }
    }

    /// Closes a join whose reply shows that this node and the seed cannot be in one cluster.
    pub(super) fn abandon_join(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        seed: SocketAddr,
        reason: RefusalReason,
    ) {
        cx.close_exchange(exchange);
        let Lifecycle { joins, rejoin, .. } = &mut self.lifecycle;
        joins.on_refused(cx, rejoin, seed, reason);
    }
}
