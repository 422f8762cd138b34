//! Turns a DNS query into a response, without IO.
//!
//! [`prepare`] makes a [`Draft`] from the catalog. The server sends the draft's queries to the recursors, if it has
//! any, and [`Draft::finish`] encodes the response with whatever has arrived.
//!
//! The *catalog* lists the cluster's members and service instances. The *recursors* are the upstream name servers. They
//! resolve names outside the zone: those that clients ask for, and the host names that instances have as addresses.

use std::net::IpAddr;
use std::sync::Arc;

use domain::base::iana::{Class, OptRcode, Rcode, Rtype};
use domain::base::{Header, Ttl};

use super::completion;
use super::context::{Client, Context, Recursion, Transport};
use super::lookup::{Data, Found, is_served};
use super::message::{Reply, refusal, set_truncated, write};
use super::question::{Parsed, Question, read};
use super::resolver::{Reach, is_negative, resolve};
use super::upstream::{Query, Response};
use super::zone::{DnsName, Zone};
use crate::daemon::services::cluster_catalog::{Catalog, Property};
use crate::telemetry::counters::DnsOutcome;

/// Maximum UDP response size without EDNS (RFC 1035 2.3.4).
const PLAIN_BYTES_MAX: u16 = 512;
/// Maximum UDP response size with EDNS, for a client outside the operator's network.
pub(super) const DATAGRAM_BYTES_MAX: u16 = 4096;
/// The same for a client inside it: the largest UDP payload.
const INTERNAL_BYTES_MAX: u16 = 65_507;
/// Maximum TCP message size.
pub(super) const STREAM_BYTES_MAX: u16 = u16::MAX;

/// The result of handling a message.
pub(super) struct Answer {
    /// The response, or `None` if the message is ignored.
    pub(super) bytes: Option<Vec<u8>>,
    pub(super) outcome: DnsOutcome,
}

/// A response that is not yet encoded. It can be finished with or without the recursors' help.
pub(super) struct Draft {
    question: Question,
    reply: Reply,
    /// The outcome if the draft is sent as it is. `ForwardFailed` therefore marks a query that is to be forwarded.
    outcome: DnsOutcome,
    /// The queries for the recursors.
    queries: Vec<Query>,
    /// The replacement for `reply` and `outcome` if no recursor responds.
    fallback: Option<(Reply, DnsOutcome)>,
    /// The zone's serial number.
    serial: u32,
    transport: Transport,
    bytes_max: usize,
    /// Whether an oversized UDP response is shortened instead of marked as truncated.
    trim: bool,
}

/// The kind of recursor lookup that completes a draft response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Need {
    /// The whole response.
    Forwarding,
    /// The addresses of its last CNAME.
    Alias,
    /// The addresses of its SRV targets.
    Targets,
}

/// Answers the query in `bytes` without recursors. See [`prepare`].
pub(super) fn answer(
    bytes: &[u8],
    cx: Context<'_>,
    catalog: Option<Catalog<'_>>,
    seed: u64,
) -> Answer {
    match prepare(bytes, cx, catalog, seed) {
        Ok(draft) => draft.finish(cx.zone, &[]),
        Err(answer) => answer,
    }
}

/// Drafts the response to `bytes`, or rejects a message that is not a valid query. `catalog` is
/// `None` while the node is not ready. `seed` determines the order of records.
pub(super) fn prepare(
    bytes: &[u8],
    cx: Context<'_>,
    catalog: Option<Catalog<'_>>,
    seed: u64,
) -> Result<Draft, Answer> {
    let question = match read(bytes) {
        Parsed::Ignored => {
            return Err(Answer {
                bytes: None,
                outcome: DnsOutcome::Ignored,
            });
        }
        Parsed::Rejected(header, code) => {
            return Err(Answer {
                bytes: refusal(header, code.into()),
                outcome: match code {
                    Rcode::NOTIMP => DnsOutcome::NotImplemented,
                    _ => DnsOutcome::Malformed,
                },
            });
        }
        Parsed::Query(question) => question,
    };

    let (reply, outcome) = decide(&question, cx, catalog, seed);
    let queries = match cx.recursion {
        Recursion::Off => Vec::new(),
        // A query for another zone has this outcome until a recursor responds, so here it means "to be forwarded".
        _ if outcome == DnsOutcome::ForwardFailed => vec![Query::of(&question)],
        _ => completion::queries(cx.zone, &reply.data, question.kind),
    };

    // The reply may end in an alias (CNAME) that only a recursor can resolve. A client that asks for recursion will not
    // follow that alias itself, so it needs another reply if the recursors fail.
    let needs_addresses = question.header.rd()
        && matches!(question.kind, Rtype::A | Rtype::AAAA)
        && outcome == DnsOutcome::Answered
        && !queries.is_empty();
    let fallback = match catalog {
        Some(catalog) if needs_addresses => Some(fallback(&question, &reply, cx, catalog, seed)),
        _ => None,
    };

    Ok(Draft {
        fallback,
        // The low 32 bits suffice, because the zone is never transferred.
        serial: catalog.map_or(0, |catalog| catalog.index as u32),
        transport: cx.client.transport,
        bytes_max: usize::from(bytes_max(&question, cx.client, catalog)),
        trim: cx.policy.trim,
        question,
        reply,
        outcome,
        queries,
    })
}

