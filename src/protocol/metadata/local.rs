//! Changes the metadata of this node.

use std::time::Duration;

use crate::member::{Metadata, MetadataError, NodeName, Record, Service};
use crate::protocol::context::Context;
use crate::protocol::gossip::{Disseminator, Form, Urgency};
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
    let outcome = apply(change, &mut metadata);
    if matches!(
        outcome,
        MetadataOutcome::Unchanged | MetadataOutcome::Absent
    ) {
        return Ok(outcome);
    }

    let lease_left = match (change, &metadata.maintenance) {
        (MetadataChange::BeginMaintenance(lease), _) => lease.length,
        (_, Some(_)) => cx.lease_left(own),
        (_, None) => Default::default(),
    };
    replace_local(cx, gossip, metadata, lease_left)?;
    Ok(outcome)
}

/// Publishes `metadata` as the next version of the local metadata and returns that version.
pub fn replace_local(
    cx: &mut Context,
    gossip: &mut Disseminator,
    mut metadata: Metadata,
    lease_left: Duration,
) -> Result<u32, MetadataError> {
    let (own, version) = (cx.local.hash, metadata.version.saturating_add(1));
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
    if let Some(change) = cx.merge(&update) {
        gossip.publish(cx, own, Form::Record, Urgency::Normal);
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
