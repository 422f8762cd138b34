//! Resolves two processes running under one name.
//!
//! Each calls the other its *rival*. The process with the lower (generation, node id) yields the name and becomes
//! [`RunState::Silent`]: it stops probing and gossiping and is not ready. If both are equal, as after copying a data
//! directory, the one whose metadata loses the merge yields. It notifies its rival, so that both report the
//! conflict, and asks a member to admit it again. That succeeds at once if the rival does not answer, as when the
//! rival was a later run on a host that has since been reverted to a snapshot.
//!
//! A *copy* is a process that was started from a copy of another's data directory, and so has its node id. To
//! members it looks like the original after a move, so they would give the original little time to answer. A refused
//! copy therefore pings the original itself, and asks for admission again only after a silence that no pause or
//! restart explains.
//!
//! If you stop the active agent, the inactive one takes over within a minute, or at once if you restart it or run
//! `rumord join` on it. If you stop the inactive agent, the warning clears after three minutes.

mod claims;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use super::Lifecycle;
use crate::member::{Generation, Metadata, NodeId, Record, SharedTags};
use crate::protocol::common::heartbeat_phi::ArrivalWindow;
use crate::protocol::context::{Context, RunState};
use crate::protocol::interface::effects::EventKind;
use crate::protocol::membership::Membership;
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
const REJOIN_PAUSE: Duration = Duration::from_secs(30);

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

/// The process that a record under this node's name describes, ranked against this process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Claimant {
    /// This process itself, possibly at an earlier address.
    ThisProcess,
    /// A process with a lower (generation, node id), usually an earlier run.
    EarlierRun,
    /// A copy with the same generation and node id at another address, whose metadata loses the merge.
    LosingCopy,
    /// A process with a higher (generation, node id), or a copy whose metadata wins the merge.
    Winner,
}

/// The process that keeps a contested name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NameGoesTo {
    ThisNode,
    Rival,
}

/// The state of a conflict about this node's name.
#[derive(Clone, Debug, Default)]
pub(super) struct Conflict {
    rival: Option<Rival>,
    last_seen_at: Instant,
    reported_at: Option<Instant>,
    /// The latest ping to the rival, until it is answered.
    pending_ping: Option<ProbeSeq>,
    pinged_at: Instant,
    /// The earliest time at which this node asks a member for admission again.
    pub(super) rejoin_at: Instant,
}

impl Lifecycle {
    /// Another process known to run under this node's name.
    pub fn rival(&self, cx: &Context) -> Option<Rival> {
        let is_recent = cx.now.since(self.conflict.last_seen_at) < SHOWN_FOR;
        self.conflict
            .rival
            .filter(|rival| rival.prevails || is_recent)
    }

    fn has_winning_rival(&self) -> bool {
        self.conflict.rival.is_some_and(|rival| rival.prevails)
    }

    /// Whether this node waits for a running rival to give up the name.
    pub(super) fn is_yielding(&self, cx: &Context) -> bool {
        cx.now < self.conflict.rejoin_at && self.has_winning_rival()
    }

    /// Whether a node that has yielded its name serves `request`.
    ///
    /// A node that has yielded only to a later run at its own address still admits the members that it lists.
    /// Otherwise a cluster whose hosts were all reverted to snapshots would never recover.
    pub fn serves_while_silent(&self, cx: &Context, request: &Message) -> bool {
        let Message::Join(join) = request else {
            return false;
        };
        let joiner = join.record.record.name.hash();
        !self.has_winning_rival() && cx.table.is_active(joiner)
    }

    /// Ranks the process that `incoming` describes against this one.
    pub(super) fn rank(&self, cx: &Context, incoming: &Record) -> Claimant {
        let Some(entry) = cx.table.get(cx.local.hash) else {
            return Claimant::ThisProcess;
        };
        let own = &entry.record;

        if incoming.claim.process() > own.claim.process() {
            return Claimant::Winner;
        }
        if incoming.claim.process() < own.claim.process() {
            return Claimant::EarlierRun;
        }
        // A record from before this node changed its address must not be taken for a copy.
        if self.predates_address(cx, incoming) {
            return Claimant::ThisProcess;
        }

        // Only the address tells a copy from this process, because both have the same identity.
        match (own.current_metadata(), incoming.current_metadata()) {
            (Some(own), Some(incoming)) if incoming.address != own.address => {
                if incoming.cmp(own).is_gt() {
                    Claimant::Winner
                } else {
                    Claimant::LosingCopy
                }
            }
            _ => Claimant::ThisProcess,
        }
    }

