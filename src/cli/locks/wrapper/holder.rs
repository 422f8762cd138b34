//! The HTTP requests with which `rumord lock` acquires, renews and releases its lock.
//!
//! A `token` is the fencing token of a grant. Points in time are `Duration`s since boot.

use std::cell::RefCell;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Duration;
use std::{iter, thread};

use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cli::Failure;
use crate::cli::client::{Affinity, Answer, Client, Request, Target};
use crate::cli::output::print_stderr;
use crate::daemon::locks::Lock;
use crate::daemon::locks::lease::{Grant, Lease, RETRY_PAUSE, now};
use crate::util::mutex::locked;

/// Longer than the agent takes to report that it cannot reach a majority of the voters, the agents that grant locks.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// The first attempt may go to a leader of the voters that has just failed.
const RELEASE_ATTEMPTS: usize = 2;

/// The lock's name, and the secret id of one acquisition.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Identity {
    pub(super) name: String,
    pub(super) id: String,
}

pub(super) enum Renewal {
    Renewed(Lease),
    /// The lease may still exist. The text is the cause.
    Failed(String),
    /// The lease has ended for certain.
    Lost,
}

#[derive(Clone)]
pub(super) struct Holder {
    client: Client,
    pub(super) identity: Identity,
    /// The service instance of `--service`. Each request must carry it, because the agent withdraws it otherwise.
    service: Arc<Mutex<Option<Value>>>,
    /// The agent's last reason for not registering the instance, so that each reason is printed once.
    service_error: RefCell<Option<String>>,
}

impl Holder {
    pub(super) fn new(
        target: &Target,
        identity: Identity,
        service: Option<Value>,
    ) -> Result<Self, Failure> {
        Ok(Holder {
            // Any agent can renew a lease, and the command is stopped if none does, so the client may switch agents.
            client: target.client_with(Affinity::AnyAgent)?,
            identity,
            service: Arc::new(Mutex::new(service)),
            service_error: RefCell::default(),
        })
    }

    fn path(&self) -> String {
        format!("/v1/locks/{}", self.identity.name)
    }

    fn send(&self, request: Request<'_>) -> Result<Answer, String> {
        self.client.send(request).map_err(|failure| failure.message)
    }

    fn with_service(&self, mut body: Value) -> Value {
        if let Some(service) = &*locked(&self.service) {
            body["service"] = service.clone();
        }
        body
    }

    /// Withdraws the instance and keeps the lock, by a renewal that no longer carries the instance.
    pub(super) fn withdraw_service(&self, token: u64) {
        if locked(&self.service).take().is_some() {
            self.renew(token);
        }
    }

    /// Asks for the lock once. The agent queues the request for up to `wait`.
    pub(super) fn request(
        &self,
        ttl: Duration,
        value: &str,
        wait: Duration,
    ) -> Result<Answer, String> {
        let ttl = format!("{}ms", ttl.as_millis());
        let body =
            self.with_service(json!({"holder": self.identity.id, "ttl": ttl, "value": value}));
        let wait_ms = wait.as_micros().div_ceil(1000);
        let path = match wait_ms {
            0 => self.path(),
            wait => format!("{}?wait={wait}ms", self.path()),
        };
        self.send(Request::post(&path, &body, wait + REQUEST_TIMEOUT))
    }

    pub(super) fn renew(&self, token: u64) -> Renewal {
        let body = self.with_service(json!({"holder": self.identity.id, "token": token}));
        let path = self.path();
        let sent = now();
        let answer = self.send(Request::put(&path, &body, REQUEST_TIMEOUT));
        if let Ok(answer) = &answer {
            let error = answer.body["service_error"].as_str().map(String::from);
            if self.service_error.replace(error.clone()) != error
                && let Some(error) = error
            {
                print_later(format!("the service is not offered: {error}"));
            }
        }
        match answer {
            Ok(answer) if answer.status == StatusCode::CONFLICT => Renewal::Lost,
            answer => match answer.and_then(|answer| parse_grant(answer, sent)) {
                Ok(grant) => Renewal::Renewed(grant.lease),
                Err(cause) => Renewal::Failed(cause),
            },
        }
    }

    /// Renews on schedule until the lease is reported lost. The guard process stops the command if a renewal comes too
    /// late.
    pub(super) fn renewals(&self, grant: Grant) -> impl Iterator<Item = Renewal> {
        let mut due = Some(grant.lease.renew_at());
        iter::from_fn(move || {
            self.await_renewal(grant.token, due?);
            let renewal = self.renew(grant.token);
            due = match &renewal {
                Renewal::Renewed(lease) => Some(lease.renew_at()),
                Renewal::Failed(_) => Some(now() + RETRY_PAUSE),
                Renewal::Lost => None,
            };
            Some(renewal)
        })
    }

    /// Waits until `due`, or with a service until the agent stops.
    ///
    /// A restarted agent offers the instance again only after a renewal, so renewing should begin as soon as the agent
    /// stops. To notice that, the wait is a blocking query for the lock. A very short wait just sleeps.
    fn await_renewal(&self, token: u64, due: Duration) {
        let began = now();
        let wait = due.saturating_sub(began);
        if wait <= RETRY_PAUSE || locked(&self.service).is_none() {
            return sleep(wait);
        }
        let path = format!("{}?token={token}&wait={}ms", self.path(), wait.as_millis());
        let _ = self.send(Request::get(&path, wait + RETRY_PAUSE));
        // A query that fails at once must not cause a busy loop.
        sleep((began + RETRY_PAUSE).saturating_sub(now()));
    }

    /// Releases the lock. Prints a warning if this holder may still have the lock afterwards.
    pub(super) fn release(&self, token: u64) {
        let path = format!("{}?holder={}&token={token}", self.path(), self.identity.id);
        let attempt = || match self.send(Request::delete(&path, REQUEST_TIMEOUT))? {
            answer if answer.status == StatusCode::NO_CONTENT => Ok(()),
            // The lock has already been lost or released.
            answer if answer.status == StatusCode::CONFLICT => Ok(()),
            answer => Err(answer.problem()),
        };
        let result =
            (1..RELEASE_ATTEMPTS).fold(attempt(), |result, _| result.or_else(|_| attempt()));
        if let Err(cause) = result {
            print_stderr(&format!(
                "cannot release the lock, which will expire after its TTL: {cause}"
            ));
        }
    }
}

/// Prints on another thread, because a stopped terminal must not delay a renewal or a deadline.
pub(super) fn print_later(message: String) {
    let _ = thread::Builder::new().spawn(move || print_stderr(&message));
}

/// Reads the response to a request that was `sent` at that time. The lease counts from then, because the voters may
/// have started it at any later moment.
pub(super) fn parse_grant(answer: Answer, sent: Duration) -> Result<Grant, String> {
    let body = answer.done().map_err(|failure| failure.message)?.body;
    let lock: Lock = serde_json::from_value(body)
        .map_err(|error| format!("unexpected response ({error}); check --http"))?;
    Ok(lock.grant(sent))
}
