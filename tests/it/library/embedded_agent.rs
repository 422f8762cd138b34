//! Embedded nodes with the agent's store, metrics and status page.

use rumord::daemon::{EmbeddedAgent, OpenError};
use rumord::internals::store::StoreError;
use rumord::member::Status;
use serde_json::Value;
use support::tools::clean;
use support::{Agent, BOUND, Dir, count, http, key_file, keygen, own_address, poll};
use tokio::runtime::Runtime;

use super::fixtures::{builder, gossip_address};
use crate::examples::service::Service;

fn client() -> ureq::Agent {
    http::config().http_status_as_error(true).build().into()
}

fn get(service: &Service, path: &str) -> String {
    let response = client()
        .get(format!("http://{}{path}", service.http))
        .call();
    response.expect(path).body_mut().read_to_string().unwrap()
}

/// Starts the example. Tasks of a previous run may hold the directory's lock for a moment.
fn start(
    runtime: &Runtime,
    dir: &Dir,
    name: &str,
    key: &str,
    join: &[String],
) -> Result<Service, OpenError> {
    let (data, gossip) = (dir.path(name), own_address());
    poll("the directory to be unlocked", || {
        let started = runtime.block_on(Service::start(name, &data, gossip, key, join));
        match started.map_err(|error| *error.downcast::<OpenError>().unwrap()) {
            Err(OpenError::Store(StoreError::InUse { .. })) => None,
            result => Some(result),
        }
    })
}

fn wait_for_alive(service: &Service, alive: usize) {
    poll("the other members", || {
        (service.agent.snapshot().count(Status::Alive) == alive).then_some(())
    });
}

#[test]
fn the_example_service_answers_queries_and_survives_a_restart() {
    let (runtime, dir) = (Runtime::new().unwrap(), Dir::new());
    let (key, new_key) = (keygen(), keygen());
    let agent = Agent::start("agent", &["--key-file", &key_file(&dir, "key", &[&key])]);
    let [first, second] = ["w1", "w2"].map(|name| {
        let join = [agent.gossip.clone()];
        start(&runtime, &dir, name, &format!("{key}\n"), &join).unwrap()
    });
    agent.wait_for("both instances", |table| count(table, "alive") == 3);
    for service in [&first, &second, &second] {
        wait_for_alive(service, 3);
        get(service, "/");
    }
    poll("the visits of both instances", || {
        (get(&first, "/total") == "3").then_some(())
    });

    runtime
        .block_on(second.agent.send_event("deploy", "release-7"))
        .unwrap();
    for operation in ["install", "use"] {
        clean(&agent.command(&["keys", operation, &new_key]));
    }
    let before = second.agent.member("w2").unwrap();
    runtime.block_on(second.shut_down()).unwrap();
    agent.wait_for("the leave", |table| count(table, "left") == 1);

    let foreign = start(&runtime, &dir, "w2", &keygen(), &[]).err();
    assert!(
        matches!(foreign, Some(OpenError::KeyConflict { .. })),
        "{foreign:?}"
    );
    let second = start(&runtime, &dir, "w2", &key, &[]).unwrap();
    wait_for_alive(&second, 3);
    let after = second.agent.member("w2").unwrap();
    assert_eq!(after.node_id, before.node_id);
    assert!(after.generation > before.generation);
    assert!(get(&second, "/cluster/v1/events").contains("release-7"));
}

#[test]
fn the_status_router_serves_the_page_below_its_prefix_and_accepts_no_writes() {
    let (runtime, dir) = (Runtime::new().unwrap(), Dir::new());
    let service = start(&runtime, &dir, "w1", &keygen(), &[]).unwrap();
    let page = get(&service, "/cluster");
    assert!(page.contains("page/app.js"), "{page}");
    let scripts = ["app", "live"].map(|name| get(&service, &format!("/cluster/page/{name}.js")));
    let text = page + &scripts.concat();
    for opening in [" href=\"", " src=\"", "read(\""] {
        for link in text
            .split(opening)
            .skip(1)
            .filter_map(|rest| rest.split(['"', '#']).next())
        {
            get(&service, &format!("/cluster/{link}"));
        }
    }
    // The page's other sources are optional.
    for source in ["reachability", "services"] {
        get(&service, &format!("/cluster/v1/{source}"));
    }
    assert!(get(&service, "/cluster/v1/members/w1/explain").contains("w1"));
    assert!(get(&service, "/cluster/metrics").contains("rumord_members{status=\"alive\"} 1"));
    let local: Value = serde_json::from_str(&get(&service, "/cluster/v1/self")).unwrap();
    assert_eq!(local["sealing"]["mode"], "require");

    let url = |path| format!("http://{}/cluster/v1/{path}", service.http);
    for path in ["events", "leave"] {
        let response = client().post(url(path)).send("{}");
        assert!(
            matches!(response, Err(ureq::Error::StatusCode(404 | 405))),
            "{response:?}"
        );
    }
    // An open event stream must not hold up the host's graceful shutdown.
    let stream = client()
        .get(url("events"))
        .header("Accept", "text/event-stream");
    let _stream = stream.call().unwrap();
    let shutdown =
        runtime.block_on(async { tokio::time::timeout(BOUND, service.shut_down()).await });
    shutdown
        .expect("an open stream must not block shutdown")
        .unwrap();
}

#[test]
fn metrics_count_events_with_and_without_a_store() {
    let runtime = Runtime::new().unwrap();
    let (node, metrics) = runtime
        .block_on(builder("n1").spawn_with_metrics())
        .unwrap();
    let second = builder("n2").join([gossip_address(&node)]);
    let agent = runtime.block_on(EmbeddedAgent::in_memory(second)).unwrap();
    poll("both to count the join", || {
        let pages = [metrics.render(&node.snapshot()), agent.metrics()];
        let line = "rumord_events_total{kind=\"member-up\"} 1";
        pages.iter().all(|page| page.contains(line)).then_some(())
    });
}
