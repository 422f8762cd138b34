//! Removal of members with `rumord forget`.

mod filters;

use std::process::Output;

use rustix::process::Signal;
use serde_json::Value;
use support::tools::{clean, failed};
use support::{Agent, Cluster, Dir, STEADY, count, member, three};

/// Runs `rumord forget` against `agent`.
fn forget(agent: &Agent, arguments: &[&str]) -> Output {
    agent.command(&[&["forget"], arguments].concat())
}

/// Asserts success and returns stdout.
fn done(agent: &Agent, arguments: &[&str]) -> String {
    clean(&forget(agent, arguments))
}

/// Asserts exit code 1 and returns the single line of stderr.
fn refused(agent: &Agent, arguments: &[&str]) -> String {
    let stderr = failed(&forget(agent, arguments), 1);
    assert_eq!(stderr.trim_end().lines().count(), 1, "{stderr}");
    stderr
}

fn is_dead(table: &Value) -> bool {
    member(table, "n3")["status"] == "dead"
}

fn is_listed(table: &Value) -> bool {
    !member(table, "n3").is_null()
}

fn events(agent: &Agent, kind: &str) -> f64 {
    agent.metric("rumord_events_total", &[&format!("kind=\"{kind}\"")])
}

/// grafana/mimir#3340, loki#14847: the page still showed the member when another replica answered,
/// and a second press of the button was a cryptic error.
#[test]
fn a_dead_member_is_gone_from_every_table_and_a_repeat_is_no_error() {
    let [first, second, mut third] = Cluster::new(&[]).start();
    third.kill();
    for agent in [&first, &second] {
        agent.wait_for("n3 dead", is_dead);
    }
    let all = "n3 is forgotten; confirmed by 2 of 2 alive members\n";
    assert_eq!(done(&first, &["n3", "--wait"]), all);
    for agent in [&first, &second] {
        agent.wait_for("no n3", |table| !is_listed(table));
        assert_eq!(done(agent, &["N3", "--wait"]).to_lowercase(), all);
        assert_eq!(events(agent, "member-forgotten"), 1.0);
    }
    let third = Agent::start("n3", &["--join", &first.gossip]);
    for agent in [&first, &second, &third] {
        agent.wait_for("n3 back", |table| count(table, "alive") == 3);
    }
}

/// hashicorp/serf PR#504 (#500): removing a name that does not exist was a success, also with a
/// letter in the wrong place.
#[test]
fn an_unknown_name_and_the_node_itself_are_errors_that_change_nothing() {
    let first = Agent::start("n1", &[]);
    let index = |agent: &Agent| agent.members(0).unwrap()["index"].clone();
    let before = index(&first);
    for name in ["nosuch", "n-1", "no such", "../self", ""] {
        let stderr = refused(&first, &[name]);
        assert!(
            stderr.contains("no member") || stderr.contains("no route"),
            "{stderr}"
        );
    }
    let stderr = refused(&first, &["n1"]);
    assert!(stderr.contains("rumord leave"), "{stderr}");
    assert_eq!(index(&first), before);
}

/// redis/redis#1410, hashicorp/serf#359, consul#13379: removing a running node said ok, and left
/// it "leaving" on some nodes for days, or it came back after a minute.
#[test]
fn a_running_member_is_probed_and_not_forgotten() {
    let agents = Cluster::new(&STEADY).start();
    let [first, second, _] = &agents;
    let asked = done(first, &["n3"]);
    assert!(asked.starts_with("probing n3;"), "{asked}");
    let stderr = refused(first, &["n3", "--wait"]);
    assert!(
        stderr.contains("n3 is still running: it answered"),
        "{stderr}"
    );
    let stderr = refused(second, &["n3", "--wait"]);
    assert!(
        stderr.contains("n3 is still running: it answered"),
        "{stderr}"
    );
    for agent in &agents {
        agent.wait_for("three alive", |table| count(table, "alive") == 3);
        assert_eq!(events(agent, "member-forgotten"), 0.0);
    }
}

