//! Changing a registration that exists.

use serde_json::{Value, json};
use support::http::JSON;
use support::{Agent, Cluster};

use super::{get, put, run, states};

const WEB: &str = "/v1/self/services/web";
const TAGS: &str = "/v1/self/tags";

fn put_if(agent: &Agent, path: &str, etag: &str, body: &Value) -> u16 {
    let (headers, body) = ([JSON, ("If-Match", etag)], body.to_string());
    let answer = agent.client().send("PUT", path, &headers, Some(&body));
    answer.expect("an answer").status
}

#[test]
fn an_instance_is_saved_with_its_checks_until_persistence_is_turned_off() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agent = cluster.launch(0, &[]);
    run(&agent, "service add web --port 1 --check-tcp 127.0.0.1:1");
    run(&agent, "service add web --port 1 --persist");
    run(&agent, "service add db --port 2 --persist");
    assert_eq!(
        put(&agent, "services/db?persist=false", &json!({"port": 2})).0,
        200
    );
    run(&agent, "leave");
    agent.wait_for_end();
    assert_eq!(states(&cluster.launch(0, &[])), "web:critical");
}

#[test]
fn an_etag_covers_its_resource_and_nothing_else() {
    let cluster = Cluster::new(&[]).persistent();
    let agent = &cluster.launch(0, &[]);
    run(agent, "service add web --port 1 --check-ttl 1h --persist");
    let [web, tags, whole] = &[WEB, TAGS, "/v1/self"].map(|path| agent.etag(path));
    run(agent, "service add db --port 2");
    run(agent, "service report web passing");
    assert_eq!(put_if(agent, TAGS, whole, &json!({})), 412);
    assert_eq!(put_if(agent, TAGS, tags, &json!({"a:b": "1"})), 200);
    assert_eq!(put_if(agent, TAGS, tags, &json!({})), 412);
    let mut statuses = std::thread::scope(|scope| {
        let bodies = ["2h", "3h", "4h"].map(|ttl| json!({"port": 1, "checks": [{"ttl": ttl}]}));
        let writers = bodies.map(|body| scope.spawn(move || put_if(agent, WEB, web, &body)));
        writers.map(|writer| writer.join().unwrap())
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 412, 412]);
    for path in [WEB, TAGS] {
        assert_eq!(
            put_if(agent, path, &agent.etag("/v1/self"), &json!({"port": 3})),
            200
        );
    }
}

#[test]
fn sending_back_the_body_of_a_get_changes_nothing() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agent = cluster.launch(0, &[]);
    let service = json!({
        "ID": "web", "Name": "my shop", "Weights": {"Passing": 5, "Warning": 3},
        "Tags": ["z", "urlprefix-/a strip=/a", "v=1", "v=2", "empty="],
        "EnableTagOverride": true, "Check": {"TTL": "1h"},
    });
    let answer = agent.put("/v1/agent/service/register", &service.to_string());
    assert_eq!(answer.unwrap().status, 200);
    let (before, tag) = (get(&agent, "/v1/agent/services"), agent.etag(WEB));
    let mut body = get(&agent, WEB);
    assert_eq!(put_if(&agent, WEB, &tag, &body), 200);
    assert_eq!(agent.etag(WEB), tag);
    agent.kill();
    let agent = cluster.launch(0, &[]);
    assert_eq!(get(&agent, "/v1/agent/services"), before);

    body["tags"]["v"] = "3".into();
    assert_eq!(put(&agent, "services/web", &body).0, 200);
    let expected = json!(["z", "urlprefix-/a strip=/a", "empty=", "v=3"]);
    assert_eq!(get(&agent, "/v1/agent/service/web")["Tags"], expected);
}

#[test]
fn a_configured_instance_keeps_its_spelling_and_origin_when_it_is_sent_back() {
    let agent = Agent::start("n1", &["--service", "WEB=80"]);
    let before = agent.etag(WEB);
    assert_eq!(put_if(&agent, WEB, &before, &get(&agent, WEB)), 200);
    assert_eq!(agent.etag(WEB), before);
}

#[test]
fn a_failed_precondition_does_not_reach_the_disk() {
    let cluster = Cluster::new(&[]).persistent();
    let agent = cluster.launch(0, &[]);
    std::fs::create_dir(cluster.dir.path("n1/services.json.new")).unwrap();
    for etag in ["*", "\"1-1\"", "\"1\""] {
        assert_eq!(
            put_if(&agent, &format!("{WEB}?persist"), etag, &json!({"port": 1})),
            412
        );
    }
}
