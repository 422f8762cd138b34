//! Changes the tags, attributes, services and maintenance window of this node.
//!
//! Each change publishes a new version of the whole metadata. Its [`Pace`] decides how soon that is *released* to the
//! peers, so that a burst of changes can share one update. An *attribute* is a reserved tag that rumord sets itself.

use std::time::Duration;

use crate::member::{
    Attribute, Metadata, MetadataError, Record, ServiceChange, ServiceError, ServiceSet,
};
use crate::protocol::context::Context;
use crate::protocol::gossip::{Disseminator, Pace};
use crate::protocol::interface::command::MetadataChange;
use crate::protocol::interface::effects::MetadataOutcome;
use crate::wire::{Age, RecordUpdate};

/// Applies `change`, and gossips the result.
pub fn change_local(
    cx: &mut Context,
    gossip: &mut Disseminator,
    change: &MetadataChange,
) -> Result<MetadataOutcome, MetadataError> {
    let Some(current) = cx.own_metadata() else {
        // Unreachable: the local record always has current metadata.
        return Ok(MetadataOutcome::Unchanged);
    };

    let with_window = |maintenance| Metadata {
        maintenance,
        ..Metadata::clone(current)
    };
    let changed = match change {
        MetadataChange::Tags(tags) => {
            let mut metadata = Metadata::clone(current);
            metadata.replace_tags(tags).then_some(metadata)
        }
        MetadataChange::Tag(key, value) => current.with_tag(key, value.as_deref()),
        MetadataChange::Attribute(attribute, value) => {
            let value = (!value.is_empty()).then_some(value.as_str());
            return update_attribute(cx, gossip, *attribute, value);
        }
        MetadataChange::BeginMaintenance(window) => Some(with_window(Some(window.clone()))),
        MetadataChange::EndMaintenance => current.maintenance.is_some().then(|| with_window(None)),
    };
    let Some(metadata) = changed else {
        return Ok(MetadataOutcome::Unchanged);
    };
    if change.is_for_tags() {
        return publish_tags(cx, gossip, metadata);
    }

    // A maintenance window affects failure detection, so the peers must learn of it at once.
    let window = metadata.maintenance.as_ref();
    let window_left = window.map_or(Duration::ZERO, |window| window.length);
    replace_local(cx, gossip, metadata, window_left, Pace::Immediate)?;
    Ok(MetadataOutcome::Changed)
}

/// Applies all `changes` or none, and gossips the result. If the first change names an instance that did not exist, the
/// outcome is `Absent` for a removal, and otherwise `Added`.
pub fn change_services(
    cx: &mut Context,
    gossip: &mut Disseminator,
    changes: &[ServiceChange],
) -> Result<MetadataOutcome, ServiceError> {
    let Some(current) = cx.own_metadata() else {
        return Ok(MetadataOutcome::Unchanged);
    };

    let mut set = current.service_set();
    let is_new = |change: &&ServiceChange| change.id().is_some_and(|id| set.instance(id).is_none());
    let first_if_new = changes.first().filter(is_new);
    // `cx.released` is set only while changes are withheld. Otherwise peers have been sent the current services.
    let released = cx.released.as_ref().map(|released| released.service_set());
    let pace = pace_of(changes, released.as_ref().unwrap_or(&set));

    changes.iter().try_for_each(|change| set.apply(change))?;
    let mut metadata = (**current).clone();
    cx.with_compression(cx.local.hash, |compression| {
        metadata.set_services(&set, compression)
    })?;

    // A failing instance must lose its traffic, even if its first report adds a check that exceeds a limit.
    let is_health = |change: &ServiceChange| matches!(change, ServiceChange::SetHealth { .. });
    if !changes.iter().all(is_health) {
        check_limits(cx, current, &metadata)?;
    }

    let changed = metadata != **current;
    if changed {
        let window_left = cx.window_left(cx.local.hash);
        replace_local(cx, gossip, metadata, window_left, pace)?;
    }
    let outcome = match first_if_new {
        Some(ServiceChange::Remove(_)) => MetadataOutcome::Absent,
        Some(_) => MetadataOutcome::Added,
        None if changed => MetadataOutcome::Changed,
        None => MetadataOutcome::Unchanged,
    };
    Ok(outcome)
}

