//! Admits joiners without giving one name to two processes.
//!
//! If the table lists another process under a joiner's name, that *holder* is probed first. The joiner is refused if
//! the holder answers, and admitted if it stays silent. Joiners beyond the rate limit are redirected to other members.
//!
//! A process is identified by its *node id*, which is kept in the data directory, and its *generation*, which grows
//! with each restart.

use std::time::Duration;

use rand::seq::IndexedRandom;

use super::address::OwnAddress;
use super::conflict::{Conflict, is_own_process};
use crate::member::{Generation, NameHash, Record};
use crate::protocol::context::{Context, RunState, Timer};
use crate::protocol::gossip::Piggyback;
use crate::protocol::interface::effects::StreamId;
use crate::protocol::probe::{self, Prober, Purpose};
use crate::protocol::stats::{Queue, Rejection};
use crate::time::{Instant, TokenBucket};
use crate::util::sorted::SortedMap;
use crate::wire::{
    Busy, Extension, Join, List, Message, RecordUpdate, RefusalCode, Sender, Superseded,
};

/// The maximum number of joins waiting for a probe of their name's holder. Each keeps a stream open.
pub const ADMISSIONS_MAX: usize = 64;
/// The number of members named in a redirect, which is as many as the message holds.
const REDIRECTS: usize = List::<(), 8>::MAX;
/// The minimum interval between probes of the holder.
const ADMISSION_PAUSE: Duration = Duration::from_millis(300);
/// The join rate above which joiners are redirected. Each admission sends the whole table, so a mass start must not
/// fall on one seed.
pub const JOINS_PER_SECOND: u32 = 20;

/// A joiner that waits while the holder of its name is probed.
#[derive(Clone, Debug)]
struct Admission {
    request: Join,
    /// The time at which a silent holder loses the name.
    until: Instant,
}

impl Admission {
    fn joiner(&self) -> &Record {
        &self.request.record.record
    }
}

/// Decides on the join requests of other nodes.
#[derive(Clone, Debug)]
pub struct Admissions {
    pending: SortedMap<StreamId, Admission>,
    budget: TokenBucket,
    /// Whether this node has refused its own join request, and has not yet received that refusal as the joiner. The
    /// refusal then means that a join address leads back here, and not that the name is taken.
    has_received_own_join: bool,
}

impl Admissions {
    pub(super) fn new() -> Self {
        Admissions {
            pending: SortedMap::new(),
            budget: TokenBucket::new(JOINS_PER_SECOND, JOINS_PER_SECOND),
            has_received_own_join: false,
        }
    }

    /// Refuses the waiting joiners.
    pub(super) fn reset(&mut self, cx: &mut Context) {
        for (stream, _) in std::mem::take(&mut self.pending) {
            cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
        }
    }

    /// Whether this node can consider `joiner` at all. If not, the request is answered.
    pub(super) fn screen(
        &mut self,
        cx: &mut Context,
        conflict: &Conflict,
        address: &OwnAddress,
        stream: StreamId,
        joiner: &Record,
    ) -> bool {
        let member = joiner.name.hash();

        if cx.reject_if_incompatible(joiner) {
            cx.refuse(stream, RefusalCode::RECORD, None);
        } else if let Err(reason) = cx.check_record(joiner) {
            cx.reject(reason);
            let code = match reason {
                Rejection::FutureGeneration => RefusalCode::FUTURE_GENERATION,
                Rejection::NameCollision => RefusalCode::NAME_CONFLICT,
                _ => RefusalCode::RECORD,
            };
            cx.refuse(stream, code, None);
        } else if conflict.is_yielding(cx) {
            // This node has lost its name to a running process. It may be a clone of that process's disk, whose address
            // is in other nodes' join lists. If it admitted them, they would spread its later generation, and nobody
            // would have probed the original.
            cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
        } else if member == cx.local.hash {
            // The joiner has this node's name. It may be this very process, if a join address leads back here.
            self.has_received_own_join |= is_own_process(cx, address, joiner);
            cx.refuse(stream, RefusalCode::NAME_CONFLICT, Some(member));
        } else if cx.run_state == RunState::Leaving {
            cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
        } else if self.must_redirect(cx) {
            redirect_joiner(cx, stream, member);
        } else {
            return true;
        }
        false
    }