/// valkey-io/valkey PR#4090: a node that was removed while paused was never told, and kept acting
/// as a member.
#[test]
fn a_member_forgotten_while_paused_stays_forgotten_until_it_resumes() {
    let dir = Dir::new();
    let data = dir.path("n3");
    let first = Agent::start("n1", &[]);
    let second = Agent::start("n2", &["--join", &first.gossip]);
    let arguments = ["--join", &first.gossip, "--data-dir", &data];
    let mut third = Agent::start("n3", &arguments);
    let before = third.wait_for("three alive", |table| count(table, "alive") == 3);
    let life = |table: &Value| member(table, "n3")["generation"].as_u64();
    third.signal(Signal::STOP);
    for agent in [&first, &second] {
        agent.wait_for("n3 dead", is_dead);
    }
    done(&first, &["n3", "--wait"]);
    for agent in [&first, &second] {
        agent.wait_for("no n3", |table| !is_listed(table));
    }
    third.signal(Signal::CONT);
    for agent in [&first, &second, &third] {
        agent.wait_for("a new generation", |table| {
            count(table, "alive") == 3 && life(table) > life(&before)
        });
    }
    third.wait_for_status("/readyz", 200);
    for agent in [&first, &second] {
        let explanation = agent.json("/v1/members/n3/explain");
        assert_ne!(explanation["verdict"]["status"], "dead", "{explanation:#}");
        let accusers = explanation["accusers"].as_array().unwrap();
        let has_death = accusers.iter().any(|it| it["status"] == "dead");
        assert!(!has_death, "{explanation:#}");
    }
    let returned = life(&first.members(0).unwrap());
    third.kill();
    let third = Agent::start("n3", &arguments);
    third.wait_for("a later generation", |table| {
        count(table, "alive") == 3 && life(table) > returned
    });
}

#[test]
fn the_last_survivor_forgets_by_force_and_serves_discovery_again() {
    let [survivor, second, third] = three("local");
    let offered = second.put("/v1/self/services/web", r#"{"port":80}"#);
    assert_eq!(offered.map(|response| response.status), Some(201));
    survivor.wait_for("the service", |table| {
        member(table, "n2")["services"][0]["port"] == 80
    });
    second.signal(Signal::STOP);
    third.signal(Signal::STOP);
    survivor.wait_for("both peers dead", |table| count(table, "dead") == 2);
    survivor.wait_for_status("/v1/sd/prometheus?passing", 503);
    assert!(refused(&survivor, &["n2"]).contains("--force"));
    // The filter comes first. In a cluster of two, n3 is suspect again until it gets an ordinary verdict.
    for selection in [&["--status", "dead", "--name", "n2"][..], &["n3"], &["n3"]] {
        done(&survivor, &[selection, &["--force"]].concat());
    }
    survivor.wait_for_status("/v1/sd/prometheus?passing", 200);
    survivor.wait_for("no dead peer", |table| count(table, "dead") == 0);
    assert!(survivor.command(&["wait", "--converged"]).status.success());
    assert!(refused(&survivor, &["n1", "--force"]).contains("this node itself"));
}

#[test]
fn a_running_member_is_forgotten_once_by_force_and_comes_back_with_its_services() {
    let agents: [_; 3] = Cluster::new(&[&STEADY[..], &["--service", "web=80"]].concat()).start();
    let generation = |table: &Value| member(table, "n3")["generation"].as_u64();
    let before = generation(&agents[0].json("/v1/members"));

    // The removal cannot be confirmed before n3 is back.
    agents[1].signal(Signal::STOP);
    let error = refused(&agents[0], &["n3", "--force", "--wait"]);
    assert!(error.contains("n3 is still running"), "{error}");
    assert_eq!(events(&agents[0], "member-forgotten"), 1.0);

    agents[1].signal(Signal::CONT);
    for agent in &agents {
        agent.wait_for("n3 back", |table| {
            count(table, "alive") == 3
                && generation(table) > before
                && member(table, "n3")["services"][0]["name"] == "web"
        });
    }
    agents[2].wait_for_status("/readyz", 200);
}