/// The answer from the instances that need no recursor, or else SERVFAIL. A stub resolver would take
/// the bare CNAME in `reply` for a name without addresses, and a cache would keep that.
fn fallback(
    question: &Question,
    reply: &Reply,
    cx: Context<'_>,
    catalog: Catalog<'_>,
    seed: u64,
) -> (Reply, DnsOutcome) {
    let records = |kind| zone_records(cx, catalog, &question.name, kind, seed);

    if let Some(data) = records(question.kind) {
        (Reply { data, ..*reply }, DnsOutcome::Answered)
    } else if question.kind == Rtype::AAAA && records(Rtype::A).is_some() {
        // The name has IPv4 addresses. Some clients ask for both types and fail if either query does, so AAAA gets an
        // empty answer that must not be cached, instead of SERVFAIL.
        let empty = Reply {
            data: Vec::new(),
            negative: Some(Ttl::ZERO),
            ..*reply
        };
        (empty, DnsOutcome::NoData)
    } else {
        (failure(OptRcode::SERVFAIL, cx), DnsOutcome::ForwardFailed)
    }
}

/// The records that the zone itself has for a query, if any.
fn zone_records(
    cx: Context<'_>,
    catalog: Catalog<'_>,
    name: &DnsName,
    kind: Rtype,
    seed: u64,
) -> Option<Vec<Data>> {
    match resolve(cx, catalog, name, kind, Reach::Zone, seed) {
        Found::Data(data) if !is_negative(cx.zone, &data, kind) => Some(data),
        _ => None,
    }
}

fn failure(code: OptRcode, cx: Context<'_>) -> Reply {
    Reply {
        code,
        authoritative: false,
        recursive: cx.recursion == Recursion::Full,
        data: Vec::new(),
        negative: None,
        ttl: Ttl::ZERO,
    }
}

impl Draft {
    /// The queries for the recursors and their purpose, if there are any.
    pub(super) fn need(&self) -> Option<(Need, &[Query])> {
        let need = match self.question.kind {
            _ if self.queries.is_empty() => return None,
            _ if self.outcome == DnsOutcome::ForwardFailed => Need::Forwarding,
            Rtype::SRV => Need::Targets,
            _ => Need::Alias,
        };
        Some((need, &self.queries))
    }

    /// The A query to try if the AAAA query for an alias fails, and the fallback is SERVFAIL.
    ///
    /// Many networks refuse AAAA queries on purpose. If the alias has IPv4 addresses, the failure is harmless, and the
    /// server calls `keep_alias`.
    pub(super) fn ipv4_query(&self) -> Option<Query> {
        let (_, outcome) = self.fallback.as_ref()?;
        let query = self.queries.first()?;
        (*outcome == DnsOutcome::ForwardFailed && query.kind == Rtype::AAAA)
            .then(|| Query::host(&query.name, Rtype::A))
    }

    /// Answers with the bare alias instead of SERVFAIL, because it has IPv4 addresses.
    /// Clients such as nginx ask for both types, and fail if either query does.
    pub(super) fn keep_alias(&mut self) {
        self.fallback = None;
        self.reply.ttl = Ttl::ZERO;
    }

    /// The number of records that it holds, as a measure of its memory while it waits.
    pub(super) fn records(&self) -> usize {
        let fallback = self.fallback.as_ref();
        self.reply.data.len() + fallback.map_or(0, |(reply, _)| reply.data.len())
    }

    /// Encodes the response, given the recursors' `responses` to any of its queries.
    pub(super) fn finish(mut self, zone: &Zone, responses: &[Arc<Response>]) -> Answer {
        if let Some(fallback) = self.fallback.take()
            && responses.is_empty()
        {
            (self.reply, self.outcome) = fallback;
        }
        for response in responses {
            let is_forwarded = self.outcome == DnsOutcome::ForwardFailed;
            if !is_forwarded {
                completion::complete(zone, &mut self.reply, response);
            } else if let Some(answer) = self.relay(response) {
                return answer;
            }
        }
        self.encode(zone)
    }

    /// Passes on a recursor's response to a forwarded query. Returns `None` if the client cannot use it.
    fn relay(&self, response: &Response) -> Option<Answer> {
        let bytes = response.relay(&self.question, self.bytes_max)?;
        let outcome = match (Header::for_message_slice(&bytes).tc(), self.transport) {
            (false, _) => DnsOutcome::Forwarded,
            (true, Transport::Udp) => DnsOutcome::Truncated,
            // A client on TCP cannot retry for the rest, so the failure stands.
            (true, Transport::Tcp) => return None,
        };
        let bytes = Some(bytes);
        Some(Answer { bytes, outcome })
    }

