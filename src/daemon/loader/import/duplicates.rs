//! Resolves repeated IDs as Consul does.
//!
//! Consul registers the services in order, each with its checks, and then the other checks. Each
//! replaces an earlier one with its ID. A replaced service leaves its checks to its successor.

use std::collections::BTreeMap;
use std::mem;
use std::path::Path;

use crate::daemon::consul::definitions::file::{Content, Entry, Id};
use crate::daemon::services::checks::Check;

/// Keeps the last entry for each ID, in the place of the first. Each entry comes with the path of its file.
pub(super) fn keep_last<'a>(
    mut entries: Vec<(&'a Path, Entry)>,
    notes: &mut Vec<String>,
) -> Vec<(&'a Path, Entry)> {
    // The sort is stable, and only moves the separate checks behind the services.
    entries.sort_by_key(|(_, entry)| matches!(entry.id, Some(Id::Check(_))));
    remove_replaced_checks(&mut entries, notes);

    let mut kept = Vec::<(&Path, Entry)>::new();
    let mut positions = BTreeMap::new();
    for (path, mut entry) in entries {
        // A new ID is given the position that its entry is about to get, so the lookup below finds nothing.
        let position = entry
            .id
            .clone()
            .map(|id| *positions.entry(id).or_insert(kept.len()));
        let Some((earlier_path, earlier)) = position.and_then(|index| kept.get_mut(index)) else {
            kept.push((path, entry));
            continue;
        };

        note_replacement(notes, &entry.label, earlier_path, path);
        if let (Some(old), Some(new)) = (checks_in(earlier), checks_in(&mut entry)) {
            // The inherited checks come first.
            new.splice(..0, mem::take(old));
            // `checks_of` names the instance that should have checks. It becomes critical if none of them is usable.
            entry.checks_of = entry.checks_of.or(earlier.checks_of.take());
        }
        *earlier_path = path;
        *earlier = entry;
    }
    kept
}

/// Removes the checks inside services whose ID is used again later. The others get explicit IDs, because a default ID
/// depends on the number of checks, which changes here.
fn remove_replaced_checks(entries: &mut [(&Path, Entry)], notes: &mut Vec<String>) {
    // The walk goes backwards, so this holds the file of the winning definition of each ID seen so far.
    let mut later = BTreeMap::new();
    for (path, entry) in entries.iter_mut().rev() {
        if let Some(Id::Check(id)) = &entry.id {
            later.entry(id.clone()).or_insert(*path);
        }
        let Ok(Content::Service(service)) = &mut entry.content else {
            continue;
        };

        let ids = Vec::from_iter(service.identified_checks().map(|(id, _)| id));
        let had_checks = !ids.is_empty();
        for (id, mut check) in ids.into_iter().zip(mem::take(&mut service.checks)).rev() {
            if let Some(winner) = later.get(&id) {
                note_replacement(notes, &format!("check {id}"), path, winner);
            } else {
                check.spec.id = Some(id.clone());
                later.insert(id, *path);
                service.checks.push(check);
            }
        }
        service.checks.reverse();
        // Later definitions have replaced all of its checks, so it has none in Consul either. It must not become
        // critical for lacking them, as it would with `checks_of`.
        if had_checks && service.checks.is_empty() {
            entry.checks_of = None;
        }
    }
}

fn note_replacement(notes: &mut Vec<String>, label: &str, earlier: &Path, later: &Path) {
    let places = if earlier == later {
        earlier.display().to_string()
    } else {
        format!("{} and {}", earlier.display(), later.display())
    };
    let label = label.escape_debug();
    let note = format!("{label}: defined twice, in {places}; the last one is used, as in Consul");
    // An ID that one file defines three times would get the same note twice.
    if notes.last() != Some(&note) {
        notes.push(note);
    }
}

fn checks_in(entry: &mut Entry) -> Option<&mut Vec<Check>> {
    match &mut entry.content {
        Ok(Content::Service(service)) => Some(&mut service.checks),
        _ => None,
    }
}
