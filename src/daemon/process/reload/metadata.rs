//! Applies reloaded tags and services.
//!
//! Only the differences between the old and new settings are applied, so that changes made over the
//! API are preserved. The exception is that deregistered services and checks return.

use crate::daemon::registry::Registry;
use crate::daemon::settings::AgentConfig;
use crate::member::Tags;
use crate::node::Node;

/// Applies the tag changes from `settings` to `read`.
pub(super) async fn apply_tags(
    node: &Node,
    registry: &Registry,
    settings: &mut AgentConfig,
    read: &AgentConfig,
) -> Result<(), String> {
    let outcome = node
        .update_tags(|tags| *tags = merged(tags, &settings.tags, &read.tags))
        .await;
    outcome.map_err(|error| error.to_string())?;
    settings.tags.clone_from(&read.tags);
    registry
        .reload_tags(read.tags.clone())
        .await
        .map_err(|error| error.to_string())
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

/// Fails if `read` has a further check whose instance would not exist.
pub(super) async fn check_external(
    registry: &Registry,
    settings: &AgentConfig,
    read: &AgentConfig,
) -> Result<(), String> {
    let old = settings.all_definitions()?;

    for (id, note) in read.definitions.external_notes() {
        let local = registry.local().await.map_err(|error| error.to_string())?;
        let will_exist = local.instance(id).is_some() && old.service(id).is_none();
        if !will_exist && !old.with_skipped_checks.contains(id) {
            return Err(note);
        }
    }
    Ok(())
}

/// Applies the service changes from `settings` to `read`.
pub(super) async fn apply_services(
    registry: &Registry,
    settings: &mut AgentConfig,
    read: &AgentConfig,
) -> Result<(), String> {
    let reloaded = registry
        .reload(settings.all_definitions()?, read.all_definitions()?)
        .await;
    reloaded.map_err(|error| error.to_string())?;
    settings.services.clone_from(&read.services);
    settings.definitions.clone_from(&read.definitions);
    Ok(())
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
}
