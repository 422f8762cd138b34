//! The cluster forgets an ephemeral member soon after it has died or left.

use rustix::process::Signal;
use support::{Agent, Cluster, all_alive, binary, member};

#[test]
fn a_dead_or_departed_ephemeral_member_is_forgotten() {
    let cluster = Cluster::new(&["--profile", "local"]);
    let [n1, n2, mut n3] = cluster.start();
    let spot = ["--ephemeral", "2s", "--join", &n1.gossip];
    let (mut n4, n5) = (cluster.launch(3, &spot), cluster.launch(4, &spot));
    all_alive([&n1, &n2, &n3, &n4, &n5]);
    n3.kill();
    for agent in [&n1, &n2] {
        agent.wait_for("n3 dead", |table| member(table, "n3")["status"] == "dead");
    }
    n4.kill();
    n5.signal(Signal::TERM);
    for agent in [&n1, &n2] {
        let table = agent.wait_for("n4 and n5 forgotten", |table| {
            member(table, "n4").is_null() && member(table, "n5").is_null()
        });
        assert_eq!(member(&table, "n3")["status"], "dead");
    }
}

#[test]
fn the_retention_is_a_field_that_follows_the_setting() {
    let cluster = Cluster::new(&["--profile", "local"]).persistent();
    let n1 = cluster.launch(0, &[]);
    let spot = ["--ephemeral", "5m", "--join", &n1.gossip];
    let mut n2 = cluster.launch(1, &spot);
    assert!(n2.command(&["tags", "set", "zone=a"]).status.success());
    let table = n1.wait_for("the tag", |table| {
        member(table, "n2")["tags"]["zone"] == "a"
    });
    assert_eq!(member(&table, "n2")["ephemeral_s"], 300);
    assert_eq!(member(&table, "n2")["tags"].as_object().unwrap().len(), 1);
    assert!(member(&table, "n1").get("ephemeral_s").is_none());

    n2.kill();
    n1.wait_for("n2 dead", |table| member(table, "n2")["status"] == "dead");
    let output = n1.command(&["doctor"]);
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text
        .lines()
        .find(|line| line.contains("ephemeral, and dead since"));
    assert!(line.is_some_and(|line| line.starts_with("note")), "{text}");

    let n2: Agent = cluster.launch(1, &spot[2..]);
    let own = n2.json("/v1/members");
    assert!(member(&own, "n2").get("ephemeral_s").is_none(), "{own:#}");
}

#[test]
fn an_invalid_retention_is_refused_with_the_range() {
    for value in ["0s", "1500ms", "25h", "true", "5"] {
        let output = binary::run(&["agent", "--ephemeral", value], &[]);
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{error}");
        assert!(error.contains("from 1s to 24h"), "{error}");
    }
}
