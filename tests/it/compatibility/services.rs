//! Service instances and free-form tags in a cluster with released agents.

use serde_json::json;
use support::{Agent, Dir, Starting, member, poll};

use super::{Release, get_json};

#[test]
#[ignore = "needs released binaries"]
fn released_agents_list_the_services_they_can_represent_and_relay_the_rest() {
    let released = Release::V0_1.program();
    let dir = Dir::new();
    let service = |port| {
        format!(
            "[[service]]\nname = 'web'\nport = {port}\ntags = ['urlprefix-/api', 'v=2']\n\
             check = {{ ttl = '1h', status = 'passing' }}\n"
        )
    };
    let settings = dir.path("n1.toml");
    std::fs::write(&settings, (5001..=5300).map(service).collect::<String>()).unwrap();
    let key = format!("topology.kubernetes.io/{}", "z".repeat(100));
    let mut owner = Agent::start("n1", &["--config", &settings, "--tag", &format!("{key}=a")]);
    let old = Starting::spawn_program(
        &[&released],
        "n2",
        &["--join", &owner.gossip, "--service", "db=1"],
    )
    .ready();
    let wait_for_port = |port: u16| {
        let expected = json!([{"name": "web", "port": port, "tags": {"v": "2"}}]);
        old.wait_for("a healthy instance", |table| {
            member(table, "n1")["services"] == expected
        });
    };
    wait_for_port(5001);
    assert!(
        owner
            .command(&["service", "report", "service:web", "critical"])
            .status
            .success()
    );
    wait_for_port(5002);

    // The next agent can learn of the instances only from the released one.
    assert!(
        owner
            .command(&["maintenance", "on", "--for", "1h"])
            .status
            .success()
    );
    owner.kill();
    let new = Agent::start("n3", &["--join", &old.gossip]);
    let instances = poll("all instances", || {
        get_json(&new, "/v1/services")["instances"]
            .as_array()
            .filter(|all| all.len() == 301)
            .cloned()
    });
    assert_eq!(instances[0]["service"], "db");
    assert_eq!(instances[1]["tags"], json!(["urlprefix-/api", "v=2"]));
    assert_eq!(instances[1]["checks"][0]["status"], "critical");
    assert_eq!(get_json(&new, "/v1/members/n1")["tags"], json!({key: "a"}));
}

#[test]
#[ignore = "needs released binaries"]
fn saved_checks_of_0_2_that_exceed_the_current_limits_open_whole() {
    let released = Release::V0_2.program();
    let dir = Dir::new();
    let flags = ["--data-dir", &dir.path("data")];
    let register = |agent: &Agent, id: usize, bytes: usize| {
        let check = json!({"ttl": "1h", "body": "x".repeat(bytes)});
        let body = json!({"port": 1, "checks": [check]}).to_string();
        let path = format!("/v1/self/services/s{id}?persist");
        agent.put(&path, &body).unwrap().status
    };
    let mut old = Starting::spawn_program(&[&released], "n1", &flags).ready();
    for id in 0..10 {
        assert_eq!(register(&old, id, 500_000), 201);
    }
    old.kill();
    let agent = Agent::start("n1", &flags);
    assert_eq!(agent.json("/v1/self/checks").as_array().unwrap().len(), 10);
    assert_eq!(register(&agent, 10, 0), 413);
    assert_eq!(register(&agent, 0, 0), 200);
}

#[test]
#[ignore = "needs released binaries"]
fn an_address_that_is_only_text_hides_no_other_instance_and_misleads_no_released_agent() {
    for release in Release::V0_2.and_later() {
        let Some(released) = release.selected() else {
            continue;
        };
        let dir = Dir::new();
        let flags = ["--data-dir", &dir.path("data")];
        let mut owner = Agent::start("n1", &flags);
        for (id, address) in [("a", "http://localhost"), ("b", "192.0.2.1")] {
            let body = json!({"Name": "web", "ID": id, "Address": address, "Port": 80});
            let answer = owner.put("/v1/agent/service/register", &body.to_string());
            assert_eq!(answer.unwrap().status, 200);
        }
        let expect = |agent: &Agent, first: &str| {
            poll("both instances", || {
                let found = &get_json(agent, "/v1/services")["instances"];
                (found[0]["address"] == first && found[1]["address"] == "192.0.2.1").then_some(())
            });
        };
        let old = Starting::spawn_program(&[&released], "n2", &["--join", &owner.gossip]).ready();
        let shown = match release >= Release::V0_5 {
            true => "http://localhost",
            false => "address.invalid.",
        };
        expect(&old, shown);
        assert_eq!(get_json(&old, "/v1/members/n1")["services"], json!([]));

        // The text also survives a rollback.
        owner.kill();
        drop(old);
        let owner = Starting::spawn_program(&[&released], "n1", &flags).ready();
        expect(
            &Agent::start("n3", &["--join", &owner.gossip]),
            "http://localhost",
        );
    }
}
