//! `/v1/self/services` and `/v1/self/checks`: this node's service instances and health checks.
//!
//! A client may GET an instance, edit the JSON and PUT it back. That must preserve whatever it has not edited, even if
//! the instance came through the Consul-compatible routes, which accept more names, addresses and tags than these do.

use std::collections::BTreeMap;
use std::fmt;

use axum::Json;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::json;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::api;
use crate::api::schema;
use crate::daemon::credentials::redact::redact;
use crate::daemon::http::agent::Agent;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::RequiredBody;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::extract::values;
use crate::daemon::http::middleware::scope::{LocalChecks, Scoped};
use crate::daemon::http::openapi::{Operation, headers, string};
use crate::daemon::http::routes::local::metadata::{
    conditional_doc, digest_text, persist_doc, persists, precondition, refusal,
};
use crate::daemon::http::routes::local::{entity_tag, etag_header, tag_text};
use crate::daemon::services::checks::{CheckSpec, Outcome};
use crate::daemon::services::cluster_catalog::address;
use crate::daemon::services::local_registry::{
    Definition, Origin, Registration, RegistryError, ServiceSpec, TagsSpec,
};
use crate::member::metadata::tags::{is_tag_key, join_tag, split_tag};
use crate::member::{
    CHECKS_MAX, Health, MetadataError, NodeName, ServiceError, ServiceInstance, Tags,
};
use crate::node::RegisterError;
use crate::protocol::MetadataOutcome;

const ID_HELP: &str = "The instance ID, ignoring case. By default it is also the service name.";
const UNKNOWN_HELP: &str = "This node has no such instance.";

type IdPath = Result<Path<String>, PathRejection>;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServiceBody {
    /// The service name. The default is the ID.
    name: Option<String>,
    /// Must match the path. Accepted so that the body of a GET can be sent back.
    id: Option<String>,
    /// An IP address or host name, or the instance's current address. The default is the member's address.
    address: Option<String>,
    #[serde(deserialize_with = "values::port")]
    #[schema(minimum = 1, maximum = 65535)]
    port: u16,
    /// The load-balancing weight. The default is 1.
    weight: Option<u16>,
    /// The weight while a check warns. The default is 1.
    warning_weight: Option<u16>,
    /// Consul's `EnableTagOverride`, which has no effect.
    #[serde(default)]
    enable_tag_override: bool,
    /// A list of free-form strings, such as `["primary", "v=2"]`, is also accepted.
    #[serde(default, deserialize_with = "tags")]
    #[schema(value_type = schema::Tags)]
    tags: Option<TagsSpec>,
    /// As in the body of a GET. It keeps the order and spelling of the `tags` that are unchanged.
    #[serde(default)]
    tag_list: Vec<String>,
    /// The default is a copy of the tags that have simple keys.
    #[serde(default)]
    #[schema(value_type = schema::Tags)]
    meta: Option<Tags>,
    /// Replaces the instance's checks. If omitted, they are kept.
    #[schema(value_type = Option<Vec<CheckSpec>>)]
    checks: Option<CheckList>,
}

