//! Queries: requests to a set of members, each of which replies once.
//!
//! The [`origin`] knows every member, so it sends the query directly instead of gossiping it. It
//! retries until it has each member's result, and so knows when the query is complete and who is
//! missing. The [`responder`] hands each query to the application at most once and caches the
//! result for retries. Nothing is stored durably.

mod origin;
mod replay;
mod responder;
#[cfg(test)]
mod tests;

use std::time::Duration;

use super::context::{Context, RequestSource};
use super::interface::command::QueryAnswer;
use super::interface::effects::QueryToken;
use crate::member::{EventName, NodeName, QUERY_BYTES_MAX, QUERY_TIMEOUT_MAX, QueryError};
use crate::wire::{Message, QueryBody, QueryRequest, QueryState, QueryStatus};
use origin::Origin;
use responder::Responder;

// For the test of the table in `limits`.
#[cfg(test)]
pub use {
    origin::{BURST, OPEN_MAX},
    responder::{CACHED_MAX, RUNNING_MAX},
};

/// Both sides of the query protocol.
#[derive(Clone, Debug)]
pub struct Queries {
    pub origin: Origin,
    pub responder: Responder,
}

impl Queries {
    pub fn new() -> Self {
        Queries {
            origin: Origin::new(),
            responder: Responder::default(),
        }
    }

    /// Starts a query and returns its id.
    pub fn start(
        &mut self,
        cx: &mut Context,
        name: &str,
        payload: &[u8],
        members: &[NodeName],
        timeout: Duration,
    ) -> Result<u64, QueryError> {
        let opened = validate(name, payload, timeout)
            .and_then(|body| self.origin.open(cx, body, members, timeout));
        match opened {
            Ok(_) => cx.stats.queries_sent += 1,
            Err(QueryError::RateLimited) => cx.stats.queries_rate_limited += 1,
            Err(_) => {}
        }

        // If this node is a recipient too, it gets the query without a message.
        if let Ok(id) = opened
            && let Some(request) = self.origin.local_request(cx, id)
            && let Some(status) = self.responder.on_request(cx, request)
        {
            self.origin.on_status(cx, status);
        }
        self.origin.advance(cx);
        opened
    }

    /// Replies to a request from another member.
    pub fn on_request(&mut self, cx: &mut Context, source: RequestSource, request: QueryRequest) {
        let status = self.responder.on_request(cx, request);
        match (source, status) {
            (RequestSource::Stream(stream), status) => {
                cx.answer(stream, status.map(Message::QueryStatus).as_slice());
            }
            (RequestSource::Datagram { .. }, Some(status)) => self.send_status(cx, status),
            (RequestSource::Datagram { .. }, None) => {}
        }
    }

    /// Records the application's answer, and sends it at once if the origin has allowed that. Otherwise the origin
    /// polls for it.
    pub fn answer(&mut self, cx: &mut Context, token: QueryToken, answer: QueryAnswer) {
        if let Some(status) = self.responder.answer(token, answer) {
            self.send_status(cx, status);
        }
    }

    /// Sends `status` to the origin's advertised address, because a source address can be forged.
    fn send_status(&mut self, cx: &mut Context, status: QueryStatus) {
        let header = status.header;
        if header.origin.member == cx.local.hash {
            return self.origin.on_status(cx, status);
        }
        let Some(address) = cx.address_of(header.origin.member) else {
            return;
        };
        let mut message = Message::QueryStatus(status);
        // If the result is too large for UDP, or was sent that way too often, the origin must fetch it over TCP.
        if !cx.fits_datagram(&message) || !self.responder.admit_udp(header) {
            let state = QueryState::Truncated;
            message = Message::QueryStatus(QueryStatus { header, state });
        }
        cx.send(address, &message);
    }

    /// Ends the local queries. The responder keeps its state, so that no handler runs twice.
    pub fn reset(&mut self, cx: &mut Context) {
        self.origin.expire_all(cx);
    }
}

fn validate(name: &str, payload: &[u8], timeout: Duration) -> Result<QueryBody, QueryError> {
    let name = EventName::new(name).map_err(|_| QueryError::InvalidName)?;
    if payload.len() > QUERY_BYTES_MAX {
        return Err(QueryError::PayloadTooLarge(payload.len()));
    }
    if timeout.is_zero() || timeout > QUERY_TIMEOUT_MAX {
        return Err(QueryError::InvalidTimeout);
    }
    Ok(QueryBody {
        name,
        payload: payload.to_vec().into(),
    })
}
