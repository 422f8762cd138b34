//! Tracks the next timer deadline of every process, and finds the earliest.

use rumord::time::Instant;

/// A tournament tree: each inner node is a match between two deadlines, which the earlier one wins.
///
/// Nearly every input moves a deadline. Here that costs a few comparisons and, unlike in a heap,
/// leaves no stale entry.
#[derive(Debug, Default)]
pub struct Deadlines {
    /// Node 1 is the root, and node m compares the winners of 2m and 2m + 1. The second half holds
    /// the leaves, two processes each.
    matches: Vec<[Instant; 2]>,
}

impl Deadlines {
    /// Sets the deadline of the process with this index.
    pub fn set(&mut self, process: usize, at: Instant) {
        while process >= self.matches.len() {
            self.grow();
        }

        // Replay the matches from the leaf towards the root, until one is unaffected.
        let mut index = self.matches.len() + process;
        let mut winner = at;
        while index > 1 {
            let pair = &mut self.matches[index / 2];
            if pair[index % 2] == winner {
                break;
            }
            pair[index % 2] = winner;
            winner = pair[0].min(pair[1]);
            index /= 2;
        }
    }

    /// Removes the deadline of a process.
    pub fn clear(&mut self, process: usize) {
        self.set(process, Instant::FAR_FUTURE);
    }

    /// The earliest deadline, or [`Instant::FAR_FUTURE`] if there is none.
    #[must_use]
    pub fn first_at(&self) -> Instant {
        let root = self.matches.get(1);
        root.map_or(Instant::FAR_FUTURE, |pair| pair[0].min(pair[1]))
    }

    /// The process with the earliest deadline. The lowest index wins ties.
    #[must_use]
    pub fn first(&self) -> usize {
        let mut index = 1;
        while index < self.matches.len() {
            let [left, right] = self.matches[index];
            index = 2 * index + usize::from(right < left);
        }
        index - self.matches.len()
    }

    /// Makes room for twice as many processes.
    fn grow(&mut self) {
        let old = std::mem::take(&mut self.matches);
        let width = old.len().max(1);
        self.matches = vec![[Instant::FAR_FUTURE; 2]; 2 * width];
        let deadlines = old[old.len() / 2..].iter().flatten();
        for (process, &at) in deadlines.enumerate() {
            self.set(process, at);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    proptest::proptest! {
        #[test]
        fn the_earliest_deadline_matches_a_plain_map(
            steps in proptest::collection::vec((0..40usize, 0..9u64), 1..200),
        ) {
            let mut deadlines = Deadlines::default();
            let mut map = BTreeMap::new();
            for (process, nanos) in steps {
                match nanos {
                    0 => {
                        deadlines.clear(process);
                        map.remove(&process);
                    }
                    1 if !map.is_empty() => {
                        let first = map.iter().map(|(&process, &at)| (at, process)).min();
                        assert_eq!(Some((deadlines.first_at(), deadlines.first())), first);
                        deadlines.clear(deadlines.first());
                        map.retain(|&process, _| Some(process) != first.map(|(_, id)| id));
                    }
                    _ => {
                        deadlines.set(process, Instant::from_nanos(nanos));
                        map.insert(process, Instant::from_nanos(nanos));
                    }
                }
                let first = map.values().min().copied();
                assert_eq!(deadlines.first_at(), first.unwrap_or(Instant::FAR_FUTURE));
            }
        }
    }
}
