//! Advances the simulation, carries out the actions that fall due, and checks safety in between.

use rumord::time::Instant;

use super::run::{Action, POLL_INTERVAL, Run};
use crate::engine::process::Lateness;
use crate::swarm::checks::delivery;
use crate::swarm::checks::failure::Failure;

impl Run<'_> {
    /// Runs the safety phase, in which faults are injected.
    pub(super) fn run_faults(&mut self) -> Result<(), Failure> {
        self.run_agenda(Instant::ORIGIN + self.script.ends)
    }

    /// Carries out the scheduled actions up to `end`.
    pub(super) fn run_agenda(&mut self, end: Instant) -> Result<(), Failure> {
        while let Some((&(at, _), _)) = self.agenda.first_key_value() {
            if at > end {
                break;
            }
            self.advance(at)?;
            if let Some((_, action)) = self.agenda.pop_first() {
                self.act(action)?;
            }
        }
        self.advance(end)
    }

    pub(super) fn act(&mut self, action: Action) -> Result<(), Failure> {
        match action {
            Action::Step(index) => self.take_step(index)?,
            Action::RemoveRules(rules) => rules
                .into_iter()
                .for_each(|rule| self.world.remove_rule(rule)),
            Action::EndDetour(id) => _ = self.world.network.topology.detours.remove(&id),
            Action::Stop(id) => self.world.exit(id),
            Action::RepeatOutage(slot, remaining) => self.repeat_outage(slot, remaining),
            Action::TimersOnTime(id) => self.world.delay_timers(id, Lateness::None),
            Action::Deploy(slot, gap, restart) => self.deploy(slot, gap, restart),
            Action::RestartIfDown(slot, restart) => self.restart_if_down(slot, restart),
            Action::Revert(slot, snapshot) => self.revert(slot, snapshot),
        }
        Ok(())
    }

    /// Runs until `end` or the first violation.
    pub(super) fn advance(&mut self, end: Instant) -> Result<(), Failure> {
        while self.world.now() < end {
            let step = end.since(self.world.now()).min(POLL_INTERVAL);
            // What nodes report about events and leaves must be true at that moment, so it is checked
            // after every event. Corrupted packets can forge the acks behind those reports.
            let mut claims = Ok(());
            self.world.run_until(step, |world| {
                if !self.script.corrupts_packets() {
                    claims = self.claims.check(world, &self.sent);
                }
                claims.is_err()
            });
            self.check_safety().and(claims)?;
        }
        Ok(())
    }

    /// Reports the world's first violation, and runs the checks that need not follow every event.
    fn check_safety(&mut self) -> Result<(), Failure> {
        if let Some(violation) = self.world.violations().first() {
            return Err(Failure {
                invariant: violation.invariant.to_owned(),
                at: violation.at,
                detail: violation.to_string(),
            });
        }

        self.poll_applications()?;
        // Corrupted packets can forge what the remaining checks compare.
        if self.script.corrupts_packets() {
            return Ok(());
        }

        for process in self.world.processes() {
            if delivery::is_taken_for_reverted(&self.world, process) {
                self.taken_for_reverted.insert(process.node_id);
            }
        }
        let answers = self.answers.check(&self.world, &self.history);
        answers.map_err(|violation| self.failed(violation.invariant, violation.detail))?;
        self.verdicts.check(&self.world, &self.history)
    }
}
