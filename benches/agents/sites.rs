//! Times tag changes in a cluster that spans three sites, and measures their traffic between the sites.

use std::thread;
use std::time::{Duration, Instant};

use crate::Plan;
use crate::cluster::{Cluster, DRAIN};
use crate::links;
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
    /// The bytes per change beyond the idle traffic, and those of them between sites.
    pub bytes: [f64; 2],
}

pub fn measure(plan: &Plan, program: Program, site_size: usize) -> SiteResults {
    eprintln!("measuring {program}");
    let start = |sites: usize| {
        Cluster::start(
            program,
            sites * site_size,
            Some(site_size),
            &plan.profile,
            plan.timeout,
        )
        .0
    };
    let alone = {
        let mut cluster = start(1);
        (0..plan.changes).map(|_| cluster.change_tag()).collect()
    };
    let mut cluster = start(links::DELAYS.len());
    thread::sleep(DRAIN);
    let mut sites = [const { Vec::new() }; 3];
    let (busy, length) = traffic(|| {
        for _ in 0..plan.changes {
            for (site, times) in sites
                .iter_mut()
                .zip(cluster.change_tag_at_each().chunks(site_size))
            {
                site.extend(times.iter().max());
            }
            thread::sleep(AFTERMATH);
        }
    });
    let (idle, idle_length) = traffic(|| thread::sleep(plan.idle));
    let scale = length.div_duration_f64(idle_length);
    SiteResults {
        title: program.to_string(),
        alone,
        sites,
        bytes: [0, 1].map(|it| (busy[it] - scale * idle[it]) / plan.changes as f64),
    }
}

fn traffic(work: impl FnOnce()) -> ([f64; 2], Duration) {
    let (before, start) = (links::bytes(), Instant::now());
    work();
    let after = links::bytes();
    ([0, 1].map(|it| after[it] - before[it]), start.elapsed())
}
