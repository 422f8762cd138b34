//! Means, quantiles and linear regression.

use super::number::fixed;

/// The 97.5th percentile of the standard normal distribution, which bounds a 95 % interval.
const NORMAL_97_5: f64 = 1.96;
/// Above this many degrees of freedom, the normal distribution stands in for Student's.
const STUDENT_DEGREES_MAX: usize = 60;

/// Mean and quantiles of a sample.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    sorted: Vec<f64>,
}

impl Sample {
    /// Creates a sample, ignoring NaN and infinite values.
    #[must_use]
    pub fn new(mut values: Vec<f64>) -> Self {
        values.retain(|value| value.is_finite());
        values.sort_by(f64::total_cmp);
        Sample { sorted: values }
    }

    /// The number of values.
    #[must_use]
    pub fn len(&self) -> usize {
        self.sorted.len()
    }

    /// Whether the sample has no values.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }

    /// The values, smallest first.
    #[must_use]
    pub fn sorted(&self) -> &[f64] {
        &self.sorted
    }

    /// The mean; 0 if the sample is empty.
    #[must_use]
    pub fn mean(&self) -> f64 {
        self.sorted.iter().fold(0.0, |sum, value| sum + value) / self.sorted.len().max(1) as f64
    }

    /// The nearest-rank quantile; 0 if the sample is empty. With fewer than 1,000 values, the 0.999
    /// quantile is the maximum.
    #[must_use]
    pub fn quantile(&self, share: f64) -> f64 {
        let rank = libm::ceil(share * self.sorted.len() as f64) as usize;
        let index = rank.clamp(1, self.sorted.len().max(1)) - 1;
        self.sorted.get(index).copied().unwrap_or(0.0)
    }

    /// The mean, or NaN without data, which is exported as null.
    pub(crate) fn mean_or_nan(&self) -> f64 {
        match self.is_empty() {
            true => f64::NAN,
            false => self.mean(),
        }
    }

    /// The quantile, or NaN without data.
    pub(crate) fn quantile_or_nan(&self, share: f64) -> f64 {
        self.quantile_of_trials(self.len(), share)
    }

    /// The quantile over `trials` attempts, of which the sample holds those that finished. The
    /// unfinished ones rank above all values, and the result is NaN if the quantile falls among them.
    pub(crate) fn quantile_of_trials(&self, trials: usize, share: f64) -> f64 {
        let rank = libm::ceil(share * trials as f64) as usize;
        let value = self.sorted.get(rank.max(1) - 1);
        value.copied().unwrap_or(f64::NAN)
    }

    /// The 95 % confidence interval of the median, whatever the distribution. The number of values below the
    /// true median is binomial, with a standard deviation of √n / 2.
    pub(crate) fn median_interval(&self) -> (f64, f64) {
        let margin = NORMAL_97_5 / 2.0 / libm::sqrt(self.len().max(1) as f64);
        (self.quantile(0.5 - margin), self.quantile(0.5 + margin))
    }

    /// Formats a quantile, or a dash without data.
    pub(crate) fn format_quantile(&self, share: f64, decimals: usize) -> String {
        fixed(self.quantile_or_nan(share), decimals)
    }

    /// Formats a high quantile, or a dash if the sample is so small that it would be the maximum.
    pub(crate) fn format_tail(&self, share: f64, decimals: usize) -> String {
        let count = self.len() as f64;
        match libm::ceil(share * count) < count {
            true => format!("{:.decimals$}", self.quantile(share)),
            false => "-".to_owned(),
        }
    }
}

/// A least-squares line.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Line {
    /// The intercept.
    pub start: f64,
    /// The slope.
    pub slope: f64,
    /// The share of the variance that the line explains, from 0 to 1.
    pub r_squared: f64,
    /// With 95 % confidence the slope lies within this distance of `slope`.
    pub slope_margin: f64,
    band: ConfidenceBand,
}

/// What [`Line::margin`] needs to know about the fitted points.
#[derive(Clone, Copy, Debug, PartialEq)]
struct ConfidenceBand {
    mean_x: f64,
    /// The sum of the squared deviations of x from its mean.
    sum_xx: f64,
    /// The standard deviation of the residuals.
    residual_deviation: f64,
    count: usize,
}

impl Line {
    /// Fits `points`. Returns `None` for fewer than three, or if all have the same x.
    #[must_use]
    pub fn through(points: &[(f64, f64)]) -> Option<Self> {
        let count = points.len();
        // Two points always fit exactly, which leaves nothing from which to estimate the error.
        if count < 3 {
            return None;
        }

        let n = count as f64;
        let mean_x = points.iter().fold(0.0, |sum, (x, _)| sum + x) / n;
        let mean_y = points.iter().fold(0.0, |sum, (_, y)| sum + y) / n;
        let sum_over_deviations = |term: fn(f64, f64) -> f64| -> f64 {
            points
                .iter()
                .map(|(x, y)| term(x - mean_x, y - mean_y))
                .sum()
        };
        let sum_xx = sum_over_deviations(|dx, _| dx * dx);
        let sum_xy = sum_over_deviations(|dx, dy| dx * dy);
        let sum_yy = sum_over_deviations(|_, dy| dy * dy);
        if sum_xx <= 0.0 {
            return None;
        }

        let slope = sum_xy / sum_xx;
        let residual_squares = (sum_yy - slope * sum_xy).max(0.0);
        let residual_deviation = libm::sqrt(residual_squares / (n - 2.0));
        Some(Line {
            start: mean_y - slope * mean_x,
            slope,
            r_squared: if sum_yy > 0.0 {
                1.0 - residual_squares / sum_yy
            } else {
                1.0
            },
            slope_margin: student_t(count - 2) * residual_deviation / libm::sqrt(sum_xx),
            band: ConfidenceBand {
                mean_x,
                sum_xx,
                residual_deviation,
                count,
            },
        })
    }

