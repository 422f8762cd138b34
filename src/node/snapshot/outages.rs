//! Remembers the failures of services that the member table no longer shows.
//!
//! The table cannot tell a service that has crashed from one that was shut down, because neither has instances. Such a
//! service is *down*, and has a `Loss`, if its last instance had been failing for a minute when it disappeared, or if
//! that instance's member had failed. Anything else counts as an orderly stop, as does the removal of an
//! instance that an operator has *drained*, that is, taken out of service.
//!
//! This module also counts the failures of each instance, to find those that *flap*: fail and recover repeatedly.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, SystemTime};

use tokio::time::Instant;

use super::MemberView;
use crate::member::{ChangedKey, Health, IndexedInstance, NodeName, ServiceIndex, Status};

/// The time for which a service without instances stays down.
const LOSS_RETENTION: Duration = Duration::from_hours(24);
/// The time for which checks must have failed. It is just under a minute because gossip delays vary: every member
/// should count an instance that was deregistered after failing for exactly one minute.
const OUTAGE_MIN: Duration = Duration::from_secs(58);
/// An instance flaps from this many failures within the window.
const FAILURES_MIN: usize = 3;
const FAILURE_WINDOW: Duration = Duration::from_mins(30);
/// The time after its last failure for which it counts as flapping.
const FLAP_RETENTION: Duration = Duration::from_mins(10);
/// Maximum entries in each of the maps of services and instances. The oldest are dropped.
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

/// The start of an instance's current failure.
struct Onset {
    /// During a maintenance window, this is the end of the window.
    at: Instant,
    /// Whether the instance has been critical since it was registered.
    is_initial: bool,
}

/// The reason why an instance has disappeared, which decides whether its service stays down. If several
/// disappear together, the greatest variant decides, because its instance received traffic last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// The instance was removed before its checks ever passed. This neither begins nor ends an outage.
    NeverStarted,
    /// The instance had been taken out of discovery on purpose. This ends an outage.
    Drained,
    /// The instance or its member had failed, so its service is down.
    Lost,
    /// The instance was stopped in an orderly way. This ends an outage.
    Stopped,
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
    /// The lost last instance of each service, by the service's lower-case name. An entry stays when the service
    /// has instances again, so readers must check the table first.
    losses: BTreeMap<String, Loss>,
    /// By member and instance ID, as is `onsets`.
    failures: BTreeMap<(NodeName, String), Failures>,
    /// The start of each instance's current failure.
    onsets: BTreeMap<(NodeName, String), Onset>,
    /// By the service's lower-case name, the period for which its last removed instance had been failing. In a crash
    /// loop, each replacement may fail for only seconds. One that never passes continues this period, so that together
    /// they reach `OUTAGE_MIN`.
    interrupted: BTreeMap<String, Range<Instant>>,
    flaps: u64,
    /// The members whose process has ended, or is suspected to have, while its services are still the latest known.
    ended: BTreeMap<NodeName, End>,
}

impl Outages {
    /// Notes a change of `member`. `old` and `new` are its services before and after, and `keys` name the instances
    /// and checks that differ between them.
    pub(in crate::node) fn on_change(
        &mut self,
        member: &MemberView,
        [old, new]: [&ServiceIndex; 2],
        keys: &[ChangedKey],
        now: SystemTime,
    ) {
        if member.status == Status::Left {
            // A member that leaves was running, even if this node could not reach it, so an earlier `Failed` is void.
            let earlier = self.ended.insert(member.name.clone(), End::Left);
            let end = earlier.filter(|&end| end != End::Failed);
            return self.note_disappearance(
                &member.name,
                planned_if_in_maintenance(end, member),
                old,
                old.instances(),
            );
        }

        self.remove_vanished(member, [old, new], keys);
        self.note_health(member, [old, new], keys, now);
        self.note_status(member);
    }

