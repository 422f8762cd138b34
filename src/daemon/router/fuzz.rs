//! The fuzzing entry point: runs the parsers of the HTTP API on one input, whatever route it names.

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue, StatusCode};

use crate::daemon::consul::ConsulQuery;
use crate::daemon::consul::definitions::{self, Fields, Source};
use crate::daemon::http::access::Hosts;
use crate::daemon::http::budgets::work::Meter;
use crate::daemon::http::error::ApiError;
use crate::daemon::http::extract::body::parse;
use crate::daemon::http::extract::query::Parameters;
use crate::daemon::http::middleware::guard::check_host;
use crate::daemon::http::middleware::idempotency::key_of;
use crate::daemon::http::routes::events::filter::EventFilter;
use crate::daemon::http::routes::events::last_event_id;
use crate::daemon::http::routes::events::publish::{EventBody, payload};
use crate::daemon::http::routes::local::lifecycle::JoinBody;
use crate::daemon::http::routes::local::maintenance::MaintenanceBody;
use crate::daemon::http::routes::local::metadata::{TagsBody, precondition};
use crate::daemon::http::routes::local::{lifecycle, maintenance};
use crate::daemon::http::routes::membership::table::filter::Filter;
use crate::daemon::http::routes::queries::{QueryBody, matching};
use crate::daemon::http::routes::services::nearby_of;
use crate::daemon::http::routes::services::registration::ServiceBody;

/// Runs the parsers and returns the status of each rejection. The input has the request target on
/// its first line, then headers, a blank line and the body. Invalid header lines are skipped.
#[doc(hidden)]
#[must_use]
pub fn read_untrusted(request: &[u8]) -> Vec<u16> {
    let (head, body) = split_head_and_body(request);
    let Some(request) = request_of(head) else {
        return Vec::new();
    };
    let headers = request.headers();
    let mut outcomes = vec![
        check_host(Hosts::Loopback, &request),
        key_of(headers).map(drop),
        precondition(headers).map(drop),
        last_event_id(headers).map(|_| ()),
    ];
    outcomes.extend(read_query(&request));
    outcomes.extend(read_body(body));
    outcomes.extend(read_consul_body(body));
    outcomes.extend(super::locks::read_untrusted(body));
    let refusals = outcomes.into_iter().filter_map(Result::err);
    refusals.map(|error| error.into_answer().status).collect()
}

fn split_head_and_body(request: &[u8]) -> (&[u8], &[u8]) {
    let end = request.windows(2).position(|pair| pair == b"\n\n");
    match end {
        Some(end) => (&request[..end], &request[end + 2..]),
        None => (request, &[]),
    }
}

fn request_of(head: &[u8]) -> Option<Request> {
    let mut lines = head.split(|&byte| byte == b'\n');
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = std::str::from_utf8(lines.next()?).ok()?.parse().ok()?;
    let pair = |line: &[u8]| {
        let colon = line.iter().position(|&byte| byte == b':')?;
        let name = HeaderName::from_bytes(&line[..colon]).ok()?;
        Some((
            name,
            HeaderValue::from_bytes(line[colon + 1..].trim_ascii()).ok()?,
        ))
    };
    // The server's header limit.
    for (name, value) in lines.filter_map(pair).take(100) {
        request.headers_mut().append(name, value);
    }
    Some(request)
}

fn read_query(request: &Request) -> Vec<Result<(), ApiError>> {
    let query = match Parameters::of(request.uri()) {
        Ok(query) => query,
        Err(error) => return vec![Err(error)],
    };
    vec![
        query.refuse_unknown(&["status", "tag", "service", "name"]),
        Filter::from_query(&query).map(|filter| _ = filter.hash()),
        EventFilter::from_query(&query).map(drop),
        ConsulQuery::read(&query).and_then(|query| query.selector(&meter()).map(drop)),
        nearby_of(&query).map(drop),
        query.integer("after").map(|_| ()),
        query.duration("wait").map(|_| ()),
    ]
}

fn read_body(body: &[u8]) -> Vec<Result<(), ApiError>> {
    let has_idempotency_key = true;
    let event = |body: EventBody| payload(body.payload, body.payload_base64).map(drop);
    let service = |body: ServiceBody| body.into_definition("web".into(), None);
    vec![
        parse::<TagsBody>(body).map(drop),
        parse(body).and_then(service).map(drop),
        parse::<QueryBody>(body)
            .and_then(|body| body.into_query(has_idempotency_key))
            .and_then(|(_, patterns)| matching(&[], &patterns, &meter()).map(drop)),
        parse::<EventBody>(body).and_then(event),
        parse::<JoinBody>(body).and_then(|body| lifecycle::check(&body.addresses)),
        parse::<MaintenanceBody>(body)
            .and_then(|body| maintenance::length(&body.length).map(|_| ())),
    ]
}

fn read_consul_body(body: &[u8]) -> [Result<(), ApiError>; 2] {
    let service = Fields::parse(body).and_then(|fields| definitions::service(fields, Source::Api));
    let check =
        Fields::parse(body).and_then(|fields| definitions::separate_check(fields, Source::Api));
    [service.map(drop), check.map(drop)].map(|result| result.map_err(invalid))
}

fn meter() -> Meter {
    Meter::new(Duration::from_secs(1))
}

fn invalid(detail: String) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, detail)
}
