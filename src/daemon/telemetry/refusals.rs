//! Counters of refused HTTP connections and requests.

use metrics::{Counter, counter, describe_counter};

use super::Metrics;

const REFUSED: &str = "rumord_http_refused_total";

/// Why a connection or a request was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::daemon) enum Refusal {
    /// The longest-idle connection was evicted to free a slot.
    Slow,
    /// The source address reached its connection limit.
    Share,
    /// The TLS handshake failed, or took too long.
    Handshake,
    /// The Host header names another server.
    Host,
    /// A cross-origin write.
    Origin,
    /// Writes are disabled.
    Writes,
    /// A required token is missing.
    NoToken,
    /// The token is invalid.
    WrongToken,
    /// A required client certificate is missing.
    NoCertificate,
    /// Too many requests of this kind are in progress.
    Busy,
}

impl Refusal {
    const ALL: [Refusal; 10] = [
        Refusal::Slow,
        Refusal::Share,
        Refusal::Handshake,
        Refusal::Host,
        Refusal::Origin,
        Refusal::Writes,
        Refusal::NoToken,
        Refusal::WrongToken,
        Refusal::NoCertificate,
        Refusal::Busy,
    ];

    const fn as_str(self) -> &'static str {
        match self {
            Refusal::Slow => "slow",
            Refusal::Share => "share",
            Refusal::Handshake => "handshake",
            Refusal::Host => "host",
            Refusal::Origin => "origin",
            Refusal::Writes => "writes-off",
            Refusal::NoToken => "no-token",
            Refusal::WrongToken => "wrong-token",
            Refusal::NoCertificate => "no-certificate",
            Refusal::Busy => "busy",
        }
    }
}

/// A counter for each reason.
pub(super) struct Refusals([Counter; Refusal::ALL.len()]);

impl Refusals {
    /// Registers the counters at zero in the current recorder.
    pub(super) fn new() -> Self {
        describe_counter!(
            REFUSED,
            "Connections and requests that the HTTP interface refused, by reason."
        );
        Refusals(Refusal::ALL.map(|reason| {
            let counter = counter!(REFUSED, "reason" => reason.as_str());
            counter.absolute(0);
            counter
        }))
    }

    fn count(&self, reason: Refusal) {
        let place = Refusal::ALL.iter().position(|&one| one == reason);
        if let Some(counter) = place.and_then(|place| self.0.get(place)) {
            counter.increment(1);
        }
    }
}

impl Metrics {
    /// Counts a refused connection or request.
    pub(in crate::daemon) fn refused(&self, reason: Refusal) {
        self.refusals.count(reason);
    }
}
