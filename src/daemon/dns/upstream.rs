//! The messages exchanged with recursors, the upstream name servers, without IO. Their responses are untrusted input.

use std::net::IpAddr;

use domain::base::iana::{Class, Opcode, OptRcode, Rcode, Rtype};
use domain::base::name::ToName;
use domain::base::{Header, HeaderCounts, HeaderSection, Message, MessageBuilder, Ttl};
use domain::rdata::{A, Aaaa, Cname};

use super::message::{OPT_BYTES, PAYLOAD, opt_record};
use super::question::Question;
use super::zone::DnsName;

/// Maximum number of CNAME records that are followed in a response. It is a generous bound that ends loops.
const CHAIN_MAX: usize = 16;
const HEADER_BYTES: usize = size_of::<HeaderSection>();

/// A query for a recursor. Equal queries can share a response. Of a client's query it keeps only
/// the question and flags, so no EDNS option or other record is passed on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Query {
    pub(super) kind: Rtype,
    class: Class,
    /// The RD, AD and CD bits.
    flags: [bool; 3],
    /// The DO bit, if the query uses EDNS.
    edns: Option<bool>,
    pub(super) name: DnsName,
}

/// A recursor's NOERROR or NXDOMAIN response. All of its records are readable unless it is
/// truncated.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) query: Query,
    message: Message<Vec<u8>>,
}

/// The addresses of a host name.
pub(super) struct Addresses {
    /// The CNAME targets that lead to them, in order.
    pub(super) aliases: Vec<DnsName>,
    pub(super) ips: Vec<IpAddr>,
    /// The lowest TTL of these records.
    pub(super) ttl: Ttl,
}

impl Query {
    /// The query that forwards a client's.
    pub(super) fn of(question: &Question) -> Self {
        let header = question.header;
        Query {
            kind: question.kind,
            class: question.class,
            flags: [header.rd(), header.ad(), header.cd()],
            edns: question.edns.map(|edns| edns.dnssec_ok),
            name: question.name.clone(),
        }
    }

    /// A recursive query for a host name's A or AAAA records.
    pub(super) fn host(name: &DnsName, kind: Rtype) -> Self {
        Query {
            kind,
            class: Class::IN,
            // Only RD, "recursion desired", is set.
            flags: [true, false, false],
            edns: None,
            name: name.clone(),
        }
    }

    pub(super) fn encode(&self, id: u16) -> Option<Vec<u8>> {
        let mut builder = MessageBuilder::new_vec().question();
        let header = builder.header_mut();
        let [rd, ad, cd] = self.flags;
        header.set_id(id);
        header.set_rd(rd);
        header.set_ad(ad);
        header.set_cd(cd);
        builder.push((&self.name, self.kind, self.class)).ok()?;
        let mut builder = builder.additional();
        if let Some(dnssec_ok) = self.edns {
            let pushed = builder.opt(|opt| {
                opt.set_udp_payload_size(PAYLOAD);
                opt.set_dnssec_ok(dnssec_ok);
                Ok(())
            });
            pushed.ok()?;
        }
        Some(builder.finish())
    }

    /// Reads the reply to this query, which was sent with `id`. Returns `None` for a message that
    /// is malformed, late or forged, and the code if the recursor reports an error.
    pub(super) fn accept(&self, id: u16, bytes: &[u8]) -> Option<Result<Response, OptRcode>> {
        let message = Message::from_octets(bytes.to_vec()).ok()?;
        let header = message.header();
        if !header.qr() || header.id() != id || header.opcode() != Opcode::QUERY {
            return None;
        }
        let is_error = !matches!(header.rcode(), Rcode::NOERROR | Rcode::NXDOMAIN);
        // A server may omit the question from an error response, so there is no name to compare.
        if is_error && message.header_counts().qdcount() == 0 {
            return Some(Err(header.rcode().into()));
        }
        // The response must repeat the question. Its name is compared as bytes, because `relay` overwrites it in place.
        // A truncated response may end within a record, so only a whole one must be readable to its end.
        let name = self.name.as_slice();
        let question = message.sole_question().ok()?;
        let echoed = bytes.get(HEADER_BYTES..HEADER_BYTES + name.len())?;
        if !echoed.eq_ignore_ascii_case(name)
            || (question.qtype(), question.qclass()) != (self.kind, self.class)
            || !(header.tc() || message.iter().all(|record| record.is_ok()))
        {
            return None;
        }
        let response = match message.opt_rcode() {
            OptRcode::NOERROR | OptRcode::NXDOMAIN => Ok(Response {
                query: self.clone(),
                message,
            }),
            code => Err(code),
        };
        Some(response)
    }
}

