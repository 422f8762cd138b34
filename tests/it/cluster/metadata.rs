//! Changes to tags, services and maintenance, and their propagation.

use std::thread;

use serde_json::{Value, json};
use support::{Agent, all_alive, count, member, poll};

/// Two agents that see each other.
fn two() -> [Agent; 2] {
    let first = Agent::start("n1", &["--tag", "zone=a"]);
    let second = Agent::start("n2", &["--join", &first.gossip]);
    all_alive([&first, &second]);
    [first, second]
}

/// Runs a client command, asserts success and returns stdout.
fn done(agent: &Agent, arguments: &[&str]) -> String {
    let output = agent.command(arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {stderr}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn tags_and_services_change_on_all_nodes_and_filters_follow() {
    let [first, second] = two();
    assert_eq!(
        done(&first, &["tags", "set", "rack=1", "canary="]),
        "this node has 3 tags\n"
    );
    assert_eq!(
        done(&first, &["tags", "unset", "zone", "absent"]),
        "this node has 2 tags\n"
    );
    let add = ["service", "add", "web", "--port", "8080", "--tag", "v=1"];
    assert_eq!(done(&first, &add), "service web on port 8080 added\n");
    let again = ["service", "add", "web", "--port", "8081"];
    assert_eq!(done(&first, &again), "service web on port 8081 replaced\n");
    let services = json!([{"name": "web", "port": 8081, "tags": {}}]);
    for agent in [&first, &second] {
        let table = agent.wait_for("the services of n1", |table| {
            member(table, "n1")["services"] == services
        });
        let tags = &member(&table, "n1")["tags"];
        assert_eq!(*tags, json!({"canary": "", "rack": "1"}));
        for filter in [
            ["--tag", "rack=1"],
            ["--tag", "canary"],
            ["--service", "WEB"],
        ] {
            let listed = done(
                agent,
                &[&["members", "--format", "json"], &filter[..]].concat(),
            );
            let listed: Value = serde_json::from_str(&listed).unwrap();
            let names = listed["members"].as_array().unwrap().iter();
            assert_eq!(
                names.map(|member| &member["name"]).collect::<Vec<_>>(),
                ["n1"]
            );
        }
    }
    assert_eq!(
        done(&first, &["service", "remove", "web"]),
        "service web removed\n"
    );
    second.wait_for("no service", |table| {
        member(table, "n1")["services"] == json!([])
    });
    let absent = first.command(&["service", "remove", "web"]);
    assert_eq!(absent.status.code(), Some(1));
    let stderr = String::from_utf8_lossy(&absent.stderr);
    assert!(stderr.contains("no service web"), "{stderr}");
}

/// Each client's read-modify-write is conditional on the version that it read.
#[test]
fn concurrent_changes_of_different_tags_lose_none() {
    let [first, second] = two();
    thread::scope(|scope| {
        for n in 0..8 {
            let first = &first;
            scope.spawn(move || done(first, &["tags", "set", &format!("k{n}=v{n}")]));
        }
    });
    second.wait_for("all nine tags", |table| {
        let tags = member(table, "n1")["tags"].as_object();
        tags.is_some_and(|tags| tags.len() == 9)
    });
}

#[test]
fn a_maintenance_shows_on_all_nodes_until_it_is_ended() {
    let [first, second] = two();
    let on = ["maintenance", "on", "--for", "1h", "--reason", "new kernel"];
    poll("confirmation by all members", || {
        let said = done(&first, &on);
        assert!(said.starts_with("maintenance until 20"), "{said}");
        said.ends_with("; confirmed by 2 of 2 members\n")
            .then_some(())
    });
    for agent in [&first, &second] {
        let table = agent.members(0).unwrap();
        assert_eq!(
            member(&table, "n1")["maintenance"]["reason"],
            "new kernel",
            "a confirmed maintenance must be visible everywhere"
        );
    }
    assert_eq!(done(&first, &["maintenance", "off"]), "maintenance ended\n");
    second.wait_for("the end", |table| {
        member(table, "n1")["maintenance"].is_null()
    });
    let long = first.command(&["maintenance", "on", "--for", "2days"]);
    assert_eq!(long.status.code(), Some(1));
    let stderr = String::from_utf8_lossy(&long.stderr);
    assert!(stderr.contains("at most 24 h"), "{stderr}");
}

/// Maintenance expires on every node without a message.
#[test]
fn a_maintenance_ends_by_itself() {
    let [first, second] = two();
    // Long enough to be observed on a busy machine.
    done(&first, &["maintenance", "on", "--for", "6s"]);
    let begun = second.wait_for("a maintenance", |table| {
        member(table, "n1")["maintenance"].is_object()
    });
    // A refuted suspicion also changes the fingerprint.
    let refuted = |table: &Value| ["n1", "n2"].map(|it| member(table, it)["incarnation"].clone());
    for agent in [&first, &second] {
        let ended = agent.wait_for("the end", |table| {
            member(table, "n1")["maintenance"].is_null()
        });
        assert!(
            ended["fingerprint"] == begun["fingerprint"] || refuted(&ended) != refuted(&begun),
            "expiry changed the fingerprint"
        );
    }
}

/// Tags that fill a request of 512 KiB propagate, and more are refused. One member fetches them at a time, because
/// a starved debug build cannot serve several within their timeout. The simulator's test has many members.
#[test]
fn tags_of_the_maximum_size_reach_all_members() {
    let first = Agent::start("n1", &[]);
    let join = ["--join", first.gossip.as_str()];
    let owner = Agent::start("n2", &join);
    first.wait_for("two alive", |table| count(table, "alive") == 2);

    let value = "v".repeat(64 * 1024 - 12);
    let tags: Vec<_> = (0..8).map(|n| format!("big{n}={value}")).collect();
    let command = ["tags", "set"]
        .into_iter()
        .chain(tags.iter().map(String::as_str));
    assert_eq!(
        done(&owner, &Vec::from_iter(command)),
        "this node has 8 tags\n"
    );
    let has_tags = |table: &Value| member(table, "n2")["tags"]["big7"] == value;
    first.wait_for("the tag of n2", has_tags);
    let late = Agent::start("n3", &join);
    late.wait_for("the tag of n2", has_tags);

    // Later small changes still propagate.
    done(&owner, &["service", "add", "web", "--port", "80"]);
    done(&late, &["tags", "set", "zone=a"]);
    for agent in [&first, &owner, &late] {
        agent.wait_for("both", |table| {
            member(table, "n2")["services"][0]["name"] == "web"
                && member(table, "n3")["tags"]["zone"] == "a"
        });
    }
    let more = owner.command(&["tags", "set", &format!("one={value}")]);
    assert_eq!(more.status.code(), Some(1));
    let stderr = String::from_utf8_lossy(&more.stderr);
    assert!(stderr.contains("524288"), "{stderr}");
}
