//! Consul's checks for the only instances of a service, while their member is suspect.

use rustix::process::Signal;
use serde_json::Value;
use support::tools::clean;
use support::{Cluster, member};

fn statuses(checks: &Value) -> Vec<&Value> {
    checks
        .as_array()
        .unwrap()
        .iter()
        .map(|check| &check["Status"])
        .collect()
}

#[test]
fn a_suspicion_adds_no_warning_to_an_offered_instance_and_hides_no_real_one() {
    let [n1, n2, _n3] = Cluster::new(&["--pause-tolerance", "5m"]).start();
    for line in [
        "service add db --port 1",
        "service add mail --port 2 --check-ttl 1h",
        "service report mail warning",
        "wait --converged",
    ] {
        clean(&n2.command_line(line));
    }
    n2.signal(Signal::STOP);
    n1.wait_for("the suspicion", |table| {
        member(table, "n2")["status"] == "suspect"
    });

    for (query, expected) in [
        ("db", &["passing"][..]),
        ("db?passing", &["passing"]),
        ("mail", &["passing", "warning"]),
    ] {
        let entries = n1.json(&format!("/v1/health/service/{query}"));
        assert_eq!(statuses(&entries[0]["Checks"]), expected, "{query}");
    }
    assert_eq!(statuses(&n1.json("/v1/health/node/n2")), ["warning"; 2]);
}
