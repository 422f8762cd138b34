//! Follows the members that this node misses, and decides which are in [doubt](crate::node::snapshot::doubts). If most
//! members vanish at once, gossip may be blocked while their services still run. The node then connects to their
//! instances, and lookups offer those that accept as a last resort. One such period is an *episode*.
//!
//! 1. A member is *missing* while it is suspect or *silent* (it misses its probes), and for a minute after its death.
//! 2. While the missing members outnumber the others, the node checks their instances' addresses.
//! 3. A death in that state begins the doubt. A silence does not: if two of five members have crashed, a short stall
//!    of a third would otherwise put the two in doubt.
//! 4. The doubt covers all missing members, so that the last to get a verdict does not get all the traffic.
//!    The dead ones stay missing for `doubt_timeout`.
//! 5. A member that goes missing over 30 s after the doubt's latest death is a *separate* failure, and is not
//!    covered, because a hung host accepts connections. Such members count as a new mass failure if they
//!    outnumber the others by themselves.
//! 6. The doubt ends 10 s after the missing members stop outnumbering the others, if one has returned or all
//!    have been replaced. A join or a forgotten member does not show that gossip passes again.
//! 7. After a return, rule 3 applies again, so a new silence is not covered before a death. This node's own network
//!    may be down once more, and the failed connections would then withdraw healthy instances.
//!
//! A member is never missing if it has left, is in maintenance, was already dead when this node learned of it, or
//! has lost its gossip address to a member that responds. A member that has announced a restart is missing, but does
//! not count towards the majority of rule 2.
//!
//! A node that has declared a member dead while it reached no peer at all is *isolated*. It takes all other members
//! for unresponsive, and every death for a mass failure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crate::discovery::Doubt;
use crate::member::{Generation, Health, NodeName, ServiceIndex, Status};
use crate::node::net::address_checks::{AddressCheck, AddressChecks, Target};
use crate::node::options::NodeConfig;
use crate::node::snapshot::doubts::{Doubts, is_hidden_by_isolation, is_isolated};
use crate::node::snapshot::service_cache::ServiceCache;
use crate::node::snapshot::{MemberView, position};
use crate::protocol::Node;
use crate::time::Instant;

/// The time for which a dead member is missing, unless there is a doubt.
const RECENT: Duration = Duration::from_secs(60);
/// The time after a death in which further missing members belong to the same failure.
const SAME_FAILURE: Duration = Duration::from_secs(30);
/// The time for which a doubt outlasts the healing, so that the last missing members can return too (rule 6).
const HEALING: Duration = Duration::from_secs(10);
/// The time between reviews while nothing changes.
const REVIEW_PERIOD: Duration = Duration::from_secs(1);

/// The missing members, and the doubts about them.
pub(super) struct Missing {
    /// The setting `doubt_timeout`. Zero turns all of this off.
    timeout: Duration,
    members: BTreeMap<NodeName, Absence>,
    episode: Option<Episode>,
    doubts: Doubts,
    checks: AddressChecks,
    services: ServiceCache,
    /// The time of the next periodic review. A review is one full run of `update`.
    review_at: Instant,
    /// Whether a check has a result that no review has read.
    has_new_evidence: bool,
}

/// The course of the current doubt, from the death that began it (rule 3) to its end (rule 6).
struct Episode {
    /// The time of the latest death that it covers.
    latest_death: Instant,
    /// The last time at which the cluster had not healed.
    unhealed_at: Instant,
    /// The members that have joined since that death.
    joins: usize,
    /// Whether a member that was missing at that death has returned.
    has_returns: bool,
}

/// One missing member.
struct Absence {
    /// When it went missing.
    since: Instant,
    /// When this node saw it die. `None` while it is active, which means alive or suspect.
    died_at: Option<Instant>,
    /// Present while the node checks addresses.
    evidence: Option<Evidence>,
}

/// The checks of one member's addresses.
struct Evidence {
    /// The generation and version of the metadata that the addresses come from.
    source: (Generation, u32),
    checks: BTreeMap<IpAddr, AddressCheck>,
    /// Whether an instance cannot be checked, because it has a host name or no port.
    has_unchecked: bool,
}

