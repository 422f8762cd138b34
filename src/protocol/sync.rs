//! Anti-entropy: repairs the table differences that gossip leaves behind.
//!
//! Every ack carries a *fingerprint*, the hash of its sender's member table. If it differs although both tables are
//! *quiet* (unchanged for the time that an update needs to spread), or keeps differing, the [`initiator`] sends a
//! salted [`digest`]. The [`responder`] answers with the difference, and the initiator completes the sync with a
//! *delta*: the records that the responder lacks. Small syncs use UDP and fall back to TCP.
//!
//! The digest and its answer also settle the *retention*, the time for which a table lists dead and left members.
//! Members with different retentions would never have equal fingerprints.
//!
//! A node initiates one sync at a time. The responder keeps no state between requests, and sends an
//! unverified address no more bytes than it received.

mod batch_check;
mod checkpoints;
mod digest;
mod initiator;
mod parts;
mod responder;
mod session;
#[cfg(test)]
mod tests;

use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};

use super::common::{Comparison, SyncTrigger};
use super::config::{DEAD_RETENTION_MAX, Spreading};
use super::context::{Context, RunState, Timer};
use super::gossip::Piggyback;
use super::interface::effects::StreamId;
use super::probe::{Probe, Prober, Purpose};
use crate::member::NameHash;
use crate::time::{Instant, TokenBucket};
use crate::util::sorted::SortedMap;
use crate::wire::{EXTENSIONS_MAX, Extension, Gossip, List, RetentionClaim, Sender};
use batch_check::BatchCheck;
use digest::RecordHash;
use session::{Path, Session};

pub use checkpoints::{Checkpoints, answer_checkpoint};
pub use initiator::ReplySource;
pub use parts::table_frames;
pub use responder::HASHED_PER_SECOND;

// For the test of the table in `limits`.
#[cfg(test)]
pub use {responder::PARTIAL_DELTAS_MAX, responder::TABLES_SERVED_MAX};

/// Initiates and serves table synchronisations.
#[derive(Clone, Debug)]
pub struct AntiEntropy {
    /// Decides when to sync. Its `compared` records a comparison, and returns whether a sync must start now.
    trigger: SyncTrigger,
    /// The running sync that this node has initiated.
    session: Option<Session>,
    batch_check: BatchCheck,
    /// The streams being served, with their start times.
    serving: SortedMap<StreamId, Instant>,
    /// For each incomplete multi-frame delta, the number of its records that changed the table.
    partial_deltas: SortedMap<StreamId, usize>,
    /// Limits the records that this node hashes to answer UDP requests.
    hash_budget: TokenBucket,
    /// The key of the cookies by which an initiator proves that its UDP source address is its own.
    cookie_secret: u64,
}

impl AntiEntropy {
    /// Creates an idle instance with a random cookie secret.
    pub fn new(cx: &mut Context) -> Self {
        AntiEntropy {
            trigger: SyncTrigger::new(cx.config.mismatch_timeout),
            session: None,
            batch_check: BatchCheck::default(),
            serving: SortedMap::new(),
            partial_deltas: SortedMap::new(),
            hash_budget: TokenBucket::new(HASHED_PER_SECOND, HASHED_PER_SECOND),
            cookie_secret: cx.rngs.exchange.next_u64(),
        }
    }

    /// Abandons the running sync.
    pub fn reset(&mut self, cx: &Context) {
        self.session = None;
        self.trigger = SyncTrigger::new(cx.config.mismatch_timeout);
    }

    /// Compares fingerprints after an ack was merged. `quiet` is whether the table was quiet before the ack, and
    /// `learnt` is the number of changes it brought. The mode `Infection` models plain SWIM, which has no anti-entropy.
    pub fn on_ack(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
        member: NameHash,
        gossip: &Gossip,
        (quiet, learnt): (bool, usize),
    ) {
        if cx.config.spreading == Spreading::Infection {
            return;
        }

        let fingerprint = gossip.fingerprint.0;
        // Tables count as equal if one has merely dropped some dead or left members slightly before the other.
        let equal =
            fingerprint == cx.table.fingerprint() || cx.table.differs_by_age(cx.now, fingerprint);
        let comparison = if equal {
            Comparison::Equal
        } else if quiet && gossip.flags.quiet {
            Comparison::Missed
        } else {
            Comparison::Unsettled
        };

        // If gossip is routed by zone (`zone_rings`), a peer in another zone usually differs only by changes that are
        // still on their way. It gets the recent ones through its own probes, so it is not sent them below.
        let is_in_flight = || {
            comparison == Comparison::Unsettled
                && cx.table.zone_rings().is_some()
                && cx
                    .address_of(member)
                    .is_some_and(|address| cx.table.is_in_other_zone(address))
        };

        if comparison == Comparison::Equal {
            return self.on_equal_tables(cx);
        }
        // The ack brought nothing new, so the peer is probably the one that is behind.
        if learnt == 0 && !is_in_flight() {
            piggyback.send_recent(cx, member);
        }
        if self.trigger.compared(cx.now, comparison) {
            self.start(cx, prober, member, Path::Datagrams);
        }
    }

