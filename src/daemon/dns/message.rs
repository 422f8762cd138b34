//! Encodes responses within the client's size limit.

use std::collections::HashSet;
use std::net::IpAddr;

use domain::base::iana::{Class, OptRcode};
use domain::base::message_builder::{
    AdditionalBuilder, AnswerBuilder, OptBuilder, PushError, StaticCompressor,
};
use domain::base::{CharStr, Header, MessageBuilder, Record, Serial, Ttl};
use domain::rdata::{A, Aaaa, Cname, Hinfo, Ns, Ptr, Soa, Srv, Txt, ZoneRecordData};

use super::lookup::Data;
use super::question::{Edns, Question};
use super::zone::{DnsName, Zone};

/// Bytes of an OPT record without options.
pub(super) const OPT_BYTES: usize = 11;
/// The advertised EDNS payload size, which avoids IP fragmentation.
pub(super) const PAYLOAD: u16 = 1232;
/// SOA timers: refresh, retry and expire. The values are conventional, and have no effect because the zone is never
/// transferred.
const SOA_SECONDS: [u32; 3] = [3600, 600, 86_400];
/// The minimal response to an ANY query (RFC 8482).
const MINIMAL_ANY: &[u8] = b"RFC8482";

type Target = StaticCompressor<Vec<u8>>;
type Rdata = ZoneRecordData<Vec<u8>, DnsName>;

/// The content of a response.
pub(super) struct Reply {
    pub(super) code: OptRcode,
    /// Whether to set the AA bit.
    pub(super) authoritative: bool,
    /// Whether to set the RA bit.
    pub(super) recursive: bool,
    pub(super) data: Vec<Data>,
    /// The time for which a negative response may be cached, which the zone's SOA states.
    pub(super) negative: Option<Ttl>,
    /// The TTL of `data` and of its additional records.
    pub(super) ttl: Ttl,
}

/// An encoded response.
pub(super) struct Written {
    pub(super) bytes: Vec<u8>,
    /// The number of answers that fitted.
    pub(super) answers: usize,
}

/// A header-only error response to a query that could not be parsed.
pub(super) fn refusal(header: Header, code: OptRcode) -> Option<Vec<u8>> {
    let mut builder = MessageBuilder::from_target(Vec::new()).ok()?;
    answer_header(builder.header_mut(), header, code);
    Some(builder.finish())
}

fn answer_header(answer: &mut Header, asked: Header, code: OptRcode) {
    answer.set_id(asked.id());
    answer.set_qr(true);
    answer.set_opcode(asked.opcode());
    answer.set_rd(asked.rd());
    answer.set_rcode(code.rcode());
}

/// Encodes `reply` in at most `bytes_max` bytes, dropping additional records first and then
/// answers. `serial` is the zone's serial number.
pub(super) fn write(
    question: &Question,
    reply: &Reply,
    (zone, serial): (&Zone, u32),
    bytes_max: usize,
) -> Option<Written> {
    let mut builder = MessageBuilder::from_target(Target::new(Vec::new())).ok()?;
    // The OPT record is written last but must always fit, so its room is held back until then.
    let opt_bytes = if question.edns.is_some() {
        OPT_BYTES
    } else {
        0
    };
    // The builder's limit is exclusive.
    builder.set_push_limit(bytes_max - opt_bytes + 1);

    answer_header(builder.header_mut(), question.header, reply.code);
    builder.header_mut().set_aa(reply.authoritative);
    builder.header_mut().set_ra(reply.recursive);

    let mut builder = builder.question();
    let asked = (&question.name, question.kind, question.class);
    builder.push(asked).ok()?;

    let mut builder = builder.answer();
    let written = push_answers(&mut builder, question, reply, (zone, serial));

    let mut builder = builder.authority();
    if let Some(ttl) = reply.negative {
        // Omit the SOA if a long name leaves no room for it.
        let _ = builder.push(record(zone.apex(), ttl, authority(zone, serial, ttl)?));
    }

    let mut builder = builder.additional();
    // The addresses of the SRV and NS targets follow. Instances on one member share a target, which is listed once.
    let mut targets = HashSet::new();
    'targets: for (name, ips) in reply.data[..written]
        .iter()
        .filter_map(|data| glue(zone, data))
        .filter(|(name, _)| targets.insert(name.clone()))
    {
        for &ip in ips {
            if builder.push(record(&name, reply.ttl, address(ip))).is_err() {
                break 'targets;
            }
        }
    }

    builder.set_push_limit(bytes_max + 1);
    if let Some(edns) = question.edns {
        push_opt(&mut builder, reply.code, edns).ok()?;
    }
    Some(Written {
        bytes: builder.finish().into_target(),
        answers: written,
    })
}

