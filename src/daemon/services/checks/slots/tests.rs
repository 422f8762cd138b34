//! A crowd of checks in virtual time.

use std::sync::Arc;

use tokio::time::sleep;

use super::*;
use crate::daemon::services::checks::Outcome;
use crate::member::Health;

const DESCRIPTORS: usize = 128;
const CROWD: usize = 300;
const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_hours(1);
const INSTANT: Duration = Duration::from_millis(5);

#[derive(Clone)]
struct Host {
    slots: Arc<CheckSlots>,
    descriptors: Arc<Semaphore>,
}

impl Host {
    fn new() -> Self {
        support::watchdog::watch();
        Host {
            slots: Arc::new(CheckSlots::new(DESCRIPTORS)),
            descriptors: Arc::new(Semaphore::new(DESCRIPTORS)),
        }
    }

    /// Runs a check whose target answers after `latency`. Returns its status and the time taken.
    async fn run(&self, demand: &mut Demand, latency: Duration) -> (Health, Duration) {
        let (start, cost, limit) = (Instant::now(), demand.cost, demand.timeout);
        let run = || async move {
            let open = self.descriptors.try_acquire_many(cost);
            let _open = open.expect("the checks stay within their descriptors");
            let answer = timeout(limit, sleep(latency)).await;
            Outcome::new(answer.map_or(Health::Critical, |()| Health::Passing), "")
        };
        (self.slots.run(demand, run).await.status, start.elapsed())
    }

    /// Runs each of a crowd of checks once.
    fn crowd(&self, limit: Duration, latency: Duration) -> tokio::task::JoinSet<Health> {
        let check = |number: usize| {
            let (host, mut demand) = (self.clone(), demand(limit));
            demand.cost = [1, 1, 1, 2, 8][number % 5];
            async move { host.run(&mut demand, latency).await.0 }
        };
        (0..CROWD).map(check).collect()
    }
}

fn demand(timeout: Duration) -> Demand {
    Demand {
        cost: 1,
        interval: SECOND,
        timeout,
        is_critical: true,
        history: History::Unknown,
    }
}

#[tokio::test(start_paused = true)]
async fn hanging_checks_delay_neither_answers_nor_new_failures() {
    let host = Host::new();
    let mut checks = [INSTANT, 3 * SECOND].map(|latency| (demand(5 * SECOND), latency));
    for (demand, latency) in &mut checks {
        host.run(demand, *latency).await;
    }
    let mut crowd = host.crowd(HOUR, 2 * HOUR);
    for _ in 0..20 {
        sleep(SECOND).await;
        for (demand, latency) in &mut checks {
            let (status, time) = host.run(demand, *latency).await;
            assert_eq!(status, Health::Passing);
            assert!(time < *latency + SECOND, "{time:?}");
        }
    }
    let (status, time) = host.run(&mut demand(SECOND), INSTANT).await;
    assert!(status == Health::Passing && time < SECOND, "new: {time:?}");

    let (failing, _) = &mut checks[0];
    failing.is_critical = false;
    let (status, time) = host.run(failing, HOUR).await;
    assert!(status == Health::Critical && time < 6 * SECOND, "{time:?}");
    failing.is_critical = true;
    let (status, time) = host.run(failing, INSTANT).await;
    assert!(status == Health::Passing && time < 90 * SECOND, "{time:?}");
    assert!(crowd.try_join_next().is_none());
}

#[tokio::test(start_paused = true)]
async fn every_check_gets_its_whole_timeout() {
    for (latency, status) in [(9 * SECOND, Health::Passing), (HOUR, Health::Critical)] {
        let results = Host::new().crowd(10 * SECOND, latency).join_all().await;
        assert_eq!(results, [status; CROWD]);
    }
}
