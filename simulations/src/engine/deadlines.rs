//! The next deadline of every process, and which of them is the first.

use rumord::time::Instant;

/// A tournament tree. Nearly every input moves a deadline, which here costs a few comparisons and
/// leaves no stale entry.
#[derive(Debug, Default)]
pub struct Deadlines {
    /// Node 1 is the root, and node m compares the winners of 2m and 2m + 1. The second half holds
    /// the leaves, two processes each.
    matches: Vec<[Instant; 2]>,
}

impl Deadlines {
    /// Sets the deadline of the process of this number.
    pub fn set(&mut self, process: usize, at: Instant) {
        while process >= self.matches.len() {
            self.grow();
        }
        let (mut place, mut at) = (self.matches.len() + process, at);
        while place > 1 {
            let pair = &mut self.matches[place / 2];
            if pair[place % 2] == at {
                break;
            }
            pair[place % 2] = at;
            at = pair[0].min(pair[1]);
            place /= 2;
        }
    }

    /// Removes the deadline of a process.
    pub fn clear(&mut self, process: usize) {
        self.set(process, Instant::FAR_FUTURE);
    }

    /// The earliest deadline, or [`Instant::FAR_FUTURE`] if there is none.
    #[must_use]
    pub fn first_at(&self) -> Instant {
        let last = self.matches.get(1);
        last.map_or(Instant::FAR_FUTURE, |pair| pair[0].min(pair[1]))
    }

    /// The process with the earliest deadline. The lowest index wins ties.
    #[must_use]
    pub fn first(&self) -> usize {
        let mut place = 1;
        while place < self.matches.len() {
            let [one, other] = self.matches[place];
            place = 2 * place + usize::from(other < one);
        }
        place - self.matches.len()
    }

    /// Makes room for twice as many processes.
    fn grow(&mut self) {
        let before = std::mem::take(&mut self.matches);
        let width = before.len().max(1);
        self.matches = vec![[Instant::FAR_FUTURE; 2]; 2 * width];
        let deadlines = before[before.len() / 2..].iter().flatten();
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
        fn the_first_is_as_in_a_plain_map(
            steps in proptest::collection::vec((0..40usize, 0..9u64), 1..200),
        ) {
            let (mut deadlines, mut map) = (Deadlines::default(), BTreeMap::new());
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
                        map.retain(|&process, _| Some(process) != first.map(|it| it.1));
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