    /// Whether the record describes this process.
    pub(super) fn is_own_process(&self, cx: &Context, incoming: &Record) -> bool {
        incoming.name.hash() == cx.local.hash && self.rank(cx, incoming) == Claimant::ThisProcess
    }

    /// Yields the name after a join was refused because `holder` is running under it.
    pub(super) fn yield_to_holder(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        membership: &mut Membership,
        holder: &Record,
    ) {
        self.conflict.rejoin_at = cx.now + REJOIN_PAUSE;
        self.on_rival(cx, prober, membership, holder, NameGoesTo::Rival);
    }

    /// Whether this node yields to a process with the same data directory at another address.
    fn yields_to_copy(&self, cx: &Context) -> bool {
        self.conflict.rival.is_some_and(|rival| {
            let is_elsewhere =
                rival.address.is_some() && rival.address != cx.address_of(cx.local.hash);
            rival.prevails && rival.node_id == cx.local.node_id && is_elsewhere
        })
    }

    /// Pings a winning copy while this node waits for it to stop. Runs once per period.
    pub fn watch_rival(&mut self, cx: &mut Context, prober: &mut Prober) {
        let is_due = cx.now.since(self.conflict.pinged_at) >= cx.config.pause_tolerance / 2;
        if is_due && self.yields_to_copy(cx) && cx.run_state != RunState::Leaving {
            self.notify_rival(cx, prober);
        }
    }

    /// Postpones all further attempts to join, if a winning copy has just shown signs of life.
    pub(super) fn wait_for_copy(&mut self, cx: &Context) {
        if self.yields_to_copy(cx) {
            let tolerance = cx.config.pause_tolerance;
            self.conflict.rejoin_at = cx.now + cx.restart_grace().max(tolerance) + tolerance;
            self.seeds.postpone_retries(self.conflict.rejoin_at);
        }
    }

    /// Records a rival, and yields the name if the rival wins it.
    pub(super) fn on_rival(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        membership: &mut Membership,
        incoming: &Record,
        name_goes_to: NameGoesTo,
    ) {
        if cx.run_state == RunState::Leaving {
            return;
        }

        let rival_wins = name_goes_to == NameGoesTo::Rival;
        let mut has_just_yielded = false;
        if rival_wins {
            has_just_yielded = self.yield_name(cx, membership);
        }

        if !incoming.claim.status.is_active() {
            // The rival has already gone, so the name is free.
            self.conflict.rejoin_at = cx.now;
            return;
        }

        let (generation, node_id) = incoming.claim.process();
        self.conflict.last_seen_at = cx.now;
        self.conflict.rival = Some(Rival {
            address: incoming.current_metadata().map(|metadata| metadata.address),
            generation,
            node_id,
            prevails: rival_wins,
        });

        let is_recent = |at: Instant| cx.now.since(at) < REPORT_PERIOD;
        if has_just_yielded || !self.conflict.reported_at.is_some_and(is_recent) {
            self.report_conflict(cx);
            self.notify_rival(cx, prober);
        }
    }

    fn report_conflict(&mut self, cx: &mut Context) {
        self.conflict.reported_at = Some(cx.now);
        let rival_address = self.conflict.rival.and_then(|rival| rival.address);
        cx.emit(cx.own_event(EventKind::Conflict, rival_address, None));
    }

