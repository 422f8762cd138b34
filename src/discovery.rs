//! Decides which instances of a service a lookup offers.
//!
//! [`decide`] is the only place with that rule. DNS, the native and the Consul routes, the library and the follower
//! describe their instances as [`Candidate`]s, apply their own filters, and render the [`Decision`]. The commands and
//! the web page show what the native route has rendered.
//!
//! A *tier* is the confidence that an instance is running. From best to worst, the tiers are:
//!
//! - *confirmed*: its member is alive.
//! - *withdrawn*: this agent is leaving, and the instance went with that leave or with a simultaneous one.
//! - *suspect*: its member is suspected of having failed.
//! - *in doubt*: its member was lost together with most of the cluster, and may still be running.
//! - *hidden*: this node has lost contact with all peers, and has no evidence that the instance runs.
//!
//! A member *marks* itself while its own network link is faulty. An instance can be tied to a lock by a *lease*, so
//! that only the lock's holder offers it.
//!
//! The steps apply in this order, and each sees only what the previous ones have left:
//!
//! 1. Of the instances that one lock offers, only that of the [latest holder](leases) counts.
//! 2. An instance needs a [`Tier`], so no check may be critical, and its member must be running, in doubt or hidden.
//! 3. Only the best tier is offered. Suspicion and doubt therefore never displace a confirmed instance.
//! 4. An instance behind a faulty link comes last. It is left out only if its member allows that, and others can
//!    [replace](links) it.
//! 5. A nearby lookup keeps the closest zone or region that has enough instances. Those behind a faulty link count
//!    only if there are no others.
//!
//! Monitoring counts healthy instances by [`Availability`](crate::member::Availability) instead, because a last resort
//! must not hide an outage.

mod doubt;
mod leases;
mod links;
#[cfg(test)]
mod tests;
mod tier;

use std::collections::BTreeSet;
use std::net::IpAddr;

pub(crate) use self::doubt::Doubt;
pub(crate) use self::tier::{MemberCondition, Tier};
use crate::member::{Distance, Health, Lease, MarkEffect, Nearby};

/// An instance that matches a lookup's filters.
pub(crate) trait Candidate {
    /// The tier that its member's state gives it, whatever its checks say.
    fn member_tier(&self) -> Option<Tier>;

    /// The worst state of its checks and its member's node checks.
    fn check_health(&self) -> Health;

    /// The load-balancing weight for that state.
    fn weight(&self) -> u16;

    /// Whether it is in this node's zone, in its region, or further away.
    fn distance(&self) -> Distance;

    /// The effect of its member's mark for a faulty link, if it has one. A node that is marked itself ignores the marks
    /// of others, because all remote instances are then behind its own bad link.
    fn mark(&self) -> Option<MarkEffect>;

    fn tags(&self) -> BTreeSet<&str>;

    /// Its metadata as alternating keys and values, ordered by key.
    fn meta(&self) -> Vec<&str>;

    /// `None` for a host name.
    fn ip(&self) -> Option<IpAddr>;

    /// The lease under which it is offered, if any.
    fn lease(&self) -> Option<Lease<'_>>;

    fn is_marked(&self) -> bool {
        self.mark().is_some()
    }

    /// Its tier, or `None` if no lookup offers it.
    fn tier(&self) -> Option<Tier> {
        let tier = self.member_tier()?;
        (self.check_health() != Health::Critical).then_some(tier)
    }
}

/// The node's knowledge of its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Knowledge {
    Complete,
    /// Members that the node does not see may have further instances.
    Partial,
}

/// The choices of a client or an operator.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Policy {
    /// Whether suspect members count as alive.
    pub(crate) keep_suspects: bool,
    /// Whether a warning is enough to withhold an instance.
    pub(crate) only_passing: bool,
    /// Whether the client has no way to handle an error, as a load balancer has none. It then prefers the instances of
    /// [`Tier::Hidden`] to none.
    pub(crate) accepts_hidden: bool,
    /// Set for a nearby lookup. It says how many instances are enough in step 5.
    pub(crate) nearby: Option<Nearby>,
}

/// The decision about one instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    Offered,
    /// The instance counts as failed, but it may be running, and the lookup has nothing better.
    LastResort,
    Withheld(Reason),
}

/// The step that has withheld an instance.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reason {
    /// Its lock has passed to a later holder.
    Superseded,
    /// A check fails, or its member is dead or in maintenance.
    Unhealthy,
    /// This node is isolated, and has no evidence that the instance runs.
    OutOfSight,
    /// Other instances have a better tier.
    Outranked,
    /// Its member has marked its link as faulty, and other instances can replace it.
    FaultyLink,
    /// A nearby lookup has found enough closer instances.
    Distant,
}

