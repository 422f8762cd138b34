//! Resolves two processes running under one name.
//!
//! The process with the lower (generation, node id) falls silent: it stops probing and gossiping
//! and is not ready. If both are equal, as after copying a data directory, the one whose metadata
//! loses the merge falls silent. It notifies its rival, so that both report the conflict, and
//! asks a member to admit it again. That succeeds at once if the rival does not answer, as when it
//! was a later run of a host that has been reverted to a snapshot.
//!
//! A refused copy of a data directory looks like a member that has moved, so members would give the
//! original little time to answer. It therefore pings the original itself, and asks again only after
//! a silence that no pause or restart explains.

use std::cmp::Ordering;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::Lifecycle;
use crate::member::{Generation, Metadata, NodeId, Record, Tags};
use crate::protocol::context::{Context, Life};
use crate::protocol::heartbeat_phi::ArrivalWindow;
use crate::protocol::membership::Membership;
use crate::protocol::outbox::EventKind;
use crate::protocol::probe::Prober;
use crate::protocol::table::Entry;
use crate::time::Instant;
use crate::wire::{
    Extension, Fingerprint, Flags, Gossip, Heartbeats, Holders, Message, Ping, ProbeSeq,
    RecordUpdate, Sender, Target, Update,
};

/// The minimum interval between conflict reports and notifications of the rival.
const REPORT_PERIOD: Duration = Duration::from_secs(60);
/// The time for which the winner keeps showing a conflict after the last contact.
const SHOWN_FOR: Duration = Duration::from_secs(180);
/// The pause before the next attempt to rejoin, after the rival has been found running.
const RETURN_PERIOD: Duration = Duration::from_secs(30);

/// Another process that runs under this node's name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rival {
    /// The rival's address, once its record has arrived.
    pub address: Option<SocketAddr>,
    /// The rival's generation.
    pub generation: Generation,
    /// The rival's node id. It equals this node's if the data directory was copied.
    pub node_id: NodeId,
    /// Whether the rival wins. This node is then silent and not ready.
    pub prevails: bool,
}

/// The state of a conflict about this node's name.
#[derive(Clone, Debug, Default)]
pub(super) struct Conflict {
    rival: Option<Rival>,
    met_at: Instant,
    reported_at: Option<Instant>,
    /// The ping that notified the rival.
    asked: Option<ProbeSeq>,
    asked_at: Instant,
    /// The earliest time at which this node asks a member for admission again.
    pub(super) return_at: Instant,
}

impl Lifecycle {
    /// Another process known to run under this node's name.
    pub fn rival(&self, cx: &Context) -> Option<Rival> {
        let fresh = cx.now.since(self.conflict.met_at) < SHOWN_FOR;
        let shown = |rival: &Rival| rival.prevails || fresh;
        self.conflict.rival.filter(shown)
    }

    /// Whether this node waits for a running rival to give up the name.
    pub(super) fn is_yielding(&self, cx: &Context) -> bool {
        cx.now < self.conflict.return_at && self.conflict.rival.is_some_and(|it| it.prevails)
    }

    /// Whether a silent node serves `request`. One that only trails a later run at its own address
    /// admits the members that it lists, or a cluster whose hosts were all reverted would stay silent.
    pub fn serves_while_silent(&self, cx: &Context, request: &Message) -> bool {
        !self.conflict.rival.is_some_and(|it| it.prevails)
            && matches!(request, Message::Join(join) if cx.table.is_active(join.record.record.name.hash()))
    }

    /// Ranks the process of a record against this one, or returns `None` if it is this one.
    pub(super) fn rank(&self, cx: &Context, incoming: &Record) -> Option<Ordering> {
        let own = &cx.table.get(cx.local.hash)?.record;
        let (own_process, process) = (own.standing.instance(), incoming.standing.instance());
        if own_process != process {
            return Some(process.cmp(&own_process));
        }
        if self.predates_address(cx, incoming) {
            return None;
        }
        // The same identity at another address is a copy of this process.
        let (own, incoming) = (own.current_metadata()?, incoming.current_metadata()?);
        (incoming.address != own.address).then(|| match incoming.cmp(own) {
            Ordering::Greater => Ordering::Greater,
            // The copy exists but ranks lower.
            _ => Ordering::Equal,
        })
    }

