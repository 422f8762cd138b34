//! The state that all subsystems share, and their only way to produce output.
//!
//! [`Context`] holds the configuration, the time, the member table, further state per member, the timers and the
//! random number generators. It takes no protocol decisions. A change to any of these applies at once, so the next
//! subsystem sees it. Output is appended to the caller's buffer in the order of the calls.

mod estimates;
mod local;
mod members;
mod rngs;
mod run_state;
#[cfg(test)]
pub mod testing;
mod timers;
mod transport;
mod wall_clock;

use std::num::NonZeroU8;
use std::sync::Arc;
use std::time::Duration;

use super::common::heartbeat_phi::ArrivalWindow;
use super::config::Config;
use super::interface::effects::{Effects, Event, ExchangeId, Notification};
use super::interface::startup::{Identity, NodeError};
use super::stats::{Queue, Rejection, Stats};
use super::table::Table;
use crate::member::{Metadata, NameHash, StatusClaim};
use crate::time::{Instant, nanos};
use crate::util::sorted::SortedMap;
use crate::wire::{ClusterTag, PeriodPhase, VerdictOrigin};
use estimates::backoff::Backoff;
use estimates::local_health::LocalHealth;
use estimates::stalls::OwnStalls;
use local::Local;
use members::packing::PackingCache;
use members::windows::Windows;
use rngs::Rngs;
use timers::Timers;
use wall_clock::WallClock;

pub use estimates::local_health::Punctuality;
pub use estimates::loss::{LossEstimate, miss_phi};
pub use members::announcements::{Announcements, ProcessKey};
pub use members::contacts::{Contact, Contacts, PeriodStart};
pub use members::packing::with_metadata;
pub use members::records::{restated, state_update};
pub use run_state::RunState;
pub use timers::Timer;
pub use transport::{Exchange, RequestSource, TABLE_TIMEOUT, TRANSFER_TIME_MAX};
pub use wall_clock::{GENERATION_AHEAD_MAX, RELEASE_UNIX_SECONDS};

// For the test of the table in `limits`.
#[cfg(test)]
pub use members::announcements::WANTED_MAX;

/// The shared state, passed to every subsystem as `cx`.
#[derive(Clone, Debug)]
pub struct Context {
    pub config: Config,
    pub cluster: ClusterTag,
    pub local: Local,
    pub run_state: RunState,
    pub now: Instant,
    /// The member table. Records are changed through [`Context::merge`].
    pub table: Table<ArrivalWindow>,
    /// This node's measurements of the peers that it talks to, such as round-trip times.
    pub contacts: Contacts,
    /// Metadata that is too large for gossip is only announced, and then fetched. These are the announcements whose
    /// metadata has not arrived. Until it does, the announcement provides the member's address and is gossiped in
    /// place of the record.
    pub announced: Announcements,
    /// During a burst of changes to the local metadata, the node withholds them so as to send them as one.
    /// Meanwhile peers get this version, the last that was released. `None` if nothing is withheld.
    pub released: Option<Arc<Metadata>>,
    pub timers: Timers,
    pub rngs: Rngs,
    /// The local wall clock, and a lower bound on the cluster's.
    pub wall: WallClock,
    /// How punctually this node's own timers fire.
    pub health: LocalHealth,
    /// The back-off under congestion, which the round-trip times of direct probes drive.
    pub backoff: Backoff,
    /// The share of probes that running members miss.
    pub loss: LossEstimate,
    /// Overrides the number of peers in the first push round.
    pub push_fanout: Option<NonZeroU8>,
    pub stats: Stats,
    /// The sender of the message being handled or answered.
    pub current_sender: Option<NameHash>,
    /// For a suspect or dead member: the state that the verdict produced, and which node reached the verdict on what
    /// evidence.
    origins: SortedMap<NameHash, (StatusClaim, VerdictOrigin)>,
    /// At most one announced restart per member: its process, and the end of its grace period.
    restarts: SortedMap<NameHash, (ProcessKey, Instant)>,
    /// The recent pauses of this process, which it reports to its peers.
    own_stalls: OwnStalls,
    /// The ends of the members' maintenance windows.
    windows: Windows,
    /// The compressed form and the digest of the members' metadata, which are expensive to compute.
    packing: PackingCache,
    /// The purpose of each *exchange*, which is an open outgoing TCP stream.
    exchanges: SortedMap<ExchangeId, Exchange>,
    next_exchange: u64,
    /// The bytes sent to members in other zones since they were last reported to the caller.
    bytes_to_other_zones: u64,
    /// When a member without a common wire version was last reported.
    incompatible_reported_at: Option<Instant>,
    /// The latest join whose table came in several parts. While its stream is open, other transfers of the same
    /// records would only slow it down.
    download: Option<ExchangeId>,
    /// The caller's buffer while a command runs, and empty otherwise.
    effects: Effects,
}

