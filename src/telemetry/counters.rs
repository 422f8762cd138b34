//! Counters of HTTP and DNS requests. Each has one label, whose values are an enum.

use metrics::{Counter, counter, describe_counter};

/// A value of a counter's label.
pub(crate) trait Label {
    fn counter(self, counters: &Counters) -> &Counter;
}

/// Declares each counter with its label's enum.
macro_rules! counters {
    ($(
        $field:ident($metric:literal, $label:literal, $help:literal):
        $name:ident { $($(#[$doc:meta])* $variant:ident = $value:literal,)+ }
    )+) => {
        /// The series of every counter, in the order of its variants.
        pub(crate) struct Counters { $($field: Vec<Counter>,)+ }

        impl Counters {
            /// Registers the series in the current recorder.
            pub(crate) fn new() -> Self {
                $(describe_counter!($metric, $help);)+
                Counters { $($field: vec![$(counter!($metric, $label => $value),)+],)+ }
            }

            /// Sets every series to zero, which exports it before its first event.
            pub(super) fn zero(&self) {
                $($($name::$variant.counter(self).absolute(0);)+)+
            }
        }

        $(
            #[doc = $help]
            #[derive(Clone, Copy, PartialEq, Eq, Debug)]
            pub(crate) enum $name { $($(#[$doc])* $variant,)+ }

            impl Label for $name {
                fn counter(self, counters: &Counters) -> &Counter {
                    &counters.$field[self as usize]
                }
            }
        )+
    };
}

counters! {
    refusals(
        "rumord_http_refused_total",
        "reason",
        "Connections and requests that the HTTP interface refused, by reason."
    ): Refusal {
        /// A connection was closed because it had stalled, or to free its slot for another.
        Slow = "slow",
        /// The source address reached its connection limit.
        Share = "share",
        /// The TLS handshake failed, or took too long.
        Handshake = "handshake",
        /// The Host header names another server.
        Host = "host",
        /// A cross-origin write.
        Origin = "origin",
        /// Writes are disabled.
        Writes = "writes-off",
        /// A required token is missing.
        NoToken = "no-token",
        /// The token is invalid.
        WrongToken = "wrong-token",
        /// A required client certificate is missing.
        NoCertificate = "no-certificate",
        /// The token or certificate lacks the required scope.
        Scope = "missing-scope",
        /// Too many requests of this kind are in progress.
        Busy = "busy",
        /// The memory for requests or responses is in use.
        Memory = "memory",
        /// The request needs more processor time than is left for it.
        Cpu = "cpu",
    }

    keys(
        "rumord_idempotency_total",
        "outcome",
        "Requests with an idempotency key, by outcome."
    ): KeyOutcome {
        /// The key was new, and the request was processed.
        Executed = "executed",
        /// A retry got the stored response.
        Replayed = "replayed",
        /// The key belongs to a different request.
        OtherRequest = "other-request",
        /// The first request with the key is still in progress.
        Running = "running",
        Malformed = "malformed",
        /// The response was temporary and was not stored, so a retry is processed anew.
        Abandoned = "abandoned",
        /// The key table or the store's queue is full.
        Full = "full",
    }

    dns(
        "rumord_dns_queries_total",
        "outcome",
        "DNS messages by outcome. A reply that could not be sent also counts as unsent."
    ): DnsOutcome {
        /// A complete answer.
        Answered = "answered",
        /// A truncated answer; the client can retry over TCP.
        Truncated = "truncated",
        /// The name has no data of the type (NOERROR).
        NoData = "no-data",
        /// There is no such name (NXDOMAIN).
        NoName = "no-name",
        /// Another zone or class, or a zone transfer (REFUSED).
        Refused = "refused",
        /// A recursor, an upstream DNS server, has responded for a name outside the zone.
        Forwarded = "forwarded",
        /// No recursor responded for a name outside the zone (SERVFAIL).
        ForwardFailed = "forward-failed",
        /// This node has no reliable view of the cluster (SERVFAIL).
        NotReady = "not-ready",
        /// An unparsable message (FORMERR).
        Malformed = "malformed",
        /// An opcode other than QUERY (NOTIMP).
        NotImplemented = "not-implemented",
        /// An unsupported EDNS version (BADVERS).
        BadVersion = "bad-version",
        /// A response or an incomplete header, which gets no reply.
        Ignored = "ignored",
        /// The reply could not be sent. Counted in addition to its original outcome.
        Unsent = "unsent",
    }

    recursors(
        "rumord_dns_recursor_queries_total",
        "outcome",
        "Queries to DNS recursors by outcome. Busy ones were not sent because too many were waiting."
    ): RecursorOutcome {
        /// NOERROR or NXDOMAIN.
        Answered = "answered",
        /// Another code, or a network error.
        Failed = "failed",
        Timeout = "timeout",
        Busy = "busy",
    }
}
