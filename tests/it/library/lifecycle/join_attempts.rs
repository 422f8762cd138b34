//! A node says why each of its join addresses has failed.

use std::net::TcpListener;
use std::time::Duration;

use rumord::TestNetwork;
use rumord::protocol::JoinOutcome;
use support::problems::failed_checks;
use support::{Agent, NOBODY, own_address, poll};
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn a_program_reads_the_latest_outcome_of_each_address() {
    let network = TestNetwork::new(1);
    let _seed = network.node("n1").spawn().await.unwrap();
    let _foreign = network.node("n2").cluster("other").spawn().await.unwrap();
    network.partition(&["n1"], &["new"]);

    // A test network resolves every name except those of SRV records.
    let node = network
        .node("new")
        .join(["_typo._tcp.test", "n1", "n2"])
        .spawn()
        .await
        .unwrap();

    sleep(Duration::from_secs(30)).await;
    let attempts = node.join_attempts().await.unwrap();
    assert_eq!(attempts.len(), 3);
    for (attempt, cause) in attempts
        .iter()
        .zip(["spelling", "firewalls", "another cluster"])
    {
        assert!(attempt.to_string().contains(cause), "{attempt}");
    }

    network.heal();
    sleep(Duration::from_secs(120)).await;
    let attempts = node.join_attempts().await.unwrap();
    std::assert_matches!(attempts[1].outcome, Some(Ok(JoinOutcome::Joined { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_join_waits_for_its_silent_addresses_concurrently() {
    let network = TestNetwork::new(1);
    let silent = ["s1", "s2", "s3"];
    let mut others = Vec::new();
    for name in silent.into_iter().chain(["seed"]) {
        others.push(network.node(name).spawn().await.unwrap());
    }
    let node = network.node("new").spawn().await.unwrap();
    network.partition(&silent, &["new"]);

    let start = Instant::now();
    let addresses = ["s1", "s2", "s3", "seed"].map(String::from);
    let results = node.join(addresses.into()).await.unwrap();

    // An attempt times out after ten seconds.
    assert_eq!(start.elapsed().as_secs(), 10, "{results:?}");
    assert_eq!(results.len(), 4);
    assert_eq!(node.snapshot().members.len(), 2);
}

#[test]
fn doctor_names_each_cause_and_fails_only_until_the_agent_has_joined() {
    let seed = Agent::start("n1", &[]);
    let foreign = Agent::start("n2", &["--cluster", "other"]);
    let silent = TcpListener::bind(own_address()).unwrap();
    let silent = silent.local_addr().unwrap().to_string();
    let causes = [
        (NOBODY, "was refused"),
        (&seed.http, "sent no gossip"),
        (&foreign.gossip, "another cluster"),
        (&silent, "no response"),
    ];
    let flags = causes.map(|(address, _)| ["--join", address]);
    let flags = [flags.as_flattened(), &["--pause-tolerance", "1m"]].concat();
    let agent = Agent::start("n3", &flags);

    poll("a line for each address", || {
        let failed = failed_checks(&agent);
        let is_named = |(address, cause): &(&str, &str)| {
            failed
                .lines()
                .any(|line| line.contains(address) && line.contains(cause))
        };
        causes.iter().all(is_named).then_some(())
    });
    let members = agent.command(&["members"]);
    assert!(members.status.success());
    assert!(String::from_utf8_lossy(&members.stderr).contains("has not joined"));

    assert!(agent.command(&["join", &seed.gossip]).status.success());
    poll("no failed join", || {
        (!failed_checks(&agent).contains("join")).then_some(())
    });
    assert!(String::from_utf8_lossy(&agent.command(&["doctor"]).stdout).contains(NOBODY));
    assert_eq!(agent.command(&["members"]).stderr, b"");
}
