//! Liveness conditions that must hold after all faults have ended.

use std::time::Duration;

use rumord::member::Status;
use rumord::protocol::{Config, EventKind};
use rumord::time::Instant;

use crate::engine::process::ProcessId;
use crate::engine::world::World;

/// The time limit for convergence after faults and quarantines end. It allows for the 30 s join
/// backoff and for detecting stopped nodes.
pub const WITHIN: Duration = Duration::from_secs(90);

/// The time for which tables may differ because nodes expire a dead member at different times.
pub const RETIRING: Duration = Duration::from_secs(5);

/// The time for which agreement must then persist.
#[must_use]
pub fn steady_for(config: &Config) -> Duration {
    2 * config.pause_tolerance + Duration::from_secs(5)
}

/// The convergence requirement.
#[derive(Debug)]
pub struct Convergence {
    /// The nodes that must converge. All others are down.
    pub core: Vec<ProcessId>,
}

impl Convergence {
    /// Checks that all core nodes have equal tables that list exactly the core as alive.
    ///
    /// # Errors
    /// Describes the unmet condition.
    pub fn pending(&self, world: &World) -> Result<(), String> {
        let first = self
            .core
            .first()
            .map(|&id| world.process(id).node.fingerprint());
        for &id in &self.core {
            let observer = world.process(id);
            if !observer.node.state().ready || observer.node.is_returning() {
                return Err(format!("{} has not joined", observer.name));
            }
            if observer.node.own_metadata().map(|it| it.address) != Some(observer.address) {
                return Err(format!("{} advertises an old address", observer.name));
            }
            for &subject in &self.core {
                self.shows_alive(world, id, subject)?;
            }
            for record in observer.node.records() {
                let member = &record.name;
                let is_core = self
                    .core
                    .iter()
                    .any(|&id| world.process(id).name == *member);
                let status = observer.node.status_of(member);
                if !is_core && status.is_some_and(Status::is_active) {
                    let status = status.map_or("unknown", Status::as_str);
                    return Err(format!(
                        "{} shows {member} {status}, it is down",
                        observer.name
                    ));
                }
            }
            if Some(observer.node.fingerprint()) != first {
                return Err(format!("{} has another table", observer.name));
            }
            self.reads_the_same(world, id)?;
        }
        Ok(())
    }

    /// Checks agreement, and that each node of the core has detected it.
    ///
    /// # Errors
    /// Describes the unmet condition.
    pub fn pending_knowledge(&self, world: &World) -> Result<(), String> {
        self.pending(world)?;
        let mut core = self.core.iter().map(|&id| world.process(id));
        match core.find(|process| !process.node.has_converged()) {
            Some(process) => {
                let known = process.node.agreeing();
                Err(format!("{} knows only of {known} that agree", process.name))
            }
            None => Ok(()),
        }
    }

    /// Checks that `holder` is ready, and that no core node lists another process under its name.
    ///
    /// # Errors
    /// Describes the unmet condition.
    pub fn keeps_name(&self, world: &World, holder: ProcessId) -> Result<(), String> {
        let holder = world.process(holder);
        let own = holder.node.record_of(&holder.name);
        let own = own.map(|record| record.standing.instance());
        let lists_other = |&id: &ProcessId| {
            let held = world.process(id).node.record_of(&holder.name);
            held.map(|record| record.standing.instance()) != own
        };
        if !holder.node.state().ready || self.core.iter().any(lists_other) {
            return Err(format!("{} has lost its name", holder.name));
        }
        Ok(())
    }

    fn shows_alive(&self, world: &World, id: ProcessId, subject: ProcessId) -> Result<(), String> {
        let (observer, subject) = (world.process(id), world.process(subject));
        let own = (subject.node.state().generation, subject.node_id);
        let status = observer.node.status_of(&subject.name);
        let held = observer.node.record_of(&subject.name);
        let same = held.is_some_and(|held| held.standing.instance() == own);
        if status == Some(Status::Alive) && same {
            return Ok(());
        }
        let life = if same { "" } else { " in another life" };
        let status = status.map_or("unknown", Status::as_str);
        Err(format!(
            "{} shows {} {status}{life}",
            observer.name, subject.name
        ))
    }

    /// Checks that `id` has the same metadata as the first node and as each member itself.
    fn reads_the_same(&self, world: &World, id: ProcessId) -> Result<(), String> {
        let observer = world.process(id);
        let first = self.core.first().map(|&first| world.process(first));
        for record in observer.node.records() {
            let name = &record.name;
            let owner = self.core.iter().map(|&id| world.process(id));
            let owner = owner.into_iter().find(|process| process.name == *name);
            let said = match (owner, first) {
                (Some(owner), _) => owner.node.own_metadata(),
                (None, Some(first)) => first
                    .node
                    .record_of(name)
                    .and_then(|record| record.current_metadata()),
                (None, None) => None,
            };
            if record.current_metadata() != said {
                return Err(format!("{} reads other tags of {name}", observer.name));
            }
        }
        Ok(())
    }

    /// The end of the core's last quarantine.
    #[must_use]
    pub fn last_quarantine(&self, world: &World) -> Instant {
        let core = self.core.iter().map(|&id| world.process(id));
        let ends = core.filter_map(|process| {
            let ends = process.node.state().quarantine_ends?;
            Some(process.clock.reaches(ends))
        });
        ends.max().unwrap_or(Instant::ORIGIN)
    }

    /// The last time since `agreed` that somebody of the core was declared dead, and by whom.
    #[must_use]
    pub fn last_death(&self, world: &World, agreed: Instant) -> Option<(Instant, String)> {
        let core: Vec<_> = self.core.iter().map(|&id| world.process(id)).collect();
        let deaths = world.member_events().filter(|news| {
            news.at > agreed
                && news.event.kind == EventKind::MemberDead
                && core.iter().any(|member| member.name == news.event.member)
        });
        let last = deaths.max_by_key(|news| news.at)?;
        Some((last.at, format!("{} said {:?}", last.observer, last.event)))
    }

    /// Whether it still holds, and nobody of the core was declared dead since `agreed`.
    ///
    /// # Errors
    /// Describes the unmet condition.
    pub fn steady(&self, world: &World, agreed: Instant) -> Result<(), String> {
        match self.last_death(world, agreed) {
            Some((_, death)) => Err(death),
            None => self.pending(world),
        }
    }
}