    /// Whether this node has refused its own join request since the previous call.
    pub(super) fn take_own_refusal(&mut self) -> bool {
        std::mem::take(&mut self.has_received_own_join)
    }

    /// Whether the join rate limit is exhausted and other members could take over.
    fn must_redirect(&self, cx: &Context) -> bool {
        !self.budget.wait(cx.now).is_zero() && !cx.table.active().is_empty()
    }

    /// Probes the current holder of the name. Ownership is decided by a probe and not by the order
    /// in which claims arrive (moby/moby PR#53688).
    pub(super) fn probe_holder(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        stream: StreamId,
        request: Join,
    ) {
        let joiner = &request.record.record;
        let member = joiner.name.hash();
        let claimed = joiner.claim.generation;
        let listed = cx.target(member).map(|target| target.generation);
        if !is_elsewhere(cx, joiner) && listed == Some(claimed) {
            // With the same address and generation, the joiner would answer the ping meant for the
            // holder. It must take another generation first.
            answer_superseded(cx, stream, claimed);
            return;
        }

        // With this extension, the joiner asks to be told before a probe delays the answer. Once told, it repeats its
        // request without the extension, and only that request starts the probe.
        if request.extensions.has(Extension::NAME_CHECK) {
            return announce_name_check(cx, stream);
        }
        if self.pending.len() >= ADMISSIONS_MAX {
            cx.drop_for_limit(Queue::Admissions);
            cx.refuse(stream, RefusalCode::UNAVAILABLE, None);
            return;
        }

        // A later run of the same node has probably moved. Its old host is usually silent, and must not delay it for
        // long. Any other joiner waits for as long as the holder may be merely paused.
        let timeout = if is_later_run(cx, joiner) {
            cx.config.probe_period
        } else {
            cx.config.pause_tolerance
        };
        let until = cx.now + timeout;
        self.pending.insert(stream, Admission { request, until });

        // The holder is pinged once over TCP, which a host without the process refuses at once, and repeatedly over
        // UDP.
        prober.ping_name_holder(cx, piggyback, stream, member);
        ping_holder(cx, piggyback, prober, stream, member);
    }

    /// Shortens the wait, because the holder's address has refused the TCP connection. The UDP ping still gets one ack
    /// timeout, after which the timer finds `until` passed and admits the joiner.
    pub fn on_holder_refused(&mut self, cx: &mut Context, stream: StreamId) {
        if let Some(admission) = self.pending.get_mut(&stream) {
            admission.until = cx.now;
            let member = admission.joiner().name.hash();
            let wait = probe::ack_timeout(cx, member);
            cx.timers.set(Timer::Admission(stream), cx.now, wait);
        }
    }

    /// Probes the silent holder again, or returns `true` if the joiner can now be admitted.
    #[must_use]
    pub fn on_timer(
        &self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        stream: StreamId,
    ) -> bool {
        let Some(admission) = self.pending.get(&stream) else {
            return false;
        };

        let member = admission.joiner().name.hash();
        if cx.now < admission.until && is_contested(cx, admission.joiner()) {
            ping_holder(cx, piggyback, prober, stream, member);
            return false;
        }
        true
    }

    /// Whether `sender` holds the name that the joiner on `stream` claims from another address. The
    /// holder may have taken a new generation since it was probed.
    pub fn is_name_holder(&self, cx: &Context, stream: StreamId, sender: &Sender) -> bool {
        self.pending.get(&stream).is_some_and(|admission| {
            let joiner = admission.joiner();
            joiner.name.hash() == sender.member
                && cx.is_current(sender)
                && cx.table.is_active(sender.member)
                && is_elsewhere(cx, joiner)
        })
    }

    /// Refuses the joiner because the holder of the name has answered.
    pub fn refuse(&mut self, cx: &mut Context, stream: StreamId, holder: NameHash) {
        if self.take(cx, stream).is_some() {
            cx.refuse(stream, RefusalCode::NAME_CONFLICT, Some(holder));
        }
    }

    /// Ends a pending admission and returns the joiner's request.
    pub fn take(&mut self, cx: &mut Context, stream: StreamId) -> Option<Join> {
        let admission = self.pending.remove(&stream)?;
        cx.timers.cancel(Timer::Admission(stream));
        Some(admission.request)
    }

