//! `/v1/agent`: registration, TTL updates and maintenance. Success is an empty 200.
//!
//! A *TTL check* is one whose status the service reports itself. It fails if no report arrives in time.
//!
//! `Services` and `Admin` are the scopes that a client needs for a route. The extractor `Scoped` further limits a
//! client to the service names in its scopes, and `DefaultNamespace` refuses a request for another Consul namespace.

use axum::body::Body;
use axum::extract::Query;
use axum::http::{StatusCode, Uri};
use utoipa::ToSchema;

use super::doc::write_doc;
use super::refusals::DefaultNamespace;
use super::{Named, Written};
use crate::daemon::consul::definitions::{self, Fields, Source};
use crate::daemon::credentials::redact::redact;
use crate::daemon::credentials::scope::Scope::{Admin, Services};
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::{METADATA_BODY_BYTES_MAX, collect};
use crate::daemon::http::extract::path::path_text;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::middleware::scope::Scoped;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::route::Route;
use crate::daemon::services::checks::Outcome;
use crate::daemon::services::local_registry::{Origin, Precondition, Registration};
use crate::daemon::settings::bulk;
use crate::member::Health;
use crate::util::text;

/// An object in Consul's format. Field names ignore case and underscores, and the Content-Type is
/// ignored.
#[derive(ToSchema)]
struct ConsulBody {}

pub(super) fn routes() -> Vec<Route> {
    let reporting = |status: Health| {
        move |_: DefaultNamespace, app: Scoped, id: Named, uri: Uri| report(app, id, uri, status)
    };
    let routes = [
        Route::put(
            Services,
            "/v1/agent/service/register",
            register,
            register_doc,
        ),
        Route::put(
            Services,
            "/v1/agent/service/deregister/{*id}",
            deregister,
            deregister_doc,
        ),
        Route::put(
            Services,
            "/v1/agent/check/register",
            add_check,
            add_check_doc,
        ),
        Route::put(
            Services,
            "/v1/agent/check/deregister/{*id}",
            remove_check,
            remove_check_doc,
        ),
        Route::put(
            Services,
            "/v1/agent/check/pass/{*id}",
            reporting(Health::Passing),
            || report_doc("consulCheckPass", Health::Passing),
        ),
        Route::put(
            Services,
            "/v1/agent/check/warn/{*id}",
            reporting(Health::Warning),
            || report_doc("consulCheckWarn", Health::Warning),
        ),
        Route::put(
            Services,
            "/v1/agent/check/fail/{*id}",
            reporting(Health::Critical),
            || report_doc("consulCheckFail", Health::Critical),
        ),
        Route::put(Services, "/v1/agent/check/update/{*id}", update, update_doc),
        Route::put(
            Services,
            "/v1/agent/service/maintenance/{*id}",
            service_maintenance,
            service_maintenance_doc,
        ),
        Route::put(
            Admin,
            "/v1/agent/maintenance",
            node_maintenance,
            node_maintenance_doc,
        ),
    ];
    routes
        .map(|route| route.body_limit(METADATA_BODY_BYTES_MAX))
        .into()
}

async fn register(
    _: DefaultNamespace,
    Scoped(app): Scoped,
    query: Parameters,
    body: Body,
) -> Written {
    let definition = read(body, |fields| definitions::service(fields, Source::Api)).await?;
    let options = Registration {
        origin: Some(Origin::Persistent),
        keep_checks: !query.flag("replace-existing-checks")?,
        precondition: Precondition::NONE,
    };
    app.registry.register(definition, options).await?;
    Ok(())
}

fn register_doc() -> Operation {
    write_doc("consulRegister", "register an instance")
        .description(
            "The body has Name and optionally ID, Address, Port, Tags, Meta, Weights, Check and \
             Checks. The registration is saved in the data directory.",
        )
        .flag(
            "replace-existing-checks",
            "Removes the checks that the body omits.",
        )
        .optional_body::<ConsulBody>()
}

async fn deregister(_: DefaultNamespace, Scoped(app): Scoped, id: Named) -> Written {
    app.registry
        .deregister(&path_text(id)?, Precondition::NONE)
        .await?;
    Ok(())
}

fn deregister_doc() -> Operation {
    write_doc("consulDeregister", "remove an instance and its checks").path(
        "id",
        string(),
        "The instance's ID. It need not exist.",
    )
}

async fn add_check(_: DefaultNamespace, Scoped(app): Scoped, body: Body) -> Written {
    let definition = read(body, |fields| {
        definitions::separate_check(fields, Source::Api)
    });
    let (service, check) = definition.await?;
    Ok(app
        .registry
        .put_check(service, check, Origin::Persistent)
        .await?)
}

