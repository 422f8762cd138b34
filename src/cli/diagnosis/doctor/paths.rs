//! Checks of the other members, and of the paths to and from each.
//!
//! The `Role` of a check says which other failures can explain it, and which it can explain. See
//! [`causes`](super::causes). `grouped` and `shared` give the wording of one line for several members with the same
//! result.
//!
//! In the agent's results, a *datagram* is UDP and a *stream* is TCP. A round-trip time is absent if no reply came.

use super::check::Check;
use super::facts::Facts;
use super::fault::{Fault, Role, Subject};
use crate::api::{Path, Problem, ProblemKind};
use crate::cli::client::requests::{Member, link_fault};
use crate::member::{Attribute, LinkMark};

pub(super) const NAT_REMEDY: &str =
    "behind NAT, a member needs --advertise with its outside address";

/// Checks member states, then paths.
pub(super) fn checks(facts: &Facts) -> Vec<Check> {
    let mut all: Vec<Check> = facts
        .table
        .members
        .iter()
        .filter_map(member_state)
        .collect();
    for path in &facts.paths.paths {
        // A member that advertises a loopback address is already reported. Its test has reached this host instead, so
        // the result means nothing.
        let is_its_loopback = |problem: &Problem| {
            problem.kind() == Some(ProblemKind::LoopbackAddress)
                && problem.members.contains(&path.member)
        };
        if !facts.problems.iter().any(is_its_loopback) {
            all.extend(check_path(path, facts));
        }
    }
    if facts.paths.paths.is_empty() {
        let detail = "there is no other alive member";
        let check = Check::note("path", detail, "`rumord join ADDRESS` joins a cluster");
        all.push(check.with_role(Role::of(Fault::Alone, Subject::ThisNode)));
    }
    // `others` counts all the members that should have been tested.
    let unasked = facts.paths.others.saturating_sub(facts.paths.paths.len());
    if unasked > 0 {
        let detail = format!("{unasked} members were not probed");
        all.push(Check::note("path", detail, "run `rumord doctor` again"));
    }
    all
}

/// Notes a suspect or dead member whose silence is expected, and which the agent therefore does not list as a problem.
fn member_state(member: &Member) -> Option<Check> {
    let name = &member.name;
    let since = &member.since;
    let check = match (&*member.status, &member.maintenance) {
        ("suspect" | "dead", Some(lease)) => {
            let detail = format!("in maintenance until {}", lease.until);
            Check::note("member", detail, "")
        }
        ("dead", None) if member.isolated_verdict => {
            let detail = format!("unreachable since {since}, while this node is isolated");
            let remedy = "check this node's network first";
            Check::note("member", detail, remedy)
                .grouped("unreachable, while this node is isolated", remedy)
                .with_role(Role::of(Fault::Silence, Subject::member(name)))
        }
        ("dead", None) if member.ephemeral_s.is_some() => {
            let detail = format!("ephemeral, and dead since {since}");
            Check::note("member", detail, "it will be forgotten")
                .grouped("ephemeral and dead", "they will be forgotten")
        }
        _ => return None,
    };
    Some(check.about(name))
}

/// Checks both directions of the path to one member.
fn check_path(path: &Path, facts: &Facts) -> Vec<Check> {
    let udp_works = path.datagram_ms.is_some();
    let tcp_works = path.stream_ms.is_some();
    let mut checks = match (udp_works, tcp_works) {
        (false, false) => vec![no_path(path, facts)],
        (false, true) => vec![udp_blocked(path, facts)],
        (true, false) => [vec![tcp_blocked(path)], with_datagrams(path, facts)].concat(),
        (true, true) => with_datagrams(path, facts),
    };
    if facts.paths.segments_lost.contains(&path.member) {
        checks.push(small_segments(path));
    }
    if checks.is_empty() {
        return vec![healthy_path(path, facts)];
    }
    // A lossy link can explain the failures only if some packets pass.
    if udp_works {
        checks.extend(faulty_link(path, facts));
    }
    let about = |check: Check| check.about(&path.member);
    checks.into_iter().map(about).collect()
}

/// Reports that the member has found its own link faulty. That can explain its failed tests, because packet loss fails
/// them at random.
fn faulty_link(path: &Path, facts: &Facts) -> Option<Check> {
    let attributes = &facts.member(&path.member)?.attributes;
    let fault = LinkMark::parse(attributes.get(Attribute::LinkFault.key())?).fault;

    let detail = format!("its link {}", link_fault(fault));
    let remedy = "check that host's network card, cable and switch port";
    let check = Check::fail("host", ProblemKind::PacketLoss.as_str(), detail, remedy);
    Some(check.with_role(role(Fault::PacketLoss, path)))
}

