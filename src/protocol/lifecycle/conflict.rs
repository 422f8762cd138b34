//! Resolves two processes running under one name.
//!
//! Each calls the other its *rival*. The process with the lower (generation, node id) yields the name and becomes
//! [`RunState::Silent`]: it stops probing and gossiping and is not ready. If both are equal, as after copying a data
//! directory, the one whose metadata loses the merge yields. It notifies its rival, so that both report the
//! conflict, and asks a member to admit it again. That member probes the rival, and admits the node if there is no
//! answer. For example, a host that is reverted to a snapshot loses to its own later run, which no longer exists.
//!
//! A *copy* is a process that was started from a copy of another's data directory, and so has its node id. To members
//! it looks as if the original had restarted at another address, so they would admit it after probing the original only
//! briefly. A refused copy therefore pings the original itself, and asks for admission again only after a silence that
//! no pause or restart explains. In the code, each of the two calls the other one the copy.
//!
//! If the winning agent stops, the silent one takes over within a minute, or at once if you restart it or run `rumord
//! join` on it. If the silent agent stops, the warning clears after three minutes.

use std::net::SocketAddr;
use std::time::Duration;

use super::address::OwnAddress;
use crate::member::{Generation, Metadata, NodeId, Record, SharedTags};
use crate::protocol::common::heartbeat_phi::ArrivalWindow;
use crate::protocol::context::{Context, RunState};
use crate::protocol::interface::effects::EventKind;
use crate::protocol::probe::Prober;
use crate::protocol::table::Entry;
use crate::time::Instant;
use crate::wire::{
    Extension, Fingerprint, Flags, Gossip, Heartbeats, Holders, Message, Ping, ProbeSeq,
    RecordUpdate, Sender, Target, Update,
};

/// The minimum interval between conflict reports and notifications of the rival.
const REPORT_PERIOD: Duration = Duration::from_secs(60);
/// The time for which the winner keeps showing a conflict after the last contact. It spans three of the rival's
/// notifications.
const SHOWN_FOR: Duration = Duration::from_secs(180);
/// The pause before the next attempt to rejoin, after the rival has been found running. It is short enough to take over
/// within a minute of the rival's stop.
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
pub struct Conflict {
    rival: Option<Rival>,
    last_seen_at: Instant,
    reported_at: Option<Instant>,
    /// The latest ping to the rival, until it is answered.
    pending_ping: Option<ProbeSeq>,
    pinged_at: Instant,
    /// The earliest time at which this node asks a member for admission again.
    rejoin_at: Instant,
}

impl Conflict {
    /// Another process known to run under this node's name. A winner is shown until this node is admitted again, and
    /// a loser only while it keeps in touch.
    pub fn rival(&self, cx: &Context) -> Option<Rival> {
        let is_recent = cx.now.since(self.last_seen_at) < SHOWN_FOR;
        self.rival.filter(|rival| rival.prevails || is_recent)
    }

    pub(super) fn has_winning_rival(&self) -> bool {
        self.rival.is_some_and(|rival| rival.prevails)
    }

