//! Discovery on an agent that has lost all its peers.

use rustix::process::Signal;
use support::tools::{clean, require, run};
use support::{Cluster, all_alive, count};

use super::{offer, offering};

#[test]
#[ignore = "needs dig"]
fn an_isolated_agent_returns_errors_until_it_reaches_a_peer() {
    let mut agents = offering(3, &["--doubt-timeout=0s"]);
    let agent = agents.remove(0);
    // Only the peers keep the tag `green`.
    let untagged = agent.put("/v1/self/services/web", r#"{"port": 80}"#);
    assert_eq!(untagged.unwrap().status, 200);
    // Refused connections would show that the network works.
    agents.iter().for_each(|peer| peer.signal(Signal::STOP));

    let passing = "/v1/health/service/web?passing&tag=green";
    agent.wait_for_status(passing, 503);
    agent.wait_for_status("/v1/sd/prometheus", 503);
    let routable = "/v1/services?passing&instance_tag=green";
    agent.wait_for_status(routable, 503);
    let own = agent.json("/v1/services?passing");
    assert_eq!(
        (&own["complete"], &own["instances"][0]["member"]),
        (&false.into(), &"n1".into())
    );

    require("dig");
    let (ip, port) = agent.dns.rsplit_once(':').unwrap();
    let query = [&format!("@{ip}"), "-p", port, "green.web.service.rumord."];
    let response = clean(&run("dig", &query, ""));
    assert!(response.contains("status: SERVFAIL"), "{response}");

    let _peer = offer("n4", Some(&agent.gossip), &[]);
    agent.wait_for_status(passing, 200);
    agent.wait_for_status(routable, 200);
    agent.wait_for_status("/v1/sd/prometheus", 200);
}

#[test]
fn lookups_offer_the_instances_in_doubt_but_monitoring_does_not() {
    let cluster = Cluster::new(&["--profile=local"]);
    let agent = cluster.launch(0, &["--tag=zone=a"]);
    let far = cluster.launch(
        1,
        &["--join", &agent.gossip, "--tag=zone=b", "--service=web=80"],
    );
    let flags = [
        "--join",
        &agent.gossip,
        "--tag=zone=a",
        "--service=web=80",
        "--service=db=81",
    ];
    let near = [2, 3, 4].map(|index| cluster.launch(index, &flags));
    all_alive(near.iter().chain([&agent, &far]));
    clean(&agent.command_line("wait --service web --healthy 4"));

    near.iter().for_each(|peer| peer.signal(Signal::STOP));
    let table = agent.wait_for("the deaths", |table| count(table, "dead") == 3);
    assert_eq!(table["in_doubt"], serde_json::json!(["n3", "n4", "n5"]));

    let db = agent.json("/v1/services?passing&service=db");
    assert_eq!(db["complete"], true);
    let last = &db["instances"][2];
    assert_eq!(
        [&last["doubt"], &last["health"]],
        ["unreachable", "critical"]
    );
    assert_eq!(last["routable"], false);

    let nearby = agent.json("/v1/services?nearby&service=web");
    assert_eq!(nearby["instances"][0]["member"], "n2");
    assert!(nearby["instances"][1].is_null(), "{nearby}");

    for (path, check, status) in [
        ("service/db", "/0/Checks/0", "passing"),
        ("service/web", "/1/Checks/0", "critical"),
        ("checks/db", "/0", "critical"),
        ("node/n3", "/0", "critical"),
        ("state/any", "/2", "critical"),
    ] {
        let answer = agent.json(&format!("/v1/health/{path}"));
        let check = answer.pointer(check).expect(path);
        assert_eq!(
            [&check["Node"], &check["CheckID"], &check["Status"]],
            ["n3", "serfHealth", status],
            "{path}"
        );
    }
    assert_eq!(
        agent
            .get("/v1/sd/prometheus?service=db")
            .unwrap()
            .body
            .trim(),
        "[]"
    );
    assert!(
        !agent
            .command_line("wait --service db --timeout 1s")
            .status
            .success()
    );
}