    /// Counts an admission against the rate limit.
    pub(super) fn count(&mut self, cx: &Context) {
        self.budget.take(cx.now, 1);
    }
}

/// Redirects `joiner` to random members.
pub fn redirect_joiner(cx: &mut Context, stream: StreamId, joiner: NameHash) {
    let active = cx.table.active();
    // Draw one more than needed, because the joiner may be among them.
    let drawn: Vec<NameHash> = active
        .sample(&mut cx.rngs.join, REDIRECTS + 1)
        .copied()
        .filter(|&member| member != joiner)
        .collect();

    let others = drawn
        .into_iter()
        .filter(|&member| !cx.is_suspect(member))
        .filter_map(|member| cx.address_of(member))
        .take(REDIRECTS)
        .collect();
    cx.answer_busy(stream, others);
}

/// Tells a joiner that its name must be probed, so that it does not take the coming delay for a frozen seed. The
/// message is a redirect to this node itself, which makes the joiner repeat its request.
fn announce_name_check(cx: &mut Context, stream: StreamId) {
    let busy = Busy {
        others: Vec::from_iter(cx.address_of(cx.local.hash)).into(),
        extensions: vec![Extension::mark(Extension::NAME_CHECK)].into(),
    };
    cx.answer(stream, &[Message::Busy(busy)]);
}

/// Tells the joiner to try again with a generation after `generation`.
fn answer_superseded(cx: &mut Context, stream: StreamId, generation: Generation) {
    let superseded = Superseded { generation };
    cx.answer(stream, &[Message::Superseded(superseded)]);
}

/// Whether the name of `joiner` belongs to another process that may be running. The exceptions are the listed
/// process itself, and its successor at the same address.
pub(super) fn is_contested(cx: &Context, joiner: &Record) -> bool {
    let member = joiner.name.hash();
    let listed = cx.table.get(member).map(|entry| entry.record.claim);
    listed.is_some_and(|listed| {
        let is_same_node = listed.process() == joiner.claim.process() || is_later_run(cx, joiner);
        listed.status.is_active() && (!is_same_node || is_elsewhere(cx, joiner))
    })
}

/// Whether `joiner` has the listed node id and a later generation: a restart, or a copied disk.
fn is_later_run(cx: &Context, joiner: &Record) -> bool {
    let claimed = joiner.claim;
    let entry = cx.table.get(joiner.name.hash());
    let listed = entry.map(|entry| entry.record.claim);
    listed.is_some_and(|listed| {
        listed.node_id == claimed.node_id && listed.generation < claimed.generation
    })
}

/// Pings the holder of a contested name over UDP, and schedules the next ping.
fn ping_holder(
    cx: &mut Context,
    piggyback: &mut Piggyback,
    prober: &mut Prober,
    stream: StreamId,
    member: NameHash,
) {
    prober.ping(cx, piggyback, member, Purpose::Admission(stream));
    let pause = probe::ack_timeout(cx, member).max(ADMISSION_PAUSE);
    cx.timers.set(Timer::Admission(stream), cx.now, pause);
}

/// Whether the joiner's generation is acceptable. If not, the request is answered.
pub fn check_generation(cx: &mut Context, stream: StreamId, joiner: &RecordUpdate) -> bool {
    let member = joiner.record.name.hash();
    let claimed = joiner.record.claim;
    let Some(entry) = cx.table.get(member) else {
        return true;
    };
    let listed = entry.record.claim;

    if claimed.generation > listed.generation {
        return true;
    }
    if listed.forgotten {
        cx.refuse(stream, RefusalCode::FORGOTTEN, Some(member));
        return false;
    }

    // Only the process that the table already lists may join without a later generation.
    let is_listed_process =
        listed.process() == claimed.process() && !is_elsewhere(cx, &joiner.record);
    if !is_listed_process {
        answer_superseded(cx, stream, listed.generation);
    }
    is_listed_process
}

/// Whether `joiner` advertises another address than the listed holder of its name.
pub(super) fn is_elsewhere(cx: &Context, joiner: &Record) -> bool {
    let claimed = joiner.current_metadata().map(|metadata| metadata.address);
    let listed = cx.address_of(joiner.name.hash());
    listed
        .zip(claimed)
        .is_some_and(|(listed, claimed)| listed != claimed)
}
