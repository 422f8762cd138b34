//! Describes the effect of an edit. One that repeats the current state has none.

use std::sync::Arc;

use super::{LocalCheck, Origin, State, target_digest};
use crate::api::CheckState;

/// Receives each change of a client, with the name of the service concerned.
pub(crate) type Author = Arc<dyn Fn(Option<&str>, &str) + Send + Sync>;

pub(crate) fn report(old: &State, new: &State, author: &Author) {
    let changed = || new.instances.changes_since(&old.instances);
    for (was, local) in changed().filter_map(|(_, was, local)| Some((was, local?))) {
        let service = Some(&*local.instance.name);
        let id = &local.instance.id;
        match was {
            None => author(service, &format!("registered {id}")),
            Some(was) if (&was.instance, was.origin) != (&local.instance, local.origin) => {
                author(service, &format!("changed {id}"))
            }
            Some(was) if was.maintenance != local.maintenance => {
                author(service, &maintenance(id, local.maintenance.as_deref()))
            }
            Some(_) => {}
        }
    }

    for gone in changed().filter_map(|(_, was, local)| was.filter(|_| local.is_none())) {
        author(
            Some(&gone.instance.name),
            &format!("deregistered {}", gone.instance.id),
        );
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
        let owner = check
            .service
            .as_ref()
            .and_then(|key| old.instances.get(key).and(new.instances.get(key)));
        if owner.is_some() || check.service.is_none() {
            author(
                owner.map(|owner| &*owner.instance.name),
                &format!("{verb} check {id}"),
            );
        }
    };

    let changed = || new.checks.changes_since(&old.checks);
    for (id, was, check) in changed().filter_map(|(id, was, check)| Some((id, was, check?))) {
        match was {
            None => report("added", id, check),
            Some(was) if (&was.definition, &was.service) != (&check.definition, &check.service) => {
                report("changed", id, check)
            }
            Some(_) => {}
        }
    }

    for (id, was, check) in changed() {
        if let (Some(was), None) = (was, check) {
            report("removed", id, was);
        }
    }
}

/// Logs the checks that a registration of the instance `key` has dropped, because its client may not know of
/// them. A program replaces its own TTL check at every start, and may change its other checks.
/// A check from the settings also counts as dropped if its target has changed.
pub(crate) fn warn_of_lost_checks(old: &State, new: &State, key: &str) {
    let Some(local) = new.instances.get(key) else {
        return;
    };

    // A TTL check has no target, and its client knows it by its ID.
    let identity = |id: &String, check: &LocalCheck| {
        (
            target_digest(&check.definition),
            check.is_ttl().then(|| id.clone()),
        )
    };
    let kept = new.checks.of(Some(key)).into_iter();
    let kept = Vec::from_iter(kept.map(|(id, check)| identity(id, check)));

    for (id, check) in old.checks.of(Some(key)) {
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