    /// Whether the record describes this process.
    pub(super) fn is_own_process(&self, cx: &Context, incoming: &Record) -> bool {
        incoming.name.hash() == cx.local.hash && self.rank(cx, incoming).is_none()
    }

    /// Yields to the running `holder` because of which a join was refused.
    pub(super) fn yield_to_holder(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        membership: &mut Membership,
        holder: &Record,
    ) {
        self.conflict.return_at = cx.now + RETURN_PERIOD;
        self.on_rival(cx, prober, membership, holder, Ordering::Greater);
    }

    /// Whether this node yields to a process with the same data directory at another address.
    fn yields_to_copy(&self, cx: &Context) -> bool {
        self.conflict.rival.is_some_and(|rival| {
            let is_elsewhere =
                rival.address.is_some() && rival.address != cx.address_of(cx.local.hash);
            rival.prevails && rival.node_id == cx.local.node_id && is_elsewhere
        })
    }

    /// Pings a prevailing copy while this node waits for it to stop. Runs once per period.
    pub fn watch_rival(&mut self, cx: &mut Context, prober: &mut Prober) {
        let is_due = cx.now.since(self.conflict.asked_at) >= cx.config.pause_tolerance / 2;
        if is_due && self.yields_to_copy(cx) && cx.life != Life::Leaving {
            self.notify_rival(cx, prober);
        }
    }

    /// Postpones all further attempts to join, if a prevailing copy has just shown signs of life.
    pub(super) fn wait_for_copy(&mut self, cx: &Context) {
        if self.yields_to_copy(cx) {
            let tolerance = cx.config.pause_tolerance;
            self.conflict.return_at = cx.now + cx.restart_grace().max(tolerance) + tolerance;
            self.seeds.postpone_retries(self.conflict.return_at);
        }
    }

    /// Records a rival, and falls silent if it ranks higher.
    pub(super) fn on_rival(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        membership: &mut Membership,
        incoming: &Record,
        order: Ordering,
    ) {
        if cx.life == Life::Leaving {
            return;
        }

        let falls_silent = order == Ordering::Greater && self.fall_silent(cx, membership);
        if !incoming.standing.status.is_active() {
            // The rival has already gone, so the name is free.
            self.conflict.return_at = cx.now;
            return;
        }

        let (generation, node_id) = incoming.standing.instance();
        self.conflict.met_at = cx.now;
        self.conflict.rival = Some(Rival {
            address: incoming.current_metadata().map(|metadata| metadata.address),
            generation,
            node_id,
            prevails: order == Ordering::Greater,
        });

        let recent = |at: Instant| cx.now.since(at) < REPORT_PERIOD;
        if falls_silent || !self.conflict.reported_at.is_some_and(recent) {
            self.report_conflict(cx);
            self.notify_rival(cx, prober);
        }
    }

    fn report_conflict(&mut self, cx: &mut Context) {
        self.conflict.reported_at = Some(cx.now);
        let rival = self.conflict.rival.and_then(|rival| rival.address);
        cx.emit(cx.own_event(EventKind::Conflict, rival, None));
    }

    /// Pings the rival's generation, which only a concurrently running process can do.
    fn notify_rival(&mut self, cx: &mut Context, prober: &mut Prober) {
        let (Some(rival), Some(own)) = (self.conflict.rival, cx.table.get(cx.local.hash)) else {
            return;
        };
        let Some(to) = rival
            .address
            .filter(|&to| Some(to) != cx.address_of(cx.local.hash))
        else {
            return;
        };

        let yields = rival.prevails.then(|| Extension::mark(Extension::YIELDS));
        let gossip = Gossip {
            fingerprint: Fingerprint(cx.table.fingerprint()),
            flags: Flags { quiet: false },
            updates: vec![Update::Record(bare_record(cx, own))].into(),
            heartbeats: Heartbeats::default(),
            holders: Holders::Untold,
            extensions: yields.into_iter().collect::<Vec<_>>().into(),
        };

        let seq = prober.next_seq();
        self.conflict.asked = Some(seq);
        self.conflict.asked_at = cx.now;
        let ping = Ping {
            sender: cx.sender(),
            seq,
            target: Target {
                member: cx.local.hash,
                generation: rival.generation,
            },
            period: cx.period_phase(),
            gossip,
        };
        cx.send(to, &Message::Ping(ping));
    }

