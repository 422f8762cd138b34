//! Converts Serf's JSON configuration to a rumord configuration file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::{Map, Value};

use super::addresses::is_cloud_auto_join;
use super::error::SettingsError;
use super::keys::{self, Kind};
use super::{Phase, check_text, file, syntax};
use crate::node::DEFAULT_GOSSIP_PORT;

const SERF_PORT: &str = ":7946";
const DATA_DIR: &str = "/var/lib/rumord";
const KEY_FILE: &str = "/etc/rumord/gossip.key";
const TOKEN_FILE: &str = "/etc/rumord/tokens";

/// The result of a conversion.
#[derive(Default)]
pub(crate) struct Import {
    settings: toml::Table,
    /// The options that were dropped or need the operator's attention, one line each.
    pub(crate) notes: Vec<String>,
}

impl Import {
    /// Reads files, and directories of `*.json` files, and merges them as Serf does.
    pub(crate) fn read(paths: &[PathBuf]) -> Result<Self, SettingsError> {
        let mut options = BTreeMap::new();
        for path in paths {
            let (files, _) =
                file::expand(path, &[".json"]).map_err(|error| file::unreadable(path, &error))?;
            if files.is_empty() {
                let problem = "directory has no *.json files; check the path";
                return Err(SettingsError::file(path.clone(), problem));
            }
            for path in files {
                merge(&mut options, parse(&path)?);
            }
        }
        let mut import = Import::default();
        // Alphabetical order puts `bind` before `interface`, which depends on it.
        for (option, value) in &options {
            import.convert(option, value);
        }
        if let Err(error) = check_text(&import.to_toml()) {
            import
                .notes
                .push(format!("the result needs editing: {error}"));
        }
        Ok(import)
    }

    pub(crate) fn to_toml(&self) -> String {
        format!(
            "# Converted from a Serf configuration.\n\n{}",
            self.settings
        )
    }

    fn convert(&mut self, option: &str, value: &Value) {
        match (option, value) {
            ("tags", Value::Object(tags)) => {
                for (key, value) in tags {
                    self.set_tag(option, key, value);
                }
            }
            ("role", _) => self.set_tag(option, "role", value),
            ("start_join" | "retry_join" | "event_handlers", Value::Array(items)) => {
                for item in items {
                    self.convert(option, item);
                }
            }
            ("node_name", Value::String(text)) => self.set(option, "name", text),
            ("profile" | "log_level", Value::String(text)) => {
                self.set(option, option, &text.to_ascii_lowercase())
            }
            ("event_handlers", Value::String(text)) => self.set(option, "event_handler", text),
            ("reconnect_timeout", Value::String(text)) => self.set(option, "dead_retention", text),
            ("bind" | "advertise", Value::String(text)) => self.set_address(option, option, text),
            ("start_join" | "retry_join", Value::String(text)) if is_cloud_auto_join(text) => {
                self.set(option, "join", text)
            }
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
            // Naming a file that does not exist yet keeps the agent from starting unprotected.
            ("encrypt_key" | "keyring_file", _) => {
                self.set(option, "key_file", KEY_FILE);
                let remedy = format!("put one key from `rumord keygen` in {KEY_FILE} on all hosts");
                self.note(option, &format!("keys are not copied; {remedy}"));
            }
            ("rpc_auth", _) => {
                self.set(option, "http_token_file", TOKEN_FILE);
                let remedy =
                    format!("put NAME:TOKEN in {TOKEN_FILE}, and set http_reads to protect reads");
                self.note(option, &format!("the token is not copied; {remedy}"));
            }
            _ => self.skip(option, reason_to_skip(option)),
        }
    }

    /// Sets or appends to the setting `name`, if it accepts `text`.
    fn set(&mut self, option: &str, name: &str, text: &str) {
        let key = keys::all()
            .find(|key| key.name == name)
            .expect("the name of a setting");
        if let Err(problem) = key.check(text) {
            return self.skip(option, &problem);
        }
        let value = toml::Value::from(text);
        if !matches!(key.kind, Kind::List(_)) {
            self.settings.insert(name.into(), value);
            return;
        }
        let list = self
            .settings
            .entry(key.file_key())
            .or_insert(toml::Value::Array(Vec::new()));
        if let Some(list) = list.as_array_mut().filter(|list| !list.contains(&value)) {
            list.push(value);
        }
    }

