//! Applies reloaded tags and services.
//!
//! Only the differences between the old and new settings are applied, so that changes made over the
//! API are preserved.

use std::time::Duration;

use crate::daemon::settings::Settings;
use crate::member::{NodeName, Service, Tags};
use crate::node::{DescribeError, Expected, MetadataVersion, Node};
use crate::protocol::MetadataChange;

/// Maximum attempts when a client changes the tags concurrently.
const ATTEMPTS: u32 = 10;
/// Delay between those attempts.
const PAUSE: Duration = Duration::from_millis(50);

/// Applies the tag changes from `settings` to `read`.
pub(super) async fn apply_tags(
    node: &Node,
    settings: &mut Settings,
    read: &Settings,
) -> Result<(), String> {
    let mut outcome = retag(node, &settings.tags, &read.tags).await;
    for _ in 1..ATTEMPTS {
        if outcome != Err(DescribeError::Stale) {
            break;
        }
        tokio::time::sleep(PAUSE).await;
        outcome = retag(node, &settings.tags, &read.tags).await;
    }
    outcome.map_err(|error| error.to_string())?;
    settings.tags.clone_from(&read.tags);
    Ok(())
}

async fn retag(node: &Node, old: &Tags, new: &Tags) -> Result<(), DescribeError> {
    let snapshot = node.snapshot();
    let own = snapshot.members.iter().find(|member| member.local);
    let Some(metadata) = own.and_then(|own| own.metadata.as_deref()) else {
        return Err(DescribeError::Stale);
    };
    let seen = MetadataVersion {
        generation: metadata.generation,
        version: metadata.version,
    };
    let change = MetadataChange::Tags(merged(&metadata.tags, old, new));
    node.describe(change, Expected::OneOf(vec![seen])).await?;
    Ok(())
}

/// Returns `held` with the changes from `old` to `new` applied.
fn merged(held: &Tags, old: &Tags, new: &Tags) -> Tags {
    let gone = |key: &String| old.contains_key(key) && !new.contains_key(key);
    let kept = held.iter().filter(|(key, _)| !gone(key));
    let set = new
        .iter()
        .filter(|(key, value)| old.get(*key) != Some(value));
    kept.chain(set)
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}

/// Applies the service changes from `settings` to `read`.
pub(super) async fn apply_services(
    node: &Node,
    settings: &mut Settings,
    read: &Settings,
) -> Result<(), String> {
    for change in service_changes(&settings.services, &read.services) {
        let described = node.describe(change, Expected::Any).await;
        described.map_err(|error| error.to_string())?;
    }
    settings.services.clone_from(&read.services);
    Ok(())
}

fn service_changes(old: &[Service], new: &[Service]) -> Vec<MetadataChange> {
    let offered = |name: &NodeName| new.iter().any(|service| service.name == *name);
    let gone = old.iter().filter(|service| !offered(&service.name));
    let gone = gone.map(|service| MetadataChange::RemoveService(service.name.clone()));
    let set = new.iter().filter(|service| !old.contains(service));
    let set = set.map(|service| MetadataChange::PutService(service.clone()));
    gone.chain(set).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(pairs: &[(&str, &str)]) -> Tags {
        let pairs = pairs.iter();
        pairs
            .map(|&(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    #[test]
    fn tags_that_clients_have_set_stay() {
        let held = tags(&[("a", "1"), ("b", "client"), ("c", "3"), ("x", "client")]);
        let old = tags(&[("a", "1"), ("b", "2"), ("c", "3")]);
        let new = tags(&[("a", "9"), ("b", "2"), ("d", "4")]);
        let expected = tags(&[("a", "9"), ("b", "client"), ("d", "4"), ("x", "client")]);
        assert_eq!(merged(&held, &old, &new), expected);
    }

    #[test]
    fn only_services_that_differ_are_changed() {
        let service = |name: &str, port| Service {
            name: name.parse().expect("valid"),
            port,
            tags: Tags::new(),
        };
        let old = [service("a", 1), service("b", 2), service("c", 3)];
        let new = [service("a", 1), service("b", 9), service("d", 4)];
        assert_eq!(
            service_changes(&old, &new),
            [
                MetadataChange::RemoveService("c".parse().expect("valid")),
                MetadataChange::PutService(service("b", 9)),
                MetadataChange::PutService(service("d", 4)),
            ]
        );
    }
}
