//! Detects edits of Consul's options that would change the result of an import.
//!
//! The hashes cover the converted settings, so ignored options, secrets and other spellings of a value make no
//! difference. Imported files store them, so their form must not change.

use std::collections::{BTreeMap, BTreeSet};

use toml::Value;

use super::{Import, Options, Product};
use crate::daemon::digest;

#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::daemon::settings) struct Fingerprints {
    /// `SETTING=HASH` for each converted setting.
    pub(super) items: BTreeSet<String>,
    sources: BTreeMap<&'static str, BTreeSet<String>>,
}

impl Fingerprints {
    pub fn of(options: &Options) -> Self {
        // The result must depend only on the files, and not on Consul's stored keyring or this host's addresses.
        let mut options = options.clone();
        options.insert("data_dir".into(), true.into());
        let mut import = Import {
            reads_interfaces: false,
            ..Import::new(Product::Consul)
        };
        import.convert_consul(options);
        import.settings.remove("data_dir");

        let settings = import.settings.iter();
        Fingerprints {
            items: settings
                .map(|(name, value)| format!("{name}={:08x}", hash(value)))
                .collect(),
            sources: import.sources,
        }
    }

    /// Names the settings that differ from the `imported` items, each with the options that it comes from.
    pub fn changed_since(&self, imported: &BTreeSet<String>) -> Vec<String> {
        let differing = self.items.symmetric_difference(imported);
        let settings = BTreeSet::from_iter(differing.filter_map(|item| item.split('=').next()));

        let describe = |setting: &str| match self.sources.get(setting) {
            Some(options) if !options.contains(setting) => {
                let options = Vec::from_iter(options.iter().map(String::as_str));
                format!("{setting} (from {})", options.join(", "))
            }
            _ => setting.to_owned(),
        };
        settings.into_iter().map(describe).collect()
    }
}

/// The order of a list does not count.
fn hash(value: &Value) -> u32 {
    match value {
        Value::Array(items) => items.iter().map(hash).fold(0, u32::wrapping_add),
        _ => {
            let [a, b, c, d, ..] = digest::sum(&[value.as_str().unwrap_or_default().as_bytes()]);
            u32::from_be_bytes([a, b, c, d])
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn changed(before: &serde_json::Value, after: &serde_json::Value) -> Vec<String> {
        let [before, after] = [before, after]
            .map(|options| Fingerprints::of(&serde_json::from_value(options.clone()).unwrap()));
        after.changed_since(&before.items)
    }

    #[test]
    fn edits_without_an_effect_are_no_change() {
        let before = json!({
            "log_level": "INFO", "encrypt": "old",
            "retry_join": ["a", "b", "provider=aws secret_access_key=old"],
        });
        let after = json!({
            "log_level": "info", "encrypt": "new", "ports.http": 8500, "acl.enabled": false,
            "retry_join": ["b", "a", "provider=aws secret_access_key=new"],
        });
        assert_eq!(changed(&before, &after), [""; 0]);
        assert_eq!(changed(&json!({}), &json!({"ui": true})), [""; 0]);
    }

    #[test]
    fn an_indirect_effect_is_a_change() {
        let ttls =
            |web| json!({"dns_config.service_ttl.*": "30s", "dns_config.service_ttl.web": web});
        assert_eq!(
            changed(&ttls("10s"), &ttls("1s")),
            ["dns_ttl (from dns_config.service_ttl.*)"]
        );
    }
}