/// The members, counted by whether they respond.
#[derive(Default)]
struct Census {
    missing: usize,
    /// This node and the members that respond.
    others: usize,
    /// The missing members that the current doubt does not cover.
    separate: usize,
    /// The members that have just joined during a doubt.
    joins: usize,
    is_isolated: bool,
    has_new_death: bool,
    /// Whether a member that was missing at the doubt's latest death has just returned.
    has_return: bool,
}

impl Census {
    fn misses_most(&self) -> bool {
        self.missing > self.others || self.is_isolated
    }
}

impl Missing {
    pub(super) fn new(options: &NodeConfig, services: ServiceCache) -> Self {
        Missing {
            timeout: options.doubt_timeout,
            members: BTreeMap::new(),
            episode: None,
            doubts: Doubts::default(),
            checks: AddressChecks::new(options.host.clone(), options.node_id.0),
            services,
            review_at: Instant::default(),
            has_new_evidence: false,
        }
    }

    pub(super) fn doubts(&self) -> &Doubts {
        &self.doubts
    }

    pub(super) fn has_new_evidence(&self) -> bool {
        self.has_new_evidence
    }

    /// Waits until a port begins or ceases to accept connections.
    pub(super) async fn await_evidence(&mut self) {
        self.checks.changed().await;
        self.has_new_evidence = true;
    }

    /// Catches up with the `new` rows of the snapshot, one per member. They differ from the `old` ones at the
    /// `replaced` positions, or anywhere if that is `None`. Returns whether the doubts have changed.
    pub(super) fn update(
        &mut self,
        [old, new]: [&[MemberView]; 2],
        replaced: Option<&[usize]>,
        core: &Node,
        now: Instant,
    ) -> bool {
        // A review reads all rows, so changes that affect no status wait for the periodic one.
        let verdict = |row: &MemberView| (row.status, row.isolated_verdict);
        let is_unchanged = |&at: &usize| verdict(&old[at]) == verdict(&new[at]);
        let is_due = self.has_new_evidence
            || now >= self.review_at
            || !replaced.is_some_and(|positions| positions.iter().all(is_unchanged));
        if !is_due || self.timeout.is_zero() {
            return false;
        }
        self.review_at = now + REVIEW_PERIOD;
        self.has_new_evidence = false;

        let census = self.follow([old, new], core, now);
        self.review_episode(&census, now);

        // Checks start before the first death (rule 2), and go on for as long as a doubt lasts.
        if census.misses_most() {
            self.start_checks(new);
        } else if self.episode.is_none() {
            for absence in self.members.values_mut() {
                absence.evidence = None;
            }
        }
        self.publish(new)
    }

    /// Begins, extends or ends the doubt.
    fn review_episode(&mut self, census: &Census, now: Instant) {
        // A death begins or extends it (rule 3), unless it belongs to a small, separate failure (rule 5).
        let is_new_failure = census.is_isolated || census.separate > census.others;
        let is_mass_failure =
            census.misses_most() && (is_new_failure || !is_separate(self.episode.as_ref(), now));
        if is_mass_failure && census.has_new_death {
            self.episode = Some(Episode {
                latest_death: now,
                unhealed_at: now,
                joins: 0,
                has_returns: false,
            });
        }

        let Some(episode) = &mut self.episode else {
            return;
        };
        episode.joins += census.joins;
        episode.has_returns |= census.has_return;

        // The cluster must stay healed for a while before the doubt ends (rule 6).
        let are_replaced = episode.joins >= census.missing;
        let has_healed = !census.misses_most() && (episode.has_returns || are_replaced);
        if !has_healed {
            episode.unhealed_at = now;
        } else if now.since(episode.unhealed_at) >= HEALING {
            self.episode = None;
        }
    }

