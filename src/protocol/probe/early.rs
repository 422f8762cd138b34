//! Limits *early* probes: those sent ahead of the schedule, because the application has reported a failed request to a
//! member.

use std::collections::VecDeque;

use crate::member::NameHash;
use crate::time::Instant;

use crate::protocol::config::Config;

/// The maximum number of early probes per period, so that even wrong reports add little traffic.
pub const EARLY_PROBES_MAX: usize = 4;

/// The members probed out of turn within the last period.
#[derive(Clone, Debug, Default)]
pub struct EarlyProbes(VecDeque<(NameHash, Instant)>);

impl EarlyProbes {
    /// Whether `member` may be probed out of turn now. If so, the probe is counted.
    pub fn admit(&mut self, member: NameHash, now: Instant, config: &Config) -> bool {
        let is_recent = |&(_, at): &(NameHash, Instant)| now.since(at) < config.probe_period;
        while self.0.front().is_some_and(|held| !is_recent(held)) {
            self.0.pop_front();
        }

        if self.0.len() >= EARLY_PROBES_MAX || self.0.iter().any(|&(held, _)| held == member) {
            return false;
        }
        self.0.push_back((member, now));
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn early_probes_are_limited_per_member_and_in_total() {
        let config = Config::lan();
        let member = |n: u8| NameHash::from_wire([n; 8]);
        let mut early = EarlyProbes::default();
        let mut now = Instant::ORIGIN + Duration::from_secs(1);
        assert!(early.admit(member(0), now, &config));
        assert!(!early.admit(member(0), now, &config), "within a period");
        let admitted = (1..100).filter(|&n| early.admit(member(n), now, &config));
        assert_eq!(admitted.count(), EARLY_PROBES_MAX - 1);
        now = now + config.probe_period;
        assert!(early.admit(member(0), now, &config));
    }
}
