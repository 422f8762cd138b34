//! `GET /v1/coordinates`: network coordinates and predicted round-trip times.

use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};

use crate::api;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::{Operation, string};
use crate::daemon::http::state::App;
use crate::json::thousandths;
use crate::member::{Coordinate, NodeName};

pub(crate) async fn list(State(app): State<App>, query: Parameters) -> Result<Response, ApiError> {
    let snapshot = app.node.snapshot();
    let near = match query.one("near")? {
        None => &snapshot.local,
        Some(name) => {
            let unknown =
                || ApiError::parameter("near", "no member has this name; see /v1/members");
            &snapshot.member(name).ok_or_else(unknown)?.name
        }
    };
    let coordinates = app.node.coordinates().await;
    let mut names: Vec<&NodeName> = snapshot.members.iter().map(|member| &member.name).collect();
    coordinates.sort_nearest(near, &mut names, |name| name);
    let members = names.into_iter().map(|name| api::MemberCoordinate {
        name: name.to_string(),
        estimated_rtt_ms: coordinates
            .rtt(near, name)
            .map(|rtt| millis(rtt.as_secs_f64())),
        coordinate: coordinates.get(name).map(api::NetworkCoordinate::from),
    });
    let body = api::Coordinates {
        near: near.to_string(),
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
    .json::<api::Coordinates>(200, "The members and their coordinates.")
}

fn millis(seconds: f64) -> f64 {
    thousandths(seconds * 1000.0)
}

impl From<Coordinate> for api::NetworkCoordinate {
    fn from(coordinate: Coordinate) -> Self {
        api::NetworkCoordinate {
            vector_ms: coordinate.vector().iter().copied().map(millis).collect(),
            height_ms: millis(coordinate.height()),
            error: thousandths(coordinate.error()),
        }
    }
}
