//! The seed addresses to join through, and their retry schedule.
//!
//! A seed is configured, or *discovered*: the address of a member, which is tried only once. A configured seed may
//! be a load balancer, which leads to a different node each time, and possibly to this one.
//!
//! If every seed leads only to this node, it starts a new cluster and keeps trying them. It recognises its
//! advertised address among the seeds, even if it cannot reach that address.
//!
//! A busy seed may *redirect* this node to other members, which are then asked as part of the same attempt. If the
//! cluster lists another process under this node's name, the seed *checks the name*: it probes that process first.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IteratorRandom;

use crate::member::NameHash;
use crate::time::{Instant, doubled};
use crate::util::sorted::SortedMap;

/// The maximum number of seeds. It is a generous bound on what a DNS name may resolve to.
pub const JOIN_ADDRESSES_MAX: usize = 256;
/// The maximum retry interval at first. It is short, because a seed that is just starting should be found soon.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The maximum retry interval after [`SLOW_RETRIES_AFTER`].
const PAUSE_MAX_LATER: Duration = Duration::from_secs(30);
/// The age of a seed from which it is retried less often. Such a seed is probably gone.
const SLOW_RETRIES_AFTER: Duration = Duration::from_secs(600);
/// The range of the random factor by which each retry interval is multiplied.
const RETRY_JITTER: Range<f64> = 0.75..1.25;

/// The maximum number of seeds learned from source addresses, which can be forged.
const DISCOVERED_MAX: usize = 4;

/// The number of times in a row that a seed must lead to this node before it counts as leading nowhere else. This
/// applies to any address but the node's own, because it may be a balancer that picks another backend next time. With
/// two backends, eight such answers happen by chance once in 256 times.
const SELF_ANSWERS: u8 = 8;
/// The number of times that a node joins through an address that may be a balancer, at intervals of up to
/// [`ADMISSION_JITTER`]. With a single join, four nodes that start together could form two pairs and stay apart.
///
/// Separate groups can still form, so the node later *rechecks* the address by joining through it again: first after
/// [`RECHECK_MIN`], and then whenever the age of the seed has doubled.
const INDIRECT_ADMISSIONS: u8 = 2;
/// The longest pause between those admissions.
const ADMISSION_JITTER: Duration = Duration::from_millis(100);
/// The shortest pause before a balancer is rechecked.
const RECHECK_MIN: Duration = Duration::from_secs(60);

/// The maximum number of redirects followed before the seed itself is retried. Busy members could otherwise pass a
/// joiner around forever.
const REDIRECTS_MAX: u8 = 16;

/// The number of seeds tried at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Concurrency {
    /// One at a time, moving on if it does not answer quickly.
    Sequential,
    /// All that are due.
    Parallel,
}

/// Whether an attempt is made if a known member already has the seed's address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attempt {
    Forced,
    UnlessKnown,
}

/// A seed whose attempt is due.
#[derive(Clone, Copy, Debug)]
pub struct DueSeed {
    pub address: SocketAddr,
    pub attempt: Attempt,
}

/// The state of a seed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JoinState {
    /// The next attempt is due at this time.
    Waiting(Instant),
    /// A request to the seed or its redirect is open. A sequential join waits for it until this time.
    Asking(Instant),
    /// This member admitted the node.
    Joined(Contact),
    /// The seed is this node itself, or the node is departing. The seed is not tried again.
    Itself,
}

/// The member that a seed has led to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Contact {
    pub member: NameHash,
    /// The member's own address, which differs from the seed's behind a balancer.
    pub address: SocketAddr,
}