fn healthy_path(path: &Path, facts: &Facts) -> Check {
    let (datagram, stream) = (path.datagram_ms, path.stream_ms);
    let bytes = facts.paths.datagram_bytes;
    let detail = format!(
        "{}: UDP {:.1} ms, TCP {:.1} ms, both ways, {bytes} bytes pass",
        path.address,
        datagram.unwrap_or_default(),
        stream.unwrap_or_default(),
    );
    Check::ok("path", detail).about(&path.member)
}

fn no_path(path: &Path, facts: &Facts) -> Check {
    let address = &path.address;
    let port = path.address.port();
    let mut members = facts.table.members.iter();
    if members.any(|member| member.name == path.member && member.maintenance.is_some()) {
        let detail = format!("no response from {address}, which is in maintenance");
        return Check::note("path", detail, "");
    }
    let role = role(Fault::NoPath, path);
    // These are the addresses whose gossip the agent rejects because their encryption does not match.
    let mut strangers = facts.own.sealing.strangers.iter();
    if strangers.any(|stranger| stranger.address == *address) {
        let detail = format!("{address} uses a different encryption key");
        let remedy = "compare the key files of both nodes";
        return Check::fail("path", "key", detail, remedy).with_role(role);
    }
    let heard = if path.heard {
        ", although its UDP packets arrive here"
    } else {
        ""
    };
    Check::fail(
        "path",
        "no-path",
        format!("no UDP or TCP response from {address}{heard}"),
        format!(
            "check that it is running at that address, and that routes and firewalls allow UDP \
             and TCP port {port}; behind NAT, it needs --advertise with its outside address"
        ),
    )
    .grouped(
        "no UDP or TCP response",
        format!(
            "check this host's network, and that routes and firewalls allow UDP and TCP port {port}; \
             {NAT_REMEDY}"
        ),
    )
    .with_role(role)
}

fn role(fault: Fault, path: &Path) -> Role {
    Role::of(fault, Subject::member(&path.member))
}

/// Explains a path on which only TCP works, and names the direction in which UDP is lost if that is known.
fn udp_blocked(path: &Path, facts: &Facts) -> Check {
    let peer = &path.member;
    let address = &path.address;
    let port = path.address.port();
    let own = &facts.own.name;
    let mut pairs = facts.pairs.iter();
    // The agent's own probes may already have found this path to be one-way.
    let report = pairs
        .find(|pair| pair.cause == "one-way" && pair.observer == *own && pair.subject == *peer);
    let one_way = |from: &str, to: &str| {
        format!("UDP from {from} to {to} is lost, but the reverse direction and TCP work")
    };

    // If the peer's packets arrive, ours are the ones that are lost. If they do not, but the report says that one
    // direction works, the peer's are lost. Without such a report, both directions may be blocked.
    let peer_packets_arrive = report.map_or(path.heard, |pair| pair.heard);
    let check = if peer_packets_arrive {
        let remedy = format!("allow UDP port {port} in the firewalls on the path to");
        Check::fail(
            "udp",
            "one-way",
            one_way(own, peer),
            format!("{remedy} {address}"),
        )
        .shared(one_way(own, "them"), format!("{remedy} them"))
    } else if report.is_some() {
        let own_port = facts.paths.advertised.unwrap_or(facts.own.bound).port();
        let remedy = format!("allow UDP port {own_port} in the firewalls on the path to this host");
        Check::fail("udp", "one-way", one_way(peer, own), &remedy)
            .shared(one_way("them", own), remedy)
    } else {
        Check::fail(
            "udp",
            "udp-blocked",
            format!("UDP is blocked between {own} and {peer}, but TCP to {address} works"),
            format!("allow UDP port {port} on both hosts and between them"),
        )
        .shared(
            format!("UDP is blocked between {own} and them, but TCP works"),
            format!("allow UDP port {port} on this host, then on theirs and in between"),
        )
    };
    check.with_role(role(Fault::Datagrams, path))
}

fn tcp_blocked(path: &Path) -> Check {
    let address = &path.address;
    let port = path.address.port();
    Check::fail(
        "tcp",
        "tcp-blocked",
        format!("TCP connections to {address} fail, but UDP works"),
        format!("allow TCP port {port} on that host"),
    )
    .grouped(
        "TCP connections to them fail, but UDP works",
        format!("allow TCP port {port} out of this host and into theirs"),
    )
    .with_role(role(Fault::Streams, path))
}

