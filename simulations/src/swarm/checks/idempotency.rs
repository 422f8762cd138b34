//! Checks that members agree on the event that wins an idempotency key. Clients retry such events
//! on other nodes, sometimes with another body.

use std::collections::BTreeMap;

use rumord::situation;

use crate::engine::process::ProcessId;
use crate::engine::world::World;

/// Checks that members which have received the same events under a key show the same body, in
/// whichever order those arrived.
///
/// # Errors
/// Names two members that differ.
pub fn check_winners(world: &World, core: &[ProcessId]) -> Result<(), String> {
    let mut first_winner_by_copies = BTreeMap::new();
    for process in core.iter().map(|&id| world.process(id)) {
        for (&key, (winner, _)) in &process.store.winners {
            let copies = process
                .store
                .events()
                .iter()
                .filter(|event| event.key == Some(key));
            situation::note_if("key-has-two-bodies", || {
                !copies.clone().all(|event| event.says_the_same(winner))
            });

            let mut copies = Vec::from_iter(copies.map(|event| event.event_ref()));
            copies.sort_unstable();
            let (other, theirs) = *first_winner_by_copies
                .entry(copies)
                .or_insert((&process.name, winner));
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
