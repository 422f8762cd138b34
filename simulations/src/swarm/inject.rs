//! Fault injection.

use std::time::Duration;

use super::fault::{Fault, Slot, name};
use super::run::{Action, Run, first_address};
use crate::engine::process::{Condition, ProcessId};
use crate::engine::world::{Restart, Start, World};
use crate::net::rules::{Effect, Hosts, Rule, RuleId, TransportFilter};

/// The time from a leave to the end of the process.
const LEAVE_TIME: Duration = Duration::from_millis(1500);
/// The leave timeout.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);
/// Length of one short outage.
const DEAF_SLOT: Duration = Duration::from_millis(100);
/// From the start of one to the next.
const DEAF_PERIOD: Duration = Duration::from_secs(1);
/// A node's downtime in a rolling deployment.
const DEPLOY_DOWN: Duration = Duration::from_millis(500);
/// The coverage label of an announced restart.
pub(super) const ANNOUNCE_RESTART: &str = "announce-restart";

impl Run<'_> {
    /// Has the node announce a restart and end, if it is healthy.
    pub(super) fn announce_restart(&mut self, slot: Slot) {
        if let Some(id) = self.healthy(slot) {
            self.depart(id, World::announce_restart);
            self.coverage.count("fault", ANNOUNCE_RESTART);
        }
    }

    /// Has the node hand over its events and end, if it is healthy.
    pub(super) fn hand_over(&mut self, slot: Slot) {
        if let Some(id) = self.healthy(slot) {
            self.depart(id, |world, id, timeout| {
                world.command(id, rumord::protocol::Command::HandOver { timeout });
            });
        }
    }

    /// Has a process begin a departure, and end soon after.
    fn depart(&mut self, id: ProcessId, begin: fn(&mut World, ProcessId, Duration)) {
        let now = self.world.now();
        self.claims
            .expect_departure(self.world.process(id), now, LEAVE_TIMEOUT);
        begin(&mut self.world, id, LEAVE_TIMEOUT);
        self.plan_at(now + LEAVE_TIME, Action::Stop(id));
    }

    pub(super) fn stall_disk(&mut self, slot: Slot, length: Duration) {
        if let Some(id) = self.running(slot) {
            self.world.stall_disk(id, length);
            self.coverage.count("fault", "stall-disk");
        }
    }

    pub(super) fn firewall(&mut self, slot: Slot, rejects: bool, length: Duration) {
        if let Some(id) = self.slots[slot] {
            let rules = match rejects {
                true => self.world.reject(id),
                false => self.world.partition(&[id]),
            };
            self.lift_later(rules.to_vec(), length);
            self.coverage.count("fault", "firewall");
        }
    }

    /// Injects `fault` if it applies to its target.
    pub(super) fn begin(&mut self, fault: &Fault) {
        if self.inject_fault(fault).is_some() {
            self.coverage.count("fault", fault.word());
        } else {
            self.coverage.count("skipped", fault.word());
        }
    }

    /// Returns `None` if the fault does not apply.
    fn inject_fault(&mut self, fault: &Fault) -> Option<()> {
        match fault {
            Fault::Crash(slot) => {
                let id = self.running(*slot)?;
                self.world.crash(id);
            }
            Fault::Restart(slot, way) => self.restart(*slot, *way)?,
            Fault::Leave(slot) => {
                let id = self.healthy(*slot)?;
                self.depart(id, World::leave);
                self.application.catalog.note_leave(&self.world, id);
            }
            Fault::Pause(slot, length) => {
                let id = self.standing(*slot, *length)?;
                self.world.pause(id, *length);
            }
            Fault::Outage(slot, length) => {
                let id = self.standing(*slot, *length)?;
                self.world.outage(id, *length);
            }
            Fault::BlockIo(slot, length) => {
                let id = self.standing(*slot, *length)?;
                self.world.block_io(id, *length);
            }
            Fault::DeafSlots(slot, times) => {
                self.healthy(*slot)?;
                self.deafen_again(*slot, *times);
            }
            _ => return self.inject_host_fault(fault),
        }
        Some(())
    }

    fn inject_host_fault(&mut self, fault: &Fault) -> Option<()> {
        match fault {
            Fault::Starve(slot, length) => {
                let id = self.healthy(*slot)?;
                self.world.starve(id, *length);
            }
            Fault::SlowTimers(slot, lateness, length) => {
                let id = self.healthy(*slot)?;
                self.world.delay_timers(id, *lateness);
                self.plan_at(self.world.now() + *length, Action::TimersOnTime(id));
            }
            Fault::StepClock(slot, seconds) => {
                let id = self.slots[*slot]?;
                self.world.step_wall_clock(id, *seconds);
            }
            Fault::Deploy(gap, way) => self.deploy(0, *gap, *way),
            Fault::Forget(asked, whom) => {
                let (id, whom) = (self.healthy(*asked)?, self.slots[*whom]?);
                let whom = self.world.process(whom).name.clone();
                self.answers.overruled.insert(id);
                self.world.forget(id, &whom);
            }
            _ => return self.inject_network_fault(fault),
        }
        Some(())
    }

    fn inject_network_fault(&mut self, fault: &Fault) -> Option<()> {
        match fault {
            Fault::OneWayCut(from, to, carried, length) => {
                let rule = self.cut(*from, *to, *carried)?;
                self.lift_later(vec![rule], *length);
            }
            Fault::Cut(one, other, carried, length) => {
                let forth = self.cut(*one, *other, *carried)?;
                let back = self.cut(*other, *one, *carried)?;
                self.lift_later(vec![forth, back], *length);
            }
            Fault::Partition(side, length) => {
                let ids: Vec<_> = side.iter().filter_map(|&slot| self.running(slot)).collect();
                let rules = self.world.partition(&ids).to_vec();
                self.lift_later(rules, *length);
            }
            Fault::Deafen(slot, carried, length) => {
                let rule = self.world.block_inbound(self.running(*slot)?, *carried);
                self.lift_later(vec![rule], *length);
            }
            Fault::Mute(slot, carried, length) => {
                let rule = self.world.block_outbound(self.running(*slot)?, *carried);
                self.lift_later(vec![rule], *length);
            }
            Fault::Hold(from, to, length) => {
                let [from_host, to_host] = [*from, *to].map(|slot| self.host(slot));
                let rule = self.world.add_rule(Rule {
                    from: from_host?,
                    to: to_host?,
                    carried: TransportFilter::Datagrams,
                    effect: Effect::Hold,
                });
                self.lift_later(vec![rule], *length);
            }
            Fault::Lossy(slot, share, length) => {
                let rules = self.lose(*slot, *share)?;
                self.lift_later(rules, *length);
            }
            Fault::Twin(slot, length) => self.start_twin(*slot, *length)?,
            Fault::Crowd(slot) => self.crowd(*slot)?,
            _ => return None,
        }
        Some(())
    }

    /// The process of a slot, if one runs, however badly.
    pub(super) fn running(&self, slot: Slot) -> Option<ProcessId> {
        self.slots[slot].filter(|&id| self.world.process(id).is_up())
    }

    /// The process of a slot, if it is running normally.
    pub(super) fn healthy(&self, slot: Slot) -> Option<ProcessId> {
        self.running(slot)
            .filter(|&id| self.world.process(id).condition == Condition::Running)
    }

    /// Picks a healthy process to stall, and records the stall.
    fn standing(&mut self, slot: Slot, length: Duration) -> Option<ProcessId> {
        let id = self.healthy(slot)?;
        let (now, host) = (self.world.now(), self.world.address(id));
        self.history.record_stall(now..now + length, host);
        Some(id)
    }

    fn host(&self, slot: Slot) -> Option<Hosts> {
        Some(Hosts::one(self.world.address(self.running(slot)?)))
    }

    fn cut(&mut self, from: Slot, to: Slot, carried: TransportFilter) -> Option<RuleId> {
        let (from, to) = (self.running(from)?, self.running(to)?);
        Some(self.world.cut(from, to, carried))
    }

    fn lose(&mut self, slot: Slot, share: f64) -> Option<Vec<RuleId>> {
        let one = self.running(slot)?;
        Some(self.world.lose(one, share).to_vec())
    }

    /// Records new rules, and lifts them after `length`.
    pub(super) fn lift_later(&mut self, rules: Vec<RuleId>, length: Duration) {
        let now = self.world.now();
        for rule in rules
            .iter()
            .filter_map(|&it| self.world.network.rules().get(it))
        {
            self.history.record_rule(now..now + length, rule);
        }
        self.plan_at(now + length, Action::Lift(rules));
    }

    /// Starts a short outage and schedules `left - 1` more.
    pub(super) fn deafen_again(&mut self, slot: Slot, left: u32) {
        if let Some(id) = self.standing(slot, DEAF_SLOT) {
            self.world.outage(id, DEAF_SLOT);
        }
        if left > 1 {
            let next = Action::DeafSlots(slot, left - 1);
            self.plan_at(self.world.now() + DEAF_PERIOD, next);
        }
    }

    pub(super) fn restart(&mut self, slot: Slot, way: Restart) -> Option<()> {
        let id = self.slots[slot]?;
        // Failures alternate between the process and its host.
        if id.0.is_multiple_of(2) {
            self.world.exit(id);
        } else {
            self.world.crash(id);
        }
        self.slots[slot] = Some(
            self.world
                .restart_through(id, way, self.seeds[slot].clone()),
        );
        Some(())
    }

    /// Restarts the node of a slot, if it runs, and after `gap` those of all later ones.
    pub(super) fn deploy(&mut self, slot: Slot, gap: Duration, way: Restart) {
        if let Some(id) = self.running(slot) {
            self.world.crash(id);
            let back = self.world.now() + DEPLOY_DOWN;
            self.plan_at(back, Action::Return(slot, way));
        }
        if slot + 1 < self.slots.len() {
            let next = Action::Deploy(slot + 1, gap, way);
            self.plan_at(self.world.now() + gap, next);
        }
    }

    /// The node of a slot comes back, unless something else has brought it back meanwhile.
    pub(super) fn come_back(&mut self, slot: Slot, way: Restart) {
        if self.running(slot).is_none() {
            self.restart(slot, way);
        }
    }

    fn crowd(&mut self, slot: Slot) -> Option<()> {
        let address = [self.world.address(self.running(slot)?)];
        for other in 0..self.slots.len() {
            if let Some(id) = self.running(other) {
                self.world.join(id, &address);
            }
        }
        Some(())
    }

    fn start_twin(&mut self, slot: Slot, length: Duration) -> Option<()> {
        self.running(slot)?;
        let join = (0..self.slots.len()).map(first_address);
        let twin = self.world.start(Start::named(&name(slot)).joining(join));
        self.twins.push(twin);
        self.plan_at(self.world.now() + length, Action::Stop(twin));
        Some(())
    }
}
