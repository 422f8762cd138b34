//! Converts Consul's definitions to `[[service]]` and `[[check]]` tables, or links to them.
//!
//! A *definition* is a service or a check. The methods of `Import` name the source option first: `set` writes a
//! setting, `note` and `skip` tell the operator, and `refuse` keeps the result from starting without a decision.

use std::path::{self, PathBuf};

use toml::{Table, Value};

use super::Files;
use crate::daemon::consul::options;
use crate::daemon::services::checks::{Check, CheckSpec};
use crate::daemon::services::local_registry::{Definition, Definitions};
use crate::daemon::settings::link::Fingerprints;
use crate::daemon::settings::sources::RawSettings;
use crate::daemon::settings::{Import, Product, SettingsError};
use crate::member::ServiceInstance;

impl Import {
    /// Makes the result read its services and checks from `paths` at every start. Notes those that a start would skip.
    pub(super) fn link_definitions(
        &mut self,
        mut files: Files,
        paths: &[PathBuf],
    ) -> Result<(), SettingsError> {
        for path in paths {
            let absolute = path::absolute(path)
                .map_err(|error| SettingsError::unreadable(path.clone(), &error))?;
            self.set("--link", "consul_config", &absolute.to_string_lossy());
        }

        // Only definitions are linked. The other options were converted once, and their hashes (fingerprints) let the
        // agent notice later edits of them.
        for item in Fingerprints::of(&files.options).items() {
            self.set("--link", "consul_imported", &item);
        }

        // Consul refuses to start with script checks unless they are allowed. If the files have such checks and no
        // option about them, Consul must have been started with a flag that allows them.
        let permission = options::allows_commands(&files.options);
        let assumes_flag = files.has_commands() && permission.is_none();
        if assumes_flag {
            let name = "consul_script_checks";
            self.set(name, name, "on");
            self.note(name, "turned on, because the files contain script checks");
        } else if files.has_commands() && permission == Some(false) {
            let decision = "the files forbid their own script checks; set this option to true in \
                            them, or let the agent skip those checks";
            self.refuse("enable_local_script_checks", decision);
        }

        let mut raw = RawSettings::default();
        // This is a trial of what the agent will do at every start. Only its warnings are kept.
        files.link_into(&mut raw, assumes_flag);
        self.notes.append(&mut raw.warnings);
        self.notes.extend(raw.definition_notes());
        Ok(())
    }

    /// Writes the usable services and checks into the result.
    pub(super) fn copy_definitions(&mut self, mut files: Files) {
        if files.product == Product::Consul {
            let note = "copied, so later edits of Consul's files are ignored; import with --link to \
                        follow them";
            self.note("services and checks", note);
        }
        if files.has_commands() && options::allows_commands(&files.options) == Some(false) {
            let decision = "checks could not run commands, but those in this file would; allow \
                            that, or remove them";
            self.refuse("enable_local_script_checks", decision);
        }

        let mut raw = RawSettings::default();
        raw.add_usable(files.take_definitions(&mut self.notes));
        self.notes.extend(raw.skipped.messages());
        for id in raw.definitions.external.keys() {
            let reason = "no file defines this service instance; if a client registers it, import \
                          with --link";
            self.skip(&format!("the checks of {id:?}"), reason);
        }
        self.add_tables(&raw.definitions);
    }

    fn add_tables(&mut self, all: &Definitions) {
        let mut services = Vec::new();
        for service in &all.services {
            let checks = checks_of(service, all);
            let ServiceInstance { id, name, port, .. } = &service.instance;

            // Consul's IDs are case-sensitive and ours are not. If `Web` came before `web`, the latter has been renamed
            // to `web-PORT`, which the operator should know.
            let differs_in_case = |other: &Definition| other.instance.id != *name;
            if *id == format!("{name}-{port}") && all.service(name).is_some_and(differs_in_case) {
                let note = format!("its ID is {id}, because IDs ignore case and {name} is taken");
                self.note(&format!("service {name}"), &note);
            }

            // The service had checks, but none of them could be converted.
            if checks.is_empty() && all.with_skipped_checks.contains(&id.to_ascii_lowercase()) {
                self.skip(
                    &format!("service {id}"),
                    "without its checks, it would always be passing",
                );
            } else {
                services.push(service_table(&service.instance, checks));
            }
        }

        let of_node = all.checks.iter().filter(|(service, _)| service.is_none());
        let checks = of_node.map(|(_, check)| check_table(None, check)).collect();
        for (name, tables) in [("service", services), ("check", checks)] {
            if !tables.is_empty() {
                self.settings.insert(name.into(), tables.into());
            }
        }
    }
}

/// The checks of `service`, whether they are nested in it or defined separately. Nested ones get explicit IDs, because
/// their default IDs depend on the number of checks.
fn checks_of(service: &Definition, all: &Definitions) -> Vec<Table> {
    let is_own = |id: &String| id.eq_ignore_ascii_case(&service.instance.id);
    let outside = all
        .checks
        .iter()
        .filter(|(owner, _)| owner.as_ref().is_some_and(is_own));
    let inside = service
        .identified_checks()
        .map(|(id, check)| check_table(Some(id), check));
    inside
        .chain(outside.map(|(_, check)| check_table(None, check)))
        .collect()
}

/// The `[[check]]` table of `check`, without the keys that have their defaults.
fn check_table(id: Option<String>, check: &Check) -> Table {
    let [mut table, defaults] = [&check.spec, &CheckSpec::default()]
        .map(|spec| Table::try_from(spec).expect("TOML can represent a check"));
    table.retain(|key, value| defaults.get(key) != Some(value));
    table.extend(id.map(|id| ("id".into(), id.into())));
    table
}

/// The `[[service]]` table of `instance`, without the keys that have their defaults.
fn service_table(instance: &ServiceInstance, checks: Vec<Table>) -> Table {
    let mut table = Table::new();
    let mut set = |key: &str, value: Value| {
        table.insert(key.into(), value);
    };

    set("name", instance.name.as_str().into());
    if instance.id != instance.name {
        set("id", instance.id.as_str().into());
    }
    if let Some(address) = instance.address.as_deref() {
        set("address", address.into());
    }
    set("port", Value::Integer(instance.port.into()));
    // Port 0 is refused as a mistake unless `portless` confirms it.
    if instance.port == 0 {
        set("portless", true.into());
    }
    for (key, weight) in [
        ("weight", instance.weight),
        ("warning_weight", instance.warning_weight),
    ] {
        if weight != 1 {
            set(key, Value::Integer(weight.into()));
        }
    }
    if !instance.tags.is_empty() {
        set("tags", instance.tags.clone().into());
    }
    // A service without `meta` gets a copy of its tags as its meta. Even an empty table prevents that.
    if !instance.meta.is_empty() || !instance.tags.is_empty() {
        set("meta", instance.meta.clone().into());
    }
    if !checks.is_empty() {
        set("check", checks.into());
    }
    table
}
