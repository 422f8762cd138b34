//! Decides which lost members may still be running.
//!
//! A node that loses most of its cluster at once has more likely lost its gossip than those hosts. It
//! holds them in *doubt*, and lookups offer their instances as a [last resort](super::tier).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::{MemberView, position};
use crate::member::{NodeName, Status};
use crate::protocol::Node;
use crate::time::Instant;

/// The default limit on a member's time in doubt. Its address may be reused.
pub(crate) const DOUBT_TIMEOUT: Duration = Duration::from_secs(3600);
/// The time for which a death counts towards the loss of most members.
const RECENT: Duration = Duration::from_secs(30);
/// The time that the remaining members get, once enough others have returned.
const HEALING: Duration = Duration::from_secs(10);
/// The time between reviews while no status changes.
const REVIEW_PERIOD: Duration = Duration::from_secs(1);

/// The members that are in doubt in one snapshot.
pub(crate) type Doubts = Arc<BTreeSet<NodeName>>;

/// Follows the members that this node has lost.
#[derive(Default)]
pub(in crate::node) struct Losses {
    timeout: Duration,
    members: BTreeMap<NodeName, Loss>,
    doubts: Doubts,
    /// Whether a member has returned from doubt since one last entered it.
    has_returns: bool,
    /// The time since which, after such a return, most members are no longer missing.
    healing_since: Option<Instant>,
    review_at: Instant,
}

#[derive(Clone, Copy)]
enum Loss {
    Recent(Instant),
    InDoubt(Instant),
    /// The member does not enter doubt unless it returns first.
    Final,
}

impl Losses {
    pub(in crate::node) fn new(timeout: Duration) -> Self {
        Losses {
            timeout,
            ..Self::default()
        }
    }

    pub(in crate::node) fn doubts(&self) -> &Doubts {
        &self.doubts
    }

    /// Catches up with the `new` rows, which differ from the `old` ones at the `replaced` positions or
    /// else anywhere. Returns whether the doubts have changed.
    pub(in crate::node) fn update(
        &mut self,
        [old, new]: [&[MemberView]; 2],
        replaced: Option<&[usize]>,
        core: &Node,
        now: Instant,
    ) -> bool {
        let verdict = |row: &MemberView| (row.status, row.isolated_verdict);
        let is_unchanged = |&at: &usize| verdict(&old[at]) == verdict(&new[at]);
        if now < self.review_at
            && replaced.is_some_and(|positions| positions.iter().all(is_unchanged))
        {
            return false;
        }
        self.review_at = now + REVIEW_PERIOD;

        self.follow([old, new], core, now);
        self.expire(now);
        if self.lost_count() > 0 && !self.timeout.is_zero() {
            self.judge([old, new], core, now);
        }
        self.publish()
    }

    /// Adds the members that have just died, and drops those that have returned, left or been forgotten.
    fn follow(&mut self, [old, new]: [&[MemberView]; 2], core: &Node, now: Instant) {
        let [was_isolated, is_isolated] = [old, new].map(is_isolated);
        let mut earlier = std::mem::take(&mut self.members);

        for row in new.iter().filter(|row| !row.local) {
            let is_lost = match row.status {
                Status::Left => false,
                // A member that was dead when this node learned of it may have died long ago.
                Status::Dead => earlier.contains_key(&row.name) || is_active(old, &row.name),
                // The evidence of an exit can end with the suspicion.
                Status::Suspect if is_excused(row, core) => true,
                // An isolation begins and ends for all peers at once.
                _ if was_isolated || is_isolated => is_isolated,
                _ => earlier.contains_key(&row.name) && is_unresponsive(row, core),
            };

            if is_lost {
                let loss = earlier.remove(&row.name).unwrap_or(Loss::Recent(now));
                let loss = if is_excused(row, core) {
                    Loss::Final
                } else {
                    loss
                };
                self.members.insert(row.name.clone(), loss);
            }
        }

        let has_returned = |name: &NodeName| self.doubts.contains(name) && is_active(new, name);
        self.has_returns |= earlier.keys().any(has_returned);
    }

    fn expire(&mut self, now: Instant) {
        let has_healed = self
            .healing_since
            .is_some_and(|since| now.since(since) >= HEALING);
        for loss in self.members.values_mut() {
            let is_over = match *loss {
                Loss::Recent(since) => now.since(since) >= RECENT,
                Loss::InDoubt(since) => has_healed || now.since(since) >= self.timeout,
                Loss::Final => false,
            };
            if is_over {
                *loss = Loss::Final;
            }
        }
    }

    fn lost_count(&self) -> usize {
        self.members
            .values()
            .filter(|loss| !matches!(loss, Loss::Final))
            .count()
    }

    /// Begins the doubt or its healing, by whether the missing members outnumber the others.
    fn judge(&mut self, [old, new]: [&[MemberView]; 2], core: &Node, now: Instant) {
        let (mut unresponsive, responsive): (Vec<_>, Vec<_>) = new
            .iter()
            .filter(|row| {
                !row.local && row.status.is_active() && !self.members.contains_key(&row.name)
            })
            .partition(|row| is_unresponsive(row, core));
        unresponsive.retain(|row| !is_excused(row, core));

        let is_outnumbered = self.lost_count() + unresponsive.len() > responsive.len() + 1;
        if !is_outnumbered && !is_isolated(new) {
            self.healing_since = self.healing_since.or(self.has_returns.then_some(now));
            return;
        }
        self.healing_since = None;

        // Only a death begins the doubt, so that a survivor's stall revives nobody.
        if new
            .iter()
            .any(|row| row.status == Status::Dead && is_active(old, &row.name))
        {
            self.doubt(&unresponsive, now);
        }
    }

    /// Puts the recently lost and the `unresponsive` members in doubt. Verdicts come one at a time, and the
    /// last member to get one must not get all the traffic meanwhile.
    fn doubt(&mut self, unresponsive: &[&MemberView], now: Instant) {
        for loss in self.members.values_mut() {
            if matches!(loss, Loss::Recent(_)) {
                *loss = Loss::InDoubt(now);
            }
        }
        for row in unresponsive {
            self.members.insert(row.name.clone(), Loss::InDoubt(now));
        }
        self.has_returns = false;
    }

    /// Renews the shared set, and returns whether it has changed.
    fn publish(&mut self) -> bool {
        let in_doubt = self
            .members
            .iter()
            .filter(|(_, loss)| matches!(loss, Loss::InDoubt(_)))
            .map(|(name, _)| name);
        if in_doubt.clone().eq(self.doubts.iter()) {
            return false;
        }

        let earlier = std::mem::replace(&mut self.doubts, Arc::new(in_doubt.cloned().collect()));
        if earlier.is_empty() {
            tracing::info!(
                "most members are unreachable; offering their instances for services that have no others"
            );
        } else if self.doubts.is_empty() {
            tracing::info!("no longer offering the instances of unreachable members");
        }
        true
    }
}

/// Whether the member's silence says nothing about the network.
fn is_excused(row: &MemberView, core: &Node) -> bool {
    row.maintenance_until.is_some() || core.has_stopped(row.name.hash())
}

/// Whether the member is suspect or misses its probes. On the small side of a large partition, the
/// missed probes come long before the verdict.
fn is_unresponsive(row: &MemberView, core: &Node) -> bool {
    row.status == Status::Suspect || core.is_silent(row.name.hash())
}

fn is_active(rows: &[MemberView], name: &NodeName) -> bool {
    position(rows, name).is_ok_and(|at| rows[at].status.is_active())
}

fn is_isolated(rows: &[MemberView]) -> bool {
    rows.iter().any(|row| row.isolated_verdict)
}