    /// Renews the list of missing members.
    fn follow(&mut self, [old, new]: [&[MemberView]; 2], core: &Node, now: Instant) -> Census {
        let was_isolated = is_isolated(old);
        let is_isolated = is_isolated(new);

        let mut earlier = std::mem::take(&mut self.members);
        let mut census = Census {
            is_isolated,
            ..Census::default()
        };
        let mut responding = Vec::new();
        for row in new {
            let is_active = row.status.is_active();
            let absence = earlier.remove(&row.name);
            let responds = row.local || (is_active && !is_isolated && !is_unresponsive(row, core));
            if responds {
                // Returns and joins show that the cluster is healing (rule 6).
                if let Some(episode) = &self.episode {
                    match absence {
                        Some(absence) => census.has_return |= absence.since <= episode.latest_death,
                        None => census.joins += usize::from(!was_active(old, &row.name)),
                    }
                }
                responding.extend(row.address);
                census.others += 1;
                continue;
            }
            if row.status == Status::Left || row.maintenance_until.is_some() {
                continue;
            }

            let mut absence = absence.unwrap_or(Absence {
                since: now,
                died_at: None,
                evidence: None,
            });
            if is_active {
                absence.died_at = None;
                // Once an isolation ends, the checks start afresh. Their connections may have failed only because this
                // node's own network was down.
                absence.evidence.take_if(|_| was_isolated && !is_isolated);
            } else if was_active(old, &row.name) {
                absence.died_at = Some(now);
                census.has_new_death = true;
            }

            // A dead member stays missing for longer if a doubt covers it (rule 4). One that was already dead when this
            // node learned of it has no `died_at`, and is dropped.
            let retention = match self.episode {
                Some(_) if !is_separate(self.episode.as_ref(), absence.since) => self.timeout,
                _ => self.timeout.min(RECENT),
            };
            if is_active || absence.died_at.is_some_and(|at| now.since(at) < retention) {
                self.members.insert(row.name.clone(), absence);
            }
        }

        if !self.members.is_empty() {
            self.drop_replaced(new, &BTreeSet::from_iter(responding));
        }

        // A member that has announced a restart is expected to be silent, so it does not count towards a doubt. It
        // stays in the list, because a doubt that others begin must cover it too: the same network failure may hide its
        // return.
        let is_restarting = |row: &MemberView| {
            row.status.is_active() && core.has_announced_restart(row.name.hash())
        };
        for (_, absence) in self.rows(new).filter(|(row, _)| !is_restarting(row)) {
            census.missing += 1;
            census.separate += usize::from(is_separate(self.episode.as_ref(), absence.since));
        }
        census
    }

    /// Drops the members whose gossip address is `taken`. The new host's ports say nothing about them.
    fn drop_replaced(&mut self, rows: &[MemberView], taken: &BTreeSet<SocketAddr>) {
        self.members.retain(|name, _| {
            let address = row_of(rows, name).and_then(|row| row.address);
            !address.is_some_and(|address| taken.contains(&address))
        });
    }

    /// Starts checking the instances of each missing member, unless it is a separate failure (rule 5) or the checks
    /// of its current metadata are running already.
    fn start_checks(&mut self, rows: &[MemberView]) {
        let members = self.members.len();
        for (name, absence) in &mut self.members {
            let Some(row) = row_of(rows, name) else {
                continue;
            };
            let Some((metadata, address)) = row.metadata.as_ref().zip(row.address) else {
                continue;
            };
            let source = (metadata.generation, metadata.version);
            let is_current = absence.evidence.as_ref().map(|known| known.source) == Some(source);
            if is_current || is_separate(self.episode.as_ref(), absence.since) {
                continue;
            }

            // The instances of a member that is still active, or was declared dead in isolation, were offered until
            // now. They must not vanish while the first connection is pending.
            let presume_reachable = is_hidden_by_isolation(row);
            let (targets, has_unchecked) =
                targets(&self.services.read(name, metadata, None), address);
            let start = |target: Target| {
                (
                    target.ip,
                    self.checks.start(target, presume_reachable, members),
                )
            };
            absence.evidence = Some(Evidence {
                source,
                checks: targets.into_iter().map(start).collect(),
                has_unchecked,
            });
        }
    }