    fn set_tag(&mut self, option: &str, key: &str, value: &Value) {
        match value {
            _ if key.contains('=') => self.skip(option, &format!("the key {key:?} contains =")),
            Value::String(text) => self.set(option, "tag", &format!("{key}={text}")),
            _ => self.skip(option, &format!("the value of {key:?} must be a string")),
        }
    }

    /// Replaces Serf's default port with rumord's, so that both can run during a migration.
    fn set_address(&mut self, option: &str, name: &str, text: &str) {
        // A join address may be written as NODE/HOST:PORT.
        let address = text.rsplit('/').next().unwrap_or(text).trim();
        let has_port = address.contains("]:") || address.matches(':').count() == 1;
        match address.strip_suffix(SERF_PORT).filter(|_| has_port) {
            Some(host) => {
                self.set(option, name, &format!("{host}:{DEFAULT_GOSSIP_PORT}"));
                self.note(option, &format!("port 7946 becomes {DEFAULT_GOSSIP_PORT}"));
            }
            None => {
                self.set(option, name, address);
                if has_port {
                    self.note(option, "the port is kept; change it to run beside Serf");
                }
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
        let port = bind.trim_start_matches("0.0.0.0").to_owned();
        if port.is_empty() || port.rfind(':') == Some(0) {
            self.set("interface", "bind", &format!("{name}{port}"));
        } else {
            self.skip("interface", "bind already names an address");
        }
    }

    fn skip(&mut self, option: &str, reason: &str) {
        self.note(option, &format!("not converted: {reason}"));
    }

    fn note(&mut self, option: &str, text: &str) {
        let note = format!("{option}: {text}");
        if self.notes.last() != Some(&note) {
            self.notes.push(note);
        }
    }
}

fn parse(path: &Path) -> Result<Map<String, Value>, SettingsError> {
    let bytes = file::contents(path, Phase::Startup)?;
    let text = file::decode(path, &bytes)?.trim_start_matches('\u{feff}');
    serde_json::from_str(text).map_err(|error| {
        let problem = format!("invalid JSON ({error}); expected a Serf configuration object");
        syntax::json_comment(path, text)
            .unwrap_or_else(|| SettingsError::file(path.into(), &problem))
    })
}

/// Lists and tags accumulate, other values replace earlier ones, and empty values count as unset.
fn merge(options: &mut BTreeMap<String, Value>, file: Map<String, Value>) {
    for (option, value) in file {
        if value.is_null() || value == "" {
            continue;
        }
        match (
            options.entry(option.to_ascii_lowercase()).or_default(),
            value,
        ) {
            (Value::Array(earlier), Value::Array(items)) => earlier.extend(items),
            (Value::Object(earlier), Value::Object(tags)) => earlier.extend(tags),
            (earlier, value) => *earlier = value,
        }
    }
    // The option `role` overrides the tag.
    if options.contains_key("role")
        && let Some(Value::Object(tags)) = options.get_mut("tags")
    {
        tags.remove("role");
    }
}

fn reason_to_skip(option: &str) -> &'static str {
    match option {
        "rpc_addr" => "clients use the HTTP API; set http to move it from 127.0.0.1:7481",
        "tags_file" => {
            "copy its tags to the setting tags; with a data_dir, `rumord tags set --persist` saves \
             later changes"
        }
        "discover" | "mdns" => "there is no mDNS discovery; join through host names or SRV records",
        "statsd_addr" | "statsite_addr" => "metrics are served at /metrics for Prometheus",
        "enable_syslog" | "syslog_facility" => "logs go to stderr",
        "leave_on_terminate" | "skip_leave_on_interrupt" => {
            "the agent always leaves gracefully on SIGTERM and SIGINT"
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
        _ => "the option is unknown, or its value has the wrong type",
    }
}