/// Checks that the services of `changed` are within their limits. Health reports may have taken the `current` ones past
/// a limit. A change that makes them no larger is then accepted, so that they can shrink step by step.
fn check_limits(cx: &Context, current: &Metadata, changed: &Metadata) -> Result<(), ServiceError> {
    let check = |metadata: &Metadata| {
        cx.with_compression(cx.local.hash, |compression| {
            metadata.check_service_limits(compression)
        })
    };
    match check(changed) {
        Err(_) if !changed.is_larger_than(current) && check(current).is_err() => Ok(()),
        result => result,
    }
}

/// Removes all local service instances, and pushes that at once.
pub fn withdraw_services(cx: &mut Context, gossip: &mut Disseminator) {
    let set = cx
        .own_metadata()
        .map(|metadata| metadata.service_set())
        .unwrap_or_default();
    let removals = set
        .instances()
        .iter()
        .map(|instance| ServiceChange::Remove(instance.id.clone()));
    // Removals exceed no limit.
    let _ = change_services(cx, gossip, &Vec::from_iter(removals));
    gossip.flush_local(cx);
}

/// The pace for `changes`, given the services that were last `released`. They can wait if they concern only instances
/// that peers have not been told about, because no peer sends traffic to those. The checks of the node itself can wait
/// only if they equal the released ones.
fn pace_of(changes: &[ServiceChange], released: &ServiceSet) -> Pace {
    let can_wait = |change: &ServiceChange| match change {
        ServiceChange::NodeChecks(checks) => checks == released.node_checks(),
        _ => change.id().and_then(|id| released.instance(id)).is_none(),
    };
    if changes.iter().all(can_wait) {
        Pace::Batched
    } else {
        Pace::Prompt
    }
}

/// Sets or removes an attribute, and gossips it if that is a change.
pub fn update_attribute(
    cx: &mut Context,
    gossip: &mut Disseminator,
    attribute: Attribute,
    value: Option<&str>,
) -> Result<MetadataOutcome, MetadataError> {
    let mut metadata = match cx.own_metadata() {
        Some(current) if current.attribute(attribute) != value => (**current).clone(),
        _ => return Ok(MetadataOutcome::Unchanged),
    };

    match value {
        Some(value) => metadata.tags.insert(attribute.key().into(), value.into()),
        None => metadata.tags.remove(attribute.key()),
    }
    publish_tags(cx, gossip, metadata)
}

/// Publishes `metadata`, whose tags have changed. Tags share a size limit with the outputs of health checks, so those
/// are first fitted into the space that remains.
fn publish_tags(
    cx: &mut Context,
    gossip: &mut Disseminator,
    mut metadata: Metadata,
) -> Result<MetadataOutcome, MetadataError> {
    cx.with_compression(cx.local.hash, |compression| {
        metadata.refit_services(compression)
    });

    let window_left = cx.window_left(cx.local.hash);
    replace_local(cx, gossip, metadata, window_left, Pace::Prompt)?;
    Ok(MetadataOutcome::Changed)
}

/// Publishes `metadata` as the next version of the local metadata and returns that version. `window_left` is the
/// remaining time of the maintenance window.
pub fn replace_local(
    cx: &mut Context,
    gossip: &mut Disseminator,
    mut metadata: Metadata,
    window_left: Duration,
    pace: Pace,
) -> Result<u32, MetadataError> {
    let own = cx.local.hash;
    let version = metadata.version.saturating_add(1);
    metadata.version = version;
    metadata.check()?;

    // This raises the node's heartbeat version, which is separate from the version of its metadata.
    cx.bump_version();
    let update = RecordUpdate {
        record: Record {
            name: cx.local.name.clone(),
            claim: cx.own_claim(),
            metadata: Some(metadata.into()),
        }
        .into(),
        version: cx.heartbeat().version,
        age: Age(0),
        window_left,
    };

    let previous = cx.own_metadata().cloned();
    if let Some((change, previous)) = cx.merge(&update).zip(previous) {
        gossip.publish_local(cx, previous, pace);
        cx.emit_change(own, &change, None);
    }
    Ok(version)
}