#[derive(Clone, Debug)]
struct Seed {
    state: JoinState,
    /// The failed attempts since the backoff was last reset.
    failures: u32,
    /// The time at which the seed was added.
    added_at: Instant,
    /// Whether the seed is dropped after one attempt.
    is_discovered: bool,
    /// Whether the next attempt is made even if a known member has the address.
    is_forced: bool,
    /// Whether the last attempt was refused for a reason that a retry is unlikely to change.
    has_refused: bool,
    /// Whether the seed has itself asked to join this node, and so is unlikely to have a cluster to offer.
    is_joiner: bool,
    /// The time by which the seed will have checked this node's name, if it does in this attempt.
    checks_name_until: Option<Instant>,
    /// The consecutive answers from this node itself.
    self_answers: u8,
    /// The admissions so far of the [`INDIRECT_ADMISSIONS`] that a balancer needs.
    admissions: u8,
    /// The time at which a balancer is joined through again.
    recheck_at: Option<Instant>,
    /// The remaining redirect targets.
    redirect_targets: Vec<SocketAddr>,
    /// The number of redirects followed in this attempt.
    redirects: u8,
}

/// The reason why an address is a seed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// Explicitly requested. It is tried even if a known member has that address.
    Requested,
    /// One of several alternatives. It is skipped if a known member has that address.
    Listed,
    /// The address of a member, to be tried once.
    Discovered,
}

/// All seeds. They are retried until the caller withdraws them, so that separate groups find each
/// other. At the limit, the oldest of the failing seeds is dropped.
#[derive(Clone, Debug, Default)]
pub struct Seeds {
    addresses: SortedMap<SocketAddr, Seed>,
    first_pause: Duration,
}

impl Seeds {
    /// Creates an empty set whose exponential backoff starts at `first_pause`.
    #[must_use]
    pub fn new(first_pause: Duration) -> Self {
        Seeds {
            addresses: SortedMap::new(),
            first_pause,
        }
    }

    /// Schedules `address` immediately, and resets its backoff if it is a seed already. Returns `false` if there is no
    /// room.
    pub fn add(&mut self, address: SocketAddr, now: Instant, origin: Origin) -> bool {
        if let Some(seed) = self.addresses.get_mut(&address) {
            let old = std::mem::replace(seed, Seed::new(now, origin));
            // A request that is still open is not sent again.
            if matches!(old.state, JoinState::Asking(_)) {
                seed.state = old.state;
                seed.checks_name_until = old.checks_name_until;
            }
            return true;
        }

        // A DNS name whose addresses keep changing would otherwise fill the set for good.
        if self.addresses.len() >= JOIN_ADDRESSES_MAX && !self.make_room() {
            return false;
        }
        self.addresses.insert(address, Seed::new(now, origin));
        true
    }

    /// Schedules one immediate attempt at the address of a member. Returns whether it did.
    pub fn discover(&mut self, address: SocketAddr, now: Instant, attempt: Attempt) -> bool {
        let discovered = self.addresses.values().filter(|seed| seed.is_discovered);
        let has_room =
            discovered.count() < DISCOVERED_MAX && self.addresses.len() < JOIN_ADDRESSES_MAX;
        if !has_room && !self.addresses.contains_key(&address) {
            return false;
        }

        let fresh = || Seed::new(now, Origin::Discovered);
        let seed = self.addresses.get_or_insert_with(address, fresh);
        if matches!(seed.state, JoinState::Asking(_) | JoinState::Itself) {
            return false;
        }

        seed.state = JoinState::Waiting(now);
        seed.is_forced |= attempt == Attempt::Forced;
        true
    }

    /// Drops the configured seeds that are not among `addresses`.
    pub fn retain(&mut self, addresses: &[SocketAddr]) {
        self.addresses
            .retain(|address, seed| seed.is_discovered || addresses.contains(address));
    }

    /// Drops the oldest of the failing seeds. Returns whether there was one.
    fn make_room(&mut self) -> bool {
        let is_failing =
            |seed: &Seed| seed.failures > 0 && matches!(seed.state, JoinState::Waiting(_));
        let oldest = self
            .addresses
            .iter()
            .filter(|(_, seed)| is_failing(seed))
            .min_by_key(|(_, seed)| seed.added_at)
            .map(|(&address, _)| address);
        let Some(oldest) = oldest else {
            return false;
        };
        self.addresses.remove(&oldest);
        true
    }

