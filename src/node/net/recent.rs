//! A bounded cache of short-lived facts about remote addresses.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::time::Instant;

/// Long enough for the slowest reply, which is the result of an indirect probe.
const LIFETIME: Duration = Duration::from_secs(3);
/// Bounds the memory that a flood from many sources can take.
const ENTRIES_MAX: usize = 4096;

/// Remembers a value per address for [`LIFETIME`].
#[derive(Debug)]
pub(super) struct Recent<T> {
    current: HashMap<SocketAddr, (Instant, T)>,
    /// Dropped when `current` fills up, so a flood of sources evicts only the oldest entries.
    previous: HashMap<SocketAddr, (Instant, T)>,
}

impl<T: Copy> Recent<T> {
    pub(super) fn new() -> Self {
        Recent {
            current: HashMap::new(),
            previous: HashMap::new(),
        }
    }

    pub(super) fn insert(&mut self, address: SocketAddr, value: T, now: Instant) {
        if self.current.len() >= ENTRIES_MAX / 2 {
            self.previous = std::mem::take(&mut self.current);
        }
        self.current.insert(address, (now, value));
    }

    pub(super) fn get(&self, address: SocketAddr, now: Instant) -> Option<T> {
        let &(at, value) = self
            .current
            .get(&address)
            .or_else(|| self.previous.get(&address))?;
        (now.since(at) < LIFETIME).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_expire_and_the_oldest_make_room() {
        let address = |port| SocketAddr::from(([192, 0, 2, 1], port));
        let (mut recent, now) = (Recent::new(), Instant::default());
        (0..10_000).for_each(|port| recent.insert(address(port), port, now));
        assert!(recent.current.len() + recent.previous.len() <= ENTRIES_MAX);
        assert_eq!(recent.get(address(0), now), None);
        assert_eq!(recent.get(address(8000), now), Some(8000));
        assert_eq!(recent.get(address(8000), now + LIFETIME), None);
    }
}
