//! What the dissemination results show, in sentences.

use super::summary::{Group, Metric, Row};
use crate::experiments::converge::Spreader;
use crate::report::fit::{Line, Sample};
use crate::report::number::significant;
use crate::report::svg::short;

/// The R² from which a fit against log2 N counts as logarithmic growth.
const GOOD_FIT: f64 = 0.9;
/// A change that takes this many times the median has waited for a retransmission.
const LATE_FACTOR: f64 = 10.0;
/// The factor by which a mean must exceed its median to need an explanation.
const SKEWED_FACTOR: f64 = 1.25;

/// One sentence per protocol about the growth of the median time. rumord comes last.
pub fn conclusions(groups: &[Group]) -> Vec<String> {
    let protocols = groups.chunk_by(|one, other| one.spreader == other.spreader);
    protocols.rev().map(conclusion).collect()
}

/// The conclusion from one protocol's groups.
fn conclusion(groups: &[Group]) -> String {
    let first = &groups[0];
    let (protocol, unit) = (first.protocol(), first.unit(Metric::Time));
    let lost: usize = groups
        .iter()
        .flat_map(|it| &it.rows)
        .map(|it| it.lost)
        .sum();
    if lost > 0 {
        return format!("With {protocol}, {lost} changes did not reach all members.");
    }
    let largest = &first.rows[first.rows.len() - 1];
    let reach = format!(
        "a change reaches {} members in a median of {} {unit} {}",
        largest.nodes,
        significant(median(largest.sample(Metric::Time))),
        at_loss(first)
    );
    let subject = match first.together() {
        1 => format!("With {protocol}"),
        many => format!("With {protocol} and up to {many} changes at once"),
    };
    let Some(fits) = groups.iter().map(Growth::of).collect::<Option<Vec<_>>>() else {
        return format!(
            "{subject}, {reach}; to test for O(log N), give three or more sizes, such as --nodes \
             16..512."
        );
    };
    let fits = groups.iter().zip(&fits);
    let poor: Vec<String> = fits
        .clone()
        .filter(|(_, fit)| !fit.is_logarithmic())
        .map(|(group, fit)| format!("{} (R² {:.2})", at_loss(group), fit.line.r_squared))
        .collect();
    if poor.is_empty() {
        let slopes = fits.map(|(group, fit)| {
            format!("{} {unit} {}", significant(fit.line.slope), at_loss(group))
        });
        return format!(
            "{subject}, convergence takes O(log N) time: {reach}, and each doubling of the cluster \
             adds {}.",
            list(slopes.collect())
        );
    }
    let remedy = match (first.spreader, first.together()) {
        (Spreader::Product, 2..) => "members batch concurrent changes, so leave out --together",
        _ => "try more --runs, or sizes well above the fanout",
    };
    format!(
        "{subject}, {reach}, but these runs do not show O(log N) growth {}; {remedy}.",
        list(poor)
    )
}

/// Fits of the median time against the cluster size.
struct Growth {
    /// The fit against log2 N.
    line: Line,
    /// The R² of the fit against N.
    linear: f64,
}

impl Growth {
    fn of(group: &Group) -> Option<Self> {
        let points = group.points(Metric::Time, median);
        let by_size: Vec<_> = points.iter().map(|&(x, y)| (libm::exp2(x), y)).collect();
        Some(Growth {
            line: Line::through(&points)?,
            linear: Line::through(&by_size)?.r_squared,
        })
    }

    fn is_logarithmic(&self) -> bool {
        self.line.slope > 0.0 && self.line.r_squared >= GOOD_FIT.max(self.linear)
    }
}

/// Explains the effects of loss on single changes that would otherwise look like errors.
pub fn notes(groups: &[Group], adaptive_fanout: bool) -> Vec<String> {
    let single = |it: &&Group| it.spreader == Spreader::Product && it.together() == 1;
    let groups = || groups.iter().filter(single);
    let Some(base) = groups().min_by(|one, other| one.loss.total_cmp(&other.loss)) else {
        return Vec::new();
    };
    let wider = groups().filter(|_| adaptive_fanout);
    let wider = wider.filter_map(|group| wider_pushes(base, group)).take(1);
    wider.chain(groups().filter_map(retransmissions)).collect()
}

/// Explains why `group` is faster than `base`, which has less loss.
fn wider_pushes(base: &Group, group: &Group) -> Option<String> {
    let (calm, lossy) = (base.rows.last()?, group.rows.last()?);
    let time = |row: &Row| median(row.sample(Metric::Time));
    let (hops, calm_hops) = (lossy.mean(Metric::Hops), calm.mean(Metric::Hops));
    // Extra probes alone add less than a quarter to the traffic.
    let is_wider = lossy.datagrams > 1.25 * calm.datagrams && hops < calm_hops;
    (is_wider && time(lossy) < time(calm)).then(|| {
        format!(
            "A typical change spreads faster {} than {}, because members that miss many acks push \
             to more peers. With {} members it takes {hops:.1} hops instead of {calm_hops:.1}, and \
             {:.1} datagrams per member instead of {:.1}. --fanout fixes the number of peers.",
            at_loss(group),
            at_loss(base),
            lossy.nodes,
            lossy.datagrams,
            calm.datagrams
        )
    })
}

/// Explains why the means of `group` are far above its medians.
fn retransmissions(group: &Group) -> Option<String> {
    let samples = || group.rows.iter().map(|row| row.sample(Metric::Time));
    let late = |sample: &Sample| {
        let limit = LATE_FACTOR * median(sample);
        sample.sorted().iter().filter(|&&time| time > limit).count()
    };
    let (late, all): (usize, usize) = (samples().map(late).sum(), samples().map(Sample::len).sum());
    let is_skewed = samples().any(|it| it.mean() > SKEWED_FACTOR * median(it));
    (group.loss > 0.0 && late > 0 && is_skewed).then(|| {
        format!(
            "At {} % loss, {late} of {all} changes missed a member in the first push and waited \
             for a retransmission. They raise the mean and the rounds, but hardly the median.",
            short(group.loss * 100.0)
        )
    })
}

fn median(sample: &Sample) -> f64 {
    sample.quantile(0.5)
}

fn at_loss(group: &Group) -> String {
    format!("at {} % loss", short(group.loss * 100.0))
}

fn list(mut items: Vec<String>) -> String {
    let last = items.pop().unwrap_or_default();
    match items.is_empty() {
        true => last,
        false => format!("{} and {last}", items.join(", ")),
    }
}
