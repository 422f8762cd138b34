//! The fuzzing entry points: arbitrary bytes as a query for a fixed catalog, and as the response
//! of a recursor, an upstream name server.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

use domain::base::Header;

use super::answer::answer;
use super::context::{Client, Context, Transport};
use super::question::{Edns, Parsed, read};
use super::upstream::Query;
use super::zone::Zone;
use crate::daemon::services::cluster_catalog::{Catalog, Directory};
use crate::member::{
    Generation, Incarnation, Metadata, NodeId, NodeName, Service, Status, Tags, Version, WireRange,
};
use crate::node::MemberView;

/// Name, address, service and tag of each member, including unusual names.
const MEMBERS: [(&str, &str, &str, &str); 6] = [
    ("n1", "10.0.0.1:1", "web", "green"),
    ("n2", "10.0.0.2:1", "web", "v1.2"),
    ("N3.b", "[2001:db8::3]:1", "Web", ""),
    ("a_b", "10.0.0.4:1", "a.b", "x.y"),
    ("-", "[2001:db8::5]:1", "_tcp", "_tcp"),
    ("a..b", "10.0.0.6:1", "db", "\u{fc}"),
];
/// Copies of each member, enough to cause truncation.
const COPIES: usize = 20;
/// The catalog's index, which becomes the zone's serial number. Any value would do.
const INDEX: u64 = 7;
/// The seed for the order of records. It is fixed, so that an input always gets the same response.
const SEED: u64 = 1;

/// Returns the UDP and TCP responses to `bytes`, if any.
#[doc(hidden)]
#[must_use]
pub fn answer_untrusted(bytes: &[u8]) -> [Option<Vec<u8>>; 2] {
    // Building the fixture takes far longer than answering.
    static FIXTURE: LazyLock<(Vec<MemberView>, Directory)> = LazyLock::new(|| {
        let members = members().unwrap_or_default();
        let directory = Directory::new(&members);
        (members, directory)
    });
    let (members, directory) = &*FIXTURE;
    let (Ok(zone), Some(local)) = ("rumord".parse::<Zone>(), members.first()) else {
        return [None, None];
    };
    let catalog = Catalog::new(("default", &local.name), INDEX, members, directory);
    [Transport::Udp, Transport::Tcp].map(|transport| {
        let client = Client::new(transport, [192, 0, 2, 1].into(), None);
        answer(bytes, Context::new(&zone, client), Some(catalog), SEED).bytes
    })
}

/// Reads `bytes` as a recursor's response to the question in it. Returns what a client with a limit
/// of 512 bytes would get, if the response is accepted.
#[doc(hidden)]
#[must_use]
pub fn relay_untrusted(bytes: &[u8]) -> Option<Vec<u8>> {
    // The query is made from the response: bytes 6 to 11, the counts of all sections but the question, are cleared. It
    // uses EDNS if the ID is odd, so that the fuzzer reaches both cases.
    let mut query = bytes.to_vec();
    query.get_mut(6..12)?.fill(0);
    Header::for_message_slice_mut(&mut query).set_qr(false);
    let Parsed::Query(mut question) = read(&query) else {
        return None;
    };
    let id = question.header.id();
    question.edns = (id % 2 == 1).then_some(Edns {
        version: 0,
        payload: 512,
        dnssec_ok: true,
    });
    let response = Query::of(&question).accept(id, bytes)?.ok()?;
    // The addresses are parsed only to expose panics.
    std::hint::black_box(response.addresses());
    response.relay(&question, 512)
}

fn members() -> Option<Vec<MemberView>> {
    let copies = (0..COPIES).flat_map(|copy| MEMBERS.map(|member| (copy, member)));
    copies.map(|(copy, member)| view(copy, member)).collect()
}

fn view(
    copy: usize,
    (name, address, service, tag): (&str, &str, &str, &str),
) -> Option<MemberView> {
    let name: NodeName = match copy {
        0 => name.parse().ok()?,
        copy => format!("{name}-{copy}").parse().ok()?,
    };
    let address: SocketAddr = address.parse().ok()?;

    // The tag's text is the value, and its ASCII characters are the key.
    let tags: Tags = (!tag.is_empty())
        .then(|| (tag.chars().filter(char::is_ascii).collect(), tag.to_owned()))
        .into_iter()
        .collect();
    let service = Service {
        name: service.parse().ok()?,
        port: 80,
        tags: tags.clone(),
    };
    let metadata = Metadata {
        generation: Generation(1),
        node_id: NodeId(1),
        version: 0,
        address,
        tags: tags.into(),
        services: vec![service],
        wire: WireRange::CURRENT,
        maintenance: None,
    };

    Some(MemberView {
        name,
        address: Some(address),
        status: Status::Alive,
        local: copy == 0,
        node_id: NodeId(1),
        generation: Generation(1),
        version: Version(1),
        incarnation: Incarnation(0),
        phi: 0.0,
        rtt: None,
        since: SystemTime::UNIX_EPOCH,
        metadata: Some(Arc::new(metadata)),
        maintenance_until: None,
        isolated_verdict: false,
        stored: false,
    })
}
