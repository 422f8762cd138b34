//! Health checks: their definitions, and running one to an [`Outcome`].
//!
//! A run is an ordinary future, so a hanging check occupies no thread, and dropping the future
//! closes its connection or kills its command.

mod command;
mod definition;
mod grpc;
mod http;
mod outcome;
mod page;
mod size;
mod slots;
mod spec;
#[cfg(test)]
mod tests;
mod tls;

use std::net::SocketAddr;
use std::time::Duration;

pub(crate) use self::definition::{Check, Kind, Target};
pub(crate) use self::outcome::Outcome;
pub(crate) use self::page::Page;
pub(crate) use self::slots::{CheckSlots, Demand, History};
pub(crate) use self::spec::{CheckSpec, InvalidField};
pub(crate) use self::tls::{Certificates, TlsFiles};
use crate::connector::within;
use crate::daemon::credentials::redact::without_url_secrets;
use crate::member::Health;

/// Marks every request of an HTTP check. Whoever registers a check chooses its request, and may aim it at an agent's
/// API. The mark keeps that request from getting the rights of a local client.
pub(crate) const MARKER_HEADER: &str = "rumord-check";
/// The slots that a command takes, where a slot stands for one file descriptor. A command holds only two descriptors,
/// but counts for more because its processes take memory.
const COMMAND_COST: u32 = 8;

impl Check {
    /// The form of `output` that may leave this host, by gossip or in a log. It lacks the secrets of the URLs in
    /// the check's definition, which a command or a server may have echoed.
    pub(crate) fn public_output(&self, output: &str) -> String {
        // A TTL report is the service's own text, which no definition can have leaked into.
        if matches!(self.kind, Kind::Ttl(_)) {
            return output.to_owned();
        }
        let arguments = self.spec.command.iter().flatten();
        without_url_secrets(output, arguments.chain(&self.spec.http))
    }
}

impl Target {
    /// The number of [`CheckSlots`] that a run takes. A host name takes two, because two of its addresses are tried at
    /// once.
    pub(crate) fn cost(&self) -> u32 {
        match self {
            Target::Command(_) => COMMAND_COST,
            _ if self.backend().parse::<SocketAddr>().is_ok() => 1,
            _ => 2,
        }
    }

    /// The backend that the check contacts: a host and port, or the program of a command.
    pub(crate) fn backend(&self) -> String {
        match self {
            Target::Http(check) => check.endpoint().to_string(),
            Target::Grpc(check) => check.endpoint.to_string(),
            Target::Tcp(endpoint) => endpoint.to_string(),
            Target::Command(words) => words.first().cloned().unwrap_or_default(),
        }
    }

    /// Runs the check once. An error or a timeout gives a critical outcome. The outcome does not wait
    /// for the end of a slow HTTP response. That response is returned as a `Page`, so that the caller can finish it.
    pub(crate) async fn run(
        &self,
        timeout: Duration,
        certificates: &Certificates,
    ) -> (Outcome, Option<Page>) {
        let mut page = None;
        let result = match self {
            Target::Http(check) => check.run(timeout, certificates, &mut page).await,
            Target::Grpc(check) => within(timeout, check.run(certificates)).await,
            Target::Command(words) => {
                let critical = |error| (Health::Critical, error);
                let run = async { Ok(command::run(words).await.unwrap_or_else(critical)) };
                within(timeout, run).await
            }
            Target::Tcp(endpoint) => {
                let connected = within(timeout, endpoint.connect()).await;
                connected.map(|_| (Health::Passing, "Success".to_owned()))
            }
        };

        let (status, detail) = result.unwrap_or_else(|error| (Health::Critical, error.to_string()));
        let output = match self {
            Target::Http(check) => format!("HTTP {check}: {detail}"),
            Target::Grpc(check) => format!("gRPC check {check}: {detail}"),
            Target::Tcp(endpoint) => format!("TCP connect {endpoint}: {detail}"),
            Target::Command(_) => detail,
        };
        (Outcome::new(status, output), page)
    }
}
