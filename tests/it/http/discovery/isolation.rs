//! Discovery on an agent that has lost all its peers.

use rustix::process::Signal;
use support::tools::{clean, require, run};

use super::{offer, offering};

#[test]
#[ignore = "needs dig"]
fn an_isolated_agent_returns_errors_until_it_reaches_a_peer() {
    let mut agents = offering(3, &[]);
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
