//! Pings one member per minute over TCP. Otherwise blocked TCP would stay unnoticed until a join or
//! sync needs it.

use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::interface::effects::ExchangeId;
use crate::time::Instant;
use crate::util::sorted::SortedSet;

/// The interval between checks.
const PERIOD: Duration = Duration::from_secs(60);

/// The rotation of TCP checks, and the results of outgoing streams.
#[derive(Clone, Debug)]
pub struct TcpCheck {
    /// The time of the next check.
    next: Instant,
    /// The member that was checked last. The checks go round in the order of name hashes.
    asked: NameHash,
    /// The open streams that have received a reply.
    answered: SortedSet<ExchangeId>,
    answered_at: Option<Instant>,
}

impl TcpCheck {
    /// Schedules the first check at an offset derived from the name, so that nodes do not check in
    /// step.
    #[must_use]
    pub fn new(own: NameHash, now: Instant) -> Self {
        let share = u64::from_be_bytes(own.to_wire()) as f64 / u64::MAX as f64;
        TcpCheck {
            next: now + PERIOD.mul_f64(share),
            asked: own,
            answered: SortedSet::new(),
            answered_at: None,
        }
    }

    /// The next of the sorted `active` members, if a check is due.
    pub fn take_due(&mut self, active: &[NameHash], now: Instant) -> Option<NameHash> {
        if now < self.next {
            return None;
        }

        let after = active.partition_point(|&member| member <= self.asked);
        let member = *active.get(after).or(active.first())?;
        self.asked = member;
        self.next = now + PERIOD;
        Some(member)
    }

    /// Records a reply on an outgoing stream.
    pub fn heard(&mut self, exchange: ExchangeId, now: Instant) {
        self.answered.insert(exchange);
        self.answered_at = Some(now);
    }

    /// Records the end of an outgoing stream. Returns whether it had a reply.
    pub fn ended(&mut self, exchange: ExchangeId) -> bool {
        self.answered.remove(&exchange)
    }

    /// The time of the latest reply on an outgoing stream.
    #[must_use]
    pub fn answered_at(&self) -> Option<Instant> {
        self.answered_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    #[test]
    fn all_members_have_their_turn_once_a_minute() {
        let mut watch = TcpCheck::new(member(3), Instant::ORIGIN);
        let active = [member(1), member(2), member(5), member(9)];
        let mut now = Instant::ORIGIN;
        let mut asked = Vec::new();
        while asked.len() < 8 {
            now = now + Duration::from_secs(1);
            asked.extend(watch.take_due(&active, now).map(|member| (now, member)));
        }
        let turns: Vec<_> = asked.iter().map(|&(_, member)| member).collect();
        assert_eq!(turns[..4], [5, 9, 1, 2].map(member));
        assert_eq!(turns[..4], turns[4..]);
        assert!(
            asked
                .windows(2)
                .all(|pair| pair[1].0.since(pair[0].0) == PERIOD)
        );
        assert_eq!(watch.take_due(&[], now + PERIOD), None);
    }

    #[test]
    fn answered_and_unanswered_streams_are_distinguished() {
        let mut watch = TcpCheck::new(member(u64::MAX), Instant::ORIGIN);
        let now = Instant::ORIGIN + PERIOD;
        assert_eq!(watch.answered_at(), None);
        watch.heard(ExchangeId(1), now);
        assert_eq!(watch.answered_at(), Some(now));
        assert!(watch.ended(ExchangeId(1)));
        assert!(!watch.ended(ExchangeId(1)), "it is forgotten");
        assert!(!watch.ended(ExchangeId(2)));
    }
}
