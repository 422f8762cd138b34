//! Turns a DNS query into a response, without IO.

use domain::base::iana::{Class, OptRcode, Rcode, Rtype};

use super::lookup::{Found, is_served};
use super::message::{Reply, Written, refusal, set_truncated, write};
use super::question::{Parsed, Question, read};
use super::resolver::{is_negative, resolve};
use super::zone::Zone;
use crate::daemon::catalog::Catalog;
use crate::daemon::telemetry::counters::DnsOutcome;

/// Maximum UDP response size without EDNS (RFC 1035 2.3.4).
const PLAIN_BYTES_MAX: u16 = 512;
/// Maximum UDP response size with EDNS.
pub(super) const DATAGRAM_BYTES_MAX: u16 = 4096;
/// Maximum TCP message size.
pub(super) const STREAM_BYTES_MAX: u16 = u16::MAX;

/// The transport of a query and its response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Transport {
    Udp,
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
    zone: &Zone,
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
    let (reply, mut outcome) = decide(&question, zone, catalog, seed);
    // The low 32 bits suffice, because the zone is never transferred.
    let serial = catalog.map_or(0, |catalog| catalog.index as u32);
    let bytes_max = usize::from(bytes_max(&question, transport));
    let written = write(&question, &reply, (zone, serial), bytes_max);
    let bytes = written.map(
        |Written {
             mut bytes,
             is_truncated,
         }| {
            // The TC bit means "retry over TCP", so it applies only to UDP.
            if is_truncated && transport == Transport::Udp {
                set_truncated(&mut bytes);
                outcome = DnsOutcome::Truncated;
            }
            bytes
        },
    );
    Answer { bytes, outcome }
}

fn bytes_max(question: &Question, transport: Transport) -> u16 {
    match (transport, question.edns) {
        (Transport::Tcp, _) => STREAM_BYTES_MAX,
        (Transport::Udp, None) => PLAIN_BYTES_MAX,
        (Transport::Udp, Some(edns)) => edns.payload.clamp(PLAIN_BYTES_MAX, DATAGRAM_BYTES_MAX),
    }
}

fn decide(
    question: &Question,
    zone: &Zone,
    catalog: Option<Catalog<'_>>,
    seed: u64,
) -> (Reply, DnsOutcome) {
    let failed = |code| Reply {
        code,
        authoritative: false,
        data: Vec::new(),
        negative: false,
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
    };
    match resolve(zone, catalog, (&question.name, question.kind), seed) {
        Found::Outside => refused,
        Found::Isolated => (failed(OptRcode::SERVFAIL), DnsOutcome::NotReady),
        Found::NoName => (known(OptRcode::NXDOMAIN, Vec::new()), DnsOutcome::NoName),
        Found::NoData => (known(OptRcode::NOERROR, Vec::new()), DnsOutcome::NoData),
        Found::Data(data) => (known(OptRcode::NOERROR, data), DnsOutcome::Answered),
    }
}
