//! Routes commands, messages and timers to the subsystems.
//!
//! A subsystem calls only those before it in the [module order](super). Where its result concerns a
//! later one, it returns a value and the code here passes it on. The order of calls is part of the
//! protocol: building a message uses up retransmissions and random numbers.
//!
//! Each *call* from the driver first moves the time (`advance`), then does its work (usually `execute`), and ends
//! with `finish_call`. A *tombstone* is the record of a member that is gone, kept in order to reject older records.

mod datagrams;
mod joins;
mod probes;
mod records;
mod startup;
mod streams;
#[cfg(test)]
mod tests;
mod timers;
mod watches;

use std::time::Duration;

use super::context::{Context, RunState};
use super::coordinates::Locator;
use super::events::fits_datagram;
use super::gossip::Piggyback;
use super::interface::command::Command;
use super::interface::effects::Event;
use super::interface::input::Input;
use super::lifecycle::{ClusterView, Departure, Lifecycle};
use super::membership::Membership;
use super::metadata::{Fragments, MetadataServer, Parts, Patcher};
use super::probe::Prober;
use super::queries::Queries;
use super::stats::Rejection;
use super::sync::{AntiEntropy, Checkpoints};
use super::watch::Watches;
use super::{lifecycle, metadata};
use crate::member::Delivery;
use crate::time::Instant;

/// All subsystems of a node.
#[derive(Clone, Debug)]
pub struct Subsystems {
    /// Network coordinates.
    pub locator: Locator,
    pub queries: Queries,
    /// Gossip, user events and the keyring, which all put data on pings and acks.
    pub piggyback: Piggyback,
    /// Serves metadata that is too large for gossip. The next three receive it: as a patch, in parts over TCP, or
    /// in fragments over UDP.
    pub metadata: MetadataServer,
    pub patcher: Patcher,
    pub parts: Parts,
    pub fragments: Fragments,
    pub prober: Prober,
    /// The idle TCP connections that reveal process exits.
    pub watches: Watches,
    pub membership: Membership,
    pub sync: AntiEntropy,
    /// Finds out whether all members have caught up with an earlier state of the table.
    pub checkpoints: Checkpoints,
    pub lifecycle: Lifecycle,
}

impl Subsystems {
    /// Creates every subsystem.
    pub fn new(cx: &mut Context) -> Self {
        Subsystems {
            locator: Locator::new(cx),
            queries: Queries::new(),
            piggyback: Piggyback::new(cx),
            metadata: MetadataServer::new(),
            patcher: Patcher::new(),
            parts: Parts::default(),
            fragments: Fragments::new(),
            prober: Prober::new(cx),
            watches: Watches::default(),
            membership: Membership::new(cx),
            sync: AntiEntropy::new(cx),
            checkpoints: Checkpoints::default(),
            lifecycle: Lifecycle::new(cx),
        }
    }

    /// Executes one command.
    pub fn execute(&mut self, cx: &mut Context, command: Command<'_>) {
        let Self {
            piggyback,
            prober,
            membership,
            lifecycle,
            ..
        } = self;

        match command {
            Command::Input(input) => self.on_input(cx, input),

            Command::Leave { timeout } => self.leave(cx, timeout),
            Command::AnnounceRestart { timeout } => {
                lifecycle.handover.begin(cx, Departure::Restart, timeout);
            }
            Command::HandOver { timeout } => {
                lifecycle
                    .handover
                    .begin(cx, Departure::Unannounced, timeout);
            }
            Command::Forget { name } => lifecycle
                .remover(piggyback, prober, membership)
                .forget(cx, name),
            Command::ForceForget(name) => {
                lifecycle
                    .remover(piggyback, prober, membership)
                    .force_forget(cx, name);
            }

            Command::Publish { events } => {
                for event in events {
                    // A node that no probe reaches accepts being declared dead, and stops refuting it. But peers
                    // ignore the events that a dead member resends, so a node with events to deliver refutes again.
                    if event.delivery == Delivery::AtLeastOnce {
                        let needs_fetch = !fits_datagram(cx, event);
                        membership.note_event(cx, needs_fetch);
                    }
                }
                piggyback.events.on_publish(cx, events);
            }
            Command::AnswerQuery { token, answer } => self.queries.answer(cx, token, answer),

            Command::AwaitAgreement { length, pause } => {
                piggyback.gossip.await_convergence(cx, length, pause);
            }
            Command::AwaitCheckpoint { mark, length } => {
                let is_connected = self.is_connected();
                self.checkpoints.request(cx, mark, length, is_connected);
            }

            Command::ReplaceKeyring(ring) => piggyback.keys.install(ring),
            Command::PollKeyrings => piggyback.keys.start_poll(cx, lifecycle.rejoin.awaited(cx)),
            Command::Examine => prober.start_diagnosis(cx),
            Command::RefreshCoordinates => self.locator.start_refresh(cx),
        }
    }

