//! Tests whether the median number of rounds grows with the logarithm of the cluster size.
//!
//! A [`Group`] holds the results of one protocol at one fanout and loss rate. Clusters of up to
//! [`NARROW_MAX`] members are *narrow*. Larger ones are *wide*, because rumord
//! ([`Spreader::Product`]) pushes a change to more peers there.

use super::summary::{Group, Metric, Row};
use crate::experiments::converge::{NARROW_MAX, Spreader};
use crate::report::fit::Line;

/// The smallest ratio of the largest to the smallest size at which kinds of growth can be told apart.
pub const SPAN_MIN: usize = 8;
/// The R² from which a fit against log2 N counts as logarithmic growth.
const GOOD_FIT: f64 = 0.9;
/// The factor by which a size may exceed the trend of the smaller ones.
const TREND_FACTOR: f64 = 1.1;

/// The median rounds at one cluster size.
#[derive(Clone, Copy)]
pub struct Median {
    pub nodes: usize,
    rounds: f64,
}

impl Median {
    fn of(row: &Row) -> Self {
        Median {
            nodes: row.nodes,
            rounds: row.sample(Metric::Rounds).quantile(0.5),
        }
    }
}

/// Fits of the median rounds against the cluster size.
pub struct Growth {
    /// The fit against log2 N.
    pub line: Line,
    /// The R² of the fit against √N. Growth that is faster than √N also fits it better than it fits
    /// log2 N, so this is the only alternative to test.
    pub sqrt_r_squared: f64,
    pub smallest: Median,
    pub largest: Median,
    /// Whether the fits include the sizes above [`NARROW_MAX`].
    pub includes_wide_sizes: bool,
}

impl Growth {
    /// Fits the sizes below the first at which changes wait for a timer.
    pub fn of(group: &Group) -> Option<Self> {
        let rows = group.rows.iter().take_while(|row| row.wait.is_none());
        let medians = Vec::from_iter(rows.map(Median::of));
        let narrow = match group.spreader {
            Spreader::Product => Self::of_narrow(&medians),
            Spreader::Infection => None,
        };
        narrow.or_else(|| Self::through(&medians))
    }

    /// The growth of `group`, if the printed summary calls it logarithmic. The summary does so only
    /// if every group of the same protocol and fanout in `all` delivered all changes, and none has a
    /// fit that is not logarithmic.
    pub fn if_claimed_logarithmic(group: &Group, all: &[Group]) -> Option<Self> {
        let agrees = |other: &Group| {
            let delivered_all = other.rows.iter().all(|row| row.lost == 0);
            delivered_all && Self::of(other).is_none_or(|growth| growth.is_logarithmic())
        };
        let mut same_variant = all.iter().filter(|other| other.is_same_variant(group));
        let growth = Self::of(group)?;
        same_variant.all(agrees).then_some(growth)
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
                .map(|median| (scale(median.nodes as f64), median.rounds));
            Line::through(&Vec::from_iter(points))
        };
        Some(Growth {
            line: fit(libm::log2)?,
            sqrt_r_squared: fit(libm::sqrt)?.r_squared,
            smallest,
            largest,
            includes_wide_sizes: true,
        })
    }

    /// Fits the sizes up to [`NARROW_MAX`], because the larger fanout above it lowers the time by a
    /// step. Returns `None` if a larger size is slower than the trend.
    fn of_narrow(medians: &[Median]) -> Option<Self> {
        let count = medians.partition_point(|median| median.nodes <= NARROW_MAX);
        let (narrow, wide) = medians.split_at(count);
        let mut growth = Self::through(narrow)?;
        growth.includes_wide_sizes = wide.is_empty();

        let keeps_trend = |median: &Median| {
            median.rounds <= TREND_FACTOR * growth.line.at(libm::log2(median.nodes as f64))
        };
        wide.iter().all(keeps_trend).then_some(growth)
    }

    pub fn is_logarithmic(&self) -> bool {
        self.line.slope > 0.0 && self.line.r_squared >= GOOD_FIT.max(self.sqrt_r_squared)
    }

    /// The fitted range of sizes, as part of a sentence.
    pub fn sizes(&self) -> String {
        format!(
            "from {} to {} members",
            self.smallest.nodes, self.largest.nodes
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Medians from 16 members upwards, doubling each time.
    fn points(rounds: &[f64]) -> Vec<Median> {
        let median = |(index, &rounds): (usize, &f64)| Median {
            nodes: 16 << index,
            rounds,
        };
        rounds.iter().enumerate().map(median).collect()
    }

    fn growth(sizes: &[usize], rounds: fn(f64) -> f64) -> Option<Growth> {
        let medians = sizes.iter().map(|&nodes| Median {
            nodes,
            rounds: 1.0 + rounds(nodes as f64),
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
            for rounds in [libm::sqrt, |nodes| nodes, step] {
                assert!(
                    !growth(sizes, rounds).unwrap().is_logarithmic(),
                    "{sizes:?}"
                );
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
        assert!(growth.is_logarithmic() && !growth.includes_wide_sizes);
    }

    #[test]
    fn a_size_that_is_slower_than_the_trend_stays_in_the_fit() {
        let up_to = |last| points(&[1.16, 1.47, 1.8, 2.12, 2.4, 2.8, 3.08, 3.31, last]);
        assert!(Growth::of_narrow(&up_to(3.7)).is_some());
        assert!(Growth::of_narrow(&up_to(7.0)).is_none());
        assert!(Growth::of_narrow(&up_to(122.0)).is_none());
    }
}