/// Sets the TC bit.
pub(super) fn set_truncated(bytes: &mut [u8]) {
    if bytes.len() >= size_of::<Header>() {
        Header::for_message_slice_mut(bytes).set_tc(true);
    }
}

/// Adds as many answers as fit, and returns their number.
fn push_answers(
    builder: &mut AnswerBuilder<Target>,
    question: &Question,
    reply: &Reply,
    zone: (&Zone, u32),
) -> usize {
    let mut owner = &question.name;
    for (number, data) in reply.data.iter().enumerate() {
        let pushed = rdata(zone, data).map(|data| builder.push(record(owner, reply.ttl, data)));
        if !matches!(pushed, Some(Ok(()))) {
            return number;
        }
        if let Data::Alias(name) = data {
            owner = name;
        }
    }
    reply.data.len()
}

fn push_opt(
    builder: &mut AdditionalBuilder<Target>,
    code: OptRcode,
    edns: Edns,
) -> Result<(), PushError> {
    builder.opt(|opt: &mut OptBuilder<'_, Target>| {
        opt.set_udp_payload_size(PAYLOAD);
        opt.set_rcode(code);
        opt.set_dnssec_ok(edns.dnssec_ok);
        Ok(())
    })
}

/// The encoded OPT record of a response without an extended code.
pub(super) fn opt_record(edns: Edns) -> [u8; OPT_BYTES] {
    let [high, low] = PAYLOAD.to_be_bytes();
    let flags = u8::from(edns.dnssec_ok) << 7;
    // The fields are the root name, the type 41, the payload size, the extended code, the version, two bytes of flags
    // and an empty data length.
    [0, 0, 41, high, low, 0, 0, flags, 0, 0, 0]
}

fn record(owner: &DnsName, ttl: Ttl, data: Rdata) -> Record<&DnsName, Rdata> {
    Record::new(owner, Class::IN, ttl, data)
}

fn rdata((zone, serial): (&Zone, u32), data: &Data) -> Option<Rdata> {
    let rdata: Rdata = match data {
        Data::Address(ip) => address(*ip),
        Data::Service {
            priority,
            port,
            weight,
            host,
            ..
        } => Srv::new(*priority, *weight, *port, host.clone()).into(),
        Data::Alias(name) => Cname::new(name.clone()).into(),
        Data::Pointer(name) => Ptr::new(name.clone()).into(),
        Data::Text(text) => Txt::<Vec<u8>>::build_from_slice(text.as_bytes())
            .ok()?
            .into(),
        Data::Authority => authority(zone, serial, Ttl::ZERO)?,
        Data::NameServer(_) => Ns::new(zone.name_server()?).into(),
        Data::MinimalAny => {
            let text = |bytes: &[u8]| CharStr::from_octets(bytes.to_vec()).ok();
            Hinfo::new(text(MINIMAL_ANY)?, text(b"")?).into()
        }
    };
    Some(rdata)
}

fn address(ip: IpAddr) -> Rdata {
    match ip {
        IpAddr::V4(v4) => A::new(v4).into(),
        IpAddr::V6(v6) => Aaaa::new(v6).into(),
    }
}

/// The zone's SOA. `minimum` is the time for which a negative response that carries it may be cached (RFC 2308).
fn authority(zone: &Zone, serial: u32, minimum: Ttl) -> Option<Rdata> {
    let [refresh, retry, expire] = SOA_SECONDS.map(Ttl::from_secs);
    let server = zone.name_server()?;
    let responsible = zone.responsible()?;
    let serial = Serial::from(serial);
    Some(Soa::new(server, responsible, serial, refresh, retry, expire, minimum).into())
}

/// An SRV or NS target, and its addresses for the additional section.
fn glue<'a>(zone: &Zone, data: &'a Data) -> Option<(DnsName, &'a [IpAddr])> {
    match data {
        Data::Service { host, ips, .. } => Some((host.clone(), ips.as_slice())),
        Data::NameServer(ip) => Some((zone.name_server()?, ip.as_slice())),
        _ => None,
    }
}
