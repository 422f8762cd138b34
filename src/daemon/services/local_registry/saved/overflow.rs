//! Lets the agent start when its tags and services exceed the limits of the metadata that it gossips. They come from
//! the settings, and from the state that the last run has saved.
//!
//! The settings take precedence. Saved instances that do not fit are withheld from the cluster, but
//! stay in the registry and its file.
//!
//! The instances whose IDs sort last are withheld first. If that is not enough, the saved tags are dropped, and as a
//! last resort everything that was saved. `services.json.oversized` then keeps a copy.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::{FILE_NAME, Saved};
use crate::daemon::services::local_registry::state::{Origin, Output, State};
use crate::member;
use crate::member::Tags;
use crate::system::files::{PRIVATE, write_atomically};

/// Returns as much of `restored` as fits. `configured` has only the settings, which are known to fit.
pub(super) fn fit(
    mut restored: State,
    mut configured: State,
    saved: &Saved,
    data_dir: &Path,
) -> io::Result<State> {
    if make_room(&mut restored) {
        return Ok(restored);
    }
    let copy = data_dir.join(FILE_NAME).with_extension("json.oversized");
    write_atomically(&copy, &serde_json::to_vec(saved)?, PRIVATE)?;
    restored.tags = configured.tags.clone();
    // The maintenance window survives even if all other saved state is dropped.
    configured.window.clone_from(&restored.window);
    let (state, dropped) = if make_room(&mut restored) {
        (restored, "the saved tags")
    } else {
        (configured, "the saved tags, services and checks")
    };
    tracing::error!(
        copied_to = %copy.display(),
        "{dropped} do not fit with the settings and were dropped; set fewer of them again"
    );
    Ok(state)
}

/// Withholds saved instances until the rest fits, and returns whether it does.
fn make_room(state: &mut State) -> bool {
    let tags = state.tags.current();
    state.withheld = Arc::default();
    if fits(state, &tags) {
        return true;
    }
    let instances = state.instances.iter();
    let saved = instances.filter(|(_, local)| local.origin != Origin::Settings);
    let keys: Vec<String> = saved.map(|(key, _)| key.clone()).collect();
    // A binary search finds the longest prefix of the keys that fits. Each trial overwrites `withheld`, so the result
    // is assigned afterwards.
    let first_withheld = keys.partition_point(|last_kept| {
        let rest = keys.iter().filter(|key| *key > last_kept);
        state.withheld = Arc::new(rest.cloned().collect());
        fits(state, &tags)
    });
    state.withheld = Arc::new(keys.into_iter().skip(first_withheld).collect());
    // With all saved instances withheld, the rest may still be too large.
    if !fits(state, &tags) {
        return false;
    }
    tracing::error!(
        instances = ?state.withheld,
        "these saved service instances do not fit with the settings and get no traffic; remove \
         instances to make room"
    );
    true
}

fn fits(state: &State, tags: &Tags) -> bool {
    member::initial_metadata(tags, &state.service_set(Output::Gossiped)).is_ok()
}
