//! Filters and blocking reads of `GET /v1/services`.

use std::thread;
use std::time::{Duration, Instant};

use rumord::daemon::EmbeddedAgent;
use rumord::member::Health;
use rumord::node::Node;
use serde_json::{Value, json};
use support::http::Client;
use support::{Agent, Dir, NOBODY, own_address, poll};

fn register(agent: &Agent, id: &str, tags: &[&str], status: &str) {
    let name = id.trim_end_matches(char::is_numeric);
    let check = json!({"ttl": "1h", "status": status});
    let body = json!({"name": name, "port": 80, "tags": tags, "checks": [check]});
    let answer = agent.put(&format!("/v1/self/services/{id}"), &body.to_string());
    assert_eq!(answer.unwrap().status, 201);
}

fn ids(list: &Value) -> String {
    let instances = list["instances"].as_array().unwrap().iter();
    let ids: Vec<_> = instances.map(|one| one["id"].as_str().unwrap()).collect();
    ids.join(" ")
}

#[test]
fn filters_select_instances_or_their_members() {
    let agent = Agent::start("n1", &["--tag", "zone=a"]);
    register(&agent, "web1", &["Primary", "v=1"], "passing");
    register(&agent, "web2", &["v=2"], "warning");
    register(&agent, "web3", &["v=2"], "critical");
    register(&agent, "db1", &["zone=b"], "passing");
    for (query, expected) in [
        ("service=web", "web1 web2 web3"),
        ("service=web&passing", "web1 web2"),
        ("passing=false&failing", "web2 web3"),
        ("passing&instance_tag=v=2", "web2"),
        ("instance_tag=v&instance_tag=primary", "web1"),
        ("instance_tag=zone=a", ""),
        ("service=db&tag=zone=a&name=n1", "db1"),
        ("tag=zone=b", ""),
        ("name=web", ""),
        ("service=nothing&passing", ""),
    ] {
        let list = agent.json(&format!("/v1/services?{query}"));
        assert_eq!(ids(&list), expected, "{query}");
    }
    for query in ["instance_tag=", "passing=yes", "index=-1", "wait=5"] {
        let answer = agent.get(&format!("/v1/services?{query}")).unwrap();
        assert_eq!(answer.status, 400, "{query}");
    }
}

#[test]
fn routable_instances_need_a_complete_view() {
    let agent = Agent::start("n1", &["--join", NOBODY, "--service", "web=80"]);
    assert_eq!(agent.get("/v1/services?passing").unwrap().status, 503);
    assert_eq!(ids(&agent.json("/v1/services")), "web");
}

/// Reads `query`, runs `change` while a second read blocks, and returns the result of that.
fn after_change(address: &str, query: &str, change: impl FnOnce()) -> Value {
    let read = |index: &Value, wait| {
        let path = format!("/v1/services?{query}&index={index}&wait={wait}");
        Client::new(address).json(&path).expect(query)
    };
    let first = read(&json!(0), "10m");
    thread::scope(|scope| {
        let blocked = scope.spawn(|| read(&first["index"], "10m"));
        let start = Instant::now();
        assert_eq!(ids(&read(&first["index"], "300ms")), ids(&first));
        assert!(start.elapsed() >= Duration::from_millis(300));
        change();
        let changed = blocked.join().unwrap();
        // A client that comes late, or with another agent's index, does not block.
        for index in [&first["index"], &json!(u64::MAX)] {
            assert_eq!(ids(&read(index, "10m")), ids(&changed));
        }
        changed
    })
}

#[test]
fn a_read_blocks_until_its_own_result_changes() {
    let agent = Agent::start("n1", &[]);
    register(&agent, "web1", &["a"], "passing");
    let changed = after_change(&agent.http, "service=web&passing&instance_tag=a", || {
        register(&agent, "db1", &["a"], "passing");
        register(&agent, "web2", &["b"], "passing");
        register(&agent, "web3", &["a"], "critical");
        register(&agent, "web4", &["a"], "passing");
    });
    assert_eq!(ids(&changed), "web1 web4");
}

#[test]
fn a_nearby_read_follows_the_tags_of_both_members() {
    let n1 = Agent::start("n1", &["--tag", "zone=a", "--keep-suspects", "on"]);
    let n2 = Agent::start("n2", &["--tag", "zone=a", "--join", &n1.gossip]);
    let n3 = Agent::start("n3", &["--tag", "zone=b", "--join", &n1.gossip]);
    register(&n2, "web2", &[], "passing");
    register(&n3, "web3", &[], "passing");
    poll("both instances", || {
        (ids(&n1.json("/v1/services")) == "web2 web3").then_some(())
    });
    for (moved, expected) in [(&n1, "web3"), (&n2, "web2 web3")] {
        let changed = after_change(&n1.http, "service=web&nearby", || {
            assert!(moved.command_line("tags set zone=b").status.success());
        });
        assert_eq!(ids(&changed), expected);
    }
}

#[test]
fn the_end_of_a_maintenance_window_ends_a_wait() {
    let agent = Agent::start("n1", &["--service", "web=80"]);
    let begun = agent.post("/v1/maintenance", r#"{"for": "1s"}"#);
    assert_eq!(begun.unwrap().status, 200);
    let mut list = agent.json("/v1/services?passing");
    poll("the end of the window", || {
        if ids(&list).is_empty() {
            list = agent.json(&format!("/v1/services?passing&index={}", list["index"]));
        }
        (!ids(&list).is_empty()).then_some(())
    });
    assert_eq!(ids(&list), "web");
}

#[test]
fn an_embedded_node_serves_blocking_reads() {
    let (runtime, dir) = (tokio::runtime::Runtime::new().unwrap(), Dir::new());
    let builder = Node::builder()
        .name("n1")
        .bind(own_address())
        .service("web", 80);
    let (agent, address) = runtime.block_on(async {
        let agent = EmbeddedAgent::open(builder, dir.path("data"))
            .await
            .unwrap();
        agent.wait_for(1).await.unwrap();
        let listener = tokio::net::TcpListener::bind(own_address()).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let router: axum::Router = agent.status_router("/");
        tokio::spawn(axum::serve(listener, router).into_future());
        (agent, address)
    });
    let changed = after_change(&address, "service=web&passing", || {
        let report = agent.set_health("web", Health::Critical, "");
        runtime.block_on(report).unwrap();
    });
    assert_eq!(ids(&changed), "");
}
