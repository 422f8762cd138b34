//! The fuzzing entry point: answers arbitrary bytes from a fixed catalog.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

use super::answer::{Transport, answer};
use super::policy::Policy;
use super::zone::Zone;
use crate::daemon::catalog::{Catalog, Directory};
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
    let catalog = Catalog::new(("default", &local.name), 7, members, directory);
    let policy = Policy::default();
    [Transport::Udp([192, 0, 2, 1].into()), Transport::Tcp]
        .map(|transport| answer(bytes, transport, (&zone, policy), Some(catalog), 1).bytes)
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
        tags,
        services: vec![service],
        wire: WireRange { min: 1, max: 1 },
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
