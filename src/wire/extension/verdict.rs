//! The origin of a suspect or dead verdict, sent in an extension beside its update.

use bincode::{Decode, Encode};

use crate::member::NameHash;
use crate::wire::{Carrier, Extension, List, NameHashHigh, codec};

/// Which node reached a verdict, and on what evidence.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct VerdictOrigin {
    pub decider: NameHash,
    /// Unknown bits are forwarded and otherwise ignored.
    flags: u8,
    /// The failure detector's suspicion level, phi, in tenths.
    phi_tenths: u16,
    /// The number of witnesses: members that probed on the decider's behalf, and got no answer either.
    pub witness_count: u8,
    /// The high halves of the name hashes of the witnesses that contributed most.
    witnesses: List<[u8; 4], WITNESSES_MAX>,
}

/// Only a few witnesses are named, to save room in the datagram.
const WITNESSES_MAX: usize = 3;
/// The bit of `flags` for [`VerdictOrigin::exited`].
const EXITED: u8 = 1;

/// Origins, each with the index of its update in the same message.
pub(crate) type VerdictOrigins = List<(u8, VerdictOrigin), 32>;

impl VerdictOrigin {
    /// The maximum size of the extension without its entries: its tag (1 byte), length (3) and entry count (1).
    pub const LIST_BYTES: usize = 5;

    /// Keeps the first three `witnesses`. Numbers beyond their range saturate.
    pub fn new(
        decider: NameHash,
        phi: f64,
        witness_count: usize,
        witnesses: impl Iterator<Item = NameHash>,
        exited: bool,
    ) -> Self {
        let halves = witnesses.map(|witness| NameHashHigh::of(witness).0.to_be_bytes());
        VerdictOrigin {
            decider,
            flags: if exited { EXITED } else { 0 },
            // Rounding down could put phi below the threshold that it passed.
            phi_tenths: (phi * 10.0).ceil() as u16,
            witness_count: u8::try_from(witness_count).unwrap_or(u8::MAX),
            witnesses: halves.take(WITNESSES_MAX).collect::<Vec<_>>().into(),
        }
    }

    pub fn phi(&self) -> f64 {
        f64::from(self.phi_tenths) / 10.0
    }

    /// Whether a watcher, which keeps an idle TCP connection to the member, saw its process exit.
    pub fn exited(&self) -> bool {
        self.flags & EXITED != 0
    }

    pub fn witnesses(&self) -> impl Iterator<Item = NameHashHigh> {
        let halves = self.witnesses.iter();
        halves.map(|&half| NameHashHigh(u32::from_be_bytes(half)))
    }

    /// The size of this origin in the extension, including its index.
    pub fn entry_bytes(&self) -> usize {
        1 + codec::encoded_bytes(self)
    }
}

impl Extension {
    /// The deciding node and evidence of the suspect and dead updates in the same message.
    pub const VERDICTS: u16 = 12;

    pub(crate) fn verdicts(origins: &VerdictOrigins) -> Self {
        let mut bytes = Vec::new();
        codec::encode_into(origins, &mut bytes);
        Extension {
            tag: Self::VERDICTS,
            bytes: bytes.into(),
        }
    }

    /// The origins, if this is a well-formed verdict extension.
    pub(crate) fn as_verdicts(&self) -> Option<VerdictOrigins> {
        if self.tag != Self::VERDICTS {
            return None;
        }
        codec::decode(&self.bytes, Carrier::Datagram).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(byte: u8) -> NameHash {
        NameHash::from_wire([byte; 8])
    }

    #[test]
    fn an_origin_has_a_fixed_layout() {
        let origin = VerdictOrigin::new(member(9), 6.25, 2, [member(7)].into_iter(), true);
        let origins = vec![(4, origin)].into();
        let extension = Extension::verdicts(&origins);
        let expected = [1, 4, 9, 9, 9, 9, 9, 9, 9, 9, 1, 63, 2, 1, 7, 7, 7, 7];
        assert_eq!((extension.tag, &*extension.bytes), (12, &expected[..]));
        assert_eq!(extension.as_verdicts(), Some(origins));
        assert_eq!(Extension::mark(12).as_verdicts(), None);
    }

    #[test]
    fn the_largest_list_fits_its_reserved_size() {
        let origin = VerdictOrigin::new(member(9), 1e6, 999, (0..9).map(member), false);
        let reserved = VerdictOrigin::LIST_BYTES + VerdictOrigins::MAX * origin.entry_bytes();
        let extension = Extension::verdicts(&vec![(127, origin); VerdictOrigins::MAX].into());
        assert_eq!(extension.encoded_bytes(), reserved);
    }
}
