//! Describes the effect of an edit for the history and the log, by comparing the states before and after it. An edit
//! that repeats the current state is therefore not reported.
//!
//! The state is the registry of this agent's service instances and health checks. The *key* of an instance is its ID in
//! lower case, and a *drain* is the maintenance of an instance or the node.

use std::sync::Arc;

use super::{LocalCheck, Origin, State, target_digest};
use crate::api::CheckState;

/// Records the changes that one client makes. It gets the name of the service concerned, and a description.
pub(crate) type Author = Arc<dyn Fn(Option<&str>, &str) + Send + Sync>;

/// Tells `author` of the changed instances, drains and checks. Removals come after additions.
pub(crate) fn report(old: &State, new: &State, author: &Author) {
    let changed = || new.instances.changes_since(&old.instances);
    for (_, before, after) in changed() {
        let Some(after) = after else { continue };
        let id = &after.instance.id;
        let detail = match before {
            None => format!("registered {id}"),
            Some(before) if before.instance != after.instance || before.origin != after.origin => {
                format!("changed {id}")
            }
            Some(before) if before.maintenance != after.maintenance => {
                maintenance(id, after.maintenance.as_deref())
            }
            Some(_) => continue,
        };
        author(Some(&after.instance.name), &detail);
    }

    for (_, before, after) in changed() {
        if let (Some(gone), None) = (before, after) {
            let detail = format!("deregistered {}", gone.instance.id);
            author(Some(&gone.instance.name), &detail);
        }
    }

    if old.maintenance != new.maintenance {
        author(
            None,
            &maintenance("all instances", new.maintenance.as_deref()),
        );
    }
    report_checks(old, new, author);
}

/// Omits the checks that come and go with their instance.
fn report_checks(old: &State, new: &State, author: &Author) {
    let report = |verb, id, check: &LocalCheck| {
        let detail = format!("{verb} check {id}");
        // A check without an instance belongs to the node.
        let Some(key) = &check.service else {
            return author(None, &detail);
        };
        if let (Some(_), Some(owner)) = (old.instances.get(key), new.instances.get(key)) {
            author(Some(&owner.instance.name), &detail);
        }
    };

    let changed = || new.checks.changes_since(&old.checks);
    for (id, before, after) in changed() {
        let Some(after) = after else { continue };
        match before {
            None => report("added", id, after),
            Some(before)
                if before.definition != after.definition || before.service != after.service =>
            {
                report("changed", id, after)
            }
            Some(_) => {}
        }
    }

    for (id, before, after) in changed() {
        if let (Some(gone), None) = (before, after) {
            report("removed", id, gone);
        }
    }
}

/// Logs the checks that a registration of the instance `key` has dropped, because its client may not know of them.
pub(crate) fn warn_of_lost_checks(old: &State, new: &State, key: &str) {
    let Some(local) = new.instances.get(key) else {
        return;
    };

    // A check is kept if a new one probes the same target, under whatever ID. A TTL check has no target, so its ID
    // counts instead.
    let identity = |id: &String, check: &LocalCheck| {
        (
            target_digest(&check.definition),
            check.is_ttl().then(|| id.clone()),
        )
    };
    let kept = new.checks.of(Some(key)).into_iter();
    let kept = Vec::from_iter(kept.map(|(id, check)| identity(id, check)));

    for (id, check) in old.checks.of(Some(key)) {
        // Two replacements are intended, and need no warning: a client's check that keeps its ID, and the TTL check
        // that a program which uses the library replaces at every start. A check from the settings has no such
        // exemption, so it counts as dropped even if only its target has changed.
        let is_updated = check.origin != Origin::Settings
            && (new.checks.contains_key(id) || id.starts_with(CheckState::PROGRAM_PREFIX));
        if !is_updated && !kept.contains(&identity(id, check)) {
            tracing::warn!(
                instance = local.instance.id,
                check = id,
                "a registration has removed a health check of the instance that it replaces; to keep the \
                 check, include it in the registration"
            );
        }
    }
}

fn maintenance(subject: &str, reason: Option<&str>) -> String {
    match reason {
        None => format!("ended the maintenance of {subject}"),
        Some("") => format!("drained {subject} for maintenance"),
        Some(reason) => format!("drained {subject} for maintenance: {reason}"),
    }
}
