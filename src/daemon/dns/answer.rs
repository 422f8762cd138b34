//! Turns a DNS query into a response, without IO.

use std::net::IpAddr;

use domain::base::Ttl;
use domain::base::iana::{Class, OptRcode, Rcode, Rtype};

use super::lookup::{Found, is_served};
use super::message::{Reply, refusal, set_truncated, write};
use super::policy::Policy;
use super::question::{Parsed, Question, read};
use super::resolver::{is_negative, resolve};
use super::zone::Zone;
use crate::daemon::catalog::Catalog;
use crate::daemon::telemetry::counters::DnsOutcome;

/// Maximum UDP response size without EDNS (RFC 1035 2.3.4).
const PLAIN_BYTES_MAX: u16 = 512;
/// Maximum UDP response size with EDNS, for a client outside the operator's network.
pub(super) const DATAGRAM_BYTES_MAX: u16 = 4096;
/// The same for a client inside it: the largest UDP payload.
const INTERNAL_BYTES_MAX: u16 = 65_507;
/// Maximum TCP message size.
pub(super) const STREAM_BYTES_MAX: u16 = u16::MAX;

/// The transport of a query and its response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Transport {
    /// With the source address of the query.
    Udp(IpAddr),
    Tcp,
}

/// The result of handling a message.
pub(super) struct Answer {
    /// The response, or `None` if the message is ignored.
    pub(super) bytes: Option<Vec<u8>>,
    pub(super) outcome: DnsOutcome,
}

/// Answers the query in `bytes`. `catalog` is `None` while the node is not ready. `seed` determines
/// the order of records.
pub(super) fn answer(
    bytes: &[u8],
    transport: Transport,
    (zone, policy): (&Zone, Policy),
    catalog: Option<Catalog<'_>>,
    seed: u64,
) -> Answer {
    let question = match read(bytes) {
        Parsed::Ignored => {
            return Answer {
                bytes: None,
                outcome: DnsOutcome::Ignored,
            };
        }
        Parsed::Rejected(header, code) => {
            return Answer {
                bytes: refusal(header, code.into()),
                outcome: match code {
                    Rcode::NOTIMP => DnsOutcome::NotImplemented,
                    _ => DnsOutcome::Malformed,
                },
            };
        }
        Parsed::Query(question) => question,
    };
    let (mut reply, mut outcome) = decide(&question, (zone, policy), catalog, seed);
    // The low 32 bits suffice, because the zone is never transferred.
    let serial = catalog.map_or(0, |catalog| catalog.index as u32);
    let bytes_max = usize::from(bytes_max(&question, transport, catalog));
    let mut written = write(&question, &reply, (zone, serial), bytes_max);
    // The TC bit means "retry over TCP", so it applies only to UDP.
    if let Some(part) = &mut written
        && part.answers < reply.data.len()
        && transport != Transport::Tcp
    {
        // Half of the room is left for the addresses of SRV targets.
        let share = if question.kind == Rtype::SRV { 2 } else { 1 };
        reply.data.truncate(part.answers.div_ceil(share));
        if policy.trim && !is_negative(zone, &reply.data, question.kind) {
            written = write(&question, &reply, (zone, serial), bytes_max);
        } else {
            set_truncated(&mut part.bytes);
            outcome = DnsOutcome::Truncated;
        }
    }
    let bytes = written.map(|written| written.bytes);
    Answer { bytes, outcome }
}

fn bytes_max(question: &Question, transport: Transport, catalog: Option<Catalog<'_>>) -> u16 {
    let wanted = question.edns.map_or(0, |edns| edns.payload);
    match transport {
        Transport::Tcp => STREAM_BYTES_MAX,
        Transport::Udp(client) if wanted > DATAGRAM_BYTES_MAX && is_internal(client, catalog) => {
            wanted.min(INTERNAL_BYTES_MAX)
        }
        Transport::Udp(_) => wanted.clamp(PLAIN_BYTES_MAX, DATAGRAM_BYTES_MAX),
    }
}

/// Whether a response to `client` cannot reach a third party, even if that address is forged.
fn is_internal(client: IpAddr, catalog: Option<Catalog<'_>>) -> bool {
    let client = client.to_canonical();
    let is_private = match client {
        // 100.64.0.0/10 is the shared address space, which overlay networks use.
        IpAddr::V4(ip) => {
            ip.is_private() || ip.is_link_local() || matches!(ip.octets(), [100, 64..128, ..])
        }
        IpAddr::V6(ip) => ip.is_unique_local() || ip.is_unicast_link_local(),
    };
    is_private
        || client.is_loopback()
        || catalog.is_some_and(|it| it.hosts().any(|host| host.ip == client))
}

fn decide(
    question: &Question,
    (zone, policy): (&Zone, Policy),
    catalog: Option<Catalog<'_>>,
    seed: u64,
) -> (Reply, DnsOutcome) {
    let failed = |code| Reply {
        code,
        authoritative: false,
        data: Vec::new(),
        negative: false,
        ttl: Ttl::ZERO,
    };
    if question.edns.is_some_and(|edns| edns.version > 0) {
        return (failed(OptRcode::BADVERS), DnsOutcome::BadVersion);
    }
    let refused = (failed(OptRcode::REFUSED), DnsOutcome::Refused);
    let transfer = matches!(question.kind, Rtype::AXFR | Rtype::IXFR);
    let class = matches!(question.class, Class::IN | Class::ANY);
    if transfer || !class || !is_served(zone, &question.name, question.kind) {
        return refused;
    }
    let Some(catalog) = catalog else {
        return (failed(OptRcode::SERVFAIL), DnsOutcome::NotReady);
    };
    let known = |code, data: Vec<_>| Reply {
        code,
        authoritative: true,
        negative: is_negative(zone, &data, question.kind),
        data,
        ttl: Ttl::from_duration_lossy(policy.ttl),
    };
    match resolve(
        (zone, policy),
        catalog,
        (&question.name, question.kind),
        seed,
    ) {
        Found::Outside => refused,
        Found::Isolated => (failed(OptRcode::SERVFAIL), DnsOutcome::NotReady),
        Found::NoName => (known(OptRcode::NXDOMAIN, Vec::new()), DnsOutcome::NoName),
        Found::NoData => (known(OptRcode::NOERROR, Vec::new()), DnsOutcome::NoData),
        Found::Data(data) => (known(OptRcode::NOERROR, data), DnsOutcome::Answered),
    }
}
