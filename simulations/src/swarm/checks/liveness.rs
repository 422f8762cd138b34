//! Liveness conditions that must hold after all faults have ended.
//!
//! They apply to the *survivors*: the nodes that run from then on, while all others stay down.

use std::time::Duration;

use rumord::member::{Generation, Status};
use rumord::protocol::{Config, EventKind};
use rumord::time::Instant;

use crate::engine::process::ProcessId;
use crate::engine::world::World;

/// The time limit for convergence after faults and quarantines end. It allows for the 30 s join
/// backoff and for detecting stopped nodes.
pub const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(90);

/// The time for which tables may differ because nodes expire a dead member at different times.
pub const EXPIRY_SKEW: Duration = Duration::from_secs(5);

/// All nodes refuse a generation that is further ahead of the true time than this.
const AHEAD_MAX: Duration = Duration::from_hours(24);

/// The time for which agreement must persist once it is reached.
#[must_use]
pub fn steady_for(config: &Config) -> Duration {
    2 * config.pause_tolerance + Duration::from_secs(5)
}

/// The requirement that the survivors agree on the membership.
#[derive(Debug)]
pub struct Convergence {
    /// The nodes that must converge. All others are down.
    pub survivors: Vec<ProcessId>,
}

/// A report that a member is dead.
pub struct Death {
    pub at: Instant,
    /// The observer and its event, for a failure message.
    pub detail: String,
}

impl Convergence {
    /// Checks that the survivors have equal tables that list exactly the survivors as alive.
    ///
    /// # Errors
    /// Describes the unmet condition.
    pub fn check_agreement(&self, world: &World) -> Result<(), String> {
        let first_fingerprint = self
            .survivors
            .first()
            .map(|&id| world.process(id).node.fingerprint());

        for &id in &self.survivors {
            let observer = world.process(id);
            if !observer.node.state().ready || observer.node.is_returning() {
                return Err(format!("{} has not joined", observer.name));
            }
            if observer.node.own_metadata().map(|own| own.address) != Some(observer.address) {
                return Err(format!("{} advertises an old address", observer.name));
            }

            for &subject in &self.survivors {
                self.check_shows_alive(world, id, subject)?;
            }
            for record in observer.node.records() {
                let member = &record.name;
                let is_survivor = self
                    .survivors
                    .iter()
                    .any(|&id| world.process(id).name == *member);
                let status = observer.node.status_of(member);
                if !is_survivor && status.is_some_and(Status::is_active) {
                    let status = status.map_or("unknown", Status::as_str);
                    return Err(format!(
                        "{} shows {member} {status}, it is down",
                        observer.name
                    ));
                }
            }

            if Some(observer.node.fingerprint()) != first_fingerprint {
                return Err(format!("{} has another table", observer.name));
            }
            self.check_metadata(world, id)?;
        }
        Ok(())
    }

    /// Checks agreement, and that each survivor has detected it.
    ///
    /// # Errors
    /// Describes the unmet condition.
    pub fn check_known_agreement(&self, world: &World) -> Result<(), String> {
        self.check_agreement(world)?;
        let mut survivors = self.survivors.iter().map(|&id| world.process(id));
        match survivors.find(|process| !process.node.has_converged()) {
            Some(process) => {
                let known = process.node.agreeing();
                Err(format!("{} knows only of {known} that agree", process.name))
            }
            None => Ok(()),
        }
    }

    /// Checks that `owner` is ready, and that no survivor lists another process under its name.
    ///
    /// # Errors
    /// Describes the unmet condition.
    pub fn check_name_is_kept(&self, world: &World, owner: ProcessId) -> Result<(), String> {
        let owner = world.process(owner);
        let own = owner.node.record_of(&owner.name);
        let own = own.map(|record| record.claim.process());
        let lists_other = |&id: &ProcessId| {
            let stored = world.process(id).node.record_of(&owner.name);
            stored.map(|record| record.claim.process()) != own
        };
        if !owner.node.state().ready || self.survivors.iter().any(lists_other) {
            return Err(format!("{} has lost its name", owner.name));
        }
        Ok(())
    }