fn add_check_doc() -> Operation {
    write_doc("consulCheckRegister", "register a check")
        .description(
            "The body has Name and either TTL, or Interval with HTTP, TCP or GRPC. Without \
             ServiceID, the check applies to all of this node's instances.",
        )
        .optional_body::<ConsulBody>()
        .error(404, "ServiceID is unknown.")
}

async fn remove_check(_: DefaultNamespace, Scoped(app): Scoped, id: Named) -> Written {
    Ok(app.registry.remove_check(&path_text(id)?).await?)
}

fn remove_check_doc() -> Operation {
    write_doc("consulCheckDeregister", "remove a check").path(
        "id",
        string(),
        "The check's ID. It need not exist.",
    )
}

async fn report(Scoped(app): Scoped, id: Named, uri: Uri, status: Health) -> Written {
    // `Parameters` limits the length of values, so a long note, such as a stack trace, would fail the whole report.
    let pairs = Query::<Vec<(String, String)>>::try_from_uri(&uri).unwrap_or_default();
    let note = pairs.iter().find(|(name, _)| name == "note");
    let outcome = Outcome::new(status, note.map_or("", |(_, note)| note));
    Ok(app.registry.report(&path_text(id)?, outcome).await?)
}

fn report_doc(id: &'static str, status: Health) -> Operation {
    ttl_doc(id, &format!("set a TTL check to {status}")).query("note", string(), "The output.")
}

async fn update(_: DefaultNamespace, Scoped(app): Scoped, id: Named, body: Body) -> Written {
    let outcome = read(body, |mut fields| {
        let output: Option<String> = fields.take("Output")?;
        Ok(Outcome::new(
            fields.require("Status")?,
            output.unwrap_or_default(),
        ))
    });
    Ok(app.registry.report(&path_text(id)?, outcome.await?).await?)
}

fn update_doc() -> Operation {
    ttl_doc("consulCheckUpdate", "update a TTL check")
        .description("The body has Status and optionally Output.")
        .optional_body::<ConsulBody>()
}

async fn service_maintenance(
    _: DefaultNamespace,
    Scoped(app): Scoped,
    id: Named,
    query: Parameters,
) -> Written {
    let id = path_text(id)?;
    let reason = maintenance_reason(&query)?;
    Ok(app.registry.set_maintenance(Some(id), reason).await?)
}

fn service_maintenance_doc() -> Operation {
    maintenance_doc(
        "consulServiceMaintenance",
        "set an instance's maintenance mode",
    )
    .path("id", string(), "The instance's ID.")
    .error(404, "There is no such instance.")
}

async fn node_maintenance(_: DefaultNamespace, Scoped(app): Scoped, query: Parameters) -> Written {
    Ok(app
        .registry
        .set_maintenance(None, maintenance_reason(&query)?)
        .await?)
}

fn node_maintenance_doc() -> Operation {
    maintenance_doc("consulNodeMaintenance", "set this node's maintenance mode")
}

/// The reason for starting maintenance, or `None` to end it.
fn maintenance_reason(query: &Parameters) -> Result<Option<String>, ApiError> {
    // `flag` would accept a missing or empty value, but this route requires an explicit one.
    if query.one("enable")?.is_none_or(str::is_empty) {
        return Err(ApiError::parameter("enable", "expected true or false"));
    }
    let reason = query.one("reason")?.unwrap_or_default();
    Ok(query.flag("enable")?.then(|| reason.to_owned()))
}

async fn read<T>(body: Body, parse: fn(Fields) -> Result<T, String>) -> Result<T, ApiError> {
    let bytes = collect(body, METADATA_BODY_BYTES_MAX).await?;
    // A small body can make the parser allocate far more, so its objects and lists are counted first.
    bulk::check_request(&text::decode_lossy(&bytes))
        .map_err(|detail| ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, detail))?;
    let parsed = Fields::parse(&bytes).and_then(parse);
    // The error may quote the body, which can have secrets such as a password in a check's URL.
    parsed.map_err(|detail| ApiError::new(StatusCode::BAD_REQUEST, redact(&detail)))
}

fn ttl_doc(id: &'static str, summary: &str) -> Operation {
    write_doc(id, summary)
        .path("id", string(), "The check's ID.")
        .error(404, "There is no such check.")
}

fn maintenance_doc(id: &'static str, summary: &str) -> Operation {
    write_doc(id, summary)
        .query("enable", string(), "`true` or `false`. Required.")
        .query("reason", string(), "The Notes of the maintenance check.")
}
