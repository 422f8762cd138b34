//! Starts one agent per host and checks their member tables.

use std::thread;
use std::time::Duration;

use support::count;
use support::netns::{Lab, v4};

/// Longer than failure detection takes.
const SETTLE_TIME: Duration = Duration::from_secs(8);

/// Starts n1 to n`hosts` with the first two as seeds, and waits until all are alive.
pub fn cluster(hosts: usize) -> Lab {
    let mut lab = Lab::new(hosts);
    let (first, second) = (v4(1).to_string(), v4(2).to_string());
    for (host, number) in lab.hosts.iter_mut().zip(1..) {
        let name = format!("n{number}");
        host.start(&name, &["--join", &first, "--join", &second]);
    }
    all_alive(&lab);
    lab
}

/// Waits until all tables show all agents alive and nobody else.
pub fn all_alive(lab: &Lab) {
    let agents = lab.hosts.iter().filter(|host| host.runs()).count();
    alive(lab, agents);
}

/// Waits until the tables of all agents show `members` alive and nobody else.
pub fn alive(lab: &Lab, members: usize) {
    let whole = |table: &serde_json::Value| {
        count(table, "alive") == members as u64
            && table["members"]
                .as_array()
                .is_some_and(|rows| rows.len() == members)
    };
    lab.on_all(|host| {
        if host.runs() {
            host.wait_for("all alive", whole);
        }
    });
}

/// Lets pending suspicions finish, then waits until all members are alive.
pub fn calm(lab: &Lab) {
    thread::sleep(SETTLE_TIME);
    all_alive(lab);
}

/// Lets pending suspicions finish, then asserts that no agent ever declared a death.
pub fn nobody_dies(lab: &Lab) {
    calm(lab);
    for host in lab.hosts.iter().filter(|host| host.runs()) {
        assert_eq!(host.events("member-dead"), 0, "{:#}", host.table());
    }
}
