//! `/v1/keys`: lists and changes the keyring. Responses never contain key material.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use utoipa::ToSchema;
use zeroize::Zeroizing;

use crate::api;
use crate::api::schema::{one_of, schemas};
use crate::daemon::credentials::keyring::{KeyTextError, key_name, read_key};
use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::RequiredBody;
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::state::App;
use crate::member::{KeyId, KeyringChange, KeyringError};
use crate::node::KeysError;
use crate::protocol::KeyringReport;

#[derive(Deserialize)]
#[serde(try_from = "Zeroizing<String>")]
enum Action {
    Install,
    Use,
    Remove,
}

impl TryFrom<Zeroizing<String>> for Action {
    type Error = &'static str;

    /// The error omits the input, which could be a misplaced key.
    fn try_from(mut word: Zeroizing<String>) -> Result<Self, Self::Error> {
        word.make_ascii_lowercase();
        match word.as_str() {
            "install" => Ok(Action::Install),
            "use" => Ok(Action::Use),
            "remove" => Ok(Action::Remove),
            _ => Err("\"op\" must be install, use or remove"),
        }
    }
}

/// A keyring change.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct KeysBody {
    #[schema(value_type = KeyOperation)]
    op: Action,
    /// A 32-byte key in base64. `use` and `remove` also accept the key's id.
    #[schema(value_type = String)]
    key: Zeroizing<String>,
    /// Lets `remove` lock out members that are not running.
    #[serde(default)]
    force: bool,
}

schemas! {
    KeyOperation = one_of(["install", "use", "remove"]);
}

/// Reports which members have each key.
pub(crate) async fn list(State(app): State<App>) -> Result<Response, ApiError> {
    let report = app.node.keys().await?;
    Ok(Json(json(&app, &report)).into_response())
}

pub(crate) fn list_doc() -> Operation {
    Operation::new("listKeys", "List gossip encryption keys")
        .description("Queries every alive member. Returns key ids, never the keys themselves.")
        .json::<api::Keys>(200, "The keyring.")
        .error(409, "Gossip encryption is off.")
        .error(503, "The node has stopped.")
}

/// Changes the keyring on every member.
pub(crate) async fn change(
    State(app): State<App>,
    audit: Audit,
    RequiredBody(body): RequiredBody<KeysBody>,
) -> Result<Response, ApiError> {
    let change = read(&body)?;
    let detail = match &change {
        KeyringChange::Install(key) => format!("installed key {}", key.id()),
        KeyringChange::Use(id) => format!("made {id} the primary key"),
        KeyringChange::Remove(id) => format!("removed key {id}"),
    };

    // The change is recorded in the history before the wait for the disk, which is cancelled if the client disconnects.
    let report = app.node.distribute_key_change(change, body.force).await?;
    audit.record(&detail);

    let is_saved = app.node.wait_for_saved_keyring().await;
    let keys = api::Keys {
        warning: (!is_saved).then(|| api::Keys::UNSAVED.to_owned()),
        ..json(&app, &report)
    };
    Ok((StatusCode::ACCEPTED, Json(keys)).into_response())
}

pub(crate) fn change_doc() -> Operation {
    Operation::new("changeKeys", "Install, use or remove a key cluster-wide")
        .body::<KeysBody>()
        .json::<api::Keys>(
            202,
            "The new keyring, and the keys that members held when queried.",
        )
        .error(404, "The key is not installed.")
        .error(
            409,
            "Encryption is off, or the change would cut a member off or spread a wrong key.",
        )
        .error(503, "Some members did not report their keys.")
}

fn read(body: &KeysBody) -> Result<KeyringChange, ApiError> {
    let wrong =
        |error: KeyTextError| ApiError::new(StatusCode::BAD_REQUEST, format!("\"key\" {error}"));
    match body.op {
        Action::Install => read_key(&body.key).map(KeyringChange::Install),
        Action::Use => key_name(&body.key).map(KeyringChange::Use),
        Action::Remove => key_name(&body.key).map(KeyringChange::Remove),
    }
    .map_err(wrong)
}

fn json(app: &App, report: &KeyringReport) -> api::Keys {
    let primary = report.ring.primary().0;
    let ids = report.ring.keys().map(|key| key.id());
    let mode = app.node.snapshot().node.sealing.mode;
    api::Keys {
        warning: None,
        sealing: mode.map(|mode| mode.as_str().into()),
        primary: primary.to_string(),
        // `held` has the members that answered, with their keys, and `silent` those that did not.
        members: report.held.len() + report.silent.len(),
        silent: report.silent.iter().map(|name| name.to_string()).collect(),
        keys: ids.map(|id| key_json(id, id == primary, report)).collect(),
    }
}

fn key_json(id: KeyId, primary: bool, report: &KeyringReport) -> api::Key {
    let holders = report.held.iter();
    let lacking = holders.filter(|(_, held)| !held.keys.contains(&id));
    let missing_at: Vec<_> = lacking.map(|(name, _)| name.to_string()).collect();
    let users = report.held.iter().filter(|(_, held)| held.primary == id);
    api::Key {
        id: id.to_string(),
        primary,
        held_by: report.held.len() - missing_at.len(),
        used_by: users.count(),
        missing_at,
    }
}

impl From<KeysError> for ApiError {
    fn from(error: KeysError) -> Self {
        let status = match &error {
            KeysError::Stopped(_) | KeysError::Silent { .. } => StatusCode::SERVICE_UNAVAILABLE,
            KeysError::Ring(KeyringError::Unknown(_)) => StatusCode::NOT_FOUND,
            KeysError::Unsealed
            | KeysError::Ring(_)
            | KeysError::Lacking { .. }
            | KeysError::Absent { .. }
            | KeysError::Unshared { .. }
            | KeysError::InUse { .. } => StatusCode::CONFLICT,
        };
        ApiError::new(status, error.to_string())
    }
}
