//! From the bytes of a question to the bytes of its answer. No IO.

use domain::base::iana::{Class, OptRcode, Rcode, Rtype};
use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;

use super::super::catalog::Catalog;
use super::super::telemetry::DnsOutcome;
use super::lookup::{Found, is_inside, look_up};
use super::message::{Reply, Written, mark_cut, refusal, write};
use super::question::{Heard, Question, read};
use super::zone::Zone;

/// Largest answer to a datagram that does not say what it takes (RFC 1035 2.3.4).
const PLAIN_BYTES_MAX: u16 = 512;
/// Largest answer to a datagram, whatever is asked for.
pub(super) const DATAGRAM_BYTES_MAX: u16 = 4096;
/// Largest message over a stream.
pub(super) const STREAM_BYTES_MAX: u16 = u16::MAX;

/// How a question came, and the answer goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Carrier {
    Datagram,
    Stream,
}

/// What becomes of a message.
pub(super) struct Answer {
    /// What is sent back; nothing where there was no question.
    pub(super) bytes: Option<Vec<u8>>,
    pub(super) outcome: DnsOutcome,
}

/// Answers `bytes` from one table; from none before the node knows its cluster. `seed` decides the
/// order of answers.
pub(super) fn answer(
    bytes: &[u8],
    carrier: Carrier,
    zone: &Zone,
    catalog: Option<Catalog<'_>>,
    seed: u64,
) -> Answer {
    let question = match read(bytes) {
        Heard::Nothing => {
            return Answer {
                bytes: None,
                outcome: DnsOutcome::Ignored,
            };
        }
        Heard::Wrong(header, code) => {
            return Answer {
                bytes: refusal(header, code.into()),
                outcome: match code {
                    Rcode::NOTIMP => DnsOutcome::NotImplemented,
                    _ => DnsOutcome::Malformed,
                },
            };
        }
        Heard::Asked(question) => question,
    };
    let (mut reply, mut outcome) = decide(&question, zone, catalog);
    reply
        .data
        .shuffle(&mut Xoshiro256PlusPlus::seed_from_u64(seed));
    // The low half counts changes within a life, which is all that a serial is good for here.
    let serial = catalog.map_or(0, |catalog| catalog.index as u32);
    let bytes_max = usize::from(bytes_max(&question, carrier));
    let written = write(&question, &reply, (zone, serial), bytes_max);
    let bytes = written.map(|Written { mut bytes, is_cut }| {
        // There is nothing that could carry more than a stream.
        if is_cut && carrier == Carrier::Datagram {
            mark_cut(&mut bytes);
            outcome = DnsOutcome::Truncated;
        }
        bytes
    });
    Answer { bytes, outcome }
}

fn bytes_max(question: &Question, carrier: Carrier) -> u16 {
    match (carrier, question.edns) {
        (Carrier::Stream, _) => STREAM_BYTES_MAX,
        (Carrier::Datagram, None) => PLAIN_BYTES_MAX,
        (Carrier::Datagram, Some(edns)) => edns.payload.clamp(PLAIN_BYTES_MAX, DATAGRAM_BYTES_MAX),
    }
}

fn decide(question: &Question, zone: &Zone, catalog: Option<Catalog<'_>>) -> (Reply, DnsOutcome) {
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
    if transfer || !class || !is_inside(zone, &question.name) {
        return refused;
    }
    let Some(catalog) = catalog else {
        return (failed(OptRcode::SERVFAIL), DnsOutcome::NotReady);
    };
    let known = |code, data: Vec<_>| Reply {
        code,
        authoritative: true,
        negative: data.is_empty(),
        data,
    };
    match look_up(zone, catalog, &question.name, question.kind) {
        Found::Outside => refused,
        Found::Isolated => (failed(OptRcode::SERVFAIL), DnsOutcome::NotReady),
        Found::NoName => (known(OptRcode::NXDOMAIN, Vec::new()), DnsOutcome::NoName),
        Found::NoData => (known(OptRcode::NOERROR, Vec::new()), DnsOutcome::NoData),
        Found::Data(data) => (known(OptRcode::NOERROR, data), DnsOutcome::Answered),
    }
}