/// The result of a lookup.
pub(crate) struct Decision<T> {
    /// Every candidate in the given order, except that the marked ones come last.
    pub(crate) verdicts: Vec<(T, Verdict)>,
    /// The tier of the offered instances.
    pub(crate) tier: Option<Tier>,
    /// Whether an empty answer would mean that the service has no instance. If not, the node may merely be unable to
    /// see them, and the client must get an error instead.
    pub(crate) may_be_empty: bool,
}

/// Decides about the `candidates` of one service.
pub(crate) fn decide<T: Candidate>(
    candidates: impl IntoIterator<Item = T>,
    knowledge: Knowledge,
    policy: Policy,
) -> Decision<T> {
    let mut ranked = Vec::from_iter(
        candidates
            .into_iter()
            .map(|candidate| (policy.tier_of(&candidate), candidate)),
    );
    // `tier_of` has applied step 2. Step 1 takes precedence: it sees all candidates, and overwrites that result.
    for position in leases::superseded(ranked.iter().map(|(_, candidate)| candidate)) {
        ranked[position].0 = Err(Reason::Superseded);
    }
    // Step 3. The best tier sorts first.
    let best = ranked.iter().filter_map(|(tier, _)| tier.ok()).min();

    let judge = |(tier, candidate)| match tier {
        Err(reason) => (candidate, Verdict::Withheld(reason)),
        Ok(tier) if Some(tier) != best => (candidate, Verdict::Withheld(Reason::Outranked)),
        Ok(Tier::InDoubt | Tier::Hidden) => (candidate, Verdict::LastResort),
        Ok(Tier::Confirmed | Tier::Withdrawn | Tier::Suspect) => (candidate, Verdict::Offered),
    };
    let mut decision = Decision {
        verdicts: ranked.into_iter().map(judge).collect(),
        tier: best,
        may_be_empty: knowledge == Knowledge::Complete,
    };

    // Step 4 puts the marked instances last, and then leaves out those that others can replace.
    decision
        .verdicts
        .sort_by_key(|(candidate, _)| candidate.is_marked());
    let replaced = links::replaced(decision.offered());
    decision.withhold(Reason::FaultyLink, |position, _| {
        replaced.contains(&position)
    });

    // Step 5.
    if let Some(nearby) = policy.nearby {
        let are_all_marked = decision.offered().all(T::is_marked);
        let counted = decision
            .offered()
            .filter(|candidate| are_all_marked || !candidate.is_marked());
        let limit =
            nearby.limit(counted.map(|candidate| (candidate.distance(), candidate.weight())));
        decision.withhold(Reason::Distant, |_, candidate| candidate.distance() > limit);
    }
    decision
}

impl Policy {
    fn tier_of(self, candidate: &impl Candidate) -> Result<Tier, Reason> {
        match candidate.tier().ok_or(Reason::Unhealthy)? {
            _ if self.only_passing && candidate.check_health() != Health::Passing => {
                Err(Reason::Unhealthy)
            }
            Tier::Hidden if !self.accepts_hidden => Err(Reason::OutOfSight),
            Tier::Suspect if self.keep_suspects => Ok(Tier::Confirmed),
            tier => Ok(tier),
        }
    }
}

impl Verdict {
    pub(crate) fn is_offered(self) -> bool {
        matches!(self, Verdict::Offered | Verdict::LastResort)
    }
}

impl<T> Decision<T> {
    /// The instances that receive traffic.
    pub(crate) fn offered(&self) -> impl Iterator<Item = &T> + Clone {
        let offered = self
            .verdicts
            .iter()
            .filter(|(_, verdict)| verdict.is_offered());
        offered.map(|(candidate, _)| candidate)
    }

    pub(crate) fn into_offered(self) -> Vec<T> {
        let offered = self
            .verdicts
            .into_iter()
            .filter(|(_, verdict)| verdict.is_offered());
        offered.map(|(candidate, _)| candidate).collect()
    }

    /// Withholds the offered instances for which `selects` is true. It gets each one's position in `offered()`.
    fn withhold(&mut self, reason: Reason, selects: impl Fn(usize, &T) -> bool) {
        let offered = self
            .verdicts
            .iter_mut()
            .filter(|(_, verdict)| verdict.is_offered());
        for (position, (candidate, verdict)) in offered.enumerate() {
            if selects(position, candidate) {
                *verdict = Verdict::Withheld(reason);
            }
        }
    }
}
