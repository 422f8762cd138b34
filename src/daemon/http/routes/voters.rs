//! `/v1/voters`: shows, forms and changes the group that grants locks.
//!
//! The *voters* are the three or five members that decide by majority who holds a lock. Each grant has a fencing
//! *token*, a number that only grows. The *gateway* is the part of every agent that talks to the voters.

use std::collections::BTreeSet;

use axum::extract::State;
use axum::response::Response;
use serde::Deserialize;
use utoipa::ToSchema;

use super::locks::{UNAVAILABLE, gateway, invalid, uncached};
use crate::daemon::credentials::scope::Scope;
use crate::daemon::diagnostics::history::Audit;
use crate::daemon::http::agent::Locks;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::RequiredBody;
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::route::Route;
use crate::daemon::locks::{GroupId, Overview};
use crate::member::NodeName;

/// The largest `token_floor`. It leaves tokens room to grow below 2^53, above which JSON numbers lose precision.
const TOKEN_FLOOR_MAX: u64 = 8_000_000_000_000_000;

pub(crate) fn routes() -> Vec<Route> {
    // These writes are safe to repeat, so they ignore idempotency keys.
    vec![
        Route::get("/v1/voters", show, show_doc),
        Route::post(Scope::Admin, "/v1/voters/init", init, init_doc).keys(None),
        Route::post(Scope::Admin, "/v1/voters/replace", replace, replace_doc).keys(None),
        Route::post(Scope::Admin, "/v1/voters/set", set, set_doc).keys(None),
    ]
}

/// A new lock group.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct VotersInit {
    /// The names of three or five members that run with `--voter`.
    voters: Vec<String>,
    /// The id of a group that has lost its majority for good.
    replaces: Option<String>,
    /// All tokens will be larger than this.
    token_floor: Option<u64>,
}

/// The names of a voter and of the member that takes its place.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct VoterReplacement {
    old: String,
    new: String,
}

/// The members that are to be the voters.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct VoterSet {
    /// The names of three or five running members with `--voter`.
    voters: Vec<String>,
}

fn voter_names(texts: &[String]) -> Result<Vec<String>, ApiError> {
    let names: Vec<String> = texts
        .iter()
        .map(|name| member_name(name))
        .collect::<Result<_, _>>()?;
    if !matches!(names.len(), 3 | 5) || BTreeSet::from_iter(&names).len() != names.len() {
        return Err(invalid(
            "invalid voters: expected three or five different members",
        ));
    }
    Ok(names)
}

fn member_name(text: &str) -> Result<String, ApiError> {
    let name =
        NodeName::shorten(text).map_err(|error| invalid(format!("invalid voter: {error}")))?;
    Ok(name.as_str().to_ascii_lowercase())
}

async fn show(State(locks): State<Locks>) -> Result<Response, ApiError> {
    Ok(uncached(gateway(&locks)?.overview().await))
}

fn show_doc() -> Operation {
    Operation::new("getVoters", "Show the voters and their quorum")
        .json::<Overview>(200, "The state of the group.")
        .error(503, "This server is not part of an agent.")
}

async fn init(
    State(locks): State<Locks>,
    audit: Audit,
    RequiredBody(body): RequiredBody<VotersInit>,
) -> Result<Response, ApiError> {
    let names = voter_names(&body.voters)?;
    let replaces = body
        .replaces
        .as_deref()
        .map(str::parse::<GroupId>)
        .transpose()
        .map_err(invalid)?;
    let floor = body.token_floor.unwrap_or_default();
    if floor > TOKEN_FLOOR_MAX {
        return Err(invalid(format!(
            "invalid token floor: expected at most {TOKEN_FLOOR_MAX}"
        )));
    }
    gateway(&locks)?.init(&names, replaces, floor).await?;
    audit.record(&format!("formed a lock group of {names:?}"));
    show(State(locks)).await
}

fn init_doc() -> Operation {
    Operation::new("initVoters", "Form the lock group")
        .description("Repeating the request is harmless, and finishes an interrupted one.")
        .body::<VotersInit>()
        .json::<Overview>(200, "The group has a leader.")
        .error(
            409,
            "Another group exists or an alive member has used one, or a member cannot be a voter.",
        )
        .error(503, UNAVAILABLE)
}

async fn replace(
    State(locks): State<Locks>,
    audit: Audit,
    RequiredBody(body): RequiredBody<VoterReplacement>,
) -> Result<Response, ApiError> {
    let (old, new) = (member_name(&body.old)?, member_name(&body.new)?);
    gateway(&locks)?.replace(&old, &new).await?;
    audit.record(&format!("replaced the voter {old} by {new}"));
    show(State(locks)).await
}

fn replace_doc() -> Operation {
    Operation::new("replaceVoter", "Replace a voter")
        .description("Repeating the request is harmless, and finishes an interrupted one.")
        .body::<VoterReplacement>()
        .json::<Overview>(200, "The voter has been replaced.")
        .error(
            409,
            "The old member is not a voter, or the new one cannot become one.",
        )
        .error(503, UNAVAILABLE)
}

async fn set(
    State(locks): State<Locks>,
    audit: Audit,
    RequiredBody(body): RequiredBody<VoterSet>,
) -> Result<Response, ApiError> {
    let names = voter_names(&body.voters)?;
    gateway(&locks)?.set_voters(&names).await?;
    audit.record(&format!("set the voters to {names:?}"));
    show(State(locks)).await
}

fn set_doc() -> Operation {
    Operation::new("setVoters", "Grow or shrink the lock group")
        .description("Repeating the request is harmless, and finishes an interrupted one.")
        .body::<VoterSet>()
        .json::<Overview>(200, "Exactly these members are the voters.")
        .error(409, "A member cannot be a voter.")
        .error(503, UNAVAILABLE)
}
