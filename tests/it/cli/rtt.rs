//! `rumord rtt` and nearest-first ordering against real agents.

use serde_json::Value;
use support::{Agent, Cluster, STEADY, poll};

#[test]
fn round_trips_are_estimated_between_any_two_members() {
    let [agent, _n2, _n3] = Cluster::new(&STEADY).start();
    let json = |arguments: &[&str]| {
        let output = agent.command(&[arguments, &["--format=json"]].concat());
        serde_json::from_slice::<Value>(&output.stdout).ok()
    };
    for (arguments, to) in [(&["rtt", "n2"][..], "n1"), (&["rtt", "N2", "n3"], "n3")] {
        let body = poll("an estimate", || {
            json(arguments).filter(|body| body["estimated_rtt_ms"].as_f64() > Some(0.0))
        });
        assert_eq!([&body["from"], &body["to"]], ["n2", to]);
    }
    poll("a falling error", || {
        (agent.metric("rumord_coordinate_error_ratio", &[]) < 1.5).then_some(())
    });

    let table = json(&["members"]).unwrap();
    assert!(
        table["members"][2]["coordinate"]["vector_ms"][3].is_f64(),
        "{table}"
    );
    for (flag, first) in [("--near=n3", "n3 "), ("--near", "n1 ")] {
        let text = String::from_utf8(agent.command(&["members", flag]).stdout).unwrap();
        assert!(text.lines().nth(1).unwrap().starts_with(first), "{text}");
    }

    let unknown = agent.command(&["rtt", "n2", "nobody"]);
    assert_eq!(unknown.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("nobody"));

    assert_consul_coordinates_are_selected_and_sorted(&agent);
}

fn assert_consul_coordinates_are_selected_and_sorted(agent: &Agent) {
    let nodes = |target: &str| {
        let list = agent.json(&format!("/v1/coordinate/{target}"));
        let entries = list.as_array().unwrap().iter();
        Vec::from_iter(entries.map(|entry| entry["Node"].clone()))
    };
    poll("all coordinates", || {
        (nodes("nodes").len() == 3).then_some(())
    });

    assert_eq!(nodes("nodes?near=n3")[0], "n3");
    assert_eq!(nodes("node/n2"), ["n2"]);
    for target in ["nodes", "node/n2"] {
        assert!(nodes(&format!("{target}?node-meta=zone:none")).is_empty());
    }
}
