//! The sentences that interpret the results of `converge`: whether they show O(log N) growth, and why
//! some figures look unexpected.
//!
//! A [`Group`] holds the results of one protocol at one fanout and loss rate, with a [`Row`] per size.
//! [`Spreader::Product`] is rumord, and [`Spreader::Infection`] is SWIM-style piggybacking. A row
//! *waits* if its time is dominated by a timer instead of gossip rounds.

use super::growth::{Growth, SPAN_MIN};
use super::summary::{Group, Metric, Row, Wait};
use crate::experiments::converge::{Change, NARROW_MAX, Spreader};
use crate::report::fit::Sample;
use crate::report::number::significant;
use crate::report::svg::short;
use crate::report::text::join_with_and;

/// The factor by which a mean must exceed its median to need an explanation.
const SKEWED_FACTOR: f64 = 1.25;
/// Loss causes extra probes, but those alone raise the traffic by less than this factor.
const EXTRA_PROBES_FACTOR: f64 = 1.25;
/// The fewest cluster sizes through which a line can be fitted.
const SIZES_MIN: usize = 3;

/// One sentence per protocol and fanout about the growth of the median rounds. rumord comes last.
pub fn conclusions(groups: &[Group]) -> Vec<String> {
    let protocols = groups.chunk_by(|one, other| one.spreader == other.spreader);
    let variants = protocols
        .rev()
        .flat_map(|groups| groups.chunk_by(Group::is_same_variant));
    variants.map(conclusion).collect()
}

/// The conclusion from groups that differ only in their loss rate.
fn conclusion(groups: &[Group]) -> String {
    let protocol = match groups[0].fanout {
        Some(peers) => format!("{} at fanout {peers}", groups[0].protocol()),
        None => groups[0].protocol().to_owned(),
    };
    let rows = groups.iter().flat_map(|group| &group.rows);
    let lost: usize = rows.map(|row| row.lost).sum();
    if lost > 0 {
        return format!("With {protocol}, {lost} of the changes did not reach all members.");
    }

    let subject = match groups[0].together() {
        1 => format!("With {protocol}"),
        many => format!("With {protocol} and up to {many} changes at once"),
    };
    let waits = [Wait::Retransmission, Wait::Batch].map(|wait| describe_wait(groups, wait));
    format!("{subject}, {}{}", describe_growth(groups), waits.concat())
}

/// States whether the rounds grow logarithmically, and otherwise what to run to find out.
fn describe_growth(groups: &[Group]) -> String {
    let first = &groups[0];
    let largest = &first.rows[first.rows.len() - 1];
    let typical_change = describe_median(first, largest);
    if first.rows.len() < SIZES_MIN || largest.nodes < SPAN_MIN * first.rows[0].nodes {
        return format!(
            "{typical_change}; to test for O(log N), give three or more sizes that span a \
             factor of {SPAN_MIN}, such as --nodes 16..512."
        );
    }

    let fits = groups
        .iter()
        .filter_map(|group| Some((group, Growth::of(group)?)));
    let (logarithmic, other_fits): (Vec<_>, Vec<_>) =
        fits.partition(|(_, fit)| fit.is_logarithmic());
    if !other_fits.is_empty() {
        let other_fits = other_fits.iter().map(|(group, fit)| {
            format!(
                "{} (R² {:.3}, against {:.3} for √N)",
                at_loss(group),
                fit.line.r_squared,
                fit.sqrt_r_squared
            )
        });
        let remedy = match (first.spreader, first.together()) {
            (Spreader::Product, 2..) => "members batch concurrent changes, so leave out --together",
            _ if first.change == Change::Health => {
                "the tree's depth grows in steps, so give a wider span of sizes"
            }
            _ => "try more --runs, or sizes well above the fanout",
        };
        return format!(
            "{typical_change}, but these runs do not show O(log N) growth {}; {remedy}.",
            join_with_and(other_fits.collect())
        );
    }

    describe_logarithmic(&logarithmic).unwrap_or_else(|| format!("{typical_change}."))
}

/// States how long a typical change takes in `row`. The rounds come first, because the time leaves
/// out the hosts' processing.
fn describe_median(group: &Group, row: &Row) -> String {
    let rounds = significant(median(row.sample(Metric::Rounds)));
    let time = significant(median(row.sample(Metric::Time)));
    let loss = at_loss(group);

    let length = match (group.spreader, row.wait) {
        (Spreader::Infection, _) => format!("{rounds} rounds (probe periods) {loss}"),
        (Spreader::Product, None) => {
            format!("{rounds} rounds {loss} ({time} ms on the network alone)")
        }
        (Spreader::Product, Some(_)) => format!("{time} ms on the network alone {loss}"),
    };
    format!(
        "a {} reaches {} members in a median of {length}",
        group.change.name(),
        row.nodes
    )
}

