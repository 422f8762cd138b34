//! Writes notes to the history about the changes of hosts that affect traffic, as far as the event log does not
//! describe them. A host's *conditions* are its maintenance and its failing node checks.

mod conditions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::mpsc;

use self::conditions::Conditions;
use super::Recorder;
use crate::api;
use crate::api::Note;
use crate::member::{NodeName, ServiceIndex};
use crate::node::{MemberView, Snapshot, Unlogged};

/// Maximum changes recorded at a time, which bounds the work after a mass failure.
const CHANGES_MAX: usize = 2000;

pub(super) struct Hosts {
    recorder: Arc<Recorder>,
    /// The node's reports of changed instances, maintenance windows and node checks. It drops them while this is full.
    changes: mpsc::Receiver<Unlogged>,
    /// The hosts that had any conditions at their last review.
    conditions: BTreeMap<NodeName, Conditions>,
}

impl Hosts {
    pub(super) async fn new(recorder: Arc<Recorder>) -> Self {
        let (sender, changes) = mpsc::channel(CHANGES_MAX);
        // Subscribing comes before the snapshot, so that no change falls between them.
        recorder.node.report_unlogged(sender).await;
        let snapshot = recorder.node.snapshot();
        let mut hosts = Hosts {
            conditions: Conditions::restore(recorder.store.notes()),
            recorder,
            changes,
        };
        for member in &snapshot.members {
            hosts.review_conditions(&member.name, &snapshot);
        }
        hosts
    }

    /// Records changes as they happen. It is safe to cancel.
    pub(super) async fn follow(&mut self) {
        while let Some(Unlogged { member, instances }) = self.changes.recv().await {
            for instance in instances.iter().map(api::InstanceChange::from) {
                let detail = format!("{} instance:{}", instance.change, instance.id);
                self.recorder.append(Note {
                    service: Some(instance.service),
                    ..self.note(api::INSTANCE_CHANGE, &member, detail)
                });
            }
            self.review_conditions(&member, &self.recorder.node.snapshot());
        }
        // The node has stopped. Returning would make the caller's loop spin.
        std::future::pending().await
    }

    /// Records what has happened without a change of metadata: deaths, leaves and expired windows.
    pub(super) fn review(&mut self, before: Arc<Snapshot>, snapshot: &Snapshot) {
        self.record_losses(&before, snapshot);
        for member in Vec::from_iter(self.conditions.keys().cloned()) {
            self.review_conditions(&member, snapshot);
        }
    }

    /// Records the instances of the members that have died or left, which may return without them. A death that this
    /// node declared while it was isolated proves nothing, and is ignored.
    fn record_losses(&self, before: &Snapshot, snapshot: &Snapshot) {
        let newly_ended = snapshot.members.iter().filter(|member| {
            !member.status.is_active()
                && !member.isolated_verdict
                && before
                    .member(member.name.as_str())
                    .is_some_and(|earlier| earlier.status.is_active())
        });
        let notes = newly_ended.flat_map(|member| {
            Vec::from_iter(self.services(member).instances().map(|instance| Note {
                service: Some(instance.name().into()),
                ..self.note(
                    api::INSTANCE_LOST,
                    &member.name,
                    format!("was the host of {}", instance.id()),
                )
            }))
        });
        notes
            .take(CHANGES_MAX)
            .for_each(|note| self.recorder.append(note));
    }

    fn review_conditions(&mut self, name: &NodeName, snapshot: &Snapshot) {
        let member = snapshot.member(name.as_str());
        let mut conditions = self.conditions.remove(name).unwrap_or_default();

        // The conditions are part of a member's metadata. Until that has arrived, the last known ones stand.
        if let Some(member) = member.filter(|member| member.metadata.is_some()) {
            conditions.is_restored = false;
            let services = self.services(member);

            // Maintenance is either a timed window that has not expired, or an open-ended drain of the node.
            let window = member.maintenance_until.and(services.window());
            let reason = window.map(|lease| &*lease.reason).or(services.node_drain());
            if let Some(detail) = conditions.set_maintenance(reason) {
                self.record_maintenance(name, detail, &services);
            }
            for detail in conditions.set_failures(services.failed_node_checks()) {
                self.recorder
                    .append(self.note(api::NODE_CHECK, name, detail));
            }
        }

        // The conditions of a member that is no longer in the member table are dropped. Those restored from an earlier
        // run's notes stay, because this agent may not have learnt of the member yet.
        if !conditions.is_empty() && (member.is_some() || conditions.is_restored) {
            self.conditions.insert(name.clone(), conditions);
        }
    }

    fn record_maintenance(&self, member: &NodeName, detail: String, services: &ServiceIndex) {
        let names = BTreeSet::from_iter(services.instances().map(|instance| instance.name()));
        self.recorder.append(Note {
            services: names.into_iter().map(String::from).collect(),
            ..self.note(api::MAINTENANCE, member, detail)
        });
    }

    fn services(&self, member: &MemberView) -> Arc<ServiceIndex> {
        let read = |metadata| {
            self.recorder
                .node
                .services
                .read(&member.name, metadata, None)
        };
        member.metadata.as_ref().map(read).unwrap_or_default()
    }

    fn note(&self, kind: &str, member: &NodeName, detail: String) -> Note {
        Note {
            member: member.to_string(),
            ..self.recorder.note(kind, detail)
        }
    }
}
