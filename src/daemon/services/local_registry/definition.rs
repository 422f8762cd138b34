//! Service definitions: [`ServiceSpec`] as a user writes it, and [`Definition`] after validation.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde::Deserialize;

use crate::daemon::services::checks::{Check, CheckSpec, InvalidField};
use crate::member::metadata::tags::join_tag;
use crate::member::{CHECKS_MAX, ServiceError, ServiceInstance, Tags};

/// An instance and the checks that the agent runs for it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Definition {
    pub(crate) instance: ServiceInstance,
    pub(crate) checks: Vec<Check>,
}

/// The services and checks in the settings.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Definitions {
    pub(crate) services: Vec<Definition>,
    /// The lower-case IDs of the form `NAME-PORT` that the agent has chosen, because several instances share a name.
    pub(crate) numbered: BTreeSet<String>,
    /// Separately defined checks, each with the ID of its instance or `None` for the node.
    pub(crate) checks: Vec<(Option<String>, Check)>,
    /// The lower-case IDs of the instances that the settings meant to have a check, but that may lack one: either its
    /// definition is unusable, or the instance is `external` and a client can displace the check. Such an instance is
    /// critical while it has no check, instead of always passing.
    pub(crate) with_skipped_checks: BTreeSet<String>,
    /// The *external* instances: those for which the settings define checks, but which a client has to register. Each
    /// lower-case ID maps to the file of such a check.
    pub(crate) external: BTreeMap<String, PathBuf>,
}

/// A `[[service]]` table.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServiceSpec {
    pub(crate) name: String,
    pub(crate) id: Option<String>,
    pub(crate) address: Option<String>,
    pub(crate) port: u16,
    /// Allows port 0, which is otherwise taken for a mistake.
    #[serde(default)]
    pub(crate) portless: bool,
    pub(crate) weight: Option<u16>,
    pub(crate) warning_weight: Option<u16>,
    pub(crate) tags: Option<TagsSpec>,
    pub(crate) meta: Option<Tags>,
    #[serde(default, alias = "check")]
    pub(crate) checks: Vec<CheckSpec>,
}

/// The two ways to write service tags.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a list or a table of strings")]
pub(crate) enum TagsSpec {
    List(Vec<String>),
    Pairs(Tags),
}

impl ServiceSpec {
    /// `validate_check` decides whether commands are allowed. The error names the invalid field.
    pub(crate) fn validate(
        self,
        validate_check: fn(CheckSpec) -> Result<Check, InvalidField>,
    ) -> Result<Definition, String> {
        if self.port == 0 && !self.portless {
            return Err(format!(
                "service {:?} has port 0; give the port it listens on",
                self.name
            ));
        }

        let mut instance = ServiceInstance {
            id: self.id.unwrap_or_else(|| self.name.clone()),
            address: self.address,
            weight: self.weight.unwrap_or(1),
            warning_weight: self.warning_weight.unwrap_or(1),
            tags: match self.tags {
                Some(TagsSpec::List(tags)) => tags,
                Some(TagsSpec::Pairs(tags)) => tags
                    .iter()
                    .map(|(key, value)| join_tag(key, value))
                    .collect(),
                None => Vec::new(),
            },
            ..ServiceInstance::new(self.name, self.port)
        };
        // Without a `meta` table, Consul's clients see the tags, as keys and values, in the instance's meta too.
        instance.meta = self
            .meta
            .or_else(|| Some(instance.to_service()?.tags))
            .unwrap_or_default();
        instance.validate().map_err(|error| error.to_string())?;

        let checks = self.checks.into_iter().enumerate().map(|(index, check)| {
            validate_check(check).map_err(|error| format!("checks[{index}].{error}"))
        });
        Ok(Definition {
            instance,
            checks: checks.collect::<Result<_, _>>()?,
        })
    }
}

impl From<ServiceInstance> for Definition {
    fn from(instance: ServiceInstance) -> Self {
        Definition {
            instance,
            checks: Vec::new(),
        }
    }
}

impl Definition {
    /// Refuses more checks than a whole member can have.
    pub(crate) fn validate_count(count: usize) -> Result<(), ServiceError> {
        (count <= CHECKS_MAX).ok_or(ServiceError::Limit {
            what: "health checks",
            count,
            limit: CHECKS_MAX,
        })
    }

    /// The default ID of one of several checks of `instance`.
    pub(crate) fn numbered_check_id(instance: &str, number: usize) -> String {
        format!("service:{instance}:{number}")
    }

    /// The checks with their IDs, which default to `service:ID`, or `service:ID:N` for several.
    pub(crate) fn identified_checks(&self) -> impl Iterator<Item = (String, &Check)> {
        self.checks.iter().zip(1..).map(|(check, number)| {
            let id = check
                .spec
                .id
                .clone()
                .unwrap_or_else(|| match self.checks.len() {
                    1 => format!("service:{}", self.instance.id),
                    _ => Self::numbered_check_id(&self.instance.id, number),
                });
            (id, check)
        })
    }
}

impl Definitions {
    /// The service with this ID, ignoring case.
    pub(crate) fn service(&self, id: &str) -> Option<&Definition> {
        self.services
            .iter()
            .find(|service| service.instance.id.eq_ignore_ascii_case(id))
    }

    /// The IDs of the [external](Self::external) instances, each with a message for the operator.
    pub(crate) fn external_notes(&self) -> impl Iterator<Item = (&String, String)> {
        self.external.iter().map(|(id, file)| {
            let note = format!(
                "{}: no file defines the service instance {id:?}, so its checks are skipped unless \
                 a client has registered it; correct service_id if that is not intended",
                file.display()
            );
            (id, note)
        })
    }

    /// The services by lower-case ID.
    pub(crate) fn services_by_key(&self) -> BTreeMap<String, &Definition> {
        let services = self.services.iter();
        services
            .map(|service| (service.instance.id.to_ascii_lowercase(), service))
            .collect()
    }

    /// The checks of the external instances, by the lower-case ID of their instance.
    pub(super) fn external_checks(&self) -> BTreeMap<String, Vec<Check>> {
        let mut by_key = BTreeMap::<_, Vec<_>>::new();
        for (service, check) in &self.checks {
            if let Some(key) = service.as_deref().map(str::to_ascii_lowercase)
                && self.external.contains_key(&key)
            {
                by_key.entry(key).or_default().push(check.clone());
            }
        }
        by_key
    }

    /// Maps each check's ID to the lower-case ID of its instance, or to `None` for a check of the node.
    pub(super) fn check_owners(&self) -> BTreeMap<String, Option<String>> {
        let nested = self.services.iter().flat_map(|service| {
            service
                .identified_checks()
                .map(|(id, _)| (id, Some(&service.instance.id)))
        });
        let standalone = self
            .checks
            .iter()
            .map(|(service, check)| (standalone_id(check), service.as_ref()));
        let all = nested.chain(standalone);
        all.map(|(id, service)| (id, service.map(|id| id.to_ascii_lowercase())))
            .collect()
    }
}

/// The ID of a check that is defined outside a service.
pub(super) fn standalone_id(check: &Check) -> String {
    check
        .spec
        .id
        .as_ref()
        .or(check.spec.name.as_ref())
        .cloned()
        .unwrap_or_default()
}
