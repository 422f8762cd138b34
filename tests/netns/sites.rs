//! A cluster that spans two sites.

use std::ops::RangeInclusive;
use std::thread;
use std::time::Duration;

use support::netns::{Host, Lab, v4};

use crate::cluster::all_alive;

const SITES: [(&str, RangeInclusive<usize>); 2] = [("main", 1..=17), ("branch", 18..=20)];
/// The length of the fault in seconds. An eviction takes about ten.
const FAULT_SECONDS: usize = 40;

fn offered(host: &Host, service: &str) -> Option<usize> {
    let answer = host.get(&format!("/v1/services?passing&service={service}"));
    answer.json()["instances"].as_array().map(Vec::len)
}

pub fn a_lossy_link_leaves_a_small_site_its_own_instances() {
    let (mut lab, seed) = (Lab::new(20), v4(1).to_string());
    for (zone, numbers) in SITES {
        let (tag, service) = (format!("zone={zone}"), format!("{zone}=80"));
        for number in numbers {
            let flags = [
                "--profile",
                "wan",
                "--join",
                &seed,
                "--tag",
                &tag,
                "--service",
                &service,
            ];
            lab.hosts[number - 1].start(&format!("n{number}"), &flags);
        }
    }
    all_alive(&lab);
    for ((_, own), (_, other)) in SITES.into_iter().zip(SITES.into_iter().rev()) {
        let (first, last) = (v4(*other.start()), v4(*other.end()));
        let rule = format!("ip saddr {first}-{last} numgen random mod 100 < 60 drop");
        own.for_each(|number| lab.hosts[number - 1].filter(&rule));
    }
    let (branch, mut incomplete) = (&lab.hosts[17..], 0);
    for _ in 0..FAULT_SECONDS {
        thread::sleep(Duration::from_secs(1));
        incomplete += usize::from(branch.iter().any(|it| offered(it, "branch") != Some(3)));
    }
    // An agent that waits for a processor can be suspected for a moment.
    assert!(
        incomplete <= FAULT_SECONDS / 10,
        "{incomplete} incomplete answers"
    );
    lab.hosts.iter().for_each(Host::clear_filter);
    all_alive(&lab);
    for (_, numbers) in SITES {
        for host in &lab.hosts[numbers.start() - 1..*numbers.end()] {
            let log = host.get("/v1/events?kind=member-dead").json();
            for death in log["events"].as_array().unwrap() {
                let name = death["member"].as_str().unwrap();
                assert!(!numbers.contains(&name[1..].parse().unwrap()), "{death}");
            }
        }
    }
}
