//! Changes the metadata of this node.

use std::time::Duration;

use crate::member::tags::{is_tag_key, needs_escaping};
use crate::member::{
    Attribute, Metadata, MetadataError, NodeName, Record, Service, ServiceChange, ServiceError,
    ServiceSet,
};
use crate::protocol::context::Context;
use crate::protocol::gossip::{Disseminator, Pace};
use crate::protocol::input::MetadataChange;
use crate::protocol::outbox::{Event, MetadataOutcome};
use crate::wire::{Age, RecordUpdate};

/// Applies `change`, gossips the result and reports the outcome.
pub fn change_local(cx: &mut Context, gossip: &mut Disseminator, change: &MetadataChange) {
    let outcome = try_change(cx, gossip, change);
    cx.emit(Event::MetadataSet(outcome));
}

fn try_change(
    cx: &mut Context,
    gossip: &mut Disseminator,
    change: &MetadataChange,
) -> Result<MetadataOutcome, MetadataError> {
    let own = cx.local.hash;
    let held = cx
        .table
        .get(own)
        .and_then(|entry| entry.record.current_metadata());
    let Some(mut metadata) = held.map(|held| (**held).clone()) else {
        // Unreachable: the local record always has current metadata.
        return Ok(MetadataOutcome::Unchanged);
    };

    if let Some(change) = as_service_change(change, &metadata)? {
        return change_services(cx, gossip, &[change]).map_err(|error| match error {
            ServiceError::Metadata(error) => error,
            ServiceError::Limit { count, .. } => MetadataError::TooMany(count),
            ServiceError::Invalid { .. } | ServiceError::Unknown(_) => {
                unreachable!("a valid service is a valid instance")
            }
        });
    }

    let outcome = apply(change, &mut metadata);
    if matches!(
        outcome,
        MetadataOutcome::Unchanged | MetadataOutcome::Absent
    ) {
        return Ok(outcome);
    }

    if matches!(change, MetadataChange::Tags(_)) {
        cx.with_compression(own, |compression| metadata.refit_services(compression));
    }

    let lease_left = match (change, &metadata.maintenance) {
        (MetadataChange::BeginMaintenance(lease), _) => lease.length,
        (_, Some(_)) => cx.lease_left(own),
        (_, None) => Default::default(),
    };
    let pace = match change {
        MetadataChange::BeginMaintenance(_) | MetadataChange::EndMaintenance => Pace::Immediate,
        _ => Pace::Prompt,
    };
    replace_local(cx, gossip, metadata, lease_left, pace)?;
    Ok(outcome)
}

/// Sets or removes one tag, gossips the result and reports the outcome.
pub fn set_tag(cx: &mut Context, gossip: &mut Disseminator, key: &str, value: Option<&str>) {
    let outcome = match cx.own_metadata().and_then(|own| own.with_tag(key, value)) {
        Some(mut metadata) => {
            cx.with_compression(cx.local.hash, |it| metadata.refit_services(it));
            let lease_left = cx.lease_left(cx.local.hash);
            replace_local(cx, gossip, metadata, lease_left, Pace::Prompt)
                .map(|_| MetadataOutcome::Changed)
        }
        None => Ok(MetadataOutcome::Unchanged),
    };
    cx.emit(Event::MetadataSet(outcome));
}

/// Converts a change that the plain list of services cannot express.
fn as_service_change(
    change: &MetadataChange,
    metadata: &Metadata,
) -> Result<Option<ServiceChange>, MetadataError> {
    let has_instances = metadata.attribute(Attribute::Services).is_some();
    Ok(match change {
        MetadataChange::PutService(service)
            if has_instances || service.tags.keys().any(|key| needs_escaping(key)) =>
        {
            if let Some(key) = service.tags.keys().find(|key| !is_tag_key(key)) {
                return Err(MetadataError::TagKey(key.clone()));
            }
            if service.port == 0 {
                return Err(MetadataError::ServicePort(service.name.clone()));
            }
            Some(ServiceChange::Put(service.into()))
        }
        MetadataChange::RemoveService(name) if has_instances => {
            Some(ServiceChange::Remove(name.to_string()))
        }
        _ => None,
    })
}