    /// The earliest time at which another attempt may start. Only a sequential join has one: it gives each open request
    /// some time to be answered.
    fn not_before(&self, concurrency: Concurrency) -> Option<Instant> {
        let asked = self.addresses.values().filter_map(|seed| match seed.state {
            JoinState::Asking(until) if concurrency == Concurrency::Sequential => Some(until),
            _ => None,
        });
        asked.max()
    }

    /// The time of the next attempt.
    #[must_use]
    pub fn next_due(&self, concurrency: Concurrency) -> Option<Instant> {
        let due = |seed: &Seed| match seed.state {
            JoinState::Waiting(at) => Some(at),
            _ => None,
        };
        let first = self.addresses.values().filter_map(due).min()?;
        Some(first.max(self.not_before(concurrency).unwrap_or(first)))
    }

    /// Takes a due seed and marks it as in flight. Discovered and forced seeds come first, because members have
    /// shown signs of life. The choice is otherwise random, because a fleet shares one list.
    pub fn take_due(
        &mut self,
        now: Instant,
        concurrency: Concurrency,
        rng: &mut Xoshiro256PlusPlus,
    ) -> Option<DueSeed> {
        if self.not_before(concurrency).is_some_and(|at| now < at) {
            return None;
        }

        let is_due = |seed: &Seed| matches!(seed.state, JoinState::Waiting(at) if at <= now);
        let is_preferred = |seed: &Seed| seed.is_discovered || seed.is_forced;
        let any_preferred = self
            .addresses
            .values()
            .any(|seed| is_due(seed) && is_preferred(seed));
        let due = self.addresses.iter_mut();
        let due = due.filter(|(_, seed)| is_due(seed) && is_preferred(seed) == any_preferred);
        let (&address, seed) = due.choose(rng)?;

        seed.state = JoinState::Asking(now + self.first_pause);
        seed.checks_name_until = None;
        let attempt = if std::mem::take(&mut seed.is_forced) {
            Attempt::Forced
        } else {
            Attempt::UnlessKnown
        };
        Some(DueSeed { address, attempt })
    }

    /// Records the redirect targets of a busy seed and returns the first to try.
    pub fn redirect(
        &mut self,
        address: SocketAddr,
        others: Vec<SocketAddr>,
        now: Instant,
    ) -> Option<SocketAddr> {
        self.addresses.get_mut(&address)?.redirect_targets = others;
        self.next_redirect(address, now)
    }

    /// Takes the next redirect target of `address`.
    pub fn next_redirect(&mut self, address: SocketAddr, now: Instant) -> Option<SocketAddr> {
        let seed = self.addresses.get_mut(&address)?;
        let other = seed.redirect_targets.pop()?;
        seed.redirects += 1;
        seed.state = JoinState::Asking(now + self.first_pause);
        (seed.redirects <= REDIRECTS_MAX).then_some(other)
    }

    /// Sets the state of `address` and resets its backoff. A discovered seed is dropped.
    pub fn settle(&mut self, address: SocketAddr, state: JoinState) {
        if let Some(seed) = self.end_attempt(address) {
            seed.settle(state);
        }
    }

    /// Returns the seed whose attempt has ended. A discovered seed is dropped instead, because it gets only one.
    fn end_attempt(&mut self, address: SocketAddr) -> Option<&mut Seed> {
        if self.addresses.get(&address)?.is_discovered {
            self.addresses.remove(&address);
        }
        self.addresses.get_mut(&address)
    }

    /// Makes the current attempt again, immediately.
    pub fn repeat(&mut self, address: SocketAddr, now: Instant) {
        if let Some(seed) = self.addresses.get_mut(&address) {
            seed.state = JoinState::Waiting(now);
            seed.is_forced = true;
        }
    }