    /// Checks that `id` lists the running instance of `subject` as alive.
    fn check_shows_alive(
        &self,
        world: &World,
        id: ProcessId,
        subject: ProcessId,
    ) -> Result<(), String> {
        let observer = world.process(id);
        let subject = world.process(subject);
        let own = (subject.node.state().generation, subject.node_id);
        let status = observer.node.status_of(&subject.name);
        let stored = observer.node.record_of(&subject.name);
        let is_same_instance = stored.is_some_and(|stored| stored.claim.process() == own);
        if status == Some(Status::Alive) && is_same_instance {
            return Ok(());
        }

        let suffix = if is_same_instance {
            ""
        } else {
            " in another life"
        };
        let status = status.map_or("unknown", Status::as_str);
        Err(format!(
            "{} shows {} {status}{suffix}",
            observer.name, subject.name
        ))
    }

    /// Checks the metadata in the table of `id`. That of a survivor must equal the survivor's own,
    /// and that of a member that is down must equal the copy at the first survivor.
    fn check_metadata(&self, world: &World, id: ProcessId) -> Result<(), String> {
        let observer = world.process(id);
        let first = self.survivors.first().map(|&first| world.process(first));
        for record in observer.node.records() {
            let name = &record.name;
            let owner = self.survivors.iter().map(|&id| world.process(id));
            let owner = owner.into_iter().find(|process| process.name == *name);
            let expected = match (owner, first) {
                (Some(owner), _) => owner.node.own_metadata(),
                (None, Some(first)) => first
                    .node
                    .record_of(name)
                    .and_then(|record| record.current_metadata()),
                (None, None) => None,
            };
            if record.current_metadata() != expected {
                return Err(format!("{} reads other tags of {name}", observer.name));
            }
        }
        Ok(())
    }

    /// The time at which the last quarantine of a survivor ends, or time zero if none has one.
    #[must_use]
    pub fn last_quarantine(&self, world: &World) -> Instant {
        let survivors = self.survivors.iter().map(|&id| world.process(id));
        let ends = survivors.filter_map(|process| {
            let ends = process.node.state().quarantine_ends?;
            Some(process.clock.reaches(ends))
        });
        ends.max().unwrap_or(Instant::ORIGIN)
    }

    /// The latest report since `agreed` that a survivor is dead.
    #[must_use]
    pub fn last_death(&self, world: &World, agreed: Instant) -> Option<Death> {
        let survivors: Vec<_> = self.survivors.iter().map(|&id| world.process(id)).collect();
        let deaths = world.member_events().filter(|report| {
            report.at > agreed
                && report.event.kind == EventKind::MemberDead
                && survivors
                    .iter()
                    .any(|member| member.name == report.event.member)
        });
        let last = deaths.max_by_key(|report| report.at)?;
        Some(Death {
            at: last.at,
            detail: format!("{} said {:?}", last.observer, last.event),
        })
    }

    /// Checks that agreement still holds, and that no survivor was declared dead since `agreed`.
    ///
    /// # Errors
    /// Describes the unmet condition.
    pub fn check_steady(&self, world: &World, agreed: Instant) -> Result<(), String> {
        match self.last_death(world, agreed) {
            Some(death) => Err(death.detail),
            None => self.check_agreement(world),
        }
    }
}

/// Checks that all survivors have the same keyring.
///
/// # Errors
/// Names a node with a different keyring.
pub fn check_keyrings(world: &World, survivors: &[ProcessId]) -> Result<(), String> {
    let ring = |id: ProcessId| world.process(id).node.keyring();
    let Some((&first, others)) = survivors.split_first() else {
        return Ok(());
    };
    let sum = |id| ring(id).map(|ring| ring.sum());
    match others.iter().find(|&&id| sum(id) != sum(first)) {
        None => Ok(()),
        Some(&other) => Err(format!(
            "{} and {} hold different rings of keys",
            world.process(first).name,
            world.process(other).name
        )),
    }
}

/// The last generation that a node with a correct clock accepts.
pub(crate) fn latest_accepted_generation(world: &World) -> Generation {
    let true_time = world.wall_clock(0);
    Generation((true_time + AHEAD_MAX).as_secs())
}
