//! Injects faults into the simulated world, and schedules their ends.
//!
//! A *slot* is one node's place in the cluster. It keeps its name while processes come and go.
//! A fault is skipped if its slot has no process in a state that the fault can strike.

use std::time::Duration;

use super::run::{Action, Run};
use crate::engine::process::ProcessId;
use crate::engine::world::{Restart, Start, World};
use crate::net::rules::{Effect, Hosts, Rule, RuleId, TransportFilter};
use crate::swarm::plan::fault::{ANNOUNCE_RESTART, Fault, Slot, first_address, name, slot_of};
use crate::swarm::plan::script::{FirewallPolicy, Impairment, LinkFault};

/// The time from a leave to the end of the process.
const LEAVE_TIME: Duration = Duration::from_millis(1500);
/// The time that a departing node may wait for its peers.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);
/// The length of one short outage.
const SHORT_OUTAGE: Duration = Duration::from_millis(100);
/// The time from the start of one short outage to the next.
const SHORT_OUTAGE_PERIOD: Duration = Duration::from_secs(1);
/// A node's downtime in a rolling deployment.
const DEPLOY_DOWN: Duration = Duration::from_millis(500);

impl Run<'_> {
    /// Makes the node announce a restart and exit, if it is healthy.
    pub(super) fn announce_restart(&mut self, slot: Slot) {
        if let Some(id) = self.healthy(slot) {
            self.depart(id, World::announce_restart);
            self.coverage.count("fault", ANNOUNCE_RESTART);
        }
    }

    /// Makes the node hand over its events and exit, if it is healthy.
    pub(super) fn hand_over(&mut self, slot: Slot) {
        if let Some(id) = self.healthy(slot) {
            self.depart(id, |world, id, timeout| {
                world.command(id, rumord::protocol::Command::HandOver { timeout });
            });
        }
    }

    /// Begins a departure, and schedules the exit of the process.
    fn depart(&mut self, id: ProcessId, begin: fn(&mut World, ProcessId, Duration)) {
        let now = self.world.now();
        self.claims
            .expect_departure(self.world.process(id), now, LEAVE_TIMEOUT);
        begin(&mut self.world, id, LEAVE_TIMEOUT);
        self.schedule(now + LEAVE_TIME, Action::Stop(id));
    }

    pub(super) fn stall_disk(&mut self, slot: Slot, length: Duration) {
        if let Some(id) = self.running(slot) {
            self.world.stall_disk(id, length);
            self.coverage.count("fault", "stall-disk");
        }
    }

    pub(super) fn firewall(&mut self, slot: Slot, policy: FirewallPolicy, length: Duration) {
        if let Some(id) = self.slots[slot] {
            let rules = match policy {
                FirewallPolicy::Reject => self.world.reject(id),
                FirewallPolicy::Drop => self.world.partition(&[id]),
            };
            self.remove_rules_after(rules.to_vec(), length);
            self.coverage.count("fault", "firewall");
        }
    }

    /// Injects `fault` if it applies to its target.
    pub(super) fn inject(&mut self, fault: &Fault) {
        if self.try_inject(fault).is_some() {
            self.coverage.count("fault", fault.word());
        } else {
            self.coverage.count("skipped", fault.word());
        }
    }

    /// Returns `None` if the fault does not apply.
    fn try_inject(&mut self, fault: &Fault) -> Option<()> {
        match *fault {
            Fault::Crash(slot) => self.world.crash(self.running(slot)?),
            Fault::Restart(slot, restart) => self.restart(slot, restart)?,
            Fault::Leave(slot) => self.leave(self.healthy(slot)?),
            Fault::Deploy(gap, restart) => self.deploy(0, gap, restart),
            Fault::Duplicate(slot, length) => self.start_duplicate(slot, length)?,
            Fault::JoinAll(slot) => self.join_all_through(slot)?,
            Fault::Forget(node, member) => self.forget(self.healthy(node)?, self.slots[member]?),

            Fault::Pause(slot, length) => self.stall(slot, length, World::pause)?,
            Fault::Outage(slot, length) => self.stall(slot, length, World::outage)?,
            Fault::BlockIo(slot, length) => self.stall(slot, length, World::block_io)?,
            Fault::ShortOutages(slot, times) => {
                self.healthy(slot)?;
                self.repeat_outage(slot, times);
            }
            Fault::Starve(slot, length) => self.world.starve(self.healthy(slot)?, length),
            Fault::SlowTimers(slot, lateness, length) => {
                let id = self.healthy(slot)?;
                self.world.delay_timers(id, lateness);
                self.schedule(self.world.now() + length, Action::TimersOnTime(id));
            }
            Fault::StepClock(slot, seconds) => {
                self.world.step_wall_clock(self.slots[slot]?, seconds)
            }

            Fault::OneWayCut(from, to, transport, length) => {
                let rule = self.cut(from, to, transport)?;
                self.remove_rules_after(vec![rule], length);
            }
            Fault::Cut(one, other, transport, length) => {
                let forth = self.cut(one, other, transport)?;
                let back = self.cut(other, one, transport)?;
                self.remove_rules_after(vec![forth, back], length);
            }
            Fault::Partition(ref side, length) => {
                let ids: Vec<_> = side.iter().filter_map(|&slot| self.running(slot)).collect();
                let rules = self.world.partition(&ids);
                self.remove_rules_after(rules.to_vec(), length);
            }
            Fault::Deafen(slot, transport, length) => {
                let rule = self.world.block_inbound(self.running(slot)?, transport);
                self.remove_rules_after(vec![rule], length);
            }
            Fault::Mute(slot, transport, length) => {
                let rule = self.world.block_outbound(self.running(slot)?, transport);
                self.remove_rules_after(vec![rule], length);
            }
            Fault::Hold(from, to, length) => {
                let rule = self.world.add_rule(Rule {
                    from: self.host(from)?,
                    to: self.host(to)?,
                    carried: TransportFilter::Datagrams,
                    effect: Effect::Hold,
                });
                self.remove_rules_after(vec![rule], length);
            }
            Fault::Lossy(slot, share, length) => {
                let rules = self.world.lose(self.running(slot)?, share);
                self.remove_rules_after(rules.to_vec(), length);
            }
        }
        Some(())
    }

    fn leave(&mut self, id: ProcessId) {
        self.depart(id, World::leave);
        self.application.catalog.note_leave(&self.world, id);
    }

    fn forget(&mut self, id: ProcessId, member: ProcessId) {
        let member = self.world.process(member).name.clone();
        self.answers.told_to_forget.insert(id);
        self.world.forget(id, &member);
    }

    /// Stalls the process of `slot` if it is healthy, and records that for the checks.
    fn stall(
        &mut self,
        slot: Slot,
        length: Duration,
        begin: fn(&mut World, ProcessId, Duration),
    ) -> Option<()> {
        let id = self.healthy(slot)?;
        let now = self.world.now();
        let host = self.world.address(id);
        self.history.record_stall(now..now + length, host);
        begin(&mut self.world, id, length);
        Some(())
    }

    fn host(&self, slot: Slot) -> Option<Hosts> {
        Some(Hosts::one(self.world.address(self.running(slot)?)))
    }

    fn cut(&mut self, from: Slot, to: Slot, transport: TransportFilter) -> Option<RuleId> {
        let from = self.running(from)?;
        let to = self.running(to)?;
        Some(self.world.cut(from, to, transport))
    }

    /// Records new rules, and removes them after `length`.
    pub(super) fn remove_rules_after(&mut self, rules: Vec<RuleId>, length: Duration) {
        let now = self.world.now();
        for rule in rules
            .iter()
            .filter_map(|&id| self.world.network.rules().get(id))
        {
            self.history.record_rule(now..now + length, rule);
        }
        self.schedule(now + length, Action::RemoveRules(rules));
    }

    /// Starts a short outage and schedules `remaining - 1` more.
    pub(super) fn repeat_outage(&mut self, slot: Slot, remaining: u32) {
        self.stall(slot, SHORT_OUTAGE, World::outage);
        if remaining > 1 {
            let next = Action::RepeatOutage(slot, remaining - 1);
            self.schedule(self.world.now() + SHORT_OUTAGE_PERIOD, next);
        }
    }

    /// Stops the process of a slot and starts another. Returns `None` if the slot has never
    /// started.
    pub(super) fn restart(&mut self, slot: Slot, restart: Restart) -> Option<()> {
        let id = self.slots[slot]?;
        // Peers that watch a process notice an exit at once, but not a crash. Both are exercised.
        if id.0.is_multiple_of(2) {
            self.world.exit(id);
        } else {
            self.world.crash(id);
        }
        self.slots[slot] = Some(
            self.world
                .restart_through(id, restart, self.seeds[slot].clone()),
        );
        Some(())
    }

    /// Restarts the node of a slot, if it runs, and after `gap` those of all later ones.
    pub(super) fn deploy(&mut self, slot: Slot, gap: Duration, restart: Restart) {
        if let Some(id) = self.running(slot) {
            self.world.crash(id);
            let back = self.world.now() + DEPLOY_DOWN;
            self.schedule(back, Action::RestartIfDown(slot, restart));
        }
        if slot + 1 < self.slots.len() {
            let next = Action::Deploy(slot + 1, gap, restart);
            self.schedule(self.world.now() + gap, next);
        }
    }

    /// Restarts the node of a slot, unless another fault has restarted it meanwhile.
    pub(super) fn restart_if_down(&mut self, slot: Slot, restart: Restart) {
        if self.running(slot).is_none() {
            self.restart(slot, restart);
        }
    }

    fn join_all_through(&mut self, slot: Slot) -> Option<()> {
        let address = [self.world.address(self.running(slot)?)];
        for other in 0..self.slots.len() {
            if let Some(id) = self.running(other) {
                self.world.join(id, &address);
            }
        }
        Some(())
    }

    /// Runs a second process under the name of `slot` for `length`.
    fn start_duplicate(&mut self, slot: Slot, length: Duration) -> Option<()> {
        self.running(slot)?;
        let join = (0..self.slots.len()).map(first_address);
        let duplicate = self.world.start(Start::named(&name(slot)).joining(join));
        self.duplicates.push(duplicate);
        self.schedule(self.world.now() + length, Action::Stop(duplicate));
        Some(())
    }

    /// Starts `fault` between the addresses that the sites have had so far, and plans its end.
    pub(super) fn impair_links(&mut self, fault: LinkFault) {
        let site = self.script.site_of(fault.site);
        let other = fault.other.map(|slot| self.script.site_of(slot));
        let near = self.hosts(|candidate| candidate == site);
        let far = self
            .hosts(|candidate| candidate != site && other.is_none_or(|other| candidate == other));

        match fault.impairment {
            Impairment::Lose(share) => {
                let rules = [(&near, &far), (&far, &near)].map(|(from, to)| {
                    self.world.add_rule(Rule {
                        from: from.clone(),
                        to: to.clone(),
                        carried: TransportFilter::Everything,
                        effect: Effect::Lose(share),
                    })
                });
                self.remove_rules_after(rules.to_vec(), fault.length);
                self.coverage
                    .count("sites", if share < 1.0 { "lossy" } else { "cut" });
            }
            Impairment::Delay(delay) => {
                // The number of the action that will end the delay serves as its unique id.
                let id = self.scheduled;
                self.world
                    .network
                    .topology
                    .detours
                    .insert(id, ([near, far], delay));
                self.schedule(self.world.now() + fault.length, Action::EndDetour(id));
                self.coverage.count("sites", "slow");
            }
        }
    }

    /// The addresses of all processes, past and present, in the wanted sites.
    fn hosts(&self, is_wanted_site: impl Fn(usize) -> bool) -> Hosts {
        let is_wanted = |name: &str| {
            slot_of(name).is_some_and(|slot| is_wanted_site(self.script.site_of(slot)))
        };
        let processes = self
            .world
            .processes()
            .filter(|process| is_wanted(process.name.as_str()));
        processes.map(|process| process.address).collect()
    }

    /// Crashes the process of `slot`, if it has one.
    pub(super) fn stop(&mut self, slot: Slot) {
        if let Some(id) = self.slots[slot] {
            self.world.crash(id);
        }
    }
}