    fn encode(mut self, zone: &Zone) -> Answer {
        let question = &self.question;
        let reply = &mut self.reply;
        let mut written = write(question, reply, (zone, self.serial), self.bytes_max);

        // If some answers did not fit, the response is trimmed or gets the TC bit. That bit means "retry over TCP", so
        // a client on TCP just gets the part that fits.
        if let Some(part) = &mut written
            && part.answers < reply.data.len()
            && self.transport != Transport::Tcp
        {
            // Only half of the SRV records that fit are kept, which leaves room for the addresses of their targets.
            let share = if question.kind == Rtype::SRV { 2 } else { 1 };
            reply.data.truncate(part.answers.div_ceil(share));
            // A trimmed answer that has no records, or only aliases, would deny that the name has any.
            let has_records = !matches!(reply.data.last(), None | Some(Data::Alias(_)));
            if self.trim && has_records {
                written = write(question, reply, (zone, self.serial), self.bytes_max);
            } else {
                set_truncated(&mut part.bytes);
                self.outcome = DnsOutcome::Truncated;
            }
        }

        Answer {
            bytes: written.map(|written| written.bytes),
            outcome: self.outcome,
        }
    }
}

fn bytes_max(question: &Question, client: Client, catalog: Option<Catalog<'_>>) -> u16 {
    let wanted = question.edns.map_or(0, |edns| edns.payload);
    match client.transport {
        Transport::Tcp => STREAM_BYTES_MAX,
        Transport::Udp if wanted > DATAGRAM_BYTES_MAX && is_internal(client.ip, catalog) => {
            wanted.min(INTERNAL_BYTES_MAX)
        }
        Transport::Udp => wanted.clamp(PLAIN_BYTES_MAX, DATAGRAM_BYTES_MAX),
    }
}

/// Whether a response to `client` stays in the operator's network even if that address is forged, so that a large one
/// cannot be aimed at a third party.
fn is_internal(client: IpAddr, catalog: Option<Catalog<'_>>) -> bool {
    let is_private = match client {
        // 100.64.0.0/10 is the shared address space, which overlay networks use.
        IpAddr::V4(ip) => {
            ip.is_private() || ip.is_link_local() || matches!(ip.octets(), [100, 64..128, ..])
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local(),
    };
    is_private
        || client.is_loopback()
        || catalog.is_some_and(|catalog| catalog.contains(Property::HostAddress(client)))
}

/// The reply from the catalog alone. A query that is to be forwarded gets the failure that stands unless a recursor
/// responds.
fn decide(
    question: &Question,
    cx: Context<'_>,
    catalog: Option<Catalog<'_>>,
    seed: u64,
) -> (Reply, DnsOutcome) {
    let forwards = cx.recursion == Recursion::Full;
    let failed = |code| failure(code, cx);
    if question.edns.is_some_and(|edns| edns.version > 0) {
        return (failed(OptRcode::BADVERS), DnsOutcome::BadVersion);
    }

    let refused = (failed(OptRcode::REFUSED), DnsOutcome::Refused);
    let transfer = matches!(question.kind, Rtype::AXFR | Rtype::IXFR);
    if transfer || !matches!(question.class, Class::IN | Class::ANY) {
        return refused;
    }

    let outside = if forwards {
        (failed(OptRcode::SERVFAIL), DnsOutcome::ForwardFailed)
    } else {
        refused
    };
    if !is_served(cx.zone, &question.name, question.kind) {
        return outside;
    }
    let Some(catalog) = catalog else {
        // The node is not ready. A reverse lookup is forwarded anyway, because the host's own lookups must not depend
        // on the cluster.
        return if forwards && !cx.zone.contains(&question.name) {
            outside
        } else {
            (failed(OptRcode::SERVFAIL), DnsOutcome::NotReady)
        };
    };

    // An empty answer may be cached only if the name has addresses, as when an IPv4 service is asked for AAAA.
    // Otherwise a cache would hide the service's return. With a TTL of zero, the check is skipped as needless.
    let ttl = Ttl::from_duration_lossy(cx.policy.ttl);
    let has = |kind| zone_records(cx, catalog, &question.name, kind, seed).is_some();
    let negative_ttl = || {
        if ttl == Ttl::ZERO || has(Rtype::A) || has(Rtype::AAAA) {
            ttl
        } else {
            Ttl::ZERO
        }
    };
    let authoritative = |code, data: Vec<_>| Reply {
        code,
        authoritative: true,
        recursive: forwards,
        negative: is_negative(cx.zone, &data, question.kind).then(negative_ttl),
        data,
        ttl,
    };
    match resolve(
        cx,
        catalog,
        &question.name,
        question.kind,
        Reach::Anywhere,
        seed,
    ) {
        Found::Outside => outside,
        // This node may be unable to see the records, so it must not deny that they exist.
        Found::Isolated => (failed(OptRcode::SERVFAIL), DnsOutcome::NotReady),
        Found::NoName => (
            authoritative(OptRcode::NXDOMAIN, Vec::new()),
            DnsOutcome::NoName,
        ),
        Found::NoData => (
            authoritative(OptRcode::NOERROR, Vec::new()),
            DnsOutcome::NoData,
        ),
        Found::Data(data) => (authoritative(OptRcode::NOERROR, data), DnsOutcome::Answered),
    }
}
