//! Applies reloaded tags and services.
//!
//! Only the differences between the old and new settings are applied, so that changes made over the
//! API are preserved. The exception is a configured service or check that a client has deregistered: it returns.
//!
//! In each function, `settings` are those in force, and `read` are those that the reload has just read.

use crate::daemon::services::local_registry::Registry;
use crate::daemon::settings::AgentConfig;
use crate::member::Tags;
use crate::node::Node;
use crate::util::sorted::differing;

/// Applies the tag changes from `settings` to `read`.
pub(super) async fn apply_tags(
    node: &Node,
    registry: &Registry,
    settings: &mut AgentConfig,
    read: &AgentConfig,
) -> Result<(), String> {
    let outcome = node
        .update_tags(|tags| merge(tags, &settings.tags, &read.tags))
        .await;
    outcome.map_err(|error| error.to_string())?;
    settings.tags.clone_from(&read.tags);
    // The registry saves the tags that were set over the API. It drops those whose setting has changed.
    registry
        .reload_tags(read.tags.clone())
        .await
        .map_err(|error| error.to_string())
}

/// Applies the differences between `old` and `new` to the node's `current` tags.
fn merge(current: &mut Tags, old: &Tags, new: &Tags) {
    for (key, value) in differing(old, new) {
        match value {
            Some(value) => current.insert(key.clone(), value.clone()),
            None => current.remove(key),
        };
    }
}

/// Fails if `read` adds a check for an instance that would not exist after the reload, which is probably a typing
/// error.
///
/// An *external* instance is one that a check names but no file defines, so a client must register it.
pub(super) async fn check_external(
    registry: &Registry,
    settings: &AgentConfig,
    read: &AgentConfig,
) -> Result<(), String> {
    if read.definitions.external.is_empty() {
        return Ok(());
    }
    let old = settings.all_definitions()?;
    let configured = old.services_by_key();
    let local = registry.local().await.map_err(|error| error.to_string())?;

    for (id, note) in read.definitions.external_notes() {
        // An instance that came from the old files disappears with this reload, so only a client's registration counts.
        let will_exist = local.instance(id).is_some() && !configured.contains_key(id);
        // `with_skipped_checks` includes the instances that were already external, which are no new mistake.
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
        let mut held = tags(&[("a", "1"), ("b", "client"), ("c", "3"), ("x", "client")]);
        let old = tags(&[("a", "1"), ("b", "2"), ("c", "3")]);
        let new = tags(&[("a", "9"), ("b", "2"), ("d", "4")]);
        let expected = tags(&[("a", "9"), ("b", "client"), ("d", "4"), ("x", "client")]);
        merge(&mut held, &old, &new);
        assert_eq!(held, expected);
    }
}