    /// Removes the instances that the `new` index lacks, or has under another service.
    fn remove_vanished(
        &mut self,
        member: &MemberView,
        [old, new]: [&ServiceIndex; 2],
        keys: &[ChangedKey],
    ) {
        // If the generation is the same, the process has removed the instances itself, so it was running whatever
        // this node believed.
        let is_new_process = old.generation() != new.generation();
        let end = self
            .ended
            .get(&member.name)
            .copied()
            .filter(|_| is_new_process);
        let is_gone = |instance: &IndexedInstance<'_>| {
            let successor = new.instance(instance.id());
            successor.is_none_or(|next| !next.name().eq_ignore_ascii_case(instance.name()))
        };
        self.note_disappearance(
            &member.name,
            planned_if_in_maintenance(end, member),
            old,
            old.select(keys).filter(is_gone),
        );
    }

    /// Notes the instances that have begun or ceased to fail.
    fn note_health(
        &mut self,
        member: &MemberView,
        [old, new]: [&ServiceIndex; 2],
        keys: &[ChangedKey],
        now: SystemTime,
    ) {
        // A failure after a restart or during maintenance is no sign of flapping.
        let counts_failures =
            old.generation() == new.generation() && member.maintenance_until.is_none();
        let maintenance_left = member
            .maintenance_until
            .map(|until| until.duration_since(now).unwrap_or_default());
        // `keys` is empty for a new member, all of whose instances are new. Node checks and maintenance also
        // concern every instance.
        let affects_all = keys.is_empty()
            || keys.contains(&ChangedKey::NodeChecks)
            || old.window() != new.window();
        let affected: Vec<_> = if affects_all {
            new.instances().collect()
        } else {
            new.select(keys).collect()
        };

        for instance in affected {
            let before = old.instance(instance.id()).map(IndexedInstance::health);
            let key = || (member.name.clone(), instance.id().to_owned());
            if instance.health() == Health::Critical && !new.is_drained(instance) {
                let is_initial = before.is_none();
                self.note_onset(key(), is_initial, maintenance_left);
                let has_just_failed = before.is_some_and(|health| health != Health::Critical);
                if counts_failures && has_just_failed {
                    self.count_failure(key(), instance.name());
                }
            } else if before == Some(Health::Critical) {
                self.onsets.remove(&key());
            }
        }
    }

    /// Notes whether the process of `member` has ended.
    fn note_status(&mut self, member: &MemberView) {
        // A suspicion counts, because a crashed agent may restart before it is declared dead. An orderly restart is
        // announced, and causes no suspicion. A status that this node decided while isolated proves nothing.
        if member.status != Status::Alive && !member.isolated_verdict {
            let end = match member.maintenance_until {
                Some(_) => End::Planned,
                None => End::Failed,
            };
            self.ended.entry(member.name.clone()).or_insert(end);
        } else if !member.awaits_metadata() {
            // The entry lasts until the new metadata shows which instances have not come back.
            self.ended.remove(&member.name);
        }
    }

    /// Notes that `member` is no longer listed with its `services`.
    pub(in crate::node) fn on_removal(&mut self, member: &NodeName, services: &ServiceIndex) {
        let end = self.ended.remove(member);
        self.note_disappearance(member, end, services, services.instances());
    }

    /// The members whose process has ended. Their rows expire without an event, so the caller must look for them.
    pub(in crate::node) fn ended_members(&self) -> Vec<NodeName> {
        self.ended.keys().cloned().collect()
    }

    /// Records the disappearance of `instances`. `end` is `None` if their member's process is still running.
    fn note_disappearance<'a>(
        &mut self,
        member: &NodeName,
        end: Option<End>,
        services: &'a ServiceIndex,
        instances: impl Iterator<Item = IndexedInstance<'a>>,
    ) {
        // The instances were already removed when the member left.
        if end == Some(End::Left) {
            return;
        }

        let judge = |instance| (self.judge(member, end, services, instance), instance);
        let mut outcomes = Vec::from_iter(instances.map(judge));
        // The greatest outcome is applied last, and so prevails.
        outcomes.sort_by_key(|&(outcome, _)| outcome);

        for (outcome, instance) in outcomes {
            match outcome {
                Outcome::NeverStarted => {}
                Outcome::Lost => self.note_loss(member, instance),
                Outcome::Drained | Outcome::Stopped => _ = self.retire(instance.name()),
            }
        }
    }

    /// Drops the records of a disappearing instance, and classifies its removal.
    fn judge(
        &mut self,
        member: &NodeName,
        end: Option<End>,
        services: &ServiceIndex,
        instance: IndexedInstance<'_>,
    ) -> Outcome {
        let key = (member.clone(), instance.id().to_owned());
        let service = instance.name().to_ascii_lowercase();
        self.failures.remove(&key);
        let predecessor_failure = self.interrupted.remove(&service);

        let onset = match (end, self.onsets.remove(&key)) {
            _ if services.is_drained(instance) => return Outcome::Drained,
            (Some(End::Failed), _) => return Outcome::Lost,
            // A critical instance whose onset is unknown, as after `trim`, counts as having failed for long enough.
            (None, None) if instance.health() == Health::Critical => return Outcome::Lost,
            (None, Some(onset)) => onset,
            // The end was planned, or the instance was healthy.
            _ => return Outcome::Stopped,
        };

        // An instance continues its predecessor's failure if it appeared soon after it, and has never passed.
        let continued = predecessor_failure
            .filter(|failure| onset.is_initial && onset.at < failure.end + OUTAGE_MIN);
        let start = continued.map_or(onset.at, |failure| failure.start.min(onset.at));
        self.interrupted.insert(service, start..Instant::now());
        trim(&mut self.interrupted, |failure| Some(failure.end));

        if start.elapsed() >= OUTAGE_MIN {
            Outcome::Lost
        } else if onset.is_initial {
            Outcome::NeverStarted
        } else {
            Outcome::Stopped
        }
    }

    fn note_loss(&mut self, member: &NodeName, instance: IndexedInstance<'_>) {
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
        trim(&mut self.losses, |loss| Some(loss.at));
    }

    /// Records when `instance` began to fail. A failure does not count during the member's maintenance. No event
    /// reports the end of that, so the onset is set to that time in advance, and moves back to now if the maintenance
    /// ends early.
    fn note_onset(
        &mut self,
        instance: (NodeName, String),
        is_initial: bool,
        maintenance_left: Option<Duration>,
    ) {
        let at = Instant::now();
        let onset = self
            .onsets
            .entry(instance)
            .or_insert(Onset { at, is_initial });
        onset.at = maintenance_left.map_or(onset.at.min(at), |remaining| at + remaining);
        trim(&mut self.onsets, |onset| Some(onset.at));
    }

    fn count_failure(&mut self, instance: (NodeName, String), service: &str) {
        let Failures { times, .. } = self.failures.entry(instance).or_insert_with(|| Failures {
            service: service.into(),
            times: VecDeque::new(),
        });
        // `times` keeps at most `FAILURES_MIN` failures within the window, so the instance flaps when it is full.
        times.retain(|at| at.elapsed() < FAILURE_WINDOW);
        times.drain(..times.len().saturating_sub(FAILURES_MIN - 1));
        times.push_back(Instant::now());
        self.flaps += u64::from(times.len() == FAILURES_MIN);
        trim(&mut self.failures, |failures| {
            failures.times.back().copied()
        });
    }

    /// Forgets the loss of `service`, and returns whether it had one that had not expired.
    pub(crate) fn retire(&mut self, service: &str) -> bool {
        let loss = self.losses.remove(&service.to_ascii_lowercase());
        loss.is_some_and(|loss| loss.at.elapsed() < LOSS_RETENTION)
    }

    /// The services that are down unless the table lists them.
    pub(crate) fn losses(&self) -> Vec<Loss> {
        let recent = self
            .losses
            .values()
            .filter(|loss| loss.at.elapsed() < LOSS_RETENTION);
        recent.cloned().collect()
    }

    /// The members and IDs of the instances that flap, by service.
    pub(crate) fn flapping(&self) -> BTreeMap<String, Vec<(NodeName, String)>> {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        for (instance, Failures { service, times }) in &self.failures {
            // Only a full list has this entry, which is then the latest failure.
            if times
                .get(FAILURES_MIN - 1)
                .is_some_and(|at| at.elapsed() < FLAP_RETENTION)
            {
                found
                    .entry(service.clone())
                    .or_default()
                    .push(instance.clone());
            }
        }
        found
    }

    /// The number of failures, since this node started, that began or continued the flapping of an instance.
    pub(crate) fn flaps(&self) -> u64 {
        self.flaps
    }
}

/// Counts what happens to `member` during its maintenance window as planned.
fn planned_if_in_maintenance(end: Option<End>, member: &MemberView) -> Option<End> {
    match end {
        None | Some(End::Failed) if member.maintenance_until.is_some() => Some(End::Planned),
        end => end,
    }
}

/// Drops the older half of a full map. Dropping so many at once makes the sort rare.
fn trim<K: Ord, V>(map: &mut BTreeMap<K, V>, time: impl Fn(&V) -> Option<Instant>) {
    if map.len() > ENTRIES_MAX {
        let mut entries = Vec::from_iter(std::mem::take(map));
        entries.sort_by_key(|(_, value)| time(value));
        map.extend(entries.drain(ENTRIES_MAX / 2..));
    }
}

#[cfg(test)]
mod tests;