    /// Pings the rival at its generation. Only a concurrently running process can send such a ping.
    fn notify_rival(&mut self, cx: &mut Context, prober: &mut Prober) {
        let Some(rival) = self.conflict.rival else {
            return;
        };
        let Some(own) = cx.table.get(cx.local.hash) else {
            return;
        };
        let own_address = cx.address_of(cx.local.hash);
        let Some(to) = rival.address.filter(|&to| Some(to) != own_address) else {
            return;
        };

        let yields = rival.prevails.then(|| Extension::mark(Extension::YIELDS));
        let gossip = Gossip {
            fingerprint: Fingerprint(cx.table.fingerprint()),
            flags: Flags { quiet: false },
            updates: vec![Update::Record(bare_record(cx, own))].into(),
            heartbeats: Heartbeats::default(),
            holders: Holders::Omitted,
            extensions: yields.into_iter().collect::<Vec<_>>().into(),
        };

        let seq = prober.next_seq();
        self.conflict.pending_ping = Some(seq);
        self.conflict.pinged_at = cx.now;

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
    /// else. If the rival says that it yields, this node keeps the name.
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

        let under_own_name = ping.gossip.updates.iter().find_map(|update| match update {
            Update::Record(incoming) if incoming.record.name.hash() == cx.local.hash => {
                Some(Arc::clone(&incoming.record))
            }
            Update::Record(_) | Update::Status(_) | Update::Announced(_) => None,
        });
        let Some(incoming) = under_own_name else {
            return true;
        };
        if cx.check_record(&incoming).is_err() {
            return true;
        }

        if ping.gossip.extensions.has(Extension::YIELDS) {
            // If this node had yielded too, nobody holds the name, and admission decides again.
            self.conflict.rejoin_at = self.conflict.rejoin_at.min(cx.now);
            self.on_rival(cx, prober, membership, &incoming, NameGoesTo::ThisNode);
            return true;
        }

        let name_goes_to = match self.rank(cx, &incoming) {
            Claimant::ThisProcess => return true,
            // A node without admission yields to an admitted one regardless of generations.
            _ if cx.run_state != RunState::Ready => NameGoesTo::Rival,
            Claimant::Winner => NameGoesTo::Rival,
            Claimant::EarlierRun | Claimant::LosingCopy => NameGoesTo::ThisNode,
        };
        // A copy's ping can arrive before the gossip about its later generation. This node will supersede the copy
        // when that gossip arrives, so it must not yield to the ping.
        if !self.outranks_copy(cx, &incoming) {
            self.on_rival(cx, prober, membership, &incoming, name_goes_to);
        }
        true
    }

    /// Handles the rival's reply to a ping, or returns `false` if it is something else. A rival that
    /// has restarted replies with its new generation.
    pub fn on_rival_reply(&mut self, cx: &Context, seq: ProbeSeq, sender: &Sender) -> bool {
        let is_from_rival =
            self.conflict.pending_ping == Some(seq) && sender.member == cx.local.hash;
        if is_from_rival && let Some(rival) = &mut self.conflict.rival {
            rival.generation = sender.generation;
            self.conflict.pending_ping = None;
            self.conflict.last_seen_at = cx.now;
            self.wait_for_copy(cx);
        }
        is_from_rival
    }

    /// Stops probing and gossiping until the next admission. Returns whether the node was ready.
    pub(super) fn yield_name(&mut self, cx: &mut Context, membership: &mut Membership) -> bool {
        let was_ready = cx.run_state == RunState::Ready;
        if was_ready {
            cx.run_state = RunState::Silent;
            self.admitted = false;
            membership.drop_all_suspicions(cx);

            // The seeds are needed again, because the listed members may all be gone by the time the name is free.
            self.seeds.resume(cx.now);
            self.try_seeds(cx);
        }
        was_ready
    }

    /// Clears the conflict after admission.
    pub(super) fn end_conflict(&mut self, cx: &mut Context) {
        self.conflict = Conflict::default();
        if cx.is_silent() {
            cx.run_state = RunState::Joining;
        }
    }
}

/// The local record without tags and services, which might not fit into a ping.
fn bare_record(cx: &Context, own: &Entry<ArrivalWindow>) -> RecordUpdate {
    let mut update = cx.record_update(own);
    let mut record = Record::clone(&update.record);
    record.metadata = own.record.current_metadata().map(|metadata| {
        let bare = Metadata {
            tags: SharedTags::default(),
            services: Vec::new(),
            maintenance: None,
            ..(**metadata).clone()
        };
        bare.into()
    });

    update.record = record.into();
    update
}
