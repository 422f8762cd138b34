//! Takes the steps of a script.

use std::mem::discriminant;

use rumord::member::Delivery;

use super::application::CATALOG_INVARIANT;
use super::events::Sent;
use super::failure::Failure;
use super::fault::{Slot, name};
use super::fleet::Act;
use super::key_changes;
use super::metadata::What;
use super::operations::Kind;
use super::reports::Reporting;
use super::run::{Run, first_address};
use super::script::{Batch, Step};
use crate::engine::process::{Process, ProcessId};
use crate::engine::world::Start;

impl Run<'_> {
    pub(super) fn take_step(&mut self, index: usize) -> Result<(), Failure> {
        let (earlier, (_, step)) = (&self.script.steps[..index], &self.script.steps[index]);
        // Steps of one kind are numbered, so that their contents differ.
        let is_alike = |it: &&(_, Step)| discriminant(&it.1) == discriminant(step);
        let number = || earlier.iter().filter(is_alike).count();
        match *step {
            Step::Start(slot, ref join, drift) => {
                self.start(slot, join.as_deref().unwrap_or_default(), drift);
            }
            Step::Fault(ref fault) => self.begin(fault),
            Step::AnnounceRestart(slot) => self.announce_restart(slot),
            Step::HandOver(slot) => self.hand_over(slot),
            Step::ExpectScaleDowns(slot) => {
                if let Some(id) = self.healthy(slot) {
                    self.world
                        .command(id, rumord::protocol::Command::ExpectScaleDowns);
                }
            }
            Step::Describe(slot, what) => self.describe(slot, what, number())?,
            Step::SetZone(slot, zone) => self.set_zone(slot, zone)?,
            Step::Publish(slot, batch) => self.publish(slot, batch, number()),
            Step::PublishOnce(slot, key, body) => self.publish_once(slot, key, body),
            Step::StallDisk(slot, length) => self.stall_disk(slot, length),
            Step::Firewall(slot, rejects, length) => self.firewall(slot, rejects, length),
            Step::ImpairLinks(fault) => self.impair_links(fault),
            Step::Rekey(slot, change) => self.rekey(slot, change),
            Step::Report(slot, about, answered) => self.report(slot, about, answered),
            Step::Operate(slot, kind, seed) => {
                if matches!(kind, Kind::ForceForget(_) | Kind::Act(Act::Cleanup)) {
                    self.answers.overruled.extend(self.slots[slot]);
                }
                self.operate(slot, kind, seed)?;
            }
        }
        Ok(())
    }

    fn start(&mut self, slot: Slot, join: &[Slot], drift_ppm: i32) {
        self.seeds[slot] = join.iter().copied().map(first_address).collect();
        let id = self.world.start(Start {
            address: Some(first_address(slot)),
            drift_ppm,
            ..Start::named(&name(slot)).joining(self.seeds[slot].clone())
        });
        self.slots[slot] = Some(id);
    }

    fn describe(&mut self, slot: Slot, what: What, number: usize) -> Result<(), Failure> {
        if let Some(id) = self.healthy(slot) {
            let catalog = &mut self.application.catalog;
            let changed = catalog.describe(&mut self.world, id, what.change(number));
            self.require(CATALOG_INVARIANT, changed)?;
            self.coverage.count("saying", what.word());
        }
        Ok(())
    }

    fn set_zone(&mut self, slot: Slot, zone: Option<u8>) -> Result<(), Failure> {
        if let Some(id) = self.healthy(slot) {
            let changed = self.application.catalog.set_zone(&mut self.world, id, zone);
            self.require(CATALOG_INVARIANT, changed)?;
            self.coverage.count("sites", "zone-change");
        }
        Ok(())
    }

    /// The process of `slot`, if an agent in its state would accept an event.
    pub(super) fn publisher(&self, slot: Slot) -> Option<ProcessId> {
        self.healthy(slot).filter(|&id| {
            let Process { node, disk, .. } = self.world.process(id);
            node.state().ready
                && !node.event_backlog().lagging
                && disk.stalled_until <= self.world.now()
        })
    }

    fn publish(&mut self, slot: Slot, batch: Batch, number: usize) {
        let Some(id) = self.publisher(slot) else {
            return;
        };
        let events = self.world.publish(id, batch.delivery, batch.bodies(number));
        if batch.delivery == Delivery::AtLeastOnce {
            self.sent.push(Sent::now(&self.world, id, events));
        }
        self.coverage.count("sending", batch.word());
    }

    fn rekey(&mut self, slot: Slot, step: key_changes::Step) {
        let Some(id) = self.healthy(slot) else {
            return;
        };
        match step.change() {
            Some(change) => self.world.change_keyring(id, &change),
            None => self.world.poll_keyrings(id),
        }
        self.coverage.count("rekeying", step.word());
    }

    fn report(&mut self, slot: Slot, about: Slot, answered: bool) {
        if let Some((id, about)) = self.healthy(slot).zip(self.slots[about]) {
            self.world
                .report_traffic(id, about, answered.into(), (!answered).into());
            self.coverage
                .count("reporting", Reporting::WORDS[usize::from(answered)]);
        }
    }
}
