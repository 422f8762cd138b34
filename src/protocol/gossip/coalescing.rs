//! Combines bursts of local metadata changes, because every version costs every member work.
//!
//! A change is first *withheld*, and later *released* to the peers as a patch, together with those that have
//! followed it. The local table always has the latest version. Until the release, peers get the last released one
//! on every path, so that a fetch or a sync cannot start spreading the newer one. `cx.released` holds that version, and
//! is `None` while nothing is withheld.
//!
//! A *registration* is a change that only adds service instances. A *lull* is a pause that ends a burst of them.

use std::sync::Arc;
use std::time::Duration;

use super::Disseminator;
use super::queue::{Form, Urgency};
use crate::member::Metadata;
use crate::protocol::config::Spreading;
use crate::protocol::context::{Context, RunState};
use crate::time::{Instant, TokenBucket};
use crate::wire::{MetadataDigest, Patch};

/// The versions released per second, and their burst.
const RELEASE_RATE: u32 = 10;
const RELEASE_BURST: u32 = 3;
/// The length of a lull per member, and its range. Larger clusters wait longer, because a release costs them more.
const LULL_PER_MEMBER: Duration = Duration::from_millis(5);
const LULL_MIN: Duration = Duration::from_millis(200);
const LULL_MAX: Duration = Duration::from_millis(500);
/// The second registration of a burst waits only this long for a third, because most bursts are short. Each further
/// one waits twice as long, up to a lull.
const FIRST_WAIT: Duration = Duration::from_millis(40);
/// The maximum delay of a registration in lulls, so that an endless burst is still released.
const DELAY_MAX_LULLS: u32 = 10;
/// A patch includes the earlier ones from within this time, since it may overtake them.
const CHAIN_WINDOW: Duration = Duration::from_millis(500);

/// How soon peers need a change of the local metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pace {
    /// The change affects failure detection. It is pushed at once, with full redundancy.
    Immediate,
    /// The change is sent at once, up to the release rate.
    Prompt,
    /// The change only adds instances. It waits for the end of a burst, unless it is the first.
    Batched,
}

/// Decides when the local metadata is released.
#[derive(Clone, Debug)]
pub struct Coalescer {
    budget: TokenBucket,
    /// The latest time to release the withheld changes, if there are any.
    deadline: Option<Instant>,
    /// The time of the latest registration, and how long it waits for another.
    registered: Option<(Instant, Duration)>,
    /// The patch that leads to the released version, unless that version was sent without one.
    last_patch: Option<Arc<Patch>>,
    /// The times of the releases within [`CHAIN_WINDOW`] of the latest.
    released_at: Vec<Instant>,
}

impl Coalescer {
    pub fn new() -> Self {
        Coalescer {
            budget: TokenBucket::new(RELEASE_RATE, RELEASE_BURST),
            deadline: None,
            registered: None,
            last_patch: None,
            released_at: Vec::new(),
        }
    }

    /// The time of the next release, if anything is withheld. It is due when the latest registration has waited in
    /// vain for another, or at the deadline if that is earlier. The release rate may delay it further.
    pub fn next_release(&self, cx: &Context) -> Option<Instant> {
        let wait_ends_at = self.registered.map_or(cx.now, |(at, wait)| at + wait);
        let due = self.deadline?.min(wait_ends_at);
        Some(due.max(cx.now + self.budget.wait(cx.now)))
    }

    fn withhold(&mut self, now: Instant, pace: Pace, members: usize) {
        let members = u32::try_from(members).unwrap_or(u32::MAX);
        let lull = (LULL_PER_MEMBER * members).clamp(LULL_MIN, LULL_MAX);

        // A change is due at once, unless it is a registration that continues a burst.
        let mut deadline = now;
        if pace == Pace::Batched {
            let mut wait = Duration::ZERO;
            if let Some((previous_at, previous_wait)) = self.registered
                && now.since(previous_at) < lull
            {
                wait = (2 * previous_wait).clamp(FIRST_WAIT, lull);
                deadline = now + DELAY_MAX_LULLS * lull;
            }
            self.registered = Some((now, wait));
        }

        self.deadline = Some(self.deadline.map_or(deadline, |held| held.min(deadline)));
    }

    /// Records the release of `next` and returns its patch, or `None` if it differs too much from `base`.
    fn release(
        &mut self,
        now: Instant,
        base: &Metadata,
        next: &Metadata,
        digest: MetadataDigest,
    ) -> Option<Arc<Patch>> {
        self.deadline = None;
        self.budget.take(now, 1);

        let last = self.last_patch.take();
        let patch = Patch::between(base, next, digest)?;
        self.released_at.retain(|&at| now.since(at) < CHAIN_WINDOW);
        // The patch repeats one step of the previous patch for each recent release.
        let patch = Arc::new(match last {
            Some(last) => patch.after(&last, self.released_at.len()),
            None => patch,
        });

        self.released_at.push(now);
        self.last_patch = Some(Arc::clone(&patch));
        Some(patch)
    }
}

impl Disseminator {
    /// Spreads the local metadata, which has just replaced `previous`. Metadata that fits into a
    /// datagram is pushed whole.
    pub fn publish_local(&mut self, cx: &mut Context, previous: Arc<Metadata>, pace: Pace) {
        // Withholding pays only for large metadata that has peers to go to. The infection mode models plain SWIM,
        // which has no patches.
        if pace == Pace::Immediate
            || cx.own_metadata().is_none_or(|own| !own.is_large())
            || cx.run_state != RunState::Ready
            || cx.table.active().is_empty()
            || cx.config.spreading == Spreading::Infection
        {
            return self.push_local(cx);
        }

        cx.released.get_or_insert(previous);
        self.coalescer
            .withhold(cx.now, pace, cx.table.active().len());
    }

    /// Pushes any withheld changes at once.
    pub fn flush_local(&mut self, cx: &mut Context) {
        if cx.released.is_some() {
            self.push_local(cx);
        }
    }

    /// Releases the local record as an ordinary push, without a patch.
    fn push_local(&mut self, cx: &mut Context) {
        cx.released = None;
        note_release(cx);
        self.coalescer.deadline = None;
        self.coalescer.last_patch = None;
        self.publish(cx, cx.local.hash, Form::Record, Urgency::Normal);
    }

    /// Broadcasts the withheld changes as one.
    pub(super) fn release_local(&mut self, cx: &mut Context) {
        let own = cx.local.hash;
        if let Some(base) = cx.released.take()
            && let Some(next) = cx.metadata_of(own, (base.generation, base.node_id))
        {
            let digest = cx.metadata_digest(own, next);
            let patch = self.coalescer.release(cx.now, &base, next, digest);
            self.broadcast(cx, digest, patch);
            note_release(cx);
        } else {
            // The node has taken a new generation meanwhile.
            self.push_local(cx);
        }
    }
}

/// Records the time of a release to any peers. A leave waits until that change has had time to spread.
fn note_release(cx: &mut Context) {
    cx.local.metadata_sent_at = (!cx.table.active().is_empty()).then_some(cx.now);
}