/// The checks of a request. Those beyond the limit are only counted, because a short text can
/// expand to many large values.
#[derive(Default)]
struct CheckList {
    specs: Vec<CheckSpec>,
    /// The number of checks in the request, including those that `specs` omits.
    count: usize,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CheckReport {
    /// The default is passing.
    status: Option<Health>,
    /// The reason for the state.
    #[serde(default)]
    output: String,
}

/// Returns one instance and its ETag.
pub(crate) async fn show(State(app): State<Agent>, path: IdPath) -> Result<Response, ApiError> {
    let id = path_id(path)?;
    if let Some((instance, digest)) = app.registry.instance(&id).await? {
        let json = Json(api::LocalService::new(&instance));
        return Ok((etag_header(digest_text(digest)), json).into_response());
    }
    // An embedding program may have registered it on the node directly.
    let view = app.view();
    let own = view.members().find(|(member, ..)| member.local);
    let instance = own.and_then(|(_, _, services)| services.instance(&id));
    let instance = instance.ok_or_else(|| no_service(&id))?.decode();
    let json = Json(api::LocalService::new(&instance));
    Ok((entity_tag(&view.snapshot).map(etag_header), json).into_response())
}

pub(crate) fn show_doc() -> Operation {
    Operation::new("getService", "Get one of this node's service instances")
        .path("name", string(), ID_HELP)
        .json::<api::LocalService<'_>>(200, "The instance.")
        .header(&[200], headers::RESOURCE_ETAG)
        .error(404, UNKNOWN_HELP)
}

/// Registers or replaces an instance.
pub(crate) async fn put(
    Scoped(app): Scoped,
    path: IdPath,
    uri: Uri,
    query: Parameters,
    headers: HeaderMap,
    RequiredBody(body): RequiredBody<ServiceBody>,
) -> Result<Response, ApiError> {
    let keep_checks = body.checks.is_none();
    let id = path_id(path)?;
    let current = app
        .registry
        .instance(&id)
        .await?
        .map(|(instance, ..)| instance);
    let definition = body.into_definition(id, current.as_deref())?;
    let options = Registration {
        origin: persists(&app, &query)?.map(|persist| {
            if persist {
                Origin::Persistent
            } else {
                Origin::Transient
            }
        }),
        keep_checks,
        precondition: precondition(&headers)?,
    };

    let instance = definition.instance.clone();
    let edited = app.registry.register(definition, options).await?;

    let etag = edited.digest.map(digest_text).map(etag_header);
    let json = Json(api::LocalService::new(&instance));
    if edited.described.outcome != MetadataOutcome::Added {
        return Ok((etag, json).into_response());
    }
    let location = HeaderValue::try_from(uri.path()).map(|value| [(header::LOCATION, value)]);
    Ok((StatusCode::CREATED, etag, location.ok(), json).into_response())
}

pub(crate) fn put_doc() -> Operation {
    persist_doc(conditional_doc(
        "setService",
        "Register or replace a service instance",
    ))
    .description("A persistent instance stays persistent, unless the request has `persist=false`.")
    .path("name", string(), ID_HELP)
    .request_header(
        "If-None-Match",
        json!({"type": "string", "pattern": r"^\*$"}),
        "`*` fails the request if the instance already exists.",
    )
    .body::<ServiceBody>()
    .json::<api::LocalService<'_>>(200, "The instance was replaced.")
    .json::<api::LocalService<'_>>(201, "The instance was created.")
    .header(&[201], headers::LOCATION)
    .header(&[200, 201], headers::RESOURCE_ETAG)
}

/// Deregisters an instance and its checks.
pub(crate) async fn remove(
    Scoped(app): Scoped,
    path: IdPath,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let id = path_id(path)?;
    let described = app
        .registry
        .deregister(&id, precondition(&headers)?)
        .await?
        .described;
    if described.outcome == MetadataOutcome::Absent {
        return Err(no_service(&id));
    }
    Ok((
        StatusCode::NO_CONTENT,
        etag_header(tag_text(described.version)),
    )
        .into_response())
}

pub(crate) fn remove_doc() -> Operation {
    conditional_doc("removeService", "Remove a service instance")
        .path("name", string(), ID_HELP)
        .response(204, "The instance was removed.")
        .header(&[204], headers::METADATA_ETAG)
        .error(404, UNKNOWN_HELP)
}

pub(crate) async fn disable(
    Scoped(app): Scoped,
    path: IdPath,
    query: Parameters,
) -> Result<StatusCode, ApiError> {
    let reason = query.one("reason")?.unwrap_or_default().to_owned();
    app.registry
        .set_maintenance(Some(path_id(path)?), Some(reason))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) fn disable_doc() -> Operation {
    Operation::new(
        "beginServiceMaintenance",
        "Take a service instance out of discovery",
    )
    .path("name", string(), ID_HELP)
    .query("reason", string(), "A reason for operators.")
    .response(204, "The instance is in maintenance.")
    .error(404, UNKNOWN_HELP)
}

pub(crate) async fn enable(Scoped(app): Scoped, path: IdPath) -> Result<StatusCode, ApiError> {
    app.registry
        .set_maintenance(Some(path_id(path)?), None)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) fn enable_doc() -> Operation {
    Operation::new(
        "endServiceMaintenance",
        "End the maintenance of a service instance",
    )
    .path("name", string(), ID_HELP)
    .response(204, "The instance is not in maintenance.")
    .error(404, UNKNOWN_HELP)
}

pub(crate) async fn checks(LocalChecks(local): LocalChecks) -> Result<Response, ApiError> {
    let mut checks: Vec<_> = local
        .node_checks()
        .iter()
        .map(|check| api::CheckState::new(None, check))
        .collect();
    for instance in local.instances() {
        checks.extend(
            instance
                .checks
                .iter()
                .map(|check| api::CheckState::new(Some(&instance.id), check)),
        );
    }
    Ok(Json(checks).into_response())
}

pub(crate) fn checks_doc() -> Operation {
    Operation::new("listChecks", "List this node's health checks").json_list::<api::CheckState<'_>>(
        200,
        "The checks, with up to 4 KiB of their latest output.",
    )
}