    /// Does the work that any call can make due.
    pub fn finish_call(&mut self, cx: &mut Context) {
        // A host that was reverted to a snapshot needs a new generation, once a peer has revealed that.
        self.lifecycle.generations.supersede_discarded_run(
            cx,
            &mut self.piggyback,
            &mut self.membership,
        );
        self.depart_after_handover(cx);
        self.serve_held_joins(cx);
        self.review(cx);
        self.watches.follow_arrivals(cx);
        self.piggyback.gossip.run_broadcasts(cx);
        self.arm_timers(cx);
    }

    /// Whether this node is a connected member of the cluster.
    pub fn is_connected(&self) -> bool {
        self.lifecycle.views.current() == ClusterView::Whole
    }

    /// Updates this node's view of whether it is connected to its cluster. The watches contribute, because they show
    /// whether silent peers have exited or are only out of reach.
    pub fn review(&mut self, cx: &mut Context) {
        self.membership
            .note_watches_closed(self.watches.outgoing.all_closed_at());
        self.lifecycle
            .review(cx, &self.membership, &mut self.piggyback.events);
    }

    fn on_input(&mut self, cx: &mut Context, input: Input<'_>) {
        let Self {
            piggyback,
            prober,
            membership,
            sync,
            lifecycle,
            ..
        } = self;

        match input {
            // Just after a long suspension, the sockets may still hold messages from before it.
            Input::Datagram { .. } | Input::Request { .. }
                if lifecycle.rejoin.discards_input(cx) =>
            {
                reject_stale(cx, &input);
            }
            Input::Datagram { from, payload } => self.on_datagram(cx, from, payload),
            Input::Request { stream, frame, .. } => self.on_request(cx, stream, frame),
            Input::Reply { exchange, frame } if self.watches.outgoing.owns(exchange) => {
                self.on_watch_reply(cx, exchange, frame);
            }
            Input::Reply { exchange, frame } => self.on_reply(cx, exchange, frame),
            Input::StreamClosed { stream } => {
                sync.on_stream_closed(stream);
                lifecycle.joins.held.on_stream_closed(stream);
                self.watches.incoming.on_stream_closed(stream);
            }
            Input::ExchangeEnded { exchange } => self.on_exchange_ended(cx, exchange),
            Input::ExchangeRefused { exchange } => self.on_exchange_refused(cx, exchange),
            Input::WatchEnded { exchange, end } => self.on_watch_ended(cx, exchange, end),
            Input::Traffic { member, tally } => {
                membership.on_traffic(cx, piggyback, prober, member, tally);
            }

            Input::Deadline => self.on_deadline(cx),
            Input::WallClock { since_epoch } => prober.on_wall_clock(cx, since_epoch),

            Input::Join { addresses } => {
                lifecycle.joins.add_seeds(cx, &lifecycle.rejoin, addresses)
            }
            Input::SeedsResolved(addresses) => {
                lifecycle.joins.retain_seeds(
                    cx,
                    &lifecycle.rejoin,
                    &mut piggyback.events,
                    addresses,
                );
            }

            Input::Stored { events } => piggyback.events.on_stored(cx, events),
            Input::EventsRejected(events) => piggyback.events.reject_events(cx, events),
            Input::EventsPending(count) => piggyback.events.expect_events(count),
            Input::EventsRead { stream, events } => {
                piggyback.events.on_events_read(cx, stream, events);
            }
        }
    }