impl Context {
    /// Creates the context of a node whose table holds only its own record.
    pub fn new(
        identity: Identity,
        config: Config,
        run_state: RunState,
        rng_seed: u64,
        now: Instant,
    ) -> Result<Self, NodeError> {
        config.check()?;

        let mut rngs = Rngs::new(rng_seed);
        let mut table = Table::new(identity.name.hash(), config.dead_retention, now);
        let window = || ArrivalWindow::new(config.probe_period);
        table.merge(now, &identity.record()?, window);

        // A random phase keeps nodes that start together from probing at the same instants.
        let first_period = now + config.probe_period.mul_f64(rngs.share());
        Ok(Context {
            cluster: ClusterTag::of(&identity.cluster),
            local: Local::new(
                identity.name,
                identity.generation,
                identity.node_id,
                first_period,
            ),
            run_state,
            now,
            table,
            contacts: Contacts::default(),
            announced: Announcements::default(),
            released: None,
            timers: Timers::with_timer(Timer::Period, now, first_period.since(now)),
            rngs,
            wall: WallClock::new(now, identity.generation),
            health: LocalHealth::new(
                config.late_threshold,
                config.probe_period,
                config.pause_tolerance,
            ),
            backoff: Backoff::new(&config),
            loss: LossEstimate::default(),
            push_fanout: None,
            stats: Stats::default(),
            current_sender: None,
            origins: SortedMap::new(),
            restarts: SortedMap::new(),
            own_stalls: OwnStalls::default(),
            windows: Windows::default(),
            packing: PackingCache::default(),
            exchanges: SortedMap::new(),
            bytes_to_other_zones: 0,
            next_exchange: 0,
            incompatible_reported_at: None,
            download: None,
            effects: Effects::new(),
            config,
        })
    }

    /// Cancels every timer except the probe period.
    pub fn reset_timers(&mut self) {
        self.timers =
            Timers::with_timer(Timer::Period, self.now, self.next_period().since(self.now));
    }

    /// Drops all active members and outgoing streams. Tombstones, the records of dead and departed members, stay
    /// and keep ageing.
    pub fn reset_members(&mut self) {
        self.contacts.clear();
        self.exchanges.clear();
        for &member in self.table.active() {
            self.windows.drop(member);
            self.origins.remove(&member);
            self.restarts.remove(&member);
            self.packing.drop(member);
        }
        self.table.drop_active(self.now);
    }

    /// Swaps the output buffer with `effects`.
    pub fn swap_effects(&mut self, effects: &mut Effects) {
        std::mem::swap(&mut self.effects, effects);
    }

    /// Reports an event to the caller.
    pub fn emit(&mut self, event: Event) {
        self.effects.outbox.events.push(event);
    }

    /// Asks the driver to do some work.
    pub fn notify(&mut self, notification: Notification) {
        self.effects.notifications.push(notification);
    }

    /// Counts rejected input.
    pub fn reject(&mut self, reason: Rejection) {
        self.stats.rejected.add(reason, 1);
    }

    /// Counts an item for which `queue` has no room.
    pub fn count_dropped(&mut self, queue: Queue) {
        self.stats.dropped.add(queue, 1);
    }

    /// Counts a request that exceeds a limit as both dropped and rejected.
    pub fn drop_for_limit(&mut self, queue: Queue) {
        self.count_dropped(queue);
        self.reject(Rejection::Limit);
    }

    /// Whether the node has yielded its name to another process.
    pub fn is_silent(&self) -> bool {
        self.run_state == RunState::Silent
    }

    /// The time at which the node next needs a deadline.
    pub fn next_deadline(&self) -> Instant {
        self.timers.next().unwrap_or(Instant::FAR_FUTURE)
    }

    /// Whether the node has been suspended for so long that it will reset its state when it is next called at
    /// `now`. Its stale records could otherwise revive members that have died since. A node without active peers
    /// has no such records.
    pub fn has_overslept(&self, now: Instant) -> bool {
        now > self.now + self.staleness_limit() && !self.table.active().is_empty()
    }

    /// The longest time for which a record may go unverified. It must stay well below the lifetime of a tombstone,
    /// which is twice `dead_retention`, because only the tombstone rejects a stale record.
    pub fn staleness_limit(&self) -> Duration {
        self.config.dead_retention / 2
    }

    /// The number of the current probe period, and the part of it that has passed. The period before the first has
    /// the highest number, so a receiver can tell when the first begins.
    pub fn period_phase(&self) -> PeriodPhase {
        let period = nanos(self.config.probe_period).max(1);
        // Period numbers wrap at 2^16. Adding one whole cycle changes no number, but keeps the difference positive
        // before the first period.
        let wrap_around = period.saturating_mul(1 << 16);
        let first = self.local.first_period.as_nanos();
        let passed = (self.now.as_nanos() + wrap_around).saturating_sub(first);
        PeriodPhase {
            // Both fields have 16 bits: the number is taken modulo 2^16, and the phase counts 65,536ths of a
            // period.
            period: ((passed / period) & 0xffff) as u16,
            phase: ((passed % period) * 65_536 / period) as u16,
        }
    }

    /// Schedules the next period. It is counted from `deadline`, when the current one was due, to avoid drift.
    /// Missed periods are counted but not repeated.
    pub fn arm_next_period(&mut self, deadline: Instant) {
        let period = self.config.probe_period;
        let missed = nanos(self.now.since(deadline)) / nanos(period).max(1);
        let periods = u32::try_from(missed).unwrap_or(u32::MAX).saturating_add(1);
        self.local.periods += u64::from(periods);
        let next = deadline + period.saturating_mul(periods);
        self.timers
            .set(Timer::Period, self.now, next.since(self.now));
    }

    /// The start of the next probe period.
    fn next_period(&self) -> Instant {
        let first = self.local.first_period;
        let period = self.config.probe_period;
        if self.now < first {
            return first;
        }
        let passed = self.now.since(first).as_nanos() % period.as_nanos().max(1);
        self.now + (period - Duration::from_nanos(passed as u64))
    }
}
