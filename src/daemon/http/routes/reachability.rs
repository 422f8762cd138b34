//! `GET /v1/reachability`: connectivity problems between members, and their likely causes.

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::openapi::Operation;
use crate::daemon::http::problem::Problem;
use crate::daemon::http::state::App;
use crate::daemon::json::{schema, timestamp};
use crate::node::{Snapshot, UnreachedView};
use crate::protocol::ReachCause;

#[derive(Serialize, ToSchema)]
#[schema(as = Reachability)]
struct ReachabilityJson<'a> {
    /// Pairs with a connectivity problem, sorted by observer and subject.
    pairs: Vec<PairJson<'a>>,
    /// Whether this node is isolated, in which case it receives no reports.
    isolated: bool,
}

/// An observer that cannot fully reach a subject, although both are alive.
#[derive(Serialize, ToSchema)]
#[schema(as = UnreachablePair)]
struct PairJson<'a> {
    observer: &'a str,
    subject: &'a str,
    #[schema(value_type = schema::UdpReach)]
    datagram: &'static str,
    #[schema(value_type = schema::TcpReach)]
    stream: &'static str,
    /// Whether the observer receives UDP packets from the subject.
    heard: bool,
    #[schema(format = DateTime)]
    since: String,
    #[schema(value_type = schema::ReachCause)]
    cause: &'static str,
    /// The likely cause and what to check.
    detail: String,
}

/// The number of pairs in `GET /v1/reachability`, for UDP (`datagram`) and TCP (`stream`).
#[derive(Serialize, ToSchema)]
#[schema(as = PairCounts)]
pub(crate) struct PairCountsJson {
    datagram: usize,
    stream: usize,
}

pub(crate) async fn show(State(app): State<App>, query: Parameters) -> Result<Response, Problem> {
    query.allow(&[])?;
    let snapshot = app.sampled().await;
    let head = [(header::CACHE_CONTROL, HeaderValue::from_static("no-store"))];
    let body = ReachabilityJson {
        pairs: snapshot.unreached.iter().map(PairJson::new).collect(),
        isolated: snapshot.node.isolated,
    };
    Ok((head, Json(body)).into_response())
}

pub(crate) fn show_doc() -> Operation {
    Operation::new(
        "getReachability",
        "List connectivity problems between members",
    )
    .json::<ReachabilityJson<'_>>(200, "The affected pairs and likely causes.")
}

impl<'a> PairJson<'a> {
    fn new(pair: &'a UnreachedView) -> Self {
        PairJson {
            observer: pair.observer.as_str(),
            subject: pair.subject.as_str(),
            datagram: pair.datagram.as_str(),
            stream: pair.stream.as_str(),
            heard: pair.heard,
            since: timestamp(pair.since),
            cause: pair.cause.as_str(),
            detail: detail(pair),
        }
    }
}

impl PairCountsJson {
    pub(crate) fn new(snapshot: &Snapshot) -> Self {
        PairCountsJson {
            datagram: snapshot.unreached_by_datagram(),
            stream: snapshot.unreached_by_stream(),
        }
    }
}

/// The likely cause, in a sentence that says where to look.
fn detail(pair: &UnreachedView) -> String {
    let (observer, subject) = (&pair.observer, &pair.subject);
    match pair.cause {
        ReachCause::UdpBlocked => format!(
            "UDP blocked: TCP works between {observer} and {subject} but UDP does not; check the \
             firewall rules for UDP"
        ),
        ReachCause::TcpBlocked => format!(
            "TCP blocked: UDP works from {observer} to {subject} but TCP does not; check the \
             firewall rules for TCP"
        ),
        ReachCause::OneWayThere => format!(
            "one-way: packets from {observer} to {subject} are lost but the reverse direction \
             works; check routes and firewalls"
        ),
        ReachCause::OneWayBack => format!(
            "one-way: packets from {subject} to {observer} are lost but the reverse direction \
             works; check routes and firewalls"
        ),
        ReachCause::Mtu => format!(
            "MTU: small UDP packets pass between {observer} and {subject} but full-size ones do \
             not; look for a link with a smaller MTU"
        ),
        ReachCause::NoPath => format!(
            "no path: neither UDP nor TCP works between {observer} and {subject}, although other \
             members reach {subject}; check routes and firewalls"
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;
    use crate::protocol::Reach;

    #[test]
    fn every_cause_names_both_members() {
        for &cause in ReachCause::ALL {
            let pair = UnreachedView {
                observer: "db1".parse().expect("valid"),
                subject: "web7".parse().expect("valid"),
                datagram: Reach::Unreachable,
                stream: Reach::Reachable,
                heard: false,
                since: SystemTime::UNIX_EPOCH,
                cause,
            };
            let said = detail(&pair);
            assert!(said.contains("db1") && said.contains("web7"), "{said}");
        }
    }
}