    /// The line at `x`.
    #[must_use]
    pub fn at(&self, x: f64) -> f64 {
        self.start + self.slope * x
    }

    /// With 95 % confidence the true line at `x` lies within this distance of this one.
    #[must_use]
    pub fn margin(&self, x: f64) -> f64 {
        let ConfidenceBand {
            mean_x,
            sum_xx,
            residual_deviation,
            count,
        } = self.band;
        let leverage = 1.0 / count as f64 + (x - mean_x) * (x - mean_x) / sum_xx;
        student_t(count - 2) * residual_deviation * libm::sqrt(leverage)
    }
}

/// The 97.5th percentile of Student's t-distribution.
fn student_t(degrees_of_freedom: usize) -> f64 {
    const TABLE: [f64; 20] = [
        12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.160,
        2.145, 2.131, 2.120, 2.110, 2.101, 2.093, 2.086,
    ];
    // Past the end of the table, its last entry gives a slightly wider interval than necessary.
    let index = degrees_of_freedom.clamp(1, TABLE.len()) - 1;
    if degrees_of_freedom > STUDENT_DEGREES_MAX {
        NORMAL_97_5
    } else {
        TABLE[index]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_shown_only_with_enough_values() {
        let tail = |count: u32, share| {
            Sample::new((1..=count).map(f64::from).collect()).format_tail(share, 0)
        };
        assert_eq!(
            [0, 99, 100].map(|count| tail(count, 0.99)),
            ["-", "-", "99"]
        );
        assert_eq!([999, 1000].map(|count| tail(count, 0.999)), ["-", "999"]);
    }

    #[test]
    fn an_empty_sample_shows_no_figure() {
        let empty = Sample::new(Vec::new());
        assert_eq!(empty.format_quantile(0.5, 1), "-");
        assert_eq!(fixed(empty.mean_or_nan(), 1), "-");
        assert_eq!(Sample::new(vec![0.0]).format_quantile(0.5, 1), "0.0");
    }

    #[test]
    fn unfinished_trials_count_as_the_longest() {
        let finished = Sample::new(vec![1.0, 2.0, 3.0]);
        assert_eq!(finished.quantile_of_trials(5, 0.5), 3.0);
        assert!(finished.quantile_of_trials(5, 1.0).is_nan());
        assert!(finished.quantile_of_trials(7, 0.5).is_nan());
    }

    #[test]
    fn the_interval_of_a_median_spans_a_fifth_of_a_hundred_values() {
        let sample = Sample::new((1..=100).map(f64::from).collect());
        assert_eq!(sample.median_interval(), (41.0, 60.0));
        assert_eq!(Sample::new(vec![3.0]).median_interval(), (3.0, 3.0));
    }

    #[test]
    fn quantiles_are_values_of_the_sample() {
        let sample = Sample::new((1..=100).map(f64::from).collect());
        assert_eq!(sample.mean(), 50.5);
        assert_eq!(sample.quantile(0.5), 50.0);
        assert_eq!(sample.quantile(0.99), 99.0);
        assert_eq!(sample.quantile(0.999), 100.0);
        assert_eq!(Sample::new(vec![]).quantile(0.5), 0.0);
    }

    #[test]
    fn collinear_points_are_fitted_exactly() {
        let line = Line::through(&[(4.0, 9.0), (5.0, 11.0), (7.0, 15.0)]).expect("three points");
        assert!((line.slope - 2.0).abs() < 1e-9 && (line.start - 1.0).abs() < 1e-9);
        assert!(line.r_squared > 0.999_999 && line.slope_margin < 1e-6);
    }

    /// Anscombe's first set: 3.00 + 0.500 x, R squared 0.67, standard error of the slope 0.118.
    #[test]
    fn the_fit_matches_anscombes_published_values() {
        let x = [10.0, 8.0, 13.0, 9.0, 11.0, 14.0, 6.0, 4.0, 12.0, 7.0, 5.0];
        let y = [
            8.04, 6.95, 7.58, 8.81, 8.33, 9.96, 7.24, 4.26, 10.84, 4.82, 5.68,
        ];
        let points: Vec<_> = x.into_iter().zip(y).collect();
        let line = Line::through(&points).expect("eleven points");
        assert!((line.slope - 0.5001).abs() < 1e-4, "{line:?}");
        assert!((line.start - 3.0001).abs() < 1e-4, "{line:?}");
        assert!((line.r_squared - 0.6665).abs() < 1e-4, "{line:?}");
        assert!(
            (line.slope_margin - 2.262 * 0.1179).abs() < 1e-3,
            "{line:?}"
        );
        assert!(line.margin(14.0) > line.margin(9.0));
    }
}