/// Applies all `changes` or none, and gossips the result. The outcomes `Added` and `Absent` refer
/// to the instance of the first change.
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
    let released = cx.released.as_ref().map(|released| released.service_set());
    let pace = pace_of(changes, released.as_ref().unwrap_or(&set));

    changes.iter().try_for_each(|change| set.apply(change))?;
    let mut metadata = (**current).clone();
    cx.with_compression(cx.local.hash, |compression| {
        metadata.set_services(&set, compression)
    })?;

    // A failing instance must lose its traffic, even if its first report adds a check.
    let is_health = |change: &ServiceChange| matches!(change, ServiceChange::SetHealth { .. });
    let check_limits = |metadata: &Metadata| {
        cx.with_compression(cx.local.hash, |compression| {
            metadata.check_service_limits(compression)
        })
    };
    if !changes.iter().all(is_health)
        && let Err(error) = check_limits(&metadata)
        // Services that such reports have taken past a limit can still shrink.
        && (metadata.is_larger_than(current) || check_limits(current).is_ok())
    {
        return Err(error);
    }

    let changed = metadata != **current;
    if changed {
        let lease_left = cx.lease_left(cx.local.hash);
        replace_local(cx, gossip, metadata, lease_left, pace)?;
    }
    Ok(match first_if_new {
        Some(ServiceChange::Remove(_)) => MetadataOutcome::Absent,
        Some(_) => MetadataOutcome::Added,
        None if changed => MetadataOutcome::Changed,
        None => MetadataOutcome::Unchanged,
    })
}

/// Removes all local service instances, and pushes that at once.
pub fn withdraw_services(cx: &mut Context, gossip: &mut Disseminator) {
    let set = cx
        .own_metadata()
        .map(|it| it.service_set())
        .unwrap_or_default();
    let removals = set
        .instances()
        .iter()
        .map(|it| ServiceChange::Remove(it.id.clone()));
    // Removals exceed no limit.
    let _ = change_services(cx, gossip, &Vec::from_iter(removals));
    gossip.flush_local(cx);
}

/// Changes can wait if they concern only instances that peers have not been told about.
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

/// Sets an attribute, gossips it and reports the outcome.
pub fn set_attribute(
    cx: &mut Context,
    gossip: &mut Disseminator,
    attribute: Attribute,
    value: &str,
) {
    let outcome = update_attribute(cx, gossip, attribute, Some(value));
    cx.emit(Event::MetadataSet(outcome));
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
    };
    cx.with_compression(cx.local.hash, |compression| {
        metadata.refit_services(compression)
    });

    let lease_left = cx.lease_left(cx.local.hash);
    replace_local(cx, gossip, metadata, lease_left, Pace::Prompt)?;
    Ok(MetadataOutcome::Changed)
}

/// Publishes `metadata` as the next version of the local metadata and returns that version.
pub fn replace_local(
    cx: &mut Context,
    gossip: &mut Disseminator,
    mut metadata: Metadata,
    lease_left: Duration,
    pace: Pace,
) -> Result<u32, MetadataError> {
    let own = cx.local.hash;
    let version = metadata.version.saturating_add(1);
    metadata.version = version;
    metadata.check()?;

    cx.bump_version();
    let update = RecordUpdate {
        record: Record {
            name: cx.local.name.clone(),
            standing: cx.own_standing(),
            metadata: Some(metadata.into()),
        }
        .into(),
        version: cx.heartbeat().version,
        age: Age(0),
        lease_left,
    };

    let previous = cx.own_metadata().cloned();
    if let Some((change, previous)) = cx.merge(&update).zip(previous) {
        gossip.publish_local(cx, previous, pace);
        cx.emit_change(own, &change, None);
    }
    Ok(version)
}

/// Applies `change` to `metadata` and returns its effect.
fn apply(change: &MetadataChange, metadata: &mut Metadata) -> MetadataOutcome {
    match change {
        MetadataChange::Tags(tags) => {
            if metadata.replace_tags(tags) {
                MetadataOutcome::Changed
            } else {
                MetadataOutcome::Unchanged
            }
        }
        MetadataChange::PutService(service) => put_service(service, &mut metadata.services),
        MetadataChange::RemoveService(name) => remove_service(name, &mut metadata.services),
        MetadataChange::BeginMaintenance(lease) => {
            metadata.maintenance = Some(lease.clone());
            MetadataOutcome::Changed
        }
        MetadataChange::EndMaintenance if metadata.maintenance.is_none() => {
            MetadataOutcome::Unchanged
        }
        MetadataChange::EndMaintenance => {
            metadata.maintenance = None;
            MetadataOutcome::Changed
        }
    }
}

/// Adds or replaces a service. Names are case-insensitive, and the latest spelling wins.
fn put_service(service: &Service, services: &mut Vec<Service>) -> MetadataOutcome {
    let same = |held: &Service| held.name.hash() == service.name.hash();
    match services.iter().position(same) {
        Some(index) if services[index] == *service => MetadataOutcome::Unchanged,
        Some(index) => {
            services[index] = service.clone();
            services.sort();
            MetadataOutcome::Changed
        }
        None => {
            services.push(service.clone());
            services.sort();
            MetadataOutcome::Added
        }
    }
}

fn remove_service(name: &NodeName, services: &mut Vec<Service>) -> MetadataOutcome {
    let before = services.len();
    services.retain(|held| held.name.hash() != name.hash());
    if services.len() < before {
        MetadataOutcome::Changed
    } else {
        MetadataOutcome::Absent
    }
}
