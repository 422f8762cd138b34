//! Writes the conclusion and notes of the dissemination experiment.

use super::summary::{Group, Metric, Row, Wait};
use crate::experiments::converge::{Change, NARROW_MAX, Spreader};
use crate::report::fit::{Line, Sample};
use crate::report::number::significant;
use crate::report::svg::short;

/// The R² from which a fit against log2 N counts as logarithmic growth.
const GOOD_FIT: f64 = 0.9;
/// The smallest ratio of the largest to the smallest size at which kinds of growth can be told apart.
const SPAN_MIN: usize = 8;
/// The factor by which a size may exceed the trend of the smaller ones.
const TREND_FACTOR: f64 = 1.1;
/// A change that takes this many times the usual time has waited for a retransmission.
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
    let protocol = groups[0].protocol();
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

fn describe_growth(groups: &[Group]) -> String {
    let first = &groups[0];
    let largest = &first.rows[first.rows.len() - 1];
    let reach = describe_reach(first, Median::of(largest));
    if first.rows.len() < 3 || largest.nodes < SPAN_MIN * first.rows[0].nodes {
        return format!(
            "{reach}; to test for O(log N), give three or more sizes that span a factor of {SPAN_MIN}, \
             such as --nodes 16..512."
        );
    }

    let fits = groups
        .iter()
        .filter_map(|group| Some((group, Growth::of(group)?)));
    let (good, poor): (Vec<_>, Vec<_>) = fits.partition(|(_, fit)| fit.is_logarithmic());
    if !poor.is_empty() {
        let poor = poor.iter().map(|(group, fit)| {
            format!(
                "{} (R² {:.3}, against {:.3} for √N)",
                at_loss(group),
                fit.line.r_squared,
                fit.root_r_squared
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
            "{reach}, but these runs do not show O(log N) growth {}; {remedy}.",
            list(poor.collect())
        );
    }

    describe_logarithmic(&good).unwrap_or_else(|| format!("{reach}."))
}

fn describe_reach(group: &Group, median: Median) -> String {
    format!(
        "a {} reaches {} members in a median of {} {} {}",
        group.change.name(),
        median.nodes,
        significant(median.time),
        group.unit(Metric::Time),
        at_loss(group)
    )
}

/// Claims logarithmic growth for the sizes in the `good` fits, if there are any.
fn describe_logarithmic(good: &[(&Group, Growth)]) -> Option<String> {
    let (first, first_fit) = good.first()?;
    let slopes = good.iter().map(|(group, fit)| {
        let slope = significant(fit.line.slope);
        let text = format!("{slope} {} {}", group.unit(Metric::Time), at_loss(group));
        match fit.sizes() == first_fit.sizes() {
            true => text,
            false => format!("{text} ({})", fit.sizes()),
        }
    });

    let mut text = format!(
        "convergence takes O(log N) time {}: {}, and each doubling of the cluster adds {}.",
        first_fit.sizes(),
        describe_reach(first, first_fit.largest),
        list(slopes.collect())
    );
    if good.iter().any(|(_, fit)| !fit.is_complete) {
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
        let times = rows.clone().map(|row| Median::of(row).time);
        let slowest = significant(times.reduce(f64::max)?);
        let sizes = list(rows.map(|row| row.nodes.to_string()).collect());
        Some(format!(
            "{sizes} members {} (median up to {slowest} ms)",
            at_loss(group)
        ))
    });
    let rows = list(rows.collect());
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

/// The median time at one cluster size.
#[derive(Clone, Copy)]
struct Median {
    nodes: usize,
    time: f64,
}

impl Median {
    fn of(row: &Row) -> Self {
        Median {
            nodes: row.nodes,
            time: median(row.sample(Metric::Time)),
        }
    }
}

/// Fits of the median time against the cluster size.
struct Growth {
    /// The fit against log2 N.
    line: Line,
    /// The R² of the fit against √N, which any faster growth also fits better than log2 N.
    root_r_squared: f64,
    smallest: Median,
    largest: Median,
    /// Whether the fits include the sizes above [`NARROW_MAX`].
    is_complete: bool,
}

impl Growth {
    /// Fits the sizes below the first at which changes wait for a timer.
    fn of(group: &Group) -> Option<Self> {
        let rows = group.rows.iter().take_while(|row| row.wait.is_none());
        let medians = Vec::from_iter(rows.map(Median::of));
        let narrow = match group.spreader {
            Spreader::Product => Self::of_narrow(&medians),
            Spreader::Infection => None,
        };
        narrow.or_else(|| Self::through(&medians))
    }

    /// Returns `None` if the sizes are too few or too close together.
    fn through(medians: &[Median]) -> Option<Self> {
        let smallest = *medians.first()?;
        let largest = *medians.last()?;
        if largest.nodes < SPAN_MIN * smallest.nodes {
            return None;
        }

        let fit = |scale: fn(f64) -> f64| {
            let points = medians
                .iter()
                .map(|median| (scale(median.nodes as f64), median.time));
            Line::through(&Vec::from_iter(points))
        };
        Some(Growth {
            line: fit(libm::log2)?,
            root_r_squared: fit(libm::sqrt)?.r_squared,
            smallest,
            largest,
            is_complete: true,
        })
    }

    /// Fits the sizes up to [`NARROW_MAX`], because the larger fanout above it lowers the time by a
    /// step. Returns `None` if a larger size is slower than the trend.
    fn of_narrow(medians: &[Median]) -> Option<Self> {
        let count = medians.partition_point(|median| median.nodes <= NARROW_MAX);
        let (narrow, wide) = medians.split_at(count);
        let mut growth = Self::through(narrow)?;
        growth.is_complete = wide.is_empty();

        let keeps_trend = |median: &Median| {
            median.time <= TREND_FACTOR * growth.line.at(libm::log2(median.nodes as f64))
        };
        wide.iter().all(keeps_trend).then_some(growth)
    }

    fn is_logarithmic(&self) -> bool {
        self.line.slope > 0.0 && self.line.r_squared >= GOOD_FIT.max(self.root_r_squared)
    }

    fn sizes(&self) -> String {
        format!(
            "from {} to {} members",
            self.smallest.nodes, self.largest.nodes
        )
    }
}

/// Explains the effects of loss on single changes that would otherwise look like errors.
pub fn notes(groups: &[Group], adaptive_fanout: bool) -> Vec<String> {
    let is_single = |group: &&Group| group.spreader == Spreader::Product && group.together() == 1;
    let groups = || groups.iter().filter(is_single);
    let Some(base) = groups().min_by(|one, other| one.loss.total_cmp(&other.loss)) else {
        return Vec::new();
    };

    let wider = groups().filter(|_| adaptive_fanout);
    let wider = wider.filter_map(|group| wider_pushes(base, group)).take(1);
    wider.chain(groups().filter_map(retransmissions)).collect()
}

/// Explains why `group` is faster than `base`, which has less loss.
fn wider_pushes(base: &Group, group: &Group) -> Option<String> {
    let calm = base.rows.last()?;
    let lossy = group.rows.last()?;
    let time = |row: &Row| median(row.sample(Metric::Time));
    let hops = lossy.mean(Metric::Hops);
    let calm_hops = calm.mean(Metric::Hops);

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
    let count_late = |sample: &Sample| {
        let limit = LATE_FACTOR * sample.quantile(0.0);
        sample.sorted().iter().filter(|&&time| time > limit).count()
    };
    let late: usize = samples().map(count_late).sum();
    let all: usize = samples().map(Sample::len).sum();

    let is_skewed = samples().any(|sample| sample.mean() > SKEWED_FACTOR * median(sample));
    (group.loss > 0.0 && late > 0 && is_skewed).then(|| {
        format!(
            "At {} % loss, {late} of {all} changes missed a member in the first push and waited \
             for a retransmission. They raise the mean and the rounds, and the median only where \
             they are the majority.",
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Medians from 16 members upwards, doubling each time.
    fn points(times: &[f64]) -> Vec<Median> {
        let median = |(index, &time): (usize, &f64)| Median {
            nodes: 16 << index,
            time,
        };
        times.iter().enumerate().map(median).collect()
    }

    fn growth(sizes: &[usize], time: fn(f64) -> f64) -> Option<Growth> {
        let medians = sizes.iter().map(|&nodes| Median {
            nodes,
            time: 1.0 + time(nodes as f64),
        });
        Growth::through(&Vec::from_iter(medians))
    }

    #[test]
    fn only_a_logarithm_counts_as_logarithmic() {
        let step = |nodes| libm::log2(nodes) + if nodes > 50.0 { 120.0 } else { 0.0 };
        for sizes in [
            &[16, 32, 64, 128][..],
            &[16, 64, 256],
            &[16, 32, 64, 128, 256, 512],
        ] {
            assert!(growth(sizes, libm::log2).unwrap().is_logarithmic());
            for time in [libm::sqrt, |nodes| nodes, step] {
                assert!(!growth(sizes, time).unwrap().is_logarithmic(), "{sizes:?}");
            }
        }
    }

    #[test]
    fn sizes_that_are_close_together_are_not_fitted() {
        assert!(growth(&[2, 3, 4], libm::log2).is_none());
        assert!(growth(&[16, 32, 64, 127], libm::log2).is_none());
    }

    #[test]
    fn the_step_of_the_larger_fanout_does_not_hide_logarithmic_growth() {
        let points = points(&[1.22, 1.6, 1.94, 2.29, 2.57, 2.94, 3.17, 2.77, 2.96]);
        assert!(!Growth::through(&points).unwrap().is_logarithmic());
        let growth = Growth::of_narrow(&points).unwrap();
        assert!(growth.is_logarithmic() && !growth.is_complete);
    }

    #[test]
    fn a_size_that_is_slower_than_the_trend_stays_in_the_fit() {
        let up_to = |last| points(&[1.16, 1.47, 1.8, 2.12, 2.4, 2.8, 3.08, 3.31, last]);
        assert!(Growth::of_narrow(&up_to(3.7)).is_some());
        assert!(Growth::of_narrow(&up_to(7.0)).is_none());
        assert!(Growth::of_narrow(&up_to(122.0)).is_none());
    }
}
