//! Remembers the failures of services that the member table no longer shows.
//!
//! A service without instances is down if the last one was failing when it disappeared. An instance
//! that was healthy or drained has been removed on purpose.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::MemberView;
use crate::member::{ChangedKey, Health, IndexedInstance, NodeName, ServiceIndex, Status};

/// The time for which a service without instances stays down.
const LOSS_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// An instance flaps from this many failures within the window.
const FAILURES_MIN: usize = 3;
const FAILURE_WINDOW: Duration = Duration::from_secs(30 * 60);
/// The time after its last failure for which it counts as flapping.
const FLAP_RETENTION: Duration = Duration::from_secs(10 * 60);
/// Maximum losses, and maximum instances whose failures are counted. The oldest are dropped.
const ENTRIES_MAX: usize = 4096;

/// The last instance of a service, which was failing when it disappeared.
#[derive(Clone)]
pub(crate) struct Loss {
    pub(crate) service: String,
    pub(crate) instance: String,
    pub(crate) member: NodeName,
    pub(crate) reason: String,
    pub(crate) time: SystemTime,
    at: Instant,
}

/// The latest failures of one instance, oldest first.
struct Failures {
    service: String,
    times: VecDeque<Instant>,
}

/// The way in which a member's process has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Failed,
    /// It was in a maintenance window.
    Planned,
    /// It has left, and its instances are gone.
    Left,
}

#[derive(Default)]
pub(crate) struct Outages {
    /// By the service's lower-case name. A service that is listed again makes its entry meaningless.
    losses: BTreeMap<String, Loss>,
    failures: BTreeMap<(NodeName, String), Failures>,
    flaps: u64,
    /// The members whose indexed services are those of a process that has ended.
    ended: BTreeMap<NodeName, End>,
}

