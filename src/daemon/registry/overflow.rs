//! Lets the agent start when the saved state no longer fits in its metadata along with the settings.
//!
//! The settings take precedence. Saved instances that do not fit are withheld from the cluster, but
//! stay in the registry and its file.
//!
//! Those whose IDs sort last are withheld first. If that is not enough, the saved tags are dropped,
//! and as a last resort everything that was saved. `services.json.oversized` keeps a copy.

use std::path::Path;
use std::{fs, io};

use super::saved::FILE_NAME;
use super::state::{Origin, Output, State};
use crate::member::{self, Tags};

/// Returns as much of `restored` as fits. `configured` has only the settings, which are known to fit.
pub(super) fn fit(
    mut restored: State,
    mut configured: State,
    data_dir: &Path,
) -> io::Result<State> {
    if make_room(&mut restored) {
        return Ok(restored);
    }
    let path = data_dir.join(FILE_NAME);
    let copy = path.with_extension("json.oversized");
    fs::copy(path, &copy)?;
    restored.tags = configured.tags.clone();
    configured.window.clone_from(&restored.window);
    let (state, dropped) = match make_room(&mut restored) {
        true => (restored, "the saved tags"),
        false => (configured, "the saved tags, services and checks"),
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
    state.withheld.clear();
    if fits(state, &tags) {
        return true;
    }
    let instances = state.instances.iter();
    let saved = instances.filter(|(_, local)| local.origin != Origin::Settings);
    let keys: Vec<String> = saved.map(|(key, _)| key.clone()).collect();
    let first_withheld = keys.partition_point(|last_kept| {
        let rest = keys.iter().filter(|key| *key > last_kept);
        state.withheld = rest.cloned().collect();
        fits(state, &tags)
    });
    state.withheld = keys.into_iter().skip(first_withheld).collect();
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
