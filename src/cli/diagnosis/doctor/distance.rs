//! Checks that the agent's timeouts suit the distance to its peers.
//!
//! An agent takes late acks for congestion, and backs off by waiting longer for them. Distant peers would make that
//! permanent.

use std::collections::BTreeMap;

use super::check::Check;
use super::facts::Facts;
use crate::daemon::diagnostics::problems::named;
use crate::protocol::Config;

/// An agent backs off only if the acks of at least this many members are late, so fewer distant ones do no harm.
const DISTANT_MIN: usize = 3;

/// Reports round trips that keep the agent backed off. This is a note, because overload can look the same.
pub(super) fn check(facts: &Facts) -> Option<Check> {
    let limit = facts.paths.rtt_max_ms?;
    let members = facts.table.members.iter();
    let usual =
        BTreeMap::from_iter(members.filter_map(|member| Some((&*member.name, member.rtt_ms?))));
    // This run's measurement counts only as far as the usual round trip confirms it, so one slow answer is ignored.
    let round_trips = facts.paths.paths.iter().filter_map(|path| {
        let name = path.member.as_str();
        Some((name, path.datagram_ms?.min(*usual.get(name)?)))
    });
    let (names, times): (Vec<_>, Vec<_>) = round_trips.filter(|&(_, time)| time > limit).unzip();
    if names.len() < DISTANT_MIN {
        return None;
    }
    let longest = times.into_iter().fold(limit, f64::max);
    let detail = format!(
        "round trips to {} take up to {longest:.0} ms, but this agent's ack_timeout allows {limit:.0} ms; \
         it takes that for congestion, backs off and notices failures seconds later",
        named(&names)
    );
    let change = settings_for(longest);
    let remedy = format!(
        "if those members are at other sites, {change} on all members and restart them; otherwise \
         look for overloaded hosts or links"
    );
    Some(Check::note("distance", detail, remedy))
}

/// The change that suits round trips of `longest` milliseconds.
fn settings_for(longest: f64) -> String {
    if longest <= Config::wan().relay_timeout.as_secs_f64() * 1000.0 {
        return "set `profile = \"wan\"` without a lower ack_timeout".to_owned();
    }
    // The built-in profiles have a relay timeout of 1.5 ack timeouts, and a probe period must be at least four.
    let ack = longest.ceil();
    let relay = 1.5 * ack;
    let period = 4.0 * ack;
    format!(
        "set `profile = \"wan\"`, ack_timeout to {ack}ms, relay_timeout to {relay:.0}ms and \
         probe_period to {period}ms"
    )
}
