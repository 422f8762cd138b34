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
/// The longest time for which a death counts towards the loss of most members.
const RECENT: Duration = Duration::from_secs(30);
/// The same for a lone death while all remaining members respond. The first death in a partition comes
/// among missed probes.
const RECENT_IF_CALM: Duration = Duration::from_secs(2);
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
    /// The members that have joined since then. A few may only have joined the smaller side of a partition.
    joins: usize,
    /// The time since which, after such a return or enough joins, most members are no longer missing.
    healing_since: Option<Instant>,
    review_at: Instant,
}

#[derive(Clone, Copy)]
enum Loss {
    Recent(Instant),
    InDoubt(Instant),
    /// The process has just exited. If most losses are exits, the others are probably unseen exits.
    Exited(Instant),
    /// The member does not enter doubt unless it returns first.
    Final,
}

/// The members, counted by what this node knows of them.
struct Census<'a> {
    is_isolated: bool,
    /// This node and the members that respond.
    reachable: usize,
    /// The members that are not lost yet, but would enter doubt with those that are.
    unresponsive: Vec<&'a MemberView>,
    /// The unresponsive members whose silence no restart explains.
    silent: usize,
    recent: usize,
    exited: usize,
    in_doubt: usize,
}

impl Census<'_> {
    fn missing(&self) -> usize {
        self.silent + self.recent
    }

    fn is_cut_off(&self) -> bool {
        self.is_isolated || self.missing() + self.in_doubt > self.reachable
    }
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
        let has_open_losses = self.count(|loss| !matches!(loss, Loss::Final)) > 0;
        if has_open_losses && !self.timeout.is_zero() {
            let census = self.census(new, core, now);
            self.review_healing(&census, now);
            self.judge(&census, has_new_death([old, new]), now);
        }
        self.publish()
    }

    /// Adds the members that have just died, and drops those that have returned, left or been forgotten.
    fn follow(&mut self, [old, new]: [&[MemberView]; 2], core: &Node, now: Instant) {
        let [was_isolated, is_isolated] = [old, new].map(is_isolated);
        let mut earlier = std::mem::take(&mut self.members);

        for row in new.iter().filter(|row| !row.local) {
            let excuse = || self.excuse(row, core, is_isolated, now);
            let is_lost = match row.status {
                Status::Left => false,
                // A member that was dead when this node learned of it may have died long ago.
                Status::Dead => earlier.contains_key(&row.name) || is_active(old, &row.name),
                // The evidence of an exit can end with the suspicion.
                Status::Suspect if excuse().is_some() => true,
                // An isolation begins and ends for all peers at once.
                _ if was_isolated || is_isolated => is_isolated,
                _ => earlier.contains_key(&row.name) && is_unresponsive(row, core),
            };

            if is_lost {
                let loss = match earlier.remove(&row.name) {
                    Some(loss @ (Loss::Exited(_) | Loss::Final)) => loss,
                    loss => excuse().or(loss).unwrap_or(Loss::Recent(now)),
                };
                self.members.insert(row.name.clone(), loss);
            }
        }

        if !self.doubts.is_empty() {
            self.note_arrivals([old, new]);
        }
    }

    /// The loss of a member whose silence has another explanation than the network.
    fn excuse(
        &self,
        row: &MemberView,
        core: &Node,
        is_cut_off: bool,
        now: Instant,
    ) -> Option<Loss> {
        let member = row.name.hash();
        if row.maintenance_until.is_some() {
            Some(Loss::Final)
        } else if core.has_announced_restart(member) {
            // A node that is cut off cannot see the new process.
            (self.doubts.is_empty() && !is_cut_off).then_some(Loss::Final)
        } else {
            core.is_exit_known(member).then_some(Loss::Exited(now))
        }
    }

    /// Records the members that have returned or joined, and gives up those whose address they have taken.
    fn note_arrivals(&mut self, [old, new]: [&[MemberView]; 2]) {
        let present = Vec::from_iter(
            new.iter()
                .filter(|row| row.status.is_active() && !self.members.contains_key(&row.name)),
        );
        self.has_returns |= present.iter().any(|row| self.doubts.contains(&row.name));
        self.joins += present
            .iter()
            .filter(|row| !is_active(old, &row.name))
            .count();

        let taken = BTreeSet::from_iter(present.iter().filter_map(|row| row.address));
        for row in new {
            if row.address.is_some_and(|address| taken.contains(&address))
                && let Some(loss) = self.members.get_mut(&row.name)
            {
                *loss = Loss::Final;
            }
        }
    }

    fn expire(&mut self, now: Instant) {
        let has_healed = self
            .healing_since
            .is_some_and(|since| now.since(since) >= HEALING);
        for loss in self.members.values_mut() {
            let is_over = match *loss {
                Loss::Recent(since) | Loss::Exited(since) => now.since(since) >= RECENT,
                Loss::InDoubt(since) => has_healed || now.since(since) >= self.timeout,
                Loss::Final => false,
            };
            if is_over {
                *loss = Loss::Final;
            }
        }
    }

    fn count(&self, matches: impl Fn(Loss) -> bool) -> usize {
        self.members.values().filter(|&&loss| matches(loss)).count()
    }

    fn census<'a>(&self, rows: &'a [MemberView], core: &Node, now: Instant) -> Census<'a> {
        let is_isolated = is_isolated(rows);
        let (mut unresponsive, responsive): (Vec<_>, Vec<_>) = rows
            .iter()
            .filter(|row| {
                !row.local && row.status.is_active() && !self.members.contains_key(&row.name)
            })
            .partition(|row| is_unresponsive(row, core));

        let is_unexplained = |row, is_cut_off| self.excuse(row, core, is_cut_off, now).is_none();
        unresponsive.retain(|&row| is_unexplained(row, true));
        let silent = unresponsive
            .iter()
            .filter(|&&row| is_unexplained(row, is_isolated))
            .count();

        Census {
            is_isolated,
            reachable: 1 + responsive.len(),
            unresponsive,
            silent,
            recent: self.count(|loss| matches!(loss, Loss::Recent(_))),
            exited: self.count(|loss| matches!(loss, Loss::Exited(_))),
            in_doubt: self.count(|loss| matches!(loss, Loss::InDoubt(_))),
        }
    }

    /// Starts the healing once members have arrived, and cancels it while most are missing.
    fn review_healing(&mut self, census: &Census, now: Instant) {
        let are_replaced = census.in_doubt > 0 && self.joins >= census.in_doubt;
        if census.is_cut_off() {
            self.healing_since = None;
        } else if self.has_returns || are_replaced {
            self.healing_since.get_or_insert(now);
        }
    }

    /// Begins the doubt if the missing members outnumber the others.
    fn judge(&mut self, census: &Census, has_new_death: bool, now: Instant) {
        // A death long after the others is a separate failure.
        let is_fresh = |loss| matches!(loss, Loss::InDoubt(since) if now.since(since) < RECENT);
        let is_mass_loss = census.is_isolated
            || census.missing() > census.reachable.max(census.exited)
            || (census.is_cut_off() && self.count(is_fresh) > 0);

        // Only a death begins the doubt, so that a survivor's stall revives nobody.
        if is_mass_loss && has_new_death {
            self.doubt(&census.unresponsive, now);
        } else if census.silent == 0 && census.recent == 1 && !census.is_isolated {
            self.accept_death(now);
        }
    }

    /// Accepts a lone death as final, because the remaining members have kept responding.
    fn accept_death(&mut self, now: Instant) {
        for loss in self.members.values_mut() {
            if matches!(*loss, Loss::Recent(since) if now.since(since) >= RECENT_IF_CALM) {
                *loss = Loss::Final;
            }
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
        self.joins = 0;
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

/// Whether the member is suspect, restarts or misses its probes. On the small side of a large partition,
/// the missed probes come long before the verdict.
fn is_unresponsive(row: &MemberView, core: &Node) -> bool {
    let member = row.name.hash();
    row.status == Status::Suspect || core.is_silent(member) || core.has_announced_restart(member)
}

fn has_new_death([old, new]: [&[MemberView]; 2]) -> bool {
    new.iter()
        .any(|row| row.status == Status::Dead && is_active(old, &row.name))
}

fn is_active(rows: &[MemberView], name: &NodeName) -> bool {
    position(rows, name).is_ok_and(|at| rows[at].status.is_active())
}

pub(super) fn is_isolated(rows: &[MemberView]) -> bool {
    rows.iter().any(|row| row.isolated_verdict)
}
