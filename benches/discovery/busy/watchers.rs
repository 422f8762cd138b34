//! One blocking query per agent.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use super::RETRY_PAUSE;
use super::plan::Plan;
use crate::clients::{Http, WAIT_MAX};
use crate::instance::health_path;

/// Counts the queries' responses. Once this is dropped, no query is repeated.
pub struct Watchers(Arc<AtomicUsize>);

impl Watchers {
    pub fn start(plan: &Plan) -> Self {
        let wakes = Arc::new(AtomicUsize::new(0));
        for (agent, &service) in plan.watched.iter().enumerate() {
            let wakes = Arc::downgrade(&wakes);
            thread::spawn(move || {
                let (mut http, path) = (Http::new(agent), health_path(service));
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

    pub fn wakes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}