/// Claims logarithmic growth for the sizes in the `logarithmic` fits, if there are any.
fn describe_logarithmic(logarithmic: &[(&Group, Growth)]) -> Option<String> {
    let (first, first_fit) = logarithmic.first()?;
    let mut rows = first.rows.iter();
    let largest = rows.find(|row| row.nodes == first_fit.largest.nodes)?;

    let slopes = logarithmic.iter().map(|(group, fit)| {
        let slope = significant(fit.line.slope);
        let text = format!("{slope} rounds {}", at_loss(group));
        match fit.sizes() == first_fit.sizes() {
            true => text,
            false => format!("{text} ({})", fit.sizes()),
        }
    });

    let mut text = format!(
        "convergence takes O(log N) rounds {}: {}, and each doubling of the cluster adds {}.",
        first_fit.sizes(),
        describe_median(first, largest),
        join_with_and(slopes.collect())
    );
    if logarithmic.iter().any(|(_, fit)| !fit.includes_wide_sizes) {
        text += &format!(
            " The trend is fitted up to {NARROW_MAX} members, and larger clusters keep to it or are \
             faster."
        );
    }
    Some(text)
}

/// Names the rows that were left out of the fits because of `wait`, if any.
fn describe_wait(groups: &[Group], wait: Wait) -> String {
    let rows = groups.iter().filter_map(|group| {
        let rows = group.rows.iter().filter(|row| row.wait == Some(wait));
        let times = rows.clone().map(|row| median(row.sample(Metric::Time)));
        let slowest = significant(times.reduce(f64::max)?);
        let sizes = join_with_and(rows.map(|row| row.nodes.to_string()).collect());
        Some(format!(
            "{sizes} members {} (median up to {slowest} ms)",
            at_loss(group)
        ))
    });
    let rows = join_with_and(rows.collect());
    if rows.is_empty() {
        return String::new();
    }

    let cause = match wait {
        Wait::Retransmission if groups[0].change == Change::Health => {
            "the tree usually loses a datagram, and the members below it wait for a repair"
        }
        Wait::Retransmission => {
            "the first push usually misses a member, which waits for a retransmission, so the time \
             grows in steps. For one peer in every round, run `rumord-sim textbook`"
        }
        Wait::Batch => {
            "round trips exceed ack_timeout, so members back off and batch changes, which the \
             prediction leaves out. Use --profile wan or a longer ack_timeout"
        }
    };
    format!(" The test for O(log N) excludes {rows}: {cause}.")
}

/// Explains the effects of loss on single changes that would otherwise look like errors.
pub fn notes(groups: &[Group]) -> Vec<String> {
    let has_single_changes =
        |group: &&Group| group.spreader == Spreader::Product && group.together() == 1;
    let groups = || groups.iter().filter(has_single_changes);
    let adaptive = || groups().filter(|group| group.has_adaptive_fanout());
    let base = adaptive().min_by(|one, other| one.loss.total_cmp(&other.loss));

    // The larger fanout is explained once, even if it shows at several loss rates.
    let fanout_note = adaptive().find_map(|group| explain_larger_fanout(base?, group));
    fanout_note
        .into_iter()
        .chain(groups().filter_map(explain_retransmissions))
        .collect()
}

/// Explains why `group` is faster than `base`, which has less loss.
fn explain_larger_fanout(base: &Group, group: &Group) -> Option<String> {
    let low_loss = base.rows.last()?;
    let lossy = group.rows.last()?;
    let time = |row: &Row| median(row.sample(Metric::Time));
    let hops = lossy.mean(Metric::Hops);
    let low_loss_hops = low_loss.mean(Metric::Hops);

    let has_larger_fanout =
        lossy.datagrams > EXTRA_PROBES_FACTOR * low_loss.datagrams && hops < low_loss_hops;
    (has_larger_fanout && time(lossy) < time(low_loss)).then(|| {
        format!(
            "A typical change spreads faster {} than {}, because members that miss many acks push \
             to more peers. With {} members it takes {hops:.1} hops instead of {low_loss_hops:.1}, and \
             {:.1} datagrams per member instead of {:.1}. --fanout fixes the number of peers.",
            at_loss(group),
            at_loss(base),
            lossy.nodes,
            lossy.datagrams,
            low_loss.datagrams
        )
    })
}

/// Explains why the means of `group` are far above its medians.
fn explain_retransmissions(group: &Group) -> Option<String> {
    let (late, all) = group.retransmitted()?;
    let mut samples = group.rows.iter().map(|row| row.sample(Metric::Time));
    let is_skewed = samples.any(|sample| sample.mean() > SKEWED_FACTOR * median(sample));
    is_skewed.then(|| {
        format!(
            "At {} % loss{}, {late} of {all} changes missed a member in the first push and waited \
             for a retransmission. They raise the mean, and the median only where they are the \
             majority.",
            short(group.loss * 100.0),
            group
                .fanout
                .map_or(String::new(), |peers| format!(" and fanout {peers}"))
        )
    })
}

fn median(sample: &Sample) -> f64 {
    sample.quantile(0.5)
}

fn at_loss(group: &Group) -> String {
    format!("at {} % loss", short(group.loss * 100.0))
}
