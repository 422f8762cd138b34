//! Settings that members tell each other.

use std::time::Duration;

use super::Extension;
use crate::member::{Generation, NameHash};
use crate::wire::values::list::List;
use crate::wire::{Carrier, codec};

/// The maximum number of settings in one extension, with room for those of later releases.
const SETTINGS_MAX: usize = 64;

/// Pairs of a setting's number and its value.
pub(crate) type SettingValues = List<(u8, u64), SETTINGS_MAX>;

/// The `dead_retention` of one process: the time for which it lists dead and left members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RetentionClaim {
    pub member: NameHash,
    pub generation: Generation,
    /// Sent in whole seconds.
    pub retention: Duration,
}

impl Extension {
    /// On an anti-entropy digest and its answer: the longest `dead_retention` that the sender knows of, and the member
    /// that has it.
    pub const RETENTION: u16 = 24;

    /// On a TCP ping, requests the receiver's cluster-wide settings. On the ack, lists them.
    pub const SETTINGS: u16 = 25;

    pub(crate) fn retention(claim: RetentionClaim) -> Self {
        let seconds = u32::try_from(claim.retention.as_secs()).unwrap_or(u32::MAX);
        let mut bytes = claim.member.to_wire().to_vec();
        bytes.extend(claim.generation.0.to_be_bytes());
        bytes.extend(seconds.to_be_bytes());
        Extension {
            tag: Self::RETENTION,
            bytes: bytes.into(),
        }
    }

    /// The claim, if this is a well-formed retention extension.
    pub(crate) fn as_retention(&self) -> Option<RetentionClaim> {
        if self.tag != Self::RETENTION {
            return None;
        }
        let (member, rest) = self.bytes.split_first_chunk()?;
        let (generation, seconds) = rest.split_first_chunk()?;
        Some(RetentionClaim {
            member: NameHash::from_wire(*member),
            generation: Generation(u64::from_be_bytes(*generation)),
            retention: Duration::from_secs(u32::from_be_bytes(seconds.try_into().ok()?).into()),
        })
    }

    pub(crate) fn settings(values: &SettingValues) -> Self {
        let mut bytes = Vec::new();
        codec::encode_into(values, &mut bytes);
        Extension {
            tag: Self::SETTINGS,
            bytes: bytes.into(),
        }
    }

    /// The values, if this is a well-formed list of settings.
    pub(crate) fn as_settings(&self) -> Option<SettingValues> {
        if self.tag != Self::SETTINGS {
            return None;
        }
        codec::decode(&self.bytes, Carrier::Datagram).ok()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_retention_claim_has_a_fixed_layout() {
        let claim = RetentionClaim {
            member: NameHash::from_wire([9; 8]),
            generation: Generation(0x0102),
            retention: Duration::from_hours(24),
        };
        let extension = Extension::retention(claim);
        let expected = [&[9; 8][..], &[0, 0, 0, 0, 0, 0, 1, 2], &[0, 1, 0x51, 0x80]].concat();
        assert_eq!((extension.tag, &*extension.bytes), (24, &expected[..]));
        assert_eq!(extension.as_retention(), Some(claim));
    }

    #[test]
    fn settings_have_a_fixed_layout() {
        let values = vec![(1, 4), (7, 0x0102)].into();
        let extension = Extension::settings(&values);
        let expected = [2, 1, 4, 7, 251, 2, 1];
        assert_eq!((extension.tag, &*extension.bytes), (25, &expected[..]));
        assert_eq!(extension.as_settings(), Some(values));
        assert_eq!(Extension::mark(25).as_settings(), None);
    }

    proptest! {
        #[test]
        fn arbitrary_content_is_decoded_or_ignored(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
            let extension = |tag| Extension { tag, bytes: bytes.clone().into() };
            let claim = extension(Extension::RETENTION).as_retention();
            prop_assert_eq!(claim.is_some(), bytes.len() == 20);
            let values = extension(Extension::SETTINGS).as_settings();
            prop_assert!(values.is_none_or(|values| 2 * values.len() < bytes.len()));
        }
    }
}
