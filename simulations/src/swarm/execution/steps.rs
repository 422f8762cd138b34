//! Carries out the steps of a script. A step is skipped if its node is in no state to take it.
//!
//! A *slot* is one node's place in the cluster. It keeps its name while processes come and go.

use std::mem::discriminant;

use rumord::member::{Delivery, EventKey};

use super::application::CATALOG_INVARIANT;
use super::run::Run;
use crate::engine::process::{Process, ProcessId};
use crate::engine::world::Start;
use crate::swarm::checks::delivery::PublishedBatch;
use crate::swarm::checks::failure::Failure;
use crate::swarm::plan::events::Batch;
use crate::swarm::plan::fault::{Slot, first_address, name};
use crate::swarm::plan::key_changes::KeyChange;
use crate::swarm::plan::metadata::MetadataEdit;
use crate::swarm::plan::operations::{FleetOperation, OperationKind};
use crate::swarm::plan::script::Step;

impl Run<'_> {
    pub(super) fn take_step(&mut self, index: usize) -> Result<(), Failure> {
        let earlier = &self.script.steps[..index];
        let (_, step) = &self.script.steps[index];

        // Steps of one kind are numbered, so that their contents differ.
        let is_alike = |(_, other): &&(_, Step)| discriminant(other) == discriminant(step);
        let number = || earlier.iter().filter(is_alike).count();

        match *step {
            Step::Start(slot, ref join, drift) => {
                self.start(slot, join.as_deref().unwrap_or_default(), drift);
            }
            Step::Fault(ref fault) => self.inject(fault),
            Step::AnnounceRestart(slot) => self.announce_restart(slot),
            Step::HandOver(slot) => self.hand_over(slot),
            Step::ExpectScaleDowns(slot) => self.world.expect_scale_downs(&name(slot)),
            Step::ChangeMetadata(slot, change) => self.change_metadata(slot, change, number())?,
            Step::SetZone(slot, zone) => self.set_zone(slot, zone)?,
            Step::Publish(slot, batch) => self.publish(slot, batch, number()),
            Step::PublishOnce(slot, key, body) => self.publish_once(slot, key, body),
            Step::StallDisk(slot, length) => self.stall_disk(slot, length),
            Step::Firewall(slot, policy, length) => self.firewall(slot, policy, length),
            Step::ImpairLinks(fault) => self.impair_links(fault),
            Step::ChangeKeys(slot, change) => self.change_keys(slot, change),
            Step::Report {
                slot,
                about,
                answered,
            } => self.report(slot, about, answered),
            Step::Operate(slot, kind, seed) => {
                if matches!(
                    kind,
                    OperationKind::ForceForget(_) | OperationKind::Fleet(FleetOperation::Cleanup)
                ) {
                    self.answers.told_to_forget.extend(self.slots[slot]);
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

    fn change_metadata(
        &mut self,
        slot: Slot,
        change: MetadataEdit,
        number: usize,
    ) -> Result<(), Failure> {
        if let Some(id) = self.healthy(slot) {
            let catalog = &mut self.application.catalog;
            let changed = catalog.change_metadata(&mut self.world, id, change.change(number));
            self.require(CATALOG_INVARIANT, changed)?;
            self.coverage.count("saying", change.word());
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
            self.sent.push(PublishedBatch::now(&self.world, id, events));
        }
        self.coverage.count("sending", batch.word());
    }

    fn change_keys(&mut self, slot: Slot, step: KeyChange) {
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
            let successes = u32::from(answered);
            let failures = u32::from(!answered);
            self.world.report_traffic(id, about, successes, failures);
            let label = if answered { "answered" } else { "failed" };
            self.coverage.count("reporting", label);
        }
    }

    /// Publishes an event unless the node knows its idempotency key, as an agent does.
    pub(super) fn publish_once(&mut self, slot: Slot, key: u8, body: u8) {
        let Some(id) = self.publisher(slot) else {
            return;
        };
        let key = EventKey([key; 16]);
        if self.world.process(id).store.winners.contains_key(&key) {
            return self.coverage.count("key", "known");
        }
        let events =
            self.world
                .publish_keyed(id, Delivery::AtLeastOnce, Some(key), vec![vec![body]]);
        self.sent.push(PublishedBatch::now(&self.world, id, events));
        self.coverage.count("key", "new");
    }
}
