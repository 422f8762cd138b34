//! Detects edits of Consul's options that would change the result of an import. An import with `--link` stores a hash
//! of each converted setting, and the agent compares those with the hashes of the present files.
//!
//! The hashes cover the converted settings, so ignored options, secrets and other spellings of a value make no
//! difference. Imported files store them, so their form must not change.
//!
//! Some options cannot be converted, and the import asks the operator to decide what replaces them. They have hashes
//! too, which are stored without a setting name.

use toml::Value;

use crate::daemon::consul::options;
use crate::daemon::settings::conversion::Options;
use crate::daemon::settings::link::Fingerprints;
use crate::daemon::settings::{Import, Product};
use crate::store::digest;

impl Fingerprints {
    pub fn of(options: &Options) -> Self {
        // The result must depend only on the files, and not on Consul's stored keyring or this host's addresses. The
        // conversion looks for that keyring in `data_dir`, so that option is replaced by a value that is not a path.
        // Whatever it is converted to is removed again below.
        let mut options = options.clone();
        options.insert("data_dir".into(), true.into());
        let mut import = Import::new(Product::Consul);
        import.reads_interfaces = false;
        import.convert_consul(options.clone());
        import.require_join(&options);
        import.settings.remove("data_dir");

        let settings = import.settings.iter();
        Fingerprints {
            settings: settings
                .map(|(name, value)| format!("{name}={:08x}", hash(value)))
                .collect(),
            sources: import.sources,
            decisions: import
                .decisions
                .into_keys()
                .map(|option| (option.clone(), decision_item(&option, &options)))
                .collect(),
        }
    }
}

/// The stored item for an option that needs a decision. Its hash covers the option's name, and its value only if that
/// is a list that restricts access. Other values may be secrets.
fn decision_item(option: &str, options: &Options) -> String {
    let section = option.split('.').next().unwrap_or(option);
    let list = options.get(option).and_then(|value| value.as_array());
    let entries = list.filter(|_| options::is_restriction(section));
    let texts = entries
        .into_iter()
        .flatten()
        .filter_map(|entry| entry.as_str());

    let parts = Vec::from_iter(texts.chain([option]));
    format!("={:08x}", hash(&parts.into()))
}

/// Hashes a string, or a list of them. The hashes of a list's items are added, so their order does not matter.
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
        let imported = before.items();
        let undecided = after
            .undecided_since(&imported)
            .into_iter()
            .map(String::from);
        undecided.chain(after.changed_since(&imported)).collect()
    }

    #[test]
    fn a_new_or_edited_restriction_needs_a_decision() {
        for (option, one, other) in [
            ("http_config.block_endpoints", "/v1/agent", "/v1/health"),
            ("serf_lan_allowed_cidrs", "10.0.0.0/8", "192.0.2.0/24"),
        ] {
            let both = json!({option: [one, other]});
            assert_eq!(changed(&json!({}), &both), [option]);
            assert_eq!(changed(&json!({option: [one]}), &both), [option]);
            assert_eq!(changed(&json!({option: [other, one]}), &both), [""; 0]);
            assert_eq!(changed(&both, &json!({})), [""; 0]);
        }

        let absent_route = json!({"http_config.block_endpoints": ["/v1/kv"]});
        assert_eq!(changed(&json!({}), &absent_route), [""; 0]);
    }

    #[test]
    fn an_import_without_hashes_of_its_decisions_counts_as_decided() {
        let options = json!({"serf_lan_allowed_cidrs": ["10.0.0.0/8"]});
        let current = Fingerprints::of(&serde_json::from_value(options).unwrap());
        assert_eq!(current.undecided_since(&current.settings), [""; 0]);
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
