//! Converts Consul's definitions to `[[service]]` and `[[check]]` tables.

use std::path::Path;

use toml::{Table, Value};

use super::Import;
use crate::daemon::checks::{Check, CheckSpec};
use crate::daemon::consul_format::file::Entry;
use crate::daemon::registry::{Definition, Definitions};
use crate::daemon::settings::sources::RawSettings;
use crate::member::ServiceInstance;

impl Import {
    pub(super) fn convert_definitions(&mut self, entries: Vec<(&Path, Entry)>) {
        let mut raw = RawSettings::default();
        raw.add_usable(self.keep_last(entries));
        self.notes.extend(raw.skipped.messages());
        let (all, mut services) = (raw.definitions, Vec::new());
        for service in &all.services {
            let (id, checks) = (&service.instance.id, checks_of(service, &all));
            let ServiceInstance { name, port, .. } = &service.instance;
            if *id == format!("{name}-{port}")
                && all.service(name).is_some_and(|it| it.instance.id != *name)
            {
                let note = format!("its ID is {id}, because IDs ignore case and {name} is taken");
                self.note(&format!("service {name}"), &note);
            }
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

/// The checks inside and outside the definition. Default IDs depend on their number, so all get
/// explicit ones.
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

fn check_table(id: Option<String>, check: &Check) -> Table {
    let [mut table, defaults] = [&check.spec, &CheckSpec::default()]
        .map(|spec| Table::try_from(spec).expect("TOML can represent a check"));
    table.retain(|key, value| defaults.get(key) != Some(value));
    table.extend(id.map(|id| ("id".into(), id.into())));
    table
}

fn service_table(it: &ServiceInstance, checks: Vec<Table>) -> Table {
    let number = |number: u16| Value::Integer(number.into());
    let fields = [
        ("name", it.name.as_str().into(), true),
        ("id", it.id.as_str().into(), it.id != it.name),
        (
            "address",
            it.address.as_deref().unwrap_or_default().into(),
            it.address.is_some(),
        ),
        ("port", number(it.port), true),
        ("portless", true.into(), it.port == 0),
        ("weight", number(it.weight), it.weight != 1),
        (
            "warning_weight",
            number(it.warning_weight),
            it.warning_weight != 1,
        ),
        ("tags", it.tags.clone().into(), !it.tags.is_empty()),
        // Without this table, the tags would become the meta.
        (
            "meta",
            it.meta.clone().into(),
            !it.meta.is_empty() || !it.tags.is_empty(),
        ),
        ("check", checks.clone().into(), !checks.is_empty()),
    ];
    let needed = fields.into_iter().filter(|&(.., is_needed)| is_needed);
    needed.map(|(key, value, _)| (key.into(), value)).collect()
}
