//! Checks of the advertised addresses.
//!
//! The `Role` of a check says which other failures it can explain: those of the members, join addresses (`seeds`) or
//! this node that it is `affecting`. The text then hides them. See [`causes`](super::causes).

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::check::Check;
use super::facts::{Facts, is_out_of_sight, should_answer};
use super::fault::{Fault, Role, Subject};
use crate::api::{Problem, ProblemKind};
use crate::daemon::diagnostics::problems::named;

/// Reports shared addresses, then this node's address unless it is one of them.
pub(super) fn checks(facts: &Facts) -> Vec<Check> {
    let shared = shared_addresses(facts);
    let advertised = facts.paths.advertised;
    let is_shared = advertised.is_some_and(|address| shared.contains_key(&address));
    let own = (!is_shared).then(|| own_address(facts));
    shared.into_values().chain(own).collect()
}

/// A failure for each address that several members advertise. Dead members count, because members that share an address
/// declare each other dead.
fn shared_addresses(facts: &Facts) -> BTreeMap<SocketAddr, Check> {
    let mut names: BTreeMap<SocketAddr, Vec<&str>> = BTreeMap::new();
    let members = facts.table.members.iter();
    // `should_answer` leaves out the members that have left, and failed ones that are expected to vanish.
    for member in members.filter(|member| should_answer(member)) {
        if let Some(address) = member.address {
            names.entry(address).or_default().push(&member.name);
        }
    }
    names.retain(|_, names| names.len() > 1);
    let checks = names.into_iter().map(|(address, names)| {
        let detail = format!("{} advertise the same address, {address}", named(&names));
        let remedy = "give each its own with --advertise, or `rumord forget` a replaced member";
        let sharers = names.iter().map(|name| Subject::member(name));
        let this_node = names
            .contains(&&*facts.own.name)
            .then_some(Subject::ThisNode);
        let role = Role::new(Fault::UnusableAddress).affecting(sharers.chain(this_node));
        let check = Check::fail("address", "advertise", detail, remedy);
        (address, check.with_role(role))
    });
    checks.collect()
}

/// Checks this node's advertised address. It is `ok` only if a member has just reached it.
fn own_address(facts: &Facts) -> Check {
    let Some(advertised) = &facts.paths.advertised else {
        let detail = "this node advertises no address";
        return Check::fail("address", "advertise", detail, "set --advertise");
    };
    if advertised.ip().is_loopback()
        && let Some(failure) = own_loopback(facts, advertised)
    {
        return failure;
    }

    let detail = format!("listening on {}, advertising {advertised}", facts.own.bound);
    if facts.paths.advertised_here == Some(false) {
        let detail = format!("{detail}, which no interface of this host has");
        let remedy = "this works only if the address is forwarded to this host";
        return Check::note("address", detail, remedy);
    }
    let is_reached_by_member = facts.paths.paths.iter().any(|path| path.back);
    if is_reached_by_member {
        return Check::ok("address", detail);
    }
    let detail = format!("{detail}, not confirmed by any member");
    // With `Fault::Alone`, this note is hidden if another failure already explains why no member has answered.
    Check::note("address", detail, "").with_role(Role::of(Fault::Alone, Subject::ThisNode))
}

/// Whether the agent's `problem` is that of its own loopback address.
pub(super) fn is_own_loopback(problem: &Problem, facts: &Facts) -> bool {
    problem.kind() == Some(ProblemKind::LoopbackAddress)
        && problem.members.contains(&facts.own.name)
}

/// A failure for this node's loopback address, unless the whole cluster is on this host. Another host is involved if a
/// tested member has a remote address, or if the agent itself reports the loopback address as a problem.
fn own_loopback(facts: &Facts, advertised: &SocketAddr) -> Option<Check> {
    let is_remote = |address: SocketAddr| !address.ip().is_loopback();
    let remote_path = facts
        .paths
        .paths
        .iter()
        .find(|path| is_remote(path.address));
    let is_listed = facts
        .problems
        .iter()
        .any(|problem| is_own_loopback(problem, facts));
    let peer = match remote_path {
        Some(path) => &path.member,
        None if is_listed => &facts.own.name,
        None => return None,
    };

    // A socket that is bound to loopback cannot even send to other hosts. Otherwise only the advertised address is
    // wrong.
    let (fault, flag) = if facts.own.bound.ip().is_loopback() {
        (Fault::UnusableAddress, "--bind")
    } else {
        (Fault::WrongAddress, "--advertise")
    };
    // The address explains why remote members are silent, but not a death that the cluster has reported to this node.
    // A member that is out of sight is listed as dead only because this node has no contact with the cluster.
    let cut_off = facts.others(|member| {
        member.address.is_some_and(is_remote)
            && (member.status != "dead" || is_out_of_sight(member))
    });
    let role = Role::new(fault)
        .affecting([Subject::ThisNode])
        .affecting(facts.tested())
        .affecting(cut_off)
        .affecting(facts.seeds(|attempt| attempt.resolved.is_some_and(is_remote)));

    let detail = format!(
        "this node advertises a loopback address, {advertised}, which {} cannot reach",
        remote_path.map_or("other hosts", |path| &path.member)
    );
    let remedy = format!(
        "set {flag} to a network address of this host, and restart the agent; a host's own name often \
         resolves to loopback"
    );
    let check = Check::fail("address", "advertise", detail, remedy);
    Some(check.about(peer).with_role(role))
}