/// The checks that apply once small datagrams get through.
fn with_datagrams(path: &Path, facts: &Facts) -> Vec<Check> {
    let mut all = Vec::new();
    // `back` tells whether the member reached this node over UDP, and `back_by_stream` whether it did over TCP.
    if !path.back {
        all.push(not_reached_back(path, facts));
    } else if !path.back_by_stream {
        let peer = &path.member;
        let own = &facts.own.name;
        let port = facts.paths.advertised.map_or(0, |address| address.port());
        let detail = format!("TCP connections from {peer} to {own} fail, but UDP works");
        let remedy = format!("allow TCP port {port} on this host");
        let summary = format!("TCP connections from them to {own} fail, but UDP works");
        let check = Check::fail("tcp", "tcp-blocked", detail, &remedy).shared(summary, remedy);
        all.push(check.with_role(role(Fault::Streams, path)));
    }
    // A full-size datagram got no full-size reply.
    if !path.largest_answered {
        all.push(small_datagrams(path, facts));
    }
    all
}

/// Explains why a responsive member cannot reach this node's advertised address.
fn not_reached_back(path: &Path, facts: &Facts) -> Check {
    let peer = &path.member;
    let bound = &facts.own.bound;
    let address = facts.paths.advertised;
    let advertised = address.map_or("none".into(), |address| address.to_string());
    let port = address.map_or(0, |address| address.port());
    let detail = format!("cannot reach this node at {advertised}, the advertised address");
    let fail = |cause, detail: String, remedy: String| {
        Check::fail(
            "advertise",
            cause,
            format!("{peer} responds, but {detail}"),
            &remedy,
        )
        .shared(format!("they respond, but {detail}"), remedy)
        .with_role(role(Fault::Unreached, path).affecting([Subject::ThisNode]))
    };
    if facts.paths.advertised_here == Some(false) {
        let detail = format!("{detail}, which no interface of this host has");
        let remedy = "correct --advertise, or forward that address to this host";
        return fail("advertise", detail, remedy.to_owned());
    }
    if address.is_some_and(|address| address.is_ipv6()) != bound.is_ipv6() {
        let detail = format!("{detail}; this node listens on {bound}, a different IP family");
        let remedy = "use one family for --advertise and --bind, or --bind :PORT for both";
        return fail("advertise", detail, remedy.to_owned());
    }
    if port != bound.port() {
        let detail = format!("{detail}; this node listens on {bound}");
        let remedy = "correct the port of --advertise, or forward that port";
        return fail("advertise", detail, remedy.to_owned());
    }
    let remedy = format!(
        "allow incoming UDP port {port} on this host (a stateful firewall may admit only \
         replies), or correct --advertise"
    );
    fail("one-way", detail, remedy)
}

fn small_datagrams(path: &Path, facts: &Facts) -> Check {
    let largest = facts.paths.datagram_bytes;
    let passing = path.largest_bytes;
    let peer = &path.member;
    // `passing` is the largest test datagram that reached the peer, or 0 if even the smallest, of 512 bytes, did not.
    let detail = match passing {
        0 => format!("small datagrams reach {peer}, those of 512 bytes or more do not"),
        passing if passing >= largest => format!(
            "datagrams of {largest} bytes reach {peer}, but its replies of that size do not arrive"
        ),
        passing => {
            format!("datagrams of {passing} bytes reach {peer}, those of {largest} bytes do not")
        }
    };
    let remedy = "look for a link with a smaller MTU, such as a tunnel, or for dropped fragments";
    let summary = format!("small datagrams pass, but those of {largest} bytes do not");
    Check::fail("mtu", "mtu", detail, remedy)
        .grouped(summary, remedy)
        .with_role(role(Fault::Mtu, path))
}

fn small_segments(path: &Path) -> Check {
    let peer = &path.member;
    let detail = format!("small TCP messages pass to and from {peer}, but full segments do not");
    let remedy = "lower the interface's MTU, clamp the TCP MSS or allow ICMP on the path; \
                  datagram_bytes_max does not affect TCP";
    Check::fail("tcp", "mtu", detail, remedy)
        .grouped("small TCP messages pass, but full segments do not", remedy)
        .with_role(role(Fault::Streams, path))
}
