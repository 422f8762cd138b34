//! The Vivaldi update rule with heights (Dabek, Cox, Kaashoek and Morris, SIGCOMM 2004).
//!
//! A coordinate is a point in space plus a *height*, which models the delay of the host's own access link. The
//! predicted round trip is the distance between two points plus both heights.

use std::array;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;

use crate::member::Coordinate;

/// The maximum share of a prediction error that one sample corrects. The usual 0.25 takes twice as
/// long to converge at one sample per second.
const POSITION_GAIN: f64 = 0.5;
/// The maximum weight of one sample in the error estimate.
const ERROR_GAIN: f64 = 0.25;
/// The minimum error estimate. A node with an error of zero would never move again.
const ERROR_MIN: f64 = 0.01;
/// The minimum height in seconds. A height changes in proportion to its size, so zero would stay.
const HEIGHT_MIN: f64 = 5e-6;
/// Points closer than this many seconds have no usable direction between them.
const DISTANCE_MIN: f64 = 1e-6;
/// The share by which each sample pulls the position to the origin, which stops collective drift.
const GRAVITY: f64 = 1e-5;

/// The median of a peer's last three round trips, which hides a single delayed ack.
#[derive(Clone, Default)]
pub struct MedianFilter(Option<[f32; 2]>);

impl MedianFilter {
    /// Adds a sample and returns the filtered round trip in seconds.
    pub fn add(&mut self, rtt: Duration, predicted: Duration) -> f64 {
        let sample = rtt.as_secs_f32();
        // The history starts with `cap` and 0. The median then limits the first sample, which nothing confirms, to
        // `cap`. For the second sample, it is the smaller of the two.
        let cap = 2 * predicted + Duration::from_millis(1);
        let [older, newer] = self.0.unwrap_or([cap.as_secs_f32(), 0.0]);
        self.0 = Some([newer, sample]);
        sample.clamp(older.min(newer), older.max(newer)).into()
    }
}

/// Moves `local` so that its distance to `remote` approaches `rtt` seconds. The less certain node
/// moves further. Returns `None` if the result is invalid.
pub fn update(
    local: &Coordinate,
    remote: &Coordinate,
    rtt: f64,
    rng: &mut Xoshiro256PlusPlus,
) -> Option<Coordinate> {
    let mut direction: [f64; Coordinate::DIMENSIONS] =
        array::from_fn(|i| local.vector()[i] - remote.vector()[i]);
    let heights = local.height() + remote.height();
    let predicted = norm(&direction) + heights;

    let weight = local.error() / (local.error() + remote.error());
    let sample_error = ((predicted - rtt).abs() / rtt).min(Coordinate::ERROR_MAX);
    let error = local.error() + ERROR_GAIN * weight * (sample_error - local.error());

    let force = POSITION_GAIN * weight * (rtt - predicted);
    // The correction, `force`, is split between the height (`lift`) and the position, in proportion to their shares
    // of the prediction. Points that coincide move apart in a random direction instead.
    let lift = if norm(&direction) < DISTANCE_MIN {
        direction = array::from_fn(|_| rng.random_range(-1.0..1.0));
        0.0
    } else {
        force * heights / predicted
    };
    let step = (force - lift) / norm(&direction);
    Coordinate::new(
        array::from_fn(|i| (local.vector()[i] + step * direction[i]) * (1.0 - GRAVITY)),
        (local.height() + lift).max(HEIGHT_MIN),
        error.max(ERROR_MIN),
    )
}

fn norm(vector: &[f64]) -> f64 {
    vector.iter().map(|value| value * value).sum::<f64>().sqrt()
}