    /// Syncs with an unknown process that answered `probe` in place of its target, such as a restarted member. That
    /// process may know nobody, and its short reply rarely has room for its record. Without this sync, the last
    /// survivor of a cluster would never find the restarted members.
    pub fn on_wrong_target(
        &mut self,
        cx: &mut Context,
        prober: &mut Prober,
        probe: &Probe,
        sender: &Sender,
    ) {
        let is_liveness_probe = matches!(
            probe.purpose,
            Purpose::Scheduled | Purpose::Suspicion | Purpose::Early | Purpose::Contact
        );
        let is_known = cx
            .target(sender.member)
            .is_some_and(|target| target.generation == sender.generation);
        if is_liveness_probe && !is_known && self.trigger.compared(cx.now, Comparison::Missed) {
            self.start(cx, prober, probe.target.member, Path::Streams);
        }
    }

    /// Compares with a random member while a difference persists.
    pub fn on_period(&self, cx: &mut Context, piggyback: &mut Piggyback, prober: &mut Prober) {
        // The regular probes are not enough, because they compare with only a few fixed members.
        if self.trigger.differs() {
            check_random_member(cx, piggyback, prober);
        }
    }

    /// Schedules a check that a [batch of changes](batch_check) has spread, for when the table will be quiet.
    pub fn arm_batch_check(&mut self, cx: &mut Context) {
        if cx.config.spreading == Spreading::Infection {
            return;
        }

        let is_unconfirmed = self.batch_check.count(cx.table.revision());
        if is_unconfirmed && cx.timers.deadline(Timer::BatchCheck).is_none() {
            let due = cx.table.changed_at() + cx.quiet_period();
            cx.timers.set(Timer::BatchCheck, cx.now, due.since(cx.now));
        }
    }

    /// Compares with a random member once the batch has ended.
    pub fn on_batch_timer(
        &mut self,
        cx: &mut Context,
        piggyback: &mut Piggyback,
        prober: &mut Prober,
    ) {
        let quiet = cx.quiet_period();
        let over = cx.table.changed_at() + quiet;
        if cx.now < over {
            cx.timers.set(Timer::BatchCheck, cx.now, over.since(cx.now));
            return;
        }

        if cx.run_state == RunState::Ready {
            check_random_member(cx, piggyback, prober);
        }
        if self.batch_check.checked() {
            let pause = quiet.mul_f64(cx.rngs.exchange.random_range(0.5..0.8));
            cx.timers.set(Timer::BatchCheck, cx.now, pause);
        }
    }

    /// Handles equal fingerprints, which end the wait for a sync and any checks of a batch.
    pub fn on_equal_tables(&mut self, cx: &mut Context) {
        self.trigger.compared(cx.now, Comparison::Equal);
        if self.batch_check.is_over() {
            cx.timers.cancel(Timer::BatchCheck);
        }
    }
}

/// Pings a random member to compare fingerprints.
fn check_random_member(cx: &mut Context, piggyback: &mut Piggyback, prober: &mut Prober) {
    let chosen = cx.table.active().choose(&mut cx.rngs.exchange).copied();
    if let Some(member) = chosen {
        prober.ping(cx, piggyback, member, Purpose::Check);
    }
}

/// The hashes of the records that the fingerprint covers.
fn record_hashes(cx: &Context) -> Vec<RecordHash> {
    let entries = cx.table.iter().filter(|(_, entry)| entry.listed);
    entries
        .map(|(member, entry)| (member, entry.listed_hash()))
        .collect()
}

/// Adopts the peer's retention if it is longer. Returns the local retention if the peer should adopt that one instead.
/// A peer that states no retention would ignore it, and gets none.
fn compare_retention(cx: &mut Context, extensions: &[Extension]) -> Option<RetentionClaim> {
    let theirs = extensions.iter().find_map(Extension::as_retention)?;
    // No valid configuration exceeds this bound.
    if theirs.retention <= DEAD_RETENTION_MAX {
        cx.table.borrow_retention(cx.now, theirs);
    }
    let own = cx.table.retention_claim();
    own.filter(|own| own.retention.as_secs() > theirs.retention.as_secs())
}

/// The extensions that state `claim`.
fn retention_extensions(claim: Option<RetentionClaim>) -> List<Extension, EXTENSIONS_MAX> {
    Vec::from_iter(claim.map(Extension::retention)).into()
}