impl Outages {
    /// Notes a change of `member`, in whose services `keys` differ.
    pub(in crate::node) fn on_change(
        &mut self,
        member: &MemberView,
        [old, new]: [&ServiceIndex; 2],
        keys: &[ChangedKey],
    ) {
        let (name, is_planned) = (&member.name, member.maintenance_until.is_some());
        let standing = |end: Option<End>| match end {
            None | Some(End::Failed) if is_planned => Some(End::Planned),
            end => end,
        };
        if member.status == Status::Left {
            // A member that leaves was running, even if this node could not reach it.
            let end = self
                .ended
                .insert(name.clone(), End::Left)
                .filter(|&it| it != End::Failed);
            return self.remove(name, standing(end), old, old.instances());
        }
        let is_same_process = old.generation() == new.generation();
        // A process that changes its services has not ended.
        let end = self.ended.get(name).filter(|_| !is_same_process).copied();
        let is_gone = |it: &IndexedInstance<'_>| {
            let successor = new.instance(it.id());
            successor.is_none_or(|next| !next.name().eq_ignore_ascii_case(it.name()))
        };
        self.remove(name, standing(end), old, old.select(keys).filter(is_gone));
        if is_same_process && !is_planned {
            self.count_failures(name, [old, new], keys);
        }
        // A crashed agent may restart before it is dead. One that announces a restart stays alive.
        if member.status != Status::Alive && !member.isolated_verdict {
            let end = if is_planned {
                End::Planned
            } else {
                End::Failed
            };
            self.ended.entry(name.clone()).or_insert(end);
        } else if !member.awaits_metadata() {
            self.ended.remove(name);
        }
    }

    /// Notes that `member` is no longer listed with its `services`.
    pub(in crate::node) fn on_removal(&mut self, member: &NodeName, services: &ServiceIndex) {
        let end = self.ended.remove(member);
        self.remove(member, end, services, services.instances());
    }

    /// The members that can leave the table without an event.
    pub(in crate::node) fn ended_members(&self) -> Vec<NodeName> {
        self.ended.keys().cloned().collect()
    }

    fn remove<'a>(
        &mut self,
        member: &NodeName,
        end: Option<End>,
        services: &'a ServiceIndex,
        instances: impl Iterator<Item = IndexedInstance<'a>>,
    ) {
        let instances = instances.filter(|_| end != Some(End::Left));
        let (drained, others): (Vec<_>, Vec<_>) =
            instances.partition(|&it| services.is_drained(it));
        for instance in drained.iter().chain(&others) {
            self.failures
                .remove(&(member.clone(), instance.id().into()));
        }
        let is_failing = |it: &IndexedInstance<'_>| {
            end.map_or(it.health() == Health::Critical, |end| end == End::Failed)
        };
        let (failing, healthy): (Vec<_>, Vec<_>) = others.into_iter().partition(is_failing);
        // Among instances that disappear together, the one that received traffic last decides.
        for instance in drained {
            self.retire(instance.name());
        }
        for instance in failing {
            let loss = Loss {
                service: instance.name().into(),
                instance: instance.id().into(),
                member: member.clone(),
                reason: match instance.health() {
                    Health::Critical => instance.reason(),
                    _ => "its member had failed".into(),
                },
                time: SystemTime::now(),
                at: Instant::now(),
            };
            self.losses.insert(loss.service.to_ascii_lowercase(), loss);
            trim(&mut self.losses, |it| Some(it.at));
        }
        for instance in healthy {
            self.retire(instance.name());
        }
    }

    fn count_failures(
        &mut self,
        member: &NodeName,
        [old, new]: [&ServiceIndex; 2],
        keys: &[ChangedKey],
    ) {
        let affected: Vec<_> = match keys.contains(&ChangedKey::NodeChecks) {
            true => new.instances().collect(),
            false => new.select(keys).collect(),
        };
        for instance in affected
            .into_iter()
            .filter(|it| it.health() == Health::Critical)
        {
            let before = old.instance(instance.id());
            if before.is_none_or(|it| it.health() == Health::Critical) || new.is_drained(instance) {
                continue;
            }
            let entry = self.failures.entry((member.clone(), instance.id().into()));
            let Failures { times, .. } = entry.or_insert_with(|| Failures {
                service: instance.name().into(),
                times: VecDeque::new(),
            });
            times.retain(|it| it.elapsed() < FAILURE_WINDOW);
            times.drain(..times.len().saturating_sub(FAILURES_MIN - 1));
            times.push_back(Instant::now());
            self.flaps += u64::from(times.len() == FAILURES_MIN);
            trim(&mut self.failures, |it| it.times.back().copied());
        }
    }

    /// Forgets the loss of `service`, and returns whether there was one.
    pub(crate) fn retire(&mut self, service: &str) -> bool {
        let loss = self.losses.remove(&service.to_ascii_lowercase());
        loss.is_some_and(|it| it.at.elapsed() < LOSS_RETENTION)
    }

    /// The services that are down unless the table lists them.
    pub(crate) fn losses(&self) -> Vec<Loss> {
        let recent = self
            .losses
            .values()
            .filter(|it| it.at.elapsed() < LOSS_RETENTION);
        recent.cloned().collect()
    }

    /// The members and IDs of the instances that flap, by service.
    pub(crate) fn flapping(&self) -> BTreeMap<String, Vec<(NodeName, String)>> {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        for (instance, Failures { service, times }) in &self.failures {
            if times
                .get(FAILURES_MIN - 1)
                .is_some_and(|it| it.elapsed() < FLAP_RETENTION)
            {
                found
                    .entry(service.clone())
                    .or_default()
                    .push(instance.clone());
            }
        }
        found
    }

    /// The number of failures since the start with which an instance was flapping.
    pub(crate) fn flaps(&self) -> u64 {
        self.flaps
    }
}

/// Drops the older half of a full map, so that the search is rare.
fn trim<K: Ord, V>(map: &mut BTreeMap<K, V>, time: impl Fn(&V) -> Option<Instant>) {
    if map.len() > ENTRIES_MAX {
        let mut entries = Vec::from_iter(std::mem::take(map));
        entries.sort_by_key(|(_, value)| time(value));
        map.extend(entries.drain(ENTRIES_MAX / 2..));
    }
}

#[cfg(test)]
mod tests;
