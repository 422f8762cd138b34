//! Join lists that include the node itself, in every start order.

use std::thread;
use std::time::Duration;

use support::netns::{Lab, v4};

use crate::cluster::all_alive;

const ORDERS: [[usize; 3]; 6] = [
    [1, 2, 3],
    [1, 3, 2],
    [2, 1, 3],
    [2, 3, 1],
    [3, 1, 2],
    [3, 2, 1],
];
/// Delays between starts, from none to longer than a failed join.
const PAUSES: [Duration; 3] = [
    Duration::ZERO,
    Duration::from_millis(700),
    Duration::from_secs(2),
];

/// hashicorp/consul#2868, akka/akka#25820, grafana/agent#4465: joining oneself counted as success,
/// and nodes that started together made two clusters that never met.
pub fn a_shared_join_list_forms_one_cluster() {
    let lists: Vec<String> = (1..=3).map(|number| v4(number).to_string()).collect();
    let mut arguments = Vec::new();
    lists
        .iter()
        .for_each(|address| arguments.extend(["--join", address]));
    thread::scope(|scope| {
        for (order, pause) in ORDERS.iter().zip(PAUSES.iter().cycle()) {
            let arguments = &arguments;
            scope.spawn(move || {
                let mut lab = Lab::new(3);
                for number in order {
                    lab.hosts[number - 1].start(&format!("n{number}"), arguments);
                    thread::sleep(*pause);
                }
                all_alive(&lab);
                for host in &lab.hosts {
                    host.ask(|agent| agent.wait_for_status("/readyz", 200));
                }
            });
        }
    });
}