    /// Records an admission by `contact`. Returns whether it is the first through `address`.
    pub fn on_admitted(
        &mut self,
        address: SocketAddr,
        contact: Contact,
        now: Instant,
        rng: &mut Xoshiro256PlusPlus,
    ) -> bool {
        let Some(seed) = self.end_attempt(address) else {
            return true;
        };
        let admissions = seed.admissions + 1;
        seed.settle(JoinState::Joined(contact));

        // An address that is not the member's own may be a balancer. See `INDIRECT_ADMISSIONS`.
        let is_direct = contact.address == address;
        if !is_direct && admissions < INDIRECT_ADMISSIONS {
            seed.admissions = admissions;
            seed.state = JoinState::Waiting(now + ADMISSION_JITTER.mul_f64(rng.random()));
        } else if !is_direct {
            seed.recheck_at = Some(now + now.since(seed.added_at).max(RECHECK_MIN));
        }

        admissions == 1
    }

    /// A balancer that has admitted this node, and should now be joined through again.
    pub fn due_recheck(&self, now: Instant) -> Option<SocketAddr> {
        let is_due = |seed: &Seed| seed.recheck_at.is_some_and(|at| at <= now);
        let mut due = self.addresses.iter().filter(|(_, seed)| is_due(seed));
        due.next().map(|(&address, _)| address)
    }

    /// Delays the retries of failed seeds until `until`.
    pub fn postpone_retries(&mut self, until: Instant) {
        for seed in self.addresses.values_mut().filter(|seed| seed.failures > 0) {
            if let JoinState::Waiting(at) = &mut seed.state {
                *at = until.max(*at);
            }
        }
    }

    /// Records that `address` led to this node. Returns whether that has just become conclusive.
    /// Only the node's own address is given up: a balancer may get other backends later.
    pub fn on_itself(
        &mut self,
        address: SocketAddr,
        is_own: bool,
        now: Instant,
        rng: &mut Xoshiro256PlusPlus,
    ) -> bool {
        let Some(seed) = self.end_attempt(address) else {
            return false;
        };
        if is_own {
            seed.state = JoinState::Itself;
            return true;
        }

        seed.self_answers = seed.self_answers.saturating_add(1);
        let answers = seed.self_answers;

        // The first attempts follow each other at once, because the node cannot found a cluster until they have ended.
        if answers < SELF_ANSWERS {
            self.repeat(address, now);
        } else {
            self.retry(address, now, rng);
        }
        answers == SELF_ANSWERS
    }

    /// Schedules a retry with backoff, and with jitter so that a fleet does not retry in step.
    pub fn retry(&mut self, address: SocketAddr, now: Instant, rng: &mut Xoshiro256PlusPlus) {
        let first_pause = self.first_pause;
        if let Some(seed) = self.end_attempt(address) {
            let is_old = now.since(seed.added_at) >= SLOW_RETRIES_AFTER;
            let max = if is_old { PAUSE_MAX_LATER } else { PAUSE_MAX };
            let pause = doubled(first_pause, seed.failures, max);

            seed.failures += 1;
            seed.redirects = 0;
            seed.redirect_targets.clear();
            seed.state = JoinState::Waiting(now + pause.mul_f64(rng.random_range(RETRY_JITTER)));
        }
    }