    /// Renews the shared doubts, and returns whether they have changed.
    fn publish(&mut self, rows: &[MemberView]) -> bool {
        let mut doubts = BTreeMap::new();
        if let Some(episode) = &self.episode {
            let is_isolated = is_isolated(rows);
            // After a return, a member that has just fallen silent is not covered (rule 7).
            let covered = self.rows(rows).filter(|(row, absence)| {
                let is_new_silence = row.status.is_active() && absence.since > episode.latest_death;
                !(episode.has_returns && is_new_silence)
            });
            doubts.extend(covered.filter_map(|(row, absence)| {
                let doubt = absence.evidence.as_ref()?.doubt(row, is_isolated)?;
                Some((row.name.clone(), doubt))
            }));
        }
        if doubts == *self.doubts {
            return false;
        }

        let earlier = std::mem::replace(&mut self.doubts, Arc::new(doubts));
        if earlier.is_empty() {
            tracing::info!(
                "most members are unreachable; a service without other instances gets those of theirs that \
                 accept connections"
            );
        } else if self.doubts.is_empty() {
            tracing::info!("no longer offering the instances of unreachable members");
        }
        true
    }

    /// The missing members with their `rows`.
    fn rows<'a>(
        &'a self,
        rows: &'a [MemberView],
    ) -> impl Iterator<Item = (&'a MemberView, &'a Absence)> {
        let members = self.members.iter();
        members.filter_map(|(name, absence)| Some((row_of(rows, name)?, absence)))
    }
}

impl Evidence {
    /// The doubt about the member, or `None` if the failed connections have confirmed its death.
    fn doubt(&self, row: &MemberView, is_isolated: bool) -> Option<Doubt> {
        let mut doubt = Doubt {
            is_hidden: is_isolated && is_hidden_by_isolation(row),
            ..Doubt::default()
        };
        for (&ip, check) in &self.checks {
            if check.accepts_any() {
                let ports = check.failing_ports().into_iter();
                doubt
                    .unreachable_ports
                    .extend(ports.map(|port| SocketAddr::new(ip, port)));
            } else {
                doubt.unreachable.insert(ip);
            }
        }

        let have_all_failed = !self.checks.is_empty()
            && doubt.unreachable.len() == self.checks.len()
            && !self.has_unchecked;
        // If isolation hides the member, failed connections prove nothing, because this node's network may be down.
        let is_dead = row.status == Status::Dead && !doubt.is_hidden;
        let is_death_confirmed = is_dead && have_all_failed;
        (!is_death_confirmed).then_some(doubt)
    }
}

/// Whether a member that has been missing `since` that time is a separate failure from the `episode`.
fn is_separate(episode: Option<&Episode>, since: Instant) -> bool {
    episode.is_some_and(|episode| since >= episode.latest_death + SAME_FAILURE)
}

/// Groups the healthy instances of the `member` at this address by IP address. Also returns whether any
/// instance cannot be tried.
fn targets(services: &ServiceIndex, member: SocketAddr) -> (Vec<Target>, bool) {
    let mut ports = BTreeMap::<IpAddr, BTreeSet<u16>>::new();
    let mut has_unchecked = false;
    for instance in services.instances() {
        match instance.socket_address(member.ip()) {
            _ if instance.health() == Health::Critical => {}
            Some(address) => {
                let ip = address.ip().to_canonical();
                ports.entry(ip).or_default().insert(address.port());
            }
            None => has_unchecked = true,
        }
    }

    let targets = ports.into_iter().map(|(ip, ports)| Target {
        member,
        ip,
        ports: ports.into_iter().collect(),
    });
    (targets.collect(), has_unchecked)
}

/// Whether the member is suspect, restarts or misses its probes. On the small side of a large partition,
/// the missed probes come long before the verdict.
fn is_unresponsive(row: &MemberView, core: &Node) -> bool {
    let member = row.name.hash();
    row.status == Status::Suspect || core.is_silent(member) || core.has_announced_restart(member)
}

fn was_active(old: &[MemberView], name: &NodeName) -> bool {
    row_of(old, name).is_some_and(|row| row.status.is_active())
}

fn row_of<'a>(rows: &'a [MemberView], name: &NodeName) -> Option<&'a MemberView> {
    position(rows, name).ok().map(|at| &rows[at])
}
