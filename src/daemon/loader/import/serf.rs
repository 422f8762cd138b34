//! Converts Serf's options.
//!
//! `set` takes Serf's option, rumord's setting and the value. `skip` leaves an option out with a note, and `refuse`
//! keeps the imported file from starting until the operator has decided what replaces the option.

use serde_json::Value;

use crate::daemon::consul::options;
use crate::daemon::settings::Import;
use crate::daemon::settings::conversion::{
    DATA_DIR, Options, WRONG_TYPE, reason_to_skip_serf_option,
};
use crate::daemon::settings::values::on_or_off;

/// The converted options that Consul lacks, by which a file is recognized as Serf's.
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
            ("rpc_auth", _) => {
                let for_reads = true;
                self.require_token(option, for_reads)
            }
            // Skipping these could make the agent listen on more addresses than Serf did.
            ("bind" | "interface", _) => self.refuse(option, WRONG_TYPE),
            // The file may be Consul's after all. Skipping an option such as `acl` or `tls` would open the agent.
            _ if options::is_restriction(option) => {
                self.refuse(
                    option,
                    "this restriction is Consul's; import with --from consul",
                );
            }
            _ => {
                let unknown = "the option is unknown, or its value has the wrong type";
                self.skip(
                    option,
                    reason_to_skip_serf_option(option).unwrap_or(unknown),
                );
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

        // A wildcard names no address, so nothing or only `:PORT` remains of it.
        let port = bind
            .trim_start_matches("0.0.0.0")
            .trim_start_matches("[::]")
            .to_owned();
        let lacks_address = port.is_empty() || port.rfind(':') == Some(0);
        if lacks_address {
            self.set("interface", "bind", &format!("{name}{port}"));
        } else {
            self.skip("interface", "bind already names an address");
        }
    }
}
