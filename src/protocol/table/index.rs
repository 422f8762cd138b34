//! The index from the hashes of member names to *slots*, the positions in the member table's list of entries.

use crate::member::NameHash;
use crate::wire::NameHashHigh;

/// Up to this size, a linear search from the estimated position is fastest.
const SMALL: usize = 64;
/// The first step of the exponential search: one cache line.
const STEP: usize = 8;

/// The *ring* of members, sorted by name hash, as a list of 12 bytes per member. Lookups touch little memory and
/// appending is cheap.
#[derive(Clone, Debug, Default)]
pub struct Index {
    members: Vec<NameHash>,
    /// The slot for each ring position.
    slots: Vec<u32>,
}

impl Index {
    /// The members, sorted.
    #[must_use]
    pub fn members(&self) -> &[NameHash] {
        &self.members
    }

    /// The slot of `member`.
    #[must_use]
    pub fn find(&self, member: NameHash) -> Option<usize> {
        Some(self.slot(self.position(member).ok()?))
    }

    /// The slot of the member at `position`.
    #[must_use]
    pub fn slot(&self, position: usize) -> usize {
        self.slots[position] as usize
    }

    /// The ring position of `member`, or as the error its insertion point.
    pub fn position(&self, member: NameHash) -> Result<usize, usize> {
        // A member that sorts after all others needs no search.
        if self.members.last().is_none_or(|&last| last < member) {
            return Err(self.members.len());
        }
        if self.members.len() <= SMALL {
            return self.walk_to(member);
        }
        let (from, to) = self.neighbourhood(member);
        match self.members[from..to].binary_search(&member) {
            Ok(step) => Ok(from + step),
            Err(step) => Err(from + step),
        }
    }

    /// The position of the only member whose hash has the high half `high`. It is `None` if no member or several have
    /// it. The position `near` is the caller's guess, and is tried first.
    #[must_use]
    pub fn single_with(&self, high: NameHashHigh, near: usize) -> Option<usize> {
        let at = |position: usize| {
            self.members
                .get(position)
                .map(|&member| NameHashHigh::of(member))
        };
        // Members with the same high half are adjacent. Find the first, then check that no second follows.
        let is_first = at(near) == Some(high) && (near == 0 || at(near - 1) != Some(high));
        let first = if is_first {
            near
        } else {
            match self.position(high.least()) {
                Ok(position) | Err(position) => position,
            }
        };
        (at(first) == Some(high) && at(first + 1) != Some(high)).then_some(first)
    }

    /// Estimates the position by interpolation. Hashes are uniform, so the error is about the
    /// square root of their number.
    fn guess(&self, member: NameHash) -> usize {
        let share = u128::from(u64::from_be_bytes(member.to_wire()));
        ((share * self.members.len() as u128) >> 64) as usize
    }

    /// Finds the position of `member` by linear search.
    fn walk_to(&self, member: NameHash) -> Result<usize, usize> {
        let mut position = self.guess(member);
        while position > 0 && self.members[position - 1] >= member {
            position -= 1;
        }
        while self
            .members
            .get(position)
            .is_some_and(|&held| held < member)
        {
            position += 1;
        }
        if self.members.get(position) == Some(&member) {
            Ok(position)
        } else {
            Err(position)
        }
    }

    /// A range around the position of `member`, found by exponential search from the estimate.
    fn neighbourhood(&self, member: NameHash) -> (usize, usize) {
        let count = self.members.len();
        let guess = self.guess(member);
        let mut from = guess;
        let mut to = guess;
        let mut step = STEP;
        while from > 0 && self.members[from - 1] >= member {
            from = from.saturating_sub(step);
            step *= 2;
        }
        while to < count && self.members[to] <= member {
            to = (to + step).min(count);
            step *= 2;
        }
        (from, to)
    }

    /// Makes room for exactly `more` members.
    pub fn reserve(&mut self, more: usize) {
        self.members.reserve_exact(more);
        self.slots.reserve_exact(more);
    }

    /// Inserts `member` or updates its slot.
    pub fn set(&mut self, member: NameHash, slot: usize) {
        let slot = slot as u32; // at most `MEMBERS_MAX`
        match self.position(member) {
            Ok(position) => self.slots[position] = slot,
            Err(position) => {
                grow_gently(&mut self.members);
                grow_gently(&mut self.slots);
                self.members.insert(position, member);
                self.slots.insert(position, slot);
            }
        }
    }