    /// Records whether the last attempt at `address` was refused for a lasting reason.
    pub fn set_refusing(&mut self, address: SocketAddr, has_refused: bool) {
        if let Some(seed) = self.addresses.get_mut(&address) {
            seed.has_refused = has_refused;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    /// Records that the seed `address` has itself asked to join this node.
    pub fn note_joiner(&mut self, address: SocketAddr) {
        if let Some(seed) = self.addresses.get_mut(&address) {
            seed.is_joiner = true;
        }
    }

    /// Records that the seed `address` is probing the holder of this node's name, and will have finished by `until`.
    pub fn note_name_check(&mut self, address: SocketAddr, until: Instant) {
        if let Some(seed) = self.addresses.get_mut(&address) {
            seed.checks_name_until = Some(until);
        }
    }

    pub fn is_checking_name(&self, address: SocketAddr) -> bool {
        self.addresses
            .get(&address)
            .is_some_and(|seed| seed.checks_name_until.is_some())
    }

    /// The time until which an open request may still lead to a cluster, so that this node should not found one.
    ///
    /// A seed that has failed before, or is trying to join this node, is not worth that wait. It counts only while it
    /// checks the name, which shows that it has a cluster.
    pub fn awaited_until(&self) -> Option<Instant> {
        let awaited = |seed: &Seed| match seed.state {
            JoinState::Asking(until) => {
                let is_promising = seed.failures == 0 && !seed.is_joiner;
                seed.checks_name_until.or(is_promising.then_some(until))
            }
            _ => None,
        };
        self.addresses.values().filter_map(awaited).max()
    }

    /// Whether there are configured seeds other than this node, and all of them refuse it. One refusal is not
    /// enough, because that address may have a new owner.
    pub fn all_refuse(&self) -> bool {
        let mut others = self
            .addresses
            .values()
            .filter(|seed| seed.state != JoinState::Itself && !seed.is_discovered)
            .peekable();
        others.peek().is_some() && others.all(|seed| seed.has_refused)
    }

    /// Whether any configured seed is still being tried. This node would then join whichever process answers there.
    pub fn is_trying_any(&self) -> bool {
        self.addresses.values().any(|seed| {
            !seed.is_discovered
                && matches!(seed.state, JoinState::Waiting(_) | JoinState::Asking(_))
        })
    }

    /// Addresses that have admitted this node, and the members that did.
    pub fn joined(&self) -> impl Iterator<Item = (SocketAddr, Contact)> {
        self.addresses
            .iter()
            .filter_map(|(&address, seed)| match seed.state {
                JoinState::Joined(contact) => Some((address, contact)),
                _ => None,
            })
    }

    /// The seeds that have admitted this node, or are being asked to. A balancer counts between its admissions too.
    pub fn responsive(&self) -> impl Iterator<Item = SocketAddr> {
        let is_responsive = |seed: &Seed| {
            seed.admissions > 0 || matches!(seed.state, JoinState::Joined(_) | JoinState::Asking(_))
        };
        let seeds = self.addresses.iter();
        seeds.filter_map(move |(&address, seed)| is_responsive(seed).then_some(address))
    }

    /// Schedules every seed other than this node immediately.
    pub fn resume(&mut self, now: Instant) {
        for seed in self.addresses.values_mut() {
            if seed.state != JoinState::Itself {
                seed.state = JoinState::Waiting(now);
                seed.failures = 0;
            }
        }
    }

    /// Whether there are seeds, and all of them lead to this node.
    #[must_use]
    pub fn lead_only_here(&self) -> bool {
        let leads_here =
            |seed: &Seed| seed.state == JoinState::Itself || seed.self_answers >= SELF_ANSWERS;
        !self.addresses.is_empty() && self.addresses.values().all(leads_here)
    }
}

impl Seed {
    /// Enters `state`, and forgets all earlier attempts.
    fn settle(&mut self, state: JoinState) {
        *self = Seed {
            state,
            ..Seed::new(self.added_at, Origin::Listed)
        };
    }

    fn new(now: Instant, origin: Origin) -> Self {
        Seed {
            state: JoinState::Waiting(now),
            failures: 0,
            added_at: now,
            is_discovered: origin == Origin::Discovered,
            is_forced: origin == Origin::Requested,
            has_refused: false,
            is_joiner: false,
            checks_name_until: None,
            self_answers: 0,
            admissions: 0,
            recheck_at: None,
            redirect_targets: Vec::new(),
            redirects: 0,
        }
    }
}

#[cfg(test)]
mod tests;
