//! Lets a long-running command survive the renewal of certificates and tokens.
//!
//! `rumord lock` also follows a new address in the settings. The other commands do so only if the agent
//! confirms it, by reporting that address on its Unix socket.
//!
//! A command keeps trying while a file is unusable or its new token is not accepted yet. A watch prints each new reason
//! for a failure.

use arc_swap::ArcSwapOption;

use super::{Client, Endpoint, Request, Response, Target, block_on};
use crate::cli::{EXIT_UNREACHABLE, Failure};
use crate::daemon::credentials::secret::Secret;

/// The agents that a client may use after its settings have changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::cli) enum Affinity {
    /// A new address is followed only if the running agent confirms it.
    SameAgent,
    /// Any new address is followed.
    AnyAgent,
}

/// The origin of a client's address and credentials.
#[derive(Debug)]
pub(super) struct Source {
    target: Target,
    affinity: Affinity,
    /// The endpoint of the last request that the agent has authorized.
    accepted: ArcSwapOption<Endpoint>,
}

impl Source {
    pub(super) fn new(target: Target, affinity: Affinity) -> Self {
        Source {
            target,
            affinity,
            accepted: ArcSwapOption::empty(),
        }
    }

    /// Sends `request`, and reads the files again if it fails. Only a request that was not authorized
    /// is repeated, because any other may have had an effect.
    ///
    /// # Errors
    /// The agent is unreachable, or it rejects credentials that may be half-written.
    pub(super) fn call(&self, client: &Client, request: &Request<'_>) -> Result<Response, Failure> {
        let response = match self.attempt(client, request) {
            Ok(response) if !is_rejection(&response) => return Ok(response),
            failed => failed,
        };

        match self.target.endpoint() {
            Ok(endpoint)
                if self.affinity == Affinity::AnyAgent || self.is_same_agent(&endpoint) =>
            {
                client.endpoint.store(endpoint.into())
            }
            // The new address may belong to another agent, so the client keeps the old one.
            Ok(_) => {}
            // A file may be half-written. `EXIT_UNREACHABLE` makes long-running commands try again.
            Err(unusable) => {
                let cause = client
                    .read(response)
                    .map_or_else(|failure| failure.message, |answer| answer.problem());
                return Err(Failure::new(
                    EXIT_UNREACHABLE,
                    format!("{cause} ({})", unusable.message),
                ));
            }
        }

        // Only a rejected request is sent again. A failed connection returns its error here.
        let response = response.and_then(|_| self.attempt(client, request))?;
        // The rejection of a new token may be temporary, so it also gets the code that makes commands try again.
        if is_rejection(&response) && self.is_token_new(&client.endpoint.load()) {
            return Err(Failure::new(
                EXIT_UNREACHABLE,
                client.read(Ok(response))?.problem(),
            ));
        }
        Ok(response)
    }

    fn attempt(&self, client: &Client, request: &Request<'_>) -> Result<Response, Failure> {
        let endpoint = client.endpoint.load_full();
        let response = block_on(endpoint.call(request))?;
        if !is_rejection(&response) {
            self.accepted.store(Some(endpoint));
        }
        Ok(response)
    }

    /// Whether `endpoint` leads to the agent that this client has been using. A half-written file can yield the default
    /// address, where another agent may listen, so a new address counts only if the running agent confirms it.
    /// Until a request has been authorized, there is no agent to stay with, and any address counts.
    fn is_same_agent(&self, endpoint: &Endpoint) -> bool {
        let accepted = self.accepted.load_full();
        endpoint.is_confirmed || accepted.is_none_or(|accepted| accepted.base == endpoint.base)
    }

    /// Whether the token has replaced one that worked. Its rejection may then be temporary, because the file may be
    /// half-written, or the agent may not have reloaded its tokens yet.
    fn is_token_new(&self, endpoint: &Endpoint) -> bool {
        let token = endpoint.token.as_ref().map(Secret::reveal);
        self.accepted
            .load_full()
            .is_some_and(|accepted| accepted.token.as_ref().map(Secret::reveal) != token)
    }
}

fn is_rejection(response: &Response) -> bool {
    matches!(response.status, 401 | 403)
}