pub(crate) async fn report(
    Scoped(app): Scoped,
    path: IdPath,
    RequiredBody(body): RequiredBody<CheckReport>,
) -> Result<StatusCode, ApiError> {
    app.registry
        .report(
            &path_id(path)?,
            Outcome::new(body.status.unwrap_or(Health::Passing), body.output),
        )
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) fn report_doc() -> Operation {
    Operation::new("reportCheck", "Set the state of a TTL check")
        .path("id", string(), "The check ID, such as `service:web`.")
        .body::<CheckReport>()
        .response(204, "The state was set and the TTL restarted.")
        .error(404, "This node has no such check.")
}

impl ServiceBody {
    /// Reads the instance that the holder of a lock offers.
    #[cfg(feature = "locks")]
    pub(crate) fn into_leased_definition(self) -> Result<Definition, ApiError> {
        let id = self.id.clone().or_else(|| self.name.clone());
        let id = id.ok_or_else(|| bad_request("service: a name is required".into()))?;
        let definition = self.into_definition(id, None)?;
        match definition
            .checks
            .iter()
            .position(|check| check.deregister_after.is_some())
        {
            Some(index) => Err(bad_request(format!(
                "checks[{index}].deregister_after: the next renewal would register the instance again; omit it"
            ))),
            None => Ok(definition),
        }
    }

    /// Validates the body as the instance `id`, which replaces `current`. The body of a GET can be sent back unchanged,
    /// so the current name, address and port are accepted even if only Consul's laxer routes could have registered
    /// them.
    pub(crate) fn into_definition(
        self,
        id: String,
        current: Option<&ServiceInstance>,
    ) -> Result<Definition, ApiError> {
        // IDs ignore case. If the instance is `Web` and the body says `Web` too, a PUT to `/web` does not rename it.
        let spelling = self.id.as_ref().or(self.name.as_ref());
        let id = current
            .filter(|current| spelling == Some(&current.id))
            .map_or(id, |current| current.id.clone());
        if let Some(other) = self.id.filter(|other| !other.eq_ignore_ascii_case(&id)) {
            return Err(bad_request(format!(
                "the body has the id {other:?} but the path has {id:?}; use one ID"
            )));
        }

        // An unchanged name is not validated again. A name that is absent or only respells the ID becomes the ID.
        let name = match self.name {
            Some(name) if current.is_some_and(|current| current.name == name) => name,
            name => {
                let name = name.filter(|name| !name.eq_ignore_ascii_case(&id));
                check_name(name.as_ref().unwrap_or(&id))?.to_string()
            }
        };

        let tags = match self.tags {
            Some(TagsSpec::Pairs(pairs)) => Some(TagsSpec::List(tag_list(&pairs, &self.tag_list)?)),
            tags => tags,
        };
        let checks = self.checks.unwrap_or_default();
        Definition::validate_count(checks.count).map_err(RegistryError::from)?;

        // An unchanged address bypasses the validation and is put back afterwards. It may be one that only Consul's
        // routes accept, such as `http://localhost`.
        let is_kept = self.address.as_deref() == current.and_then(address::of_local);
        let (kept_address, new_address) = if is_kept {
            (self.address, None)
        } else {
            (None, self.address)
        };

        let spec = ServiceSpec {
            name,
            id: Some(id),
            address: new_address,
            port: self.port,
            portless: current.is_some_and(|current| current.port == 0),
            weight: self.weight,
            warning_weight: self.warning_weight,
            tags,
            meta: self.meta,
            checks: checks.specs,
        };
        let mut definition = spec.validate(CheckSpec::validate).map_err(bad_request)?;
        definition.instance.enable_tag_override = self.enable_tag_override;

        // Such an address is stored in the meta under `META_KEY`, while the address field holds `PLACEHOLDER`. A client
        // that changes the address in the body of a GET sends that entry back, although it no longer applies.
        if definition.instance.address.as_deref() != Some(address::PLACEHOLDER) {
            definition.instance.meta.remove(address::META_KEY);
        }
        if let Some(text) = kept_address {
            address::set(&mut definition.instance, text);
        }
        Ok(definition)
    }
}

/// Converts `pairs` to a list of tags. Those that the earlier list `known` has with the same value come first, in the
/// order and spelling that they have there.
fn tag_list(pairs: &Tags, known: &[String]) -> Result<Vec<String>, ApiError> {
    let mut kept: BTreeMap<_, _> = known.iter().map(|tag| split_tag(tag)).collect();
    kept.retain(|&key, value| pairs.get(key).is_some_and(|given| given == value));

    let old = known
        .iter()
        .filter(|tag| kept.contains_key(split_tag(tag).0));
    let new = pairs
        .iter()
        .filter(|(key, _)| !kept.contains_key(key.as_str()));
    let new = new.map(|(key, value)| {
        if is_tag_key(key) {
            Ok(join_tag(key, value))
        } else {
            Err(bad_request(MetadataError::TagKey(key.clone()).to_string()))
        }
    });
    old.cloned().map(Ok).chain(new).collect()
}

