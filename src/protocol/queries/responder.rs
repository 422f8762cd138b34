//! Passes incoming queries to the application and caches its answers.
//!
//! The *origin*, the member that sent a query, repeats its request until it has the result, and the cache answers those
//! repeats.

use std::time::Duration;

use super::replay::ReplayFilter;
use crate::member::{QUERY_BYTES_MAX, QUERY_TIMEOUT_MAX};
use crate::protocol::context::Context;
use crate::protocol::interface::command::QueryAnswer;
use crate::protocol::interface::effects::{Notification, QueryToken, ReceivedQuery};
use crate::protocol::stats::Rejection;
use crate::time::Instant;
use crate::wire::{QueryHeader, QueryRequest, QueryState, QueryStatus};

/// The maximum number of queries that await the application's answer.
pub const RUNNING_MAX: usize = 64;
/// The maximum number of cached queries, including running ones.
pub const CACHED_MAX: usize = 256;
/// The number of times a result is sent over UDP. The limit keeps replayed requests from being
/// amplified, and moves the result to TCP on a path that drops large datagrams.
const UDP_SENDS_MAX: u8 = 3;

#[derive(Clone, Debug)]
struct Entry {
    status: QueryStatus,
    deadline: Instant,
    /// Whether the origin allows the result to be sent without a further request.
    may_push: bool,
    udp_sends: u8,
}

impl Entry {
    fn is_running(&self) -> bool {
        self.status.state == QueryState::Running
    }
}

/// The receiving side of queries.
#[derive(Clone, Default, Debug)]
pub struct Responder {
    is_enabled: bool,
    /// In order of arrival.
    cache: Vec<Entry>,
    /// Remembers which queries have arrived, even after the cache has dropped them.
    received: ReplayFilter,
}

impl Responder {
    /// Starts passing queries to the application.
    pub fn enable(&mut self) {
        self.is_enabled = true;
    }

    /// Returns the reply to `request`. There is none in these cases:
    ///
    /// - The request is for another member, or for another generation of this one, such as that before a restart.
    /// - This node `is_silent`: it has yielded its name to another process.
    /// - The origin is unknown in that generation, or an operator has removed it. An origin that has just joined
    ///   succeeds with a retry.
    pub(super) fn on_request(
        &mut self,
        cx: &mut Context,
        request: QueryRequest,
    ) -> Option<QueryStatus> {
        let QueryRequest {
            header, may_push, ..
        } = request;
        if cx.target(cx.local.hash) != Some(header.recipient) || cx.is_silent() {
            cx.reject(Rejection::WrongTarget);
            return None;
        }
        let entry = cx
            .table
            .get(header.origin.member)
            .filter(|entry| !entry.is_forgotten());
        let origin = entry.map(|entry| entry.record.name.clone());
        let Some(origin) =
            origin.filter(|_| cx.target(header.origin.member) == Some(header.origin))
        else {
            cx.reject(Rejection::Unsolicited);
            return None;
        };
        if let Some(entry) = self.entry(header) {
            entry.may_push |= may_push;
            return Some(entry.status.clone());
        }
        // A request without a body is a poll. If a polled or repeated query is not in the cache, it was evicted, and
        // its handler must not run again.
        let body = match request.body {
            Some(body) if self.received.insert(cx, &header) => body,
            _ => {
                let state = QueryState::Evicted;
                return Some(QueryStatus { header, state });
            }
        };

        self.expire(cx);
        let timeout = Duration::from_millis(request.remaining_ms.into()).min(QUERY_TIMEOUT_MAX);
        let state = if !self.is_enabled {
            QueryState::NoHandler
        } else if self.cache.iter().filter(|entry| entry.is_running()).count() >= RUNNING_MAX {
            cx.reject(Rejection::Limit);
            QueryState::failed("the member is handling too many queries; retry later")
        } else {
            cx.stats.queries_received += 1;
            cx.notify(Notification::QueryReceived(ReceivedQuery {
                token: QueryToken(header),
                origin,
                id: header.id,
                name: body.name.as_str().to_owned(),
                payload: body.payload.into_vec(),
                timeout,
            }));
            QueryState::Running
        };
        let status = QueryStatus { header, state };
        self.insert(Entry {
            status: status.clone(),
            deadline: cx.now + timeout,
            may_push,
            udp_sends: 0,
        });
        Some(status)
    }

    /// Records the first answer to a query. Returns the new status if it may be pushed.
    pub(super) fn answer(&mut self, token: QueryToken, answer: QueryAnswer) -> Option<QueryStatus> {
        let entry = self.entry(token.0).filter(|entry| entry.is_running())?;
        entry.status.state = match answer {
            QueryAnswer::Response(bytes) if bytes.len() > QUERY_BYTES_MAX => QueryState::failed(
                &format!("the response exceeds the limit of {QUERY_BYTES_MAX} bytes"),
            ),
            QueryAnswer::Response(bytes) => QueryState::Response(bytes.into()),
            QueryAnswer::Failed(reason) => QueryState::failed(&reason),
            QueryAnswer::NoHandler => QueryState::NoHandler,
        };
        entry.may_push.then(|| entry.status.clone())
    }

    /// Counts a transmission of the query's result, and returns whether UDP may still carry it. A query that is still
    /// running or is not cached has no result, so its short status is always admitted.
    pub(super) fn admit_udp(&mut self, header: QueryHeader) -> bool {
        self.entry(header)
            .filter(|entry| !entry.is_running())
            .is_none_or(|entry| {
                entry.udp_sends = entry.udp_sends.saturating_add(1);
                entry.udp_sends <= UDP_SENDS_MAX
            })
    }

    /// Drops the queries whose origin has stopped waiting.
    pub fn expire(&mut self, cx: &Context) {
        self.cache.retain(|entry| entry.deadline >= cx.now);
    }

    fn entry(&mut self, header: QueryHeader) -> Option<&mut Entry> {
        self.cache
            .iter_mut()
            .rfind(|entry| entry.status.header == header)
    }

    /// Adds `entry`. A full cache drops its oldest finished query. It has one, as `RUNNING_MAX < CACHED_MAX`.
    fn insert(&mut self, entry: Entry) {
        if self.cache.len() >= CACHED_MAX
            && let Some(oldest) = self.cache.iter().position(|entry| !entry.is_running())
        {
            self.cache.remove(oldest);
        }
        self.cache.push(entry);
    }
}
