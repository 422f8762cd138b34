//! The true state of the cluster, which follows from a routine's steps alone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::sample::Instance;

/// Something that a routine does to a member. A fixture records it before it can have an effect.
pub enum Step<'a> {
    /// The name now belongs to a member without any saved state.
    Install,
    /// The member now belongs to the cluster of this name.
    MoveTo(&'a str),
    Enter(Phase),
    /// The member offers this service and port whenever it runs.
    Register(&'a str, u16),
    Withdraw(&'a str, u16),
    /// The member publishes an event with this unique name.
    Publish(&'a str),
}

#[derive(Clone, Copy, PartialEq, Default)]
pub enum Phase {
    /// The member has left, or has never run.
    #[default]
    Stopped,
    /// The process may not be listening yet.
    Starting,
    Running,
    /// The member has announced a restart, and its next process may not be listening yet.
    Restarting,
    Leaving,
    /// The process has ended without leaving, or its host is off.
    Crashed,
}

#[derive(Default)]
pub struct Member {
    pub phase: Phase,
    /// Whether the member has been running since the cluster last settled, which ends its start.
    pub is_steady: bool,
    pub cluster: String,
    /// The time of the last crash under this name, until the member is back and has settled.
    pub crashed: Option<Instant>,
    /// The events that the member must receive.
    pub owed_events: BTreeSet<String>,
    /// The events from before the member existed.
    pub older_events: BTreeSet<String>,
    has_joined: bool,
    /// The instances that the member offers whenever it runs.
    pub instances: BTreeSet<Instance>,
}

#[derive(Default)]
pub struct Truth {
    pub members: BTreeMap<String, Member>,
    /// Every service that has had an instance.
    pub services: BTreeSet<String>,
    pub events: BTreeSet<String>,
    /// The instances that have been up since the cluster last settled. Every member knows them.
    pub established: BTreeSet<Instance>,
}

impl Truth {
    pub fn apply(&mut self, name: &str, step: &Step) {
        let member = self.members.entry(name.into()).or_default();
        match *step {
            Step::Install => {
                *member = Member {
                    crashed: member.crashed,
                    older_events: self.events.clone(),
                    ..Member::default()
                };
            }
            Step::MoveTo(cluster) => member.cluster = cluster.into(),
            Step::Enter(phase) => {
                member.phase = phase;
                member.is_steady = false;
                if phase == Phase::Crashed {
                    member.crashed = Some(Instant::now());
                }
            }
            Step::Register(service, port) => {
                member.instances.insert(Instance::new(name, service, port));
                self.services.insert(service.into());
            }
            Step::Withdraw(service, port) => {
                member.instances.remove(&Instance::new(name, service, port));
            }
            Step::Publish(event) => {
                let cluster = member.cluster.clone();
                for receiver in self.members.values_mut() {
                    if receiver.has_joined && receiver.cluster == cluster {
                        receiver.owed_events.insert(event.into());
                    }
                }
                self.events.insert(event.into());
            }
        }
        self.established = &self.established & &self.instances_up();
    }

    /// Notes that the routine has waited until its steps took effect everywhere.
    pub fn settle(&mut self) {
        self.established = self.instances_up();
        for member in self.members.values_mut() {
            if member.phase == Phase::Running {
                member.has_joined = true;
                member.is_steady = true;
                member.crashed = None;
            }
        }
    }

    pub fn instances_up(&self) -> BTreeSet<Instance> {
        let members = self.members.values().filter(|it| it.is_up());
        members.flat_map(|it| &it.instances).cloned().collect()
    }

    /// The correct answer of `member` to a lookup of `service`.
    pub fn answer(&self, member: &str, service: &str) -> BTreeSet<Instance> {
        let cluster = &self.members[member].cluster;
        let mut instances = self.instances_up();
        instances
            .retain(|it| it.service == service && self.members[&it.member].cluster == *cluster);
        instances
    }

    pub fn running(&self) -> impl Iterator<Item = &String> {
        self.members
            .keys()
            .filter(|&it| self.members[it].phase == Phase::Running)
    }
}

impl Member {
    /// Whether the member's instances should receive traffic.
    pub fn is_up(&self) -> bool {
        matches!(
            self.phase,
            Phase::Starting | Phase::Running | Phase::Restarting
        )
    }

    pub fn has_crashed_within(&self, time: Duration) -> bool {
        self.crashed.is_some_and(|it| it.elapsed() < time)
    }
}