    /// Handles a ping from another process with this name, or returns `false` if it is from anybody
    /// else. If the rival says that it yields, this node stays.
    pub fn on_rival_ping(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        membership: &mut Membership,
        ping: &Ping,
    ) -> bool {
        if ping.sender.member != cx.local.hash {
            return false;
        }

        let own = |update: &&Update| match update {
            Update::Record(incoming) => incoming.record.name.hash() == cx.local.hash,
            Update::Status(_) | Update::Announced(_) => false,
        };
        let incoming = match ping.gossip.updates.iter().find(own) {
            Some(Update::Record(incoming)) => Arc::clone(&incoming.record),
            _ => return true,
        };

        let is_valid = cx.check_record(&incoming).is_ok();
        if is_valid && ping.gossip.extensions.has(Extension::YIELDS) {
            // If this node had yielded too, nobody holds the name, and admission decides again.
            self.conflict.return_at = self.conflict.return_at.min(cx.now);
            self.on_rival(cx, prober, membership, &incoming, Ordering::Equal);
        } else if let Some(order) = self.rank(cx, &incoming).filter(|_| is_valid) {
            // A node without admission yields to an admitted one regardless of generations.
            let is_ready = cx.life == Life::Ready;
            let order = if is_ready { order } else { Ordering::Greater };
            // A copy's ping can overtake the gossip that makes this node supersede the copy.
            if !self.outranks_copy(cx, &incoming) {
                self.on_rival(cx, prober, membership, &incoming, order);
            }
        }
        true
    }

    /// Handles the rival's reply to a ping, or returns `false` if it is something else. A rival that
    /// has restarted replies with its new generation.
    pub fn on_rival_reply(&mut self, cx: &Context, seq: ProbeSeq, sender: &Sender) -> bool {
        let answers = self.conflict.asked == Some(seq) && sender.member == cx.local.hash;
        if let Some(rival) = self.conflict.rival.as_mut().filter(|_| answers) {
            rival.generation = sender.generation;
            (self.conflict.asked, self.conflict.met_at) = (None, cx.now);
            self.wait_for_copy(cx);
        }
        answers
    }

    /// Stops taking part until the next admission. Returns whether the node was ready.
    pub(super) fn fall_silent(&mut self, cx: &mut Context, membership: &mut Membership) -> bool {
        let was_ready = cx.life == Life::Ready;
        if was_ready {
            cx.life = Life::Silent;
            self.admitted = false;
            membership.drop_all_suspicions(cx);
            // The members that it lists may all be gone by the time the name is free.
            self.seeds.resume(cx.now);
            self.try_seeds(cx);
        }
        was_ready
    }

    /// Clears the conflict after admission.
    pub(super) fn end_conflict(&mut self, cx: &mut Context) {
        self.conflict = Conflict::default();
        if cx.is_silent() {
            cx.life = Life::Joining;
        }
    }
}

/// The local record without tags and services, which might not fit into a ping.
fn bare_record(cx: &Context, own: &Entry<ArrivalWindow>) -> RecordUpdate {
    let mut incoming = cx.record_update(own);
    let mut record = Record::clone(&incoming.record);
    record.metadata = own.record.current_metadata().map(|metadata| {
        let bare = Metadata {
            tags: Tags::new(),
            services: Vec::new(),
            maintenance: None,
            ..(**metadata).clone()
        };
        bare.into()
    });
    incoming.record = record.into();
    incoming
}
