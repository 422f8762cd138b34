//! The difference between two byte strings, as literals and copies from the first.

use bincode::{Decode, Encode};

use super::PATCH_BYTES_MAX;
use crate::wire::{List, codec};

/// The shortest run that is worth a copy.
const RUN_MIN: usize = 8;
/// The maximum positions tried per run. It covers a member whose checks all have the same state.
const CANDIDATES_MAX: usize = crate::member::CHECKS_MAX;

/// Appends `literal`, and then `length` bytes of the base from `offset`.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(super) struct Edit {
    literal: List<u8, PATCH_BYTES_MAX>,
    offset: U24,
    length: U24,
}

/// A big-endian number of fixed width, so that an edit is no larger in large metadata.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
struct U24([u8; 3]);

impl U24 {
    fn new(value: usize) -> Option<Self> {
        let [high, low @ ..] = u32::try_from(value).ok()?.to_be_bytes();
        (high == 0).then_some(U24(low))
    }

    fn get(self) -> usize {
        let [a, b, c] = self.0;
        u32::from_be_bytes([0, a, b, c]) as usize
    }
}

/// An edit takes at least seven bytes.
pub(super) type Edits = List<Edit, { PATCH_BYTES_MAX / 7 }>;

/// The edits that build `target` from `base`, or `None` if they cannot fit into a patch.
pub(super) fn diff(base: &[u8], mut target: &[u8]) -> Option<Edits> {
    let index = Index::new(base);
    let (mut edits, mut room) = (Edits::default(), PATCH_BYTES_MAX);
    while !target.is_empty() {
        let (skipped, (offset, length)) = (0..room.min(target.len()))
            .find_map(|at| Some((at, index.longest_run(&target[at..])?)))
            .or((target.len() <= room).then_some((target.len(), (0, 0))))?;
        let edit = Edit {
            literal: target[..skipped].to_vec().into(),
            offset: U24::new(offset)?,
            length: U24::new(length)?,
        };
        room = room.checked_sub(codec::encoded_bytes(&edit))?;
        edits.push(edit);
        target = &target[skipped + length..];
    }
    Some(edits)
}

/// Builds the target. Returns `None` if it would exceed `limit`, or a copy lies outside `base`.
pub(super) fn apply(base: &[u8], edits: &Edits, limit: usize) -> Option<Vec<u8>> {
    let mut target = Vec::with_capacity(base.len() + PATCH_BYTES_MAX);
    for edit in edits.iter() {
        let copied = base.get(edit.offset.get()..)?.get(..edit.length.get())?;
        if target.len() + edit.literal.len() + copied.len() > limit {
            return None;
        }
        target.extend_from_slice(&edit.literal);
        target.extend_from_slice(copied);
    }
    Some(target)
}

/// The positions of the base, chained in ascending order by the hash of the bytes that start there.
struct Index<'a> {
    base: &'a [u8],
    first: Vec<u32>,
    next: Vec<u32>,
}

impl<'a> Index<'a> {
    const END: u32 = u32::MAX;

    fn new(base: &'a [u8]) -> Self {
        let mut index = Index {
            base,
            first: vec![Self::END; (base.len() / 4).next_power_of_two()],
            next: vec![Self::END; base.len()],
        };
        for position in (0..base.len()).rev() {
            if let Some(bucket) = index.bucket(&base[position..]) {
                index.next[position] = std::mem::replace(&mut index.first[bucket], position as u32);
            }
        }
        index
    }

    fn bucket(&self, bytes: &[u8]) -> Option<usize> {
        let word = u64::from_le_bytes(*bytes.first_chunk::<RUN_MIN>()?);
        let hash = word.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
        Some(hash as usize & (self.first.len() - 1))
    }

    /// The offset and length of the longest prefix of `target` that occurs in the base.
    fn longest_run(&self, target: &[u8]) -> Option<(usize, usize)> {
        let linked = |position: u32| (position != Self::END).then_some(position as usize);
        let first = linked(self.first[self.bucket(target)?]);
        let candidates = std::iter::successors(first, |&position| linked(self.next[position]));
        let (mut offset, mut longest) = (None, RUN_MIN - 1);
        for position in candidates.take(CANDIDATES_MAX) {
            let source = &self.base[position..];
            // One byte rules out most candidates that cannot be longer.
            if source.get(longest) != target.get(longest) {
                continue;
            }
            let pairs = source.iter().zip(target);
            let length = pairs.take_while(|(one, other)| one == other).count();
            if length > longest {
                (offset, longest) = (Some(position), length);
            }
        }
        Some((offset?, longest))
    }
}
