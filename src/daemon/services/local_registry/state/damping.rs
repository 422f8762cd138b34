//! Turns the results of a periodic check into state changes: rise and fall counts, and flap damping.

use std::time::Duration;

use tokio::time::Instant;

use crate::member::Health;

/// A check is flapping once it has got worse this often within [`FLAP_WINDOW`].
const FLAP_THRESHOLD: usize = 4;
const FLAP_WINDOW: Duration = Duration::from_secs(60);
/// The time for which a flapping check must keep succeeding before it recovers. It doubles with each further failure.
/// The doubling stops at 32 s, so that an instance that has become stable is back in traffic soon.
const HOLD_MIN: Duration = Duration::from_secs(2);
const HOLD_DOUBLINGS_MAX: usize = 4;

/// The recent results of one check.
#[derive(Clone)]
pub(super) struct Damper {
    /// False while the state is a mere default, which the next result replaces at once. A result establishes the
    /// state, and so does an explicit initial status.
    is_established: bool,
    streak: Option<Streak>,
    /// The recent times at which the state got worse.
    failures: Vec<Instant>,
}

/// Consecutive results that are all worse, or all better, than the current state.
#[derive(Clone, Copy)]
struct Streak {
    worse: bool,
    count: u32,
    since: Instant,
}

impl Damper {
    /// Unless the check has an explicit initial status, its first result applies at once.
    pub(crate) fn new(has_initial_status: bool) -> Self {
        Damper {
            is_established: has_initial_status,
            streak: None,
            failures: Vec::new(),
        }
    }

    /// Returns the state after `result`. The state worsens after `fall` consecutive worse results, and improves after
    /// `rise` better ones. Damping delays only recoveries, so a flapping instance stays out of traffic.
    pub(crate) fn next(
        &mut self,
        current: Health,
        result: Health,
        (rise, fall): (u32, u32),
        now: Instant,
    ) -> Health {
        let is_first = !std::mem::replace(&mut self.is_established, true);
        let worse = result > current;
        // The streak ends here, unless the result continues it and it is put back below.
        let streak = self.streak.take().filter(|streak| streak.worse == worse);
        if is_first || result == current {
            return result;
        }
        let mut streak = streak.unwrap_or(Streak {
            worse,
            count: 0,
            since: now,
        });
        streak.count = streak.count.saturating_add(1);
        self.failures.retain(|&time| now - time < FLAP_WINDOW);
        if worse && streak.count >= fall {
            self.failures.push(now);
            result
        } else if !worse && streak.count >= rise && now - streak.since >= self.hold() {
            result
        } else {
            self.streak = Some(streak);
            current
        }
    }

    /// How long the results must have been better before the state improves. Zero unless the check is flapping.
    fn hold(&self) -> Duration {
        let excess = self.failures.len().checked_sub(FLAP_THRESHOLD);
        excess.map_or(Duration::ZERO, |excess| {
            HOLD_MIN * (1 << excess.min(HOLD_DOUBLINGS_MAX))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds one result per second. Each letter is the initial of a state.
    fn states(counts: (u32, u32), results: &str) -> String {
        let (mut damper, mut state, mut now) =
            (Damper::new(false), Health::Critical, Instant::now());
        let next = |letter| {
            let result = Health::ALL
                .into_iter()
                .find(|health| health.as_str().starts_with::<char>(letter));
            now += Duration::from_secs(1);
            state = damper.next(state, result.unwrap(), counts, now);
            &state.as_str()[..1]
        };
        results.chars().map(next).collect()
    }

    #[test]
    fn changes_need_consecutive_results_except_for_the_first() {
        assert_eq!(states((2, 3), "pccpcccpcpp"), "ppppppccccp");
        assert_eq!(states((2, 2), "pwcww"), "ppccw");
    }

    #[test]
    fn a_flapping_check_stays_critical_until_it_is_stable() {
        assert_eq!(states((1, 1), "pcpcpcpcpcpcpppc"), "pcpcpcpcccccccpc");
    }

    #[test]
    fn old_failures_do_not_delay_a_recovery() {
        let results = format!("pcpcpcpc{}cp", "p".repeat(60));
        assert!(states((1, 1), &results).ends_with("pcp"));
    }
}
