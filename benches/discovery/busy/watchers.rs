//! Keeps blocking queries open at the agents, as local proxies would, and counts their responses.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::RETRY_PAUSE;
use super::plan::Plan;
use crate::clients::{Http, WAIT_MAX};
use crate::instance::health_path;

/// Counts the *wakes*, which are the responses to the queries. The threads hold only weak references to
/// the counter, so they repeat no query once this is dropped.
pub struct Watchers(Arc<AtomicUsize>);

impl Watchers {
    pub fn start(plan: &Plan) -> Self {
        // Each watcher has a connection, so raise the limit on open files.
        let limit = getrlimit(Resource::Nofile);
        setrlimit(
            Resource::Nofile,
            Rlimit {
                current: limit.maximum,
                ..limit
            },
        )
        .expect("the hard limit is allowed");

        let wakes = Arc::new(AtomicUsize::new(0));
        for (agent, &service) in (0..plan.agents).cycle().zip(&plan.watched) {
            let wakes = Arc::downgrade(&wakes);
            thread::spawn(move || {
                let mut http = Http::new(agent);
                let path = health_path(service);
                while wakes.strong_count() > 0 {
                    if http.get_next(&path, WAIT_MAX).is_none() {
                        thread::sleep(RETRY_PAUSE);
                    } else if let Some(wakes) = wakes.upgrade() {
                        wakes.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
        Watchers(wakes)
    }

    /// The number of responses so far.
    pub fn wakes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}