    /// Appends a member that sorts after all others.
    pub fn push(&mut self, member: NameHash, slot: usize) {
        debug_assert!(self.members.last().is_none_or(|&last| last < member));
        self.members.push(member);
        self.slots.push(slot as u32);
    }

    /// Removes `member` if present.
    pub fn remove(&mut self, member: NameHash) {
        if let Ok(position) = self.position(member) {
            self.members.remove(position);
            self.slots.remove(position);
        }
    }

    /// All members with their slots.
    pub fn iter(&self) -> impl Iterator<Item = (NameHash, usize)> {
        let slots = self.slots.iter().map(|&slot| slot as usize);
        self.members.iter().copied().zip(slots)
    }
}

/// Reserves room for one more item, growing by an eighth, plus four so that a small list grows too. Doubling would
/// waste half of a large table.
pub fn grow_gently<T>(list: &mut Vec<T>) {
    if list.len() == list.capacity() {
        list.reserve_exact(list.len() / 8 + 4);
    }
}

/// Merges two sorted sequences.
pub fn merged<T: Ord>(
    left: impl Iterator<Item = T>,
    right: impl Iterator<Item = T>,
) -> impl Iterator<Item = T> {
    let (mut left, mut right) = (left.peekable(), right.peekable());
    std::iter::from_fn(move || match (left.peek(), right.peek()) {
        (Some(a), Some(b)) if b < a => right.next(),
        (Some(_), _) => left.next(),
        (None, _) => right.next(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    #[test]
    fn members_are_found_whatever_the_order_they_came_in() {
        let mut index = Index::default();
        for n in [5, 1, 9, 3, 7] {
            index.set(who(n), n as usize * 10);
        }
        index.remove(who(9));
        index.remove(who(2));
        index.set(who(3), 33);
        let all: Vec<_> = index.iter().collect();
        assert_eq!(
            all,
            [(who(1), 10), (who(3), 33), (who(5), 50), (who(7), 70)]
        );
        assert_eq!(index.find(who(3)), Some(33));
        assert_eq!(index.find(who(9)), None);
    }

    /// Names chosen for clustered hashes may slow the search but must not break it.
    #[test]
    fn positions_are_right_however_the_hashes_lie() {
        let even = |n: u64| n << 54;
        let low = |n: u64| n * 3;
        let high = |n: u64| u64::MAX - 5 * (1000 - n);
        let sizes = [SMALL as u64, 999];
        for (hash, size) in [even, low, high]
            .into_iter()
            .flat_map(|it| sizes.map(|n| (it, n)))
        {
            let mut index = Index::default();
            for n in 1..=size {
                index.set(who(hash(n)), n as usize);
            }
            let sorted = index.members().to_vec();
            for n in 0..1000 {
                for near in [
                    hash(n).saturating_sub(1),
                    hash(n),
                    hash(n).saturating_add(1),
                ] {
                    let expected = sorted.binary_search(&who(near));
                    assert_eq!(index.position(who(near)), expected, "{near}");
                }
            }
        }
    }

    #[test]
    fn a_half_hash_matches_only_a_unique_member_from_any_hint() {
        let mut index = Index::default();
        for hash in [
            1,
            7 << 32,
            (8 << 32) + 5,
            (8 << 32) + 9,
            (9 << 32) + 1,
            u64::MAX,
        ] {
            index.set(who(hash), 0);
        }
        for near in 0..8 {
            let found = [0, 6, 7, 8, 9, u32::MAX].map(|n| index.single_with(NameHashHigh(n), near));
            let expected = [Some(0), None, Some(1), None, Some(4), Some(5)];
            assert_eq!(found, expected, "near {near}");
        }
        assert_eq!(Index::default().single_with(NameHashHigh(0), 0), None);
    }

    #[test]
    fn two_sorted_sequences_are_one() {
        let all: Vec<_> = merged([1, 4, 6].into_iter(), [2, 3, 7, 8].into_iter()).collect();
        assert_eq!(all, [1, 2, 3, 4, 6, 7, 8]);
    }

    #[test]
    fn growing_leaves_little_unused() {
        let mut list = Vec::new();
        for n in 0..10_000 {
            grow_gently(&mut list);
            list.push(n);
        }
        assert!(list.capacity() < 11_300, "{}", list.capacity());
    }
}