    /// Whether this node waits for a running rival to give up the name.
    pub(super) fn is_yielding(&self, cx: &Context) -> bool {
        self.delays_rejoin(cx) && self.has_winning_rival()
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

    /// Whether this node must not ask a member for admission yet.
    pub(super) fn delays_rejoin(&self, cx: &Context) -> bool {
        cx.now < self.rejoin_at
    }

    /// Pauses the requests for admission, because one was refused in favour of a running process.
    pub(super) fn pause_rejoin(&mut self, cx: &Context) {
        self.rejoin_at = cx.now + REJOIN_PAUSE;
    }

    /// Ends that pause, because the name is free.
    pub(super) fn allow_rejoin(&mut self, cx: &Context) {
        self.rejoin_at = cx.now;
    }

    /// Whether this node yields to a process with the same data directory at another address.
    fn yields_to_copy(&self, cx: &Context) -> bool {
        self.rival.is_some_and(|rival| {
            let is_elsewhere =
                rival.address.is_some() && rival.address != cx.address_of(cx.local.hash);
            rival.prevails && rival.node_id == cx.local.node_id && is_elsewhere
        })
    }

    /// Pings a winning copy while this node waits for it to stop. Runs once per period.
    pub fn watch_rival(&mut self, cx: &mut Context, prober: &mut Prober) {
        // Two pings per pause tolerance keep extending the wait for as long as the copy answers.
        let is_due = cx.now.since(self.pinged_at) >= cx.config.pause_tolerance / 2;
        if is_due && self.yields_to_copy(cx) && cx.run_state != RunState::Leaving {
            self.notify_rival(cx, prober);
        }
    }

    /// Extends the pause, if this node yields to a copy that has just shown signs of life. Returns its new end.
    pub(super) fn wait_for_copy(&mut self, cx: &Context) -> Option<Instant> {
        if !self.yields_to_copy(cx) {
            return None;
        }

        let tolerance = cx.config.pause_tolerance;

        // The copy's silence may begin with a restart or a pause, so the longer of the two is allowed for. One more
        // pause tolerance follows, which is as long as it takes to declare a member dead.
        self.rejoin_at = cx.now + cx.restart_grace().max(tolerance) + tolerance;
        Some(self.rejoin_at)
    }

    /// Records the rival that `incoming` describes.
    pub(super) fn note_rival(&mut self, cx: &Context, incoming: &Record, name_goes_to: NameGoesTo) {
        let (generation, node_id) = incoming.claim.process();
        self.last_seen_at = cx.now;
        self.rival = Some(Rival {
            address: incoming.current_metadata().map(|metadata| metadata.address),
            generation,
            node_id,
            prevails: name_goes_to == NameGoesTo::Rival,
        });
    }

    /// Whether the conflict has not been reported for [`REPORT_PERIOD`].
    pub(super) fn is_report_due(&self, cx: &Context) -> bool {
        self.reported_at
            .is_none_or(|at| cx.now.since(at) >= REPORT_PERIOD)
    }

    /// Reports the conflict to the application and to the rival.
    pub(super) fn report(&mut self, cx: &mut Context, prober: &mut Prober) {
        self.reported_at = Some(cx.now);
        let rival_address = self.rival.and_then(|rival| rival.address);
        cx.emit(cx.own_event(EventKind::Conflict, rival_address, None));
        self.notify_rival(cx, prober);
    }

    /// Pings the rival under the name that both share. Unlike a gossiped record, which may be old, such a ping proves
    /// to the rival that this process is running now.
    fn notify_rival(&mut self, cx: &mut Context, prober: &mut Prober) {
        let Some(rival) = self.rival else {
            return;
        };
        let Some(own) = cx.table.get(cx.local.hash) else {
            return;
        };
        let own_address = cx.address_of(cx.local.hash);
        // A rival at this node's own address cannot be running, and the ping would only come back here.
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
        self.pending_ping = Some(seq);
        self.pinged_at = cx.now;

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

    /// Handles the rival's reply to a ping, or returns `false` if it is something else. A rival that
    /// has restarted replies with its new generation.
    pub(super) fn accept_reply(&mut self, cx: &Context, seq: ProbeSeq, sender: &Sender) -> bool {
        let is_from_rival = self.pending_ping == Some(seq) && sender.member == cx.local.hash;
        if is_from_rival && let Some(rival) = &mut self.rival {
            rival.generation = sender.generation;
            self.pending_ping = None;
            self.last_seen_at = cx.now;
        }
        is_from_rival
    }

    /// Clears the conflict after admission. A node that had yielded continues like any joiner.
    pub(super) fn end(&mut self, cx: &mut Context) {
        *self = Conflict::default();
        if cx.is_silent() {
            cx.run_state = RunState::Joining;
        }
    }
}

/// Ranks the process that `incoming` describes against this one.
pub(super) fn rank(cx: &Context, address: &OwnAddress, incoming: &Record) -> Claimant {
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
    if address.predates_move(cx, incoming) {
        return Claimant::ThisProcess;
    }

    // Only the address tells a copy from this process, because both have the same identity. The greater metadata wins,
    // as it does when members merge the two records.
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
pub(super) fn is_own_process(cx: &Context, address: &OwnAddress, incoming: &Record) -> bool {
    incoming.name.hash() == cx.local.hash && rank(cx, address, incoming) == Claimant::ThisProcess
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