    /// Starts a leave. The node first *hands over* its events, that is, waits until its peers have stored them. If
    /// that delays the announcement, the services are withdrawn at once, so that they get no traffic meanwhile.
    fn leave(&mut self, cx: &mut Context, timeout: Duration) {
        // Changes of the local metadata may have been withheld for batching. They go out first.
        self.piggyback.gossip.flush_local(cx);
        self.lifecycle.handover.begin(cx, Departure::Leave, timeout);

        self.depart_after_handover(cx);
        if self.lifecycle.handover.is_pending() {
            metadata::withdraw_services(cx, &mut self.piggyback.gossip);
        }
    }

    /// Announces a leave or a restart once the handover of this node's events is over.
    fn depart_after_handover(&mut self, cx: &mut Context) {
        let Some((departure, timeout)) =
            self.lifecycle.end_handover(cx, &mut self.piggyback.events)
        else {
            return;
        };

        self.piggyback.gossip.flush_local(cx);
        self.lifecycle.depart(
            cx,
            &mut self.piggyback,
            &mut self.prober,
            departure,
            timeout,
        );

        // The watchers must not take an announced departure for a crash.
        if departure != Departure::Unannounced {
            self.watches.on_leave(cx);
        }
    }

    /// Moves the time to `now`, before a call.
    pub fn advance(&mut self, cx: &mut Context, now: Instant) {
        let before = cx.now;
        assert!(now >= before, "time went back from {before:?} to {now:?}");
        // `has_overslept` compares `now` with the time of the previous call, so it must precede the update.
        let overslept = cx.has_overslept(now).then(|| now.since(before));

        cx.now = now;
        cx.current_sender = None;
        cx.measure_stall();

        if let Some(slept) = overslept {
            self.wake_up(cx, slept);
        }
    }

    /// Resets and rejoins after a long suspension. Records that went unverified for so long could
    /// resurrect members whose tombstones have expired.
    fn wake_up(&mut self, cx: &mut Context, slept: Duration) {
        // A node that is leaving must not rejoin.
        if cx.run_state == RunState::Leaving {
            return;
        }

        let peers = lifecycle::active_peers(cx, slept);
        self.reset(cx);
        self.lifecycle.on_wake_up(cx, &peers);
        self.review(cx);
        cx.emit(Event::StartedOver { slept });
    }

    /// Drops all state about other members except tombstones. All timers are cancelled, so each
    /// subsystem must end whatever waits for one and answer its callers. The table goes last,
    /// because those answers name members.
    fn reset(&mut self, cx: &mut Context) {
        cx.reset_timers();
        self.lifecycle.reset(cx);
        self.locator.reset(cx);
        self.queries.reset(cx);
        self.piggyback.keys.reset(cx);
        self.piggyback.events.reset(cx);
        self.piggyback.gossip.reset(cx);
        metadata::reset(cx);
        self.prober.reset(cx);
        self.watches.reset(cx);
        self.membership.reset(cx);
        self.sync.reset(cx);
        cx.reset_members();
    }
}

/// Rejects input that was queued during a suspension. A stream is closed without an answer, so that the peer tries
/// elsewhere.
fn reject_stale(cx: &mut Context, input: &Input<'_>) {
    cx.reject(Rejection::Stale);
    if let Input::Request { stream, .. } = *input {
        cx.answer(stream, &[]);
    }
}