impl<'a> api::LocalService<'a> {
    fn new(instance: &'a ServiceInstance) -> Self {
        // The result omits each field that a PUT would fill in with the same value.
        let default_meta = instance
            .to_service()
            .map(|service| service.tags)
            .unwrap_or_default();
        let pairs = instance
            .tag_pairs()
            .map(|(key, value)| (key.into(), value.into()));
        // Pairs lose the order and spelling of the tags. `tag_list` is shown only if a PUT could not restore those.
        let pairs_suffice = tag_list(&pairs.collect(), &[]).is_ok_and(|tags| tags == instance.tags);

        api::LocalService {
            name: &instance.name,
            id: Some(instance.id.as_str()).filter(|id| *id != instance.name),
            address: address::of_local(instance),
            port: instance.port,
            weight: Some(instance.weight).filter(|&weight| weight != 1),
            warning_weight: Some(instance.warning_weight).filter(|&weight| weight != 1),
            enable_tag_override: instance.enable_tag_override.then_some(true),
            tags: instance.tag_pairs().collect(),
            tag_list: (!pairs_suffice).then_some(&instance.tags),
            meta: Some(&instance.meta).filter(|meta| **meta != default_meta),
        }
    }
}

impl<'de> Deserialize<'de> for CheckList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(CheckList::default())
    }
}

impl<'de> Visitor<'de> for CheckList {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of checks")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Self, A::Error> {
        while let Some(spec) = items.next_element()? {
            self.count += 1;
            if self.count <= CHECKS_MAX {
                self.specs.push(spec);
            }
        }
        Ok(self)
    }
}

/// Keeps a list as it is written, and reads anything else like member tags.
fn tags<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<TagsSpec>, D::Error> {
    let raw = <&RawValue>::deserialize(deserializer)?;
    if let Ok(list) = Vec::deserialize(raw) {
        return Ok(Some(TagsSpec::List(list)));
    }
    let pairs = values::tags(raw).map_err(D::Error::custom)?;
    Ok(Some(TagsSpec::Pairs(pairs)))
}

fn path_id(path: IdPath) -> Result<String, ApiError> {
    let Path(id) = path.map_err(|error| ApiError::new(error.status(), error.body_text()))?;
    Ok(id)
}

fn check_name(name: &str) -> Result<NodeName, ApiError> {
    name.parse()
        .map_err(|error| bad_request(format!("service {name:?}: {error}")))
}

/// The error for an unknown ID: 400 if it is not even a valid name, and otherwise 404.
fn no_service(id: &str) -> ApiError {
    check_name(id).err().unwrap_or_else(|| {
        let detail = format!(
            "this node has no service {id}; `rumord service list` shows the IDs and their members"
        );
        ApiError::new(StatusCode::NOT_FOUND, detail)
    })
}

fn bad_request(detail: String) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, redact(&detail))
}

impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> Self {
        let status = match error {
            RegistryError::Forbidden(missing) => return missing.into(),
            RegistryError::Busy => {
                let busy = ApiError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string());
                return busy.with_retry_after(1);
            }
            RegistryError::Node(RegisterError::Rejected(error)) => return refusal(error),
            RegistryError::Node(RegisterError::Invalid(ServiceError::Metadata(error))) => {
                return refusal(error.into());
            }
            RegistryError::Node(RegisterError::Invalid(ServiceError::Limit { .. })) => {
                StatusCode::PAYLOAD_TOO_LARGE
            }
            RegistryError::UnknownService(_) | RegistryError::UnknownCheck(_) => {
                StatusCode::NOT_FOUND
            }
            RegistryError::Save { .. }
            | RegistryError::NoRoom { .. }
            | RegistryError::UnsavedDrain(..)
            | RegistryError::DiskTimeout
            | RegistryError::OutOfTraffic
            | RegistryError::Unsaved(_) => StatusCode::SERVICE_UNAVAILABLE,
            RegistryError::Node(_)
            | RegistryError::NotTtl(_)
            | RegistryError::Leased(_)
            | RegistryError::InstanceInUse(_)
            | RegistryError::DuplicateCheck(_)
            | RegistryError::ReservedCheck(_) => StatusCode::BAD_REQUEST,
        };
        ApiError::new(status, error.to_string())
    }
}
