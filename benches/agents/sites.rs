//! Times tag changes in a cluster that spans three sites, and measures their traffic between the sites.

use std::thread;
use std::time::{Duration, Instant};

use crate::Plan;
use crate::cluster::{Cluster, DRAIN};
use crate::links::{self, Traffic};
use crate::program::Program;

/// Time for the retransmissions of a change to end, so that changes share no datagram.
const AFTERMATH: Duration = Duration::from_secs(2);

/// The results of changes that start in the first site.
pub struct SiteResults {
    pub title: String,
    /// The time until the last member had each change, in a cluster of that site alone.
    pub alone: Vec<Duration>,
    /// The same in each site of the whole cluster.
    pub sites: [Vec<Duration>; 3],
    /// The traffic of one change, beyond the idle traffic.
    pub per_change: Traffic,
}

/// Measures the first site alone, and then all three.
pub fn measure(plan: &Plan, program: Program, site_size: usize) -> SiteResults {
    eprintln!("measuring {program}");
    let start = |sites: usize| {
        let nodes = sites * site_size;
        let (cluster, _) =
            Cluster::start(program, nodes, Some(site_size), &plan.profile, plan.timeout);
        cluster
    };

    let alone = {
        let mut cluster = start(1);
        (0..plan.changes).map(|_| cluster.change_tag()).collect()
    };

    let mut cluster = start(links::DELAYS.len());
    thread::sleep(DRAIN);
    let mut sites = [const { Vec::new() }; 3];
    let (busy, busy_length) = traffic_during(|| {
        for _ in 0..plan.changes {
            let times = cluster.change_tag_per_observer();
            for (site, site_times) in sites.iter_mut().zip(times.chunks(site_size)) {
                site.extend(site_times.iter().max());
            }
            thread::sleep(AFTERMATH);
        }
    });

    // Subtract the traffic that an idle cluster would have sent in the same time.
    let (idle, idle_length) = traffic_during(|| thread::sleep(plan.idle));
    let scale = busy_length.div_duration_f64(idle_length);
    let per_change = |busy: f64, idle: f64| (busy - scale * idle) / plan.changes as f64;
    SiteResults {
        title: program.to_string(),
        alone,
        sites,
        per_change: Traffic {
            total: per_change(busy.total, idle.total),
            between_sites: per_change(busy.between_sites, idle.between_sites),
        },
    }
}

/// Runs `work`, and returns its traffic and its length.
fn traffic_during(work: impl FnOnce()) -> (Traffic, Duration) {
    let before = links::traffic();
    let start = Instant::now();
    work();

    let after = links::traffic();
    let traffic = Traffic {
        total: after.total - before.total,
        between_sites: after.between_sites - before.between_sites,
    };
    (traffic, start.elapsed())
}
