//! Comparison of two configurations, for reloading.

use super::keys::Key;
use super::{AgentConfig, keys};
use crate::store::outbox::Target;

impl AgentConfig {
    /// The names of the settings whose values differ in `other`, in table order.
    pub(crate) fn differing(&self, other: &AgentConfig) -> Vec<&'static str> {
        keys::all()
            .filter(|key| !is_same(key, self, other))
            .map(|key| key.name)
            .collect()
    }
}

/// Whether the setting `key` has one value in both. Despite its name, `Key::default` formats the value in any
/// configuration, so most settings are compared as text. It returns `None` for the settings without a default, which
/// are therefore listed here.
fn is_same(key: &Key, one: &AgentConfig, other: &AgentConfig) -> bool {
    let (security, others) = (&one.http_security, &other.http_security);
    match key.name {
        "name" => one.name == other.name,
        "data_dir" => one.data_dir == other.data_dir,
        "event_retention_size" => one.event_retention_size == other.event_retention_size,
        "advertise" => one.gossip.advertise == other.gossip.advertise,
        "event_handler" => serf_handlers(one).eq(serf_handlers(other)),
        "join" => one.join == other.join,
        "join_command" => one.join_command == other.join_command,
        "tag" => one.tags == other.tags,
        "service" => one.services == other.services && one.definitions == other.definitions,
        "consul_config" => one.link.paths == other.link.paths,
        "consul_imported" => one.link.imported == other.link.imported,
        "key_file" => one.key_file == other.key_file,
        "http_token_file" => security.tokens == others.tokens,
        "http_write_from" => one.http_write_from == other.http_write_from,
        "http_host" => one.http_hosts == other.http_hosts,
        "recursor" => one.recursors == other.recursors,
        "dns_forward_from" => one.dns_forward_from == other.dns_forward_from,
        "tls_cert" => security.certificate == others.certificate,
        "tls_key" => security.key == others.key,
        "tls_client_ca" => security.client_ca == others.client_ca,
        "check_tls_ca" => one.check_tls.ca == other.check_tls.ca,
        "check_tls_cert" => one.check_tls.certificate == other.check_tls.certificate,
        "check_tls_key" => one.check_tls.key == other.check_tls.key,
        _ => (key.default)(one) == (key.default)(other),
    }
}

fn serf_handlers(config: &AgentConfig) -> impl Iterator<Item = &Target> {
    config
        .recipients
        .iter()
        .map(|recipient| &recipient.target)
        .filter(|target| target.is_serf())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::settings::{Kind, Profile};

    /// Non-default values, at least one of which suits each key.
    const VALUES: [&str; 9] = [
        "127.0.0.1:9",
        "a=1",
        "n9",
        "/somewhere",
        "77ms",
        "33s",
        "7",
        "0.33",
        "debug",
    ];

    fn changed(key: &Key) -> AgentConfig {
        let words: &[&str] = match key.kind {
            Kind::Choice(words) => words,
            _ => &VALUES,
        };
        let preset = AgentConfig::preset(Profile::Lan);
        let other = words.iter().chain([&key.example]).find_map(|text| {
            let mut settings = preset.clone();
            (key.set)(&mut settings, text).ok()?;
            (settings != preset).then_some(settings)
        });
        other.unwrap_or_else(|| panic!("no other value of {} is known here", key.name))
    }

    /// A reload reports the settings that need a restart, so it must notice every change.
    #[test]
    fn a_change_of_any_key_is_found() {
        let preset = AgentConfig::preset(Profile::Lan);
        assert!(preset.differing(&preset).is_empty());
        for key in keys::all().filter(|key| key.name != "config") {
            let found = preset.differing(&changed(key));
            assert!(found.contains(&key.name), "{}: {found:?}", key.name);
            let presets = key.name == "profile";
            assert!(presets || found.len() == 1, "{}: {found:?}", key.name);
        }
    }
}
