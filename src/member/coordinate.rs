//! Network coordinates: points whose distance predicts the round-trip time.

use std::time::Duration;

/// A member's position in a Euclidean space, plus a height that models its access link. Lengths are
/// in seconds. All values are finite.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Coordinate {
    vector: [f64; Coordinate::DIMENSIONS],
    height: f64,
    error: f64,
}

impl Coordinate {
    pub(crate) const DIMENSIONS: usize = 4;
    /// The error of a coordinate without samples, and the limit of all errors.
    pub(crate) const ERROR_MAX: f64 = 1.5;
    /// The maximum magnitude of the height and of each component. Ten seconds is far beyond any real round trip.
    const LENGTH_MAX: f64 = 10.0;

    pub(crate) const INITIAL: Coordinate = Coordinate {
        vector: [0.0; Self::DIMENSIONS],
        height: 0.0,
        error: Self::ERROR_MAX,
    };

    /// Returns `None` if a value is not finite or out of range.
    pub(crate) fn new(vector: [f64; Self::DIMENSIONS], height: f64, error: f64) -> Option<Self> {
        let is_valid = vector.iter().all(|value| value.abs() <= Self::LENGTH_MAX)
            && (0.0..=Self::LENGTH_MAX).contains(&height)
            && (0.0..=Self::ERROR_MAX).contains(&error);
        is_valid.then_some(Coordinate {
            vector,
            height,
            error,
        })
    }

    /// The Euclidean position.
    #[must_use]
    pub fn vector(&self) -> &[f64] {
        &self.vector
    }

    /// The delay that this member adds to all its round trips.
    #[must_use]
    pub fn height(&self) -> f64 {
        self.height
    }

    /// The moving average of the member's relative prediction error, from 0 to 1.5.
    #[must_use]
    pub fn error(&self) -> f64 {
        self.error
    }

    /// The predicted round-trip time: the Euclidean distance plus both heights.
    #[must_use]
    pub fn rtt(&self, other: &Coordinate) -> Duration {
        let pairs = self.vector.iter().zip(&other.vector);
        let squares: f64 = pairs.map(|(a, b)| (a - b) * (a - b)).sum();
        Duration::from_secs_f64(squares.sqrt() + (self.height + other.height))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_round_trip_is_the_distance_plus_both_heights() {
        let a = Coordinate::new([3.0, 0.0, 0.0, 0.0], 0.5, 0.1).unwrap();
        let b = Coordinate::new([0.0, 0.0, 0.0, -4.0], 0.25, 0.1).unwrap();
        assert_eq!(a.rtt(&b), Duration::from_millis(5750));
    }

    #[test]
    fn non_finite_and_absurd_values_are_rejected() {
        for bad in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 11.0, -11.0] {
            assert_eq!(Coordinate::new([0.0, bad, 0.0, 0.0], 0.0, 1.0), None);
            assert_eq!(Coordinate::new([0.0; 4], bad, 1.0), None);
            assert_eq!(Coordinate::new([0.0; 4], 0.0, bad), None);
        }
    }
}
