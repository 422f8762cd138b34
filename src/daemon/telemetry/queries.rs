//! Counters of DNS queries by outcome.

use metrics::{Counter, counter, describe_counter};

use super::Metrics;

const QUERIES: &str = "rumord_dns_queries_total";

/// The outcome of a DNS message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::daemon) enum DnsOutcome {
    /// A complete answer.
    Answered,
    /// A truncated answer; the client can retry over TCP.
    Truncated,
    /// The name has no data of the type (NOERROR).
    NoData,
    /// There is no such name (NXDOMAIN).
    NoName,
    /// Another zone or class, or a zone transfer (REFUSED).
    Refused,
    /// This node has no reliable view of the cluster (SERVFAIL).
    NotReady,
    /// An unparsable message (FORMERR).
    Malformed,
    /// An opcode other than QUERY (NOTIMP).
    NotImplemented,
    /// An unsupported EDNS version (BADVERS).
    BadVersion,
    /// A response or an incomplete header, which gets no reply.
    Ignored,
    /// The reply could not be sent. Counted in addition to its original outcome.
    Unsent,
}

impl DnsOutcome {
    const ALL: [DnsOutcome; 11] = [
        DnsOutcome::Answered,
        DnsOutcome::Truncated,
        DnsOutcome::NoData,
        DnsOutcome::NoName,
        DnsOutcome::Refused,
        DnsOutcome::NotReady,
        DnsOutcome::Malformed,
        DnsOutcome::NotImplemented,
        DnsOutcome::BadVersion,
        DnsOutcome::Ignored,
        DnsOutcome::Unsent,
    ];

    const fn as_str(self) -> &'static str {
        match self {
            DnsOutcome::Answered => "answered",
            DnsOutcome::Truncated => "truncated",
            DnsOutcome::NoData => "no-data",
            DnsOutcome::NoName => "no-name",
            DnsOutcome::Refused => "refused",
            DnsOutcome::NotReady => "not-ready",
            DnsOutcome::Malformed => "malformed",
            DnsOutcome::NotImplemented => "not-implemented",
            DnsOutcome::BadVersion => "bad-version",
            DnsOutcome::Ignored => "ignored",
            DnsOutcome::Unsent => "unsent",
        }
    }
}

/// A counter for each outcome.
pub(super) struct Queries([Counter; DnsOutcome::ALL.len()]);

impl Queries {
    /// Registers the counters at zero in the current recorder.
    pub(super) fn new() -> Self {
        describe_counter!(
            QUERIES,
            "DNS messages by outcome. A reply that could not be sent also counts as unsent."
        );
        Queries(DnsOutcome::ALL.map(|outcome| {
            let counter = counter!(QUERIES, "outcome" => outcome.as_str());
            counter.absolute(0);
            counter
        }))
    }
}

impl Metrics {
    /// Counts a DNS message.
    pub(in crate::daemon) fn asked(&self, outcome: DnsOutcome) {
        let place = DnsOutcome::ALL.iter().position(|&one| one == outcome);
        if let Some(counter) = place.and_then(|place| self.queries.0.get(place)) {
            counter.increment(1);
        }
    }
}
