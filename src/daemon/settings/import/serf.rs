//! Converts Serf's options.

use serde_json::Value;

use super::{DATA_DIR, Import, Options, WRONG_TYPE, consul};
use crate::daemon::settings::values::on_or_off;

/// The options that are converted, and that Consul lacks.
pub(super) const DISTINCTIVE: [&str; 11] = [
    "advertise",
    "bind",
    "encrypt_key",
    "event_handlers",
    "interface",
    "keyring_file",
    "profile",
    "role",
    "rpc_auth",
    "snapshot_path",
    "tags",
];

impl Import {
    pub(super) fn convert_serf(&mut self, mut options: Options) {
        // The option `role` overrides the tag.
        if options.contains_key("role")
            && let Some(Value::Object(tags)) = options.get_mut("tags")
        {
            tags.remove("role");
        }
        // Alphabetical order puts `bind` before `interface`, which depends on it.
        for (option, value) in &options {
            self.convert_serf_option(option, value);
        }
    }

    fn convert_serf_option(&mut self, option: &str, value: &Value) {
        match (option, value) {
            ("tags", Value::Object(tags)) => {
                for (key, value) in tags {
                    self.set_tag(option, key, value);
                }
            }
            ("role", _) => self.set_tag(option, "role", value),
            ("start_join" | "retry_join" | "event_handlers", Value::Array(items)) => {
                for item in items {
                    self.convert_serf_option(option, item);
                }
            }
            ("node_name", Value::String(text)) => self.set(option, "name", text),
            ("profile" | "log_level", Value::String(text)) => {
                self.set(option, option, &text.to_ascii_lowercase())
            }
            ("event_handlers", Value::String(text)) => self.set(option, "event_handler", text),
            ("leave_on_terminate", &Value::Bool(on)) => {
                self.set(option, "leave_on_sigterm", &on_or_off(on))
            }
            ("reconnect_timeout", Value::String(text)) => self.set(option, "dead_retention", text),
            ("bind" | "advertise", Value::String(text)) => self.set_address(option, option, text),
            ("start_join" | "retry_join", Value::String(text)) => {
                self.set_address(option, "join", text)
            }
            ("interface", Value::String(name)) => self.set_interface(name),
            ("snapshot_path", _) => {
                self.set(option, "data_dir", DATA_DIR);
                self.note(
                    option,
                    "the snapshot is not read; state is kept in data_dir",
                );
            }
            ("encrypt_key" | "keyring_file", _) => self.require_key(option),
            ("rpc_auth", _) => self.require_token(option, true),
            ("bind" | "interface", _) => self.refuse(option, WRONG_TYPE),
            _ if consul::is_restriction(option) => {
                self.refuse(
                    option,
                    "this restriction is Consul's; import with --from consul",
                );
            }
            _ => {
                let unknown = "the option is unknown, or its value has the wrong type";
                self.skip(option, reason_to_skip(option).unwrap_or(unknown));
            }
        }
    }

    /// Serf takes the address from the interface unless `bind` names one.
    fn set_interface(&mut self, name: &str) {
        let bind = self
            .settings
            .get("bind")
            .and_then(toml::Value::as_str)
            .unwrap_or_default();
        let port = bind
            .trim_start_matches("0.0.0.0")
            .trim_start_matches("[::]")
            .to_owned();
        if port.is_empty() || port.rfind(':') == Some(0) {
            self.set("interface", "bind", &format!("{name}{port}"));
        } else {
            self.skip("interface", "bind already names an address");
        }
    }
}

pub(super) fn reason_to_skip(option: &str) -> Option<&'static str> {
    Some(match option {
        "rpc_addr" => "clients use the HTTP API; set http to move it from 127.0.0.1:7481",
        "tags_file" => {
            "copy its tags to the setting tags; with a data_dir, `rumord tags set --persist` saves \
             later changes"
        }
        "discover" | "mdns" => "there is no mDNS discovery; join through host names or SRV records",
        "statsd_addr" | "statsite_addr" => "metrics are served at /metrics for Prometheus",
        "enable_syslog" | "syslog_facility" => "logs go to stderr",
        "leave_on_terminate" | "skip_leave_on_interrupt" => {
            "the agent leaves on SIGINT, and on SIGTERM unless leave_on_sigterm is off"
        }
        "retry_interval" | "retry_max_attempts" | "reconnect_interval" => {
            "joins and reconnections are retried indefinitely, with backoff"
        }
        "rejoin_after_leave" => "an agent with a data_dir rejoins the members that it knew",
        "replay_on_join" => "returning members catch up on events, and new members do not",
        "tombstone_timeout" => "dead_retention applies to members that left, too",
        "broadcast_timeout" => "leave_timeout limits the wait for a leave",
        "query_size_limit" | "query_response_size_limit" | "user_event_size_limit" => {
            "the size limits are fixed, and above Serf's defaults"
        }
        "disable_coordinates" => "network coordinates are always computed",
        "disable_name_resolution" => "name conflicts are always resolved",
        "validate_node_names" => "names are always validated",
        "protocol" | "enable_compression" | "msgpack_use_new_time_format" => {
            "it applies only to Serf's protocol"
        }
        _ => return None,
    })
}
