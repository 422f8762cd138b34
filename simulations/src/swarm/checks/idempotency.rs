//! Checks that members agree on the event that wins an idempotency key. Clients retry such events
//! on other nodes, sometimes with another body.
//!
//! A member may store several events with one key. The *winner* is the one that it shows for the key.

use std::collections::BTreeMap;

use rumord::internals::situation;
use rumord::member::{NodeName, UserEvent};

use crate::engine::process::ProcessId;
use crate::engine::world::World;

/// The winner that one member shows.
struct Choice<'a> {
    member: &'a NodeName,
    winner: &'a UserEvent,
}

/// Checks that members which have received the same events under a key show the same body, in
/// whichever order those arrived.
///
/// # Errors
/// Names two members that differ.
pub fn check_winners(world: &World, members: &[ProcessId]) -> Result<(), String> {
    // For each set of competing events, the choice of the first member that has exactly that set.
    let mut first_choices = BTreeMap::new();

    for process in members.iter().map(|&id| world.process(id)) {
        let member = &process.name;
        for (&key, (winner, _)) in &process.store.winners {
            let stored = process.store.events().iter();
            let candidates = stored.filter(|event| event.key == Some(key));
            situation::note_if("key-has-two-bodies", || {
                !candidates.clone().all(|event| event.says_the_same(winner))
            });

            let mut candidate_ids = Vec::from_iter(candidates.map(|event| event.event_ref()));
            candidate_ids.sort_unstable();
            let first = first_choices
                .entry(candidate_ids)
                .or_insert(Choice { member, winner });
            if !winner.says_the_same(first.winner) {
                return Err(format!(
                    "{member} shows {winner:?}, but {} {:?}",
                    first.member, first.winner
                ));
            }
        }
    }
    Ok(())
}
