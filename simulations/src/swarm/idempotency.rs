//! Events with idempotency keys, which clients retry on other nodes, sometimes with another body.

use std::collections::BTreeMap;

use rumord::member::{Delivery, EventKey};
use rumord::situation;

use super::events::Sent;
use super::fault::Slot;
use super::run::Run;
use crate::engine::process::ProcessId;
use crate::engine::world::World;

impl Run<'_> {
    /// Publishes an event unless the node knows its key, as an agent does.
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
        self.sent.push(Sent::now(&self.world, id, events));
        self.coverage.count("key", "new");
    }
}

/// Checks that members which have received the same events under a key show the same body, in
/// whichever order those arrived.
///
/// # Errors
/// Names two members that differ.
pub fn check_winners(world: &World, core: &[ProcessId]) -> Result<(), String> {
    let mut first_with = BTreeMap::new();
    for process in core.iter().map(|&id| world.process(id)) {
        for (&key, (winner, _)) in &process.store.winners {
            let copies = process
                .store
                .events()
                .iter()
                .filter(|it| it.key == Some(key));
            situation::note_if("key-has-two-bodies", || {
                !copies.clone().all(|it| it.says_the_same(winner))
            });
            let mut copies = Vec::from_iter(copies.map(|it| it.event_ref()));
            copies.sort_unstable();
            let (other, theirs) = *first_with.entry(copies).or_insert((&process.name, winner));
            if !winner.says_the_same(theirs) {
                return Err(format!(
                    "{} shows {winner:?}, but {other} {theirs:?}",
                    process.name
                ));
            }
        }
    }
    Ok(())
}
