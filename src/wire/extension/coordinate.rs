//! The encoding of network coordinates.
//!
//! The distance between two coordinates predicts the round trip between their members. As in Vivaldi, each has a
//! vector, a *height* for the member's access link, and an error estimate.

use bincode::{Decode, Encode};

use super::Extension;
use crate::member::{Coordinate, NameHash};

/// A coordinate in block floating point: an exponent `e`, the error in hundredths, then the height
/// and the vector as big-endian `i16` in units of `2^e` microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct PackedCoordinate(pub [u8; 12]);

/// Requests or returns a coordinate. Both directions have the same size, so a request with a forged
/// source address cannot amplify traffic.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct CoordinateExchange {
    pub sender: NameHash,
    /// The sender's coordinate.
    pub coordinate: PackedCoordinate,
    pub is_request: bool,
}

fn unit_seconds(exponent: u8) -> f64 {
    libm::ldexp(1e-6, exponent.into())
}

impl PackedCoordinate {
    pub fn new(coordinate: &Coordinate) -> Self {
        let lengths = || {
            [coordinate.height()]
                .into_iter()
                .chain(coordinate.vector().iter().copied())
        };
        let longest = lengths().map(f64::abs).fold(0.0, f64::max);
        // Choose the finest unit in which every length fits an `i16`.
        let fits = |&exponent: &u8| longest / unit_seconds(exponent) <= f64::from(i16::MAX);
        let exponent = (0..u8::MAX).find(fits).unwrap_or(u8::MAX);
        let mut bytes = [0; 12];
        bytes[0] = exponent;
        bytes[1] = (coordinate.error() * 100.0).round() as u8;
        for (field, length) in bytes[2..].as_chunks_mut().0.iter_mut().zip(lengths()) {
            *field = ((length / unit_seconds(exponent)).round() as i16).to_be_bytes();
        }
        PackedCoordinate(bytes)
    }

    /// Returns `None` if a value is out of range.
    pub fn unpack(self) -> Option<Coordinate> {
        let [exponent, error, fields @ ..] = self.0;
        let lengths: [f64; 1 + Coordinate::DIMENSIONS] = std::array::from_fn(|i| {
            let units = i16::from_be_bytes([fields[2 * i], fields[2 * i + 1]]);
            f64::from(units) * unit_seconds(exponent)
        });
        let [height, vector @ ..] = lengths;
        Coordinate::new(vector, height, f64::from(error) / 100.0)
    }
}

impl Extension {
    /// The sender's network coordinate. Sent on acks over UDP.
    pub const COORDINATE: u16 = 18;

    pub(crate) fn coordinate(coordinate: PackedCoordinate) -> Self {
        Extension {
            tag: Self::COORDINATE,
            bytes: coordinate.0.to_vec().into(),
        }
    }

    pub(crate) fn as_coordinate(&self) -> Option<PackedCoordinate> {
        let bytes = self.bytes[..].try_into().ok()?;
        (self.tag == Self::COORDINATE).then_some(PackedCoordinate(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_coordinate_has_a_fixed_layout() {
        let coordinate = Coordinate::new([0.04, -2e-6, 0.0, 512e-6], 10e-6, 0.25).unwrap();
        let extension = Extension::coordinate(PackedCoordinate::new(&coordinate));
        assert_eq!((extension.tag, extension.encoded_bytes()), (18, 14));
        assert_eq!(
            *extension.bytes,
            [1, 25, 0, 5, 0x4e, 0x20, 255, 255, 0, 0, 1, 0]
        );
    }

    #[test]
    fn packing_is_precise_at_every_scale() {
        for length in [37e-6, 0.0123, 0.345, 10.0] {
            let sent = Coordinate::new([-length; 4], length, 1.5).unwrap();
            let received = PackedCoordinate::new(&sent).unpack().unwrap();
            assert!((received.vector()[3] / length + 1.0).abs() < 1e-4);
            assert!((received.height() / length - 1.0).abs() < 1e-4);
        }
    }
}
