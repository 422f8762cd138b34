//! Parses `[[service]]` and `[[check]]` tables, and combines them with the `services` list.
//!
//! That list is the file's form of `--service`, and has no checks. A top-level `[[check]]` is a *node check*, which
//! belongs to the whole member instead of one service instance.

use std::ops::Range;

use serde::de::{DeserializeOwned, IntoDeserializer};
use toml::Spanned;
use toml::de::{DeArray, DeValue};

use crate::daemon::services::checks::CheckSpec;
use crate::daemon::services::local_registry::{Definition, Definitions, ServiceSpec};
use crate::daemon::settings::error::Location;
use crate::daemon::settings::sources::RawSettings;
use crate::daemon::settings::{AgentConfig, SettingsError};
use crate::member::{INSTANCES_MAX, ServiceInstance};

/// The commented example in the default configuration file.
pub(crate) const EXAMPLE: &str = r#"
# --- Service instances and health checks ---
#
# Only name and port are required. A check needs one of http, tcp, grpc, command and ttl. An
# instance with a critical check receives no traffic; `rumord service list` shows the reason.
#
# [[service]]
# name = "shop"
# id = "shop-1"
# port = 5001
# tags = ["urlprefix-/shop"]
# checks = [{ http = "http://127.0.0.1:5001/health", interval = "5s", fall = 2 }]
"#;

/// Whether the entry `name` consists of service or check tables.
pub(crate) fn describes(name: &str, value: &Spanned<DeValue<'_>>) -> bool {
    ["service", "check"].contains(&name) && items(value).all(|item| item.get_ref().is_table())
}

/// The items of an array, or any other value by itself.
fn items<'a, 'i>(value: &'a Spanned<DeValue<'i>>) -> std::slice::Iter<'a, Spanned<DeValue<'i>>> {
    match value.get_ref() {
        DeValue::Array(items) => items.iter(),
        _ => std::slice::from_ref(value).iter(),
    }
}

/// Reads the tables of an entry that [`describes`] accepts.
pub(crate) fn read(
    name: &str,
    value: &Spanned<DeValue<'_>>,
    place: impl Fn(Range<usize>) -> Location,
    raw: &mut RawSettings,
) -> Result<(), SettingsError> {
    let at = |(span, problem)| SettingsError::at(&place(span), format!("{name}: {problem}"));
    for table in items(value) {
        let invalid = |problem: String| at((table.span(), problem));
        if name == "service" {
            let spec: ServiceSpec = deserialize(with_check_list(table.clone())).map_err(at)?;
            let definition = spec
                .validate(CheckSpec::validate_allowing_commands)
                .map_err(invalid)?;
            raw.add_service(definition, place(table.span()))?;
        } else {
            let mut spec: CheckSpec = deserialize(table.clone()).map_err(at)?;
            spec.id = spec.id.or_else(|| spec.name.clone());
            raw.check_room(1).map_err(invalid)?;
            let checks = &raw.definitions.checks;
            if spec.id.is_none() || checks.iter().any(|(_, other)| other.spec.id == spec.id) {
                return Err(invalid("give each node check its own name or id".into()));
            }

            let check = spec
                .validate_allowing_commands()
                .map_err(|error| invalid(error.to_string()))?;
            // `None` says that the check belongs to no instance.
            raw.definitions.checks.push((None, check));
            raw.last_definition = Some(place(table.span()));
        }
    }
    Ok(())
}

/// Treats `[service.check]` as a list of one check.
fn with_check_list(mut service: Spanned<DeValue<'_>>) -> Spanned<DeValue<'_>> {
    if let DeValue::Table(fields) = service.get_mut()
        && let Some(check) = fields.get_mut("check")
    {
        let list: DeArray<'_> = items(check).cloned().collect();
        *check.get_mut() = DeValue::Array(list);
    }
    service
}

fn deserialize<T: DeserializeOwned>(
    table: Spanned<DeValue<'_>>,
) -> Result<T, (Range<usize>, String)> {
    let span = table.span();
    serde_path_to_error::deserialize(table.into_deserializer()).map_err(|error| {
        let path = error.path();
        let error = error.inner();
        let problem = match path.iter().next() {
            Some(_) => format!("{}: {}", without_header_name(path), error.message()),
            None => error.message().to_owned(),
        };
        (error.span().unwrap_or(span), problem)
    })
}

/// Ends `path` at `headers`, because a mistyped key there can be a whole header with its secret.
fn without_header_name(path: &serde_path_to_error::Path) -> String {
    let path = path.to_string();
    match path.split_once("headers.") {
        Some((parent, _)) => format!("{parent}headers"),
        None => path,
    }
}

impl RawSettings {
    /// Adds a service that is defined at `place`.
    pub(crate) fn add_service(
        &mut self,
        definition: Definition,
        place: Location,
    ) -> Result<(), SettingsError> {
        self.check_room(definition.checks.len())
            .and_then(|()| add(&mut self.definitions, definition))
            .map_err(|problem| SettingsError::at(&place, problem))?;
        self.last_definition = Some(place);
        Ok(())
    }

    /// Fails unless a member can have `added` more checks.
    pub(crate) fn check_room(&self, added: usize) -> Result<(), String> {
        let Definitions {
            services, checks, ..
        } = &self.definitions;
        let nested: usize = services.iter().map(|service| service.checks.len()).sum();
        Definition::validate_count(nested + checks.len() + added).map_err(|error| error.to_string())
    }
}

/// Adds an instance. Its ID defaults to the service's name, so a second instance on another port gets `NAME-PORT`.
fn add(all: &mut Definitions, mut definition: Definition) -> Result<(), String> {
    if all.services.len() == INSTANCES_MAX {
        return Err(format!(
            "more than {INSTANCES_MAX} service instances; remove some"
        ));
    }

    let instance = &mut definition.instance;
    let mut is_numbered = false;
    if instance.id == instance.name
        && all
            .service(&instance.id)
            .is_some_and(|first| first.instance.port != instance.port)
    {
        instance.id = format!("{}-{}", instance.name, instance.port);
        is_numbered = true;
    }
    if all.service(&instance.id).is_some() {
        return Err(format!(
            "service {:?} is given twice; remove one or set its id",
            instance.id
        ));
    }
    all.numbered
        .extend(is_numbered.then(|| instance.id.to_ascii_lowercase()));
    all.services.push(definition);
    Ok(())
}

impl AgentConfig {
    /// The definitions from tables and files, followed by the `services` list.
    pub(crate) fn all_definitions(&self) -> Result<Definitions, String> {
        let mut all = self.definitions.clone();
        for service in &self.services {
            add(&mut all, ServiceInstance::from(service).into())?;
        }
        Ok(all)
    }
}
