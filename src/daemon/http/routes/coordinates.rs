//! `GET /v1/coordinates`: network coordinates and predicted round-trip times.

use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::problem::Problem;
use crate::daemon::http::state::App;
use crate::daemon::json::thousandths;
use crate::member::{Coordinate, NodeName};

#[derive(Serialize, ToSchema)]
#[schema(as = Coordinates)]
struct CoordinatesJson<'a> {
    /// The member from which round trips are predicted.
    near: &'a str,
    /// All members, nearest first.
    members: Vec<LocationJson<'a>>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = MemberCoordinate)]
struct LocationJson<'a> {
    name: &'a str,
    /// The predicted round-trip time. Null if either member has no coordinate.
    #[schema(required)]
    estimated_rtt_ms: Option<f64>,
    /// Null if the member is unreachable or runs a version without coordinates.
    #[schema(required)]
    coordinate: Option<CoordinateJson>,
}

/// The round trip between two members is the distance between their vectors plus both heights.
#[derive(Serialize, ToSchema)]
#[schema(as = NetworkCoordinate)]
struct CoordinateJson {
    vector_ms: Vec<f64>,
    height_ms: f64,
    /// The member's recent relative prediction error. It starts at 1.5.
    error: f64,
}

pub(crate) async fn list(State(app): State<App>, query: Parameters) -> Result<Response, Problem> {
    query.allow(&["near"])?;
    let snapshot = app.node.snapshot();
    let near = match query.one("near")? {
        None => &snapshot.local,
        Some(name) => {
            let unknown = || Problem::parameter("near", "no member has this name; see /v1/members");
            &snapshot.member(name).ok_or_else(unknown)?.name
        }
    };
    let coordinates = app.node.coordinates().await;
    let mut names: Vec<&NodeName> = snapshot.members.iter().map(|member| &member.name).collect();
    coordinates.sort_nearest(near, &mut names, |name| name);
    let members = names.into_iter().map(|name| LocationJson {
        name: name.as_str(),
        estimated_rtt_ms: coordinates
            .rtt(near, name)
            .map(|rtt| millis(rtt.as_secs_f64())),
        coordinate: coordinates.get(name).map(CoordinateJson::from),
    });
    let body = CoordinatesJson {
        near: near.as_str(),
        members: members.collect(),
    };
    Ok(([(header::CACHE_CONTROL, "no-store")], Json(body)).into_response())
}

pub(crate) fn list_doc() -> Operation {
    Operation::new(
        "listCoordinates",
        "List members by predicted round-trip time",
    )
    .description("Missing and outdated coordinates are fetched from their members first.")
    .query(
        "near",
        string(),
        "The member to measure from. By default, this node.",
    )
    .json::<CoordinatesJson<'_>>(200, "The members and their coordinates.")
}

fn millis(seconds: f64) -> f64 {
    thousandths(seconds * 1000.0)
}

impl From<Coordinate> for CoordinateJson {
    fn from(coordinate: Coordinate) -> Self {
        CoordinateJson {
            vector_ms: coordinate.vector().iter().copied().map(millis).collect(),
            height_ms: millis(coordinate.height()),
            error: thousandths(coordinate.error()),
        }
    }
}