impl Response {
    pub(super) fn is_truncated(&self) -> bool {
        self.message.header().tc()
    }

    pub(super) fn has_answers(&self) -> bool {
        self.message.header_counts().ancount() > 0
    }

    /// Follows the queried name to its addresses. Unrelated records are ignored.
    pub(super) fn addresses(&self) -> Option<Addresses> {
        let answers = self.message.answer().ok()?;
        let mut aliases = Vec::<DnsName>::new();
        let mut ttl = Ttl::MAX;
        while let Some(alias) = answers
            .limit_to_in::<Cname<_>>()
            .map_while(Result::ok)
            .find(|record| record.owner() == aliases.last().unwrap_or(&self.query.name))
        {
            if aliases.len() == CHAIN_MAX {
                return None;
            }
            ttl = ttl.min(alias.ttl());
            aliases.push(alias.data().cname().to_vec());
        }
        let owner = aliases.last().unwrap_or(&self.query.name);
        let mut ips = Vec::new();
        for record in answers.map_while(Result::ok) {
            if (record.rtype(), record.class()) != (self.query.kind, Class::IN)
                || record.owner() != *owner
            {
                continue;
            }
            ttl = ttl.min(record.ttl());
            ips.push(match record.rtype() {
                Rtype::A => record.to_record::<A>().ok()??.data().addr().into(),
                _ => record.to_record::<Aaaa>().ok()??.data().addr().into(),
            });
        }
        Some(Addresses { aliases, ips, ttl })
    }

    /// Turns this into the response to `question`, whose query it answers, in at most `bytes_max`
    /// bytes. Records are copied unparsed, so every type is preserved. Compression pointers point
    /// backwards, so the message can be cut after any record.
    pub(super) fn relay(&self, question: &Question, bytes_max: usize) -> Option<Vec<u8>> {
        // The recursor's OPT record is dropped, and a client that uses EDNS gets this server's at the end.
        let room = bytes_max - question.edns.map_or(0, |_| OPT_BYTES);
        let ([answers, authorities, additional], end) = self.prefix(room)?;
        let mut bytes = self.message.as_slice().get(..end)?.to_vec();
        let name = question.name.as_slice();
        let echoed = bytes.get_mut(HEADER_BYTES..HEADER_BYTES + name.len())?;
        // Queries that differ in case share a response, and each client expects its own spelling back.
        echoed.copy_from_slice(name);

        let counts = HeaderCounts::for_message_slice_mut(&mut bytes);
        // Additional records are optional, so their loss is no truncation.
        let is_cut = answers < counts.ancount() || authorities < counts.nscount();
        counts.set_ancount(answers);
        counts.set_nscount(authorities);
        counts.set_arcount(additional + u16::from(question.edns.is_some()));

        let header = Header::for_message_slice_mut(&mut bytes);
        header.set_id(question.header.id());
        header.set_aa(false);
        header.set_ra(true);
        header.set_tc(is_cut || self.is_truncated());
        bytes.extend(question.edns.into_iter().flat_map(opt_record));
        Some(bytes)
    }

    /// Finds the longest prefix of the message that fits in `room` bytes. Returns its numbers of answer, authority and
    /// additional records, and its length.
    ///
    /// The prefix ends before the recursor's OPT record or an unreadable one. It omits the additional section unless
    /// all of that fits.
    fn prefix(&self, room: usize) -> Option<([u16; 3], usize)> {
        let mut section = self.message.answer().ok()?;
        let mut counts = [0; 3];
        let mut end = section.pos();
        for number in 0..counts.len() {
            let before_section = (counts, end);
            while let Some(record) = section.next() {
                if !record.is_ok_and(|record| record.rtype() != Rtype::OPT) {
                    return Some((counts, end));
                }
                if section.pos() > room {
                    let is_additional = number == 2;
                    return Some(if is_additional {
                        before_section
                    } else {
                        (counts, end)
                    });
                }
                counts[number] += 1;
                end = section.pos();
            }
            match section.next_section() {
                Ok(Some(next)) => section = next,
                _ => break,
            }
        }
        Some((counts, end))
    }
}
