//! Parses untrusted DNS queries, without IO.

use domain::base::iana::{Class, Opcode, Rcode, Rtype};
use domain::base::name::ToName;
use domain::base::wire::ParseError;
use domain::base::{Header, Message};

use super::zone::DnsName;

/// The result of parsing a message.
#[derive(Debug)]
pub(super) enum Parsed {
    /// The message is too short or is a response.
    Ignored,
    /// The message is rejected with this code.
    Rejected(Header, Rcode),
    Query(Question),
}

#[derive(Debug)]
pub(super) struct Question {
    pub(super) header: Header,
    /// The queried name, in its original case.
    pub(super) name: DnsName,
    pub(super) kind: Rtype,
    pub(super) class: Class,
    pub(super) edns: Option<Edns>,
}

/// The client's EDNS parameters (RFC 6891).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Edns {
    pub(super) version: u8,
    /// The largest UDP payload that the client accepts.
    pub(super) payload: u16,
    /// The DO bit. It is echoed, although the zone is unsigned.
    pub(super) dnssec_ok: bool,
}

pub(super) fn read(bytes: &[u8]) -> Parsed {
    let Ok(message) = Message::from_slice(bytes) else {
        return Parsed::Ignored;
    };
    let header = message.header();
    if header.qr() {
        return Parsed::Ignored;
    }
    if header.opcode() != Opcode::QUERY {
        return Parsed::Rejected(header, Rcode::NOTIMP);
    }
    match question(message) {
        Ok(question) => Parsed::Query(question),
        Err(_) => Parsed::Rejected(header, Rcode::FORMERR),
    }
}

fn question(message: &Message<[u8]>) -> Result<Question, ParseError> {
    let question = message.sole_question()?;
    Ok(Question {
        header: message.header(),
        name: question.qname().to_vec(),
        kind: question.qtype(),
        class: question.qclass(),
        edns: edns(message)?,
    })
}

/// At most one OPT record; every record must be readable.
fn edns(message: &Message<[u8]>) -> Result<Option<Edns>, ParseError> {
    let mut count = 0;
    for record in message.additional()? {
        count += usize::from(record?.rtype() == Rtype::OPT);
    }
    if count == 0 {
        return Ok(None);
    }
    let opt = if count == 1 { message.opt() } else { None };
    let opt = opt.ok_or_else(|| ParseError::form_error("no or several readable OPT records"))?;
    Ok(Some(Edns {
        version: opt.version(),
        payload: opt.udp_payload_size(),
        dnssec_ok: opt.dnssec_ok(),
    }))
}
