//! Checks of the advertised addresses.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::facts::{Facts, should_answer};
use super::report::Check;
use crate::daemon::problems::named;

/// Reports shared addresses, then this node's address unless it is one of them.
pub(super) fn checks(facts: &Facts) -> Vec<Check> {
    let shared = shared_addresses(facts);
    let advertised = facts.paths.advertised;
    let is_shared = advertised.is_some_and(|address| shared.contains_key(&address));
    let own = (!is_shared).then(|| own_address(facts));
    shared.into_values().chain(own).collect()
}

/// Dead members count, because members that share an address declare each other dead.
fn shared_addresses(facts: &Facts) -> BTreeMap<SocketAddr, Check> {
    let mut names: BTreeMap<SocketAddr, Vec<&str>> = BTreeMap::new();
    for member in facts.table.members.iter().filter(|it| should_answer(it)) {
        if let Some(address) = member.address {
            names.entry(address).or_default().push(&member.name);
        }
    }
    names.retain(|_, names| names.len() > 1);
    let checks = names.into_iter().map(|(address, names)| {
        let detail = format!("{} advertise the same address, {address}", named(&names));
        let remedy = "give each its own with --advertise, or `rumord forget` a replaced member";
        (address, Check::fail("address", "advertise", detail, remedy))
    });
    checks.collect()
}

/// The address is `ok` only if a member has just reached it.
fn own_address(facts: &Facts) -> Check {
    let Some(advertised) = &facts.paths.advertised else {
        let detail = "this node advertises no address";
        return Check::fail("address", "advertise", detail, "set --advertise");
    };
    let detail = format!("listening on {}, advertising {advertised}", facts.own.bound);
    let paths = &facts.paths.paths;
    if advertised.ip().is_loopback()
        && let Some(peer) = paths.iter().find(|path| !path.address.ip().is_loopback())
    {
        let detail = format!("{detail}, which {} cannot reach", peer.member);
        let remedy = "set --advertise or --bind to a network address of this host";
        return Check::fail("address", "advertise", detail, remedy).about(&peer.member);
    }
    if facts.paths.advertised_here == Some(false) {
        let detail = format!("{detail}, which no interface of this host has");
        let remedy = "this works only if the address is forwarded to this host";
        return Check::note("address", detail, remedy);
    }
    match paths.iter().any(|path| path.back) {
        true => Check::ok("address", detail),
        false => Check::note(
            "address",
            format!("{detail}, not confirmed by any member"),
            "",
        ),
    }
}
