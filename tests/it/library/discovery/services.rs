//! An embedded node reports the health of its instances, and a follower sees the same result.

use rumord::follower::Follower;
use rumord::member::{Health, ServiceInstance};
use rumord::node::{DiscoveredInstance, Selection};
use serde_json::{Value, json};
use support::{Agent, BOUND};
use tokio::time::timeout;

use crate::library::fixtures::builder;

fn ports(instances: &[DiscoveredInstance]) -> Vec<u16> {
    instances.iter().map(|found| found.instance.port).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reported_health_decides_the_instances_and_the_ring() {
    let agent = Agent::start("n1", &["--pause-tolerance", "1m"]);
    let follower = Follower::start([&agent.http]).unwrap();
    let builder = builder("n2").join([&agent.gossip]).tag("k8s.io/zone", "a");
    let second = ServiceInstance::new("web", 2)
        .with_id("web-2")
        .with_address("127.0.0.9");
    let node = builder.instance(second).spawn().await.unwrap();
    timeout(BOUND, node.wait_ready()).await.unwrap().unwrap();
    let first = ServiceInstance::new("web", 1).with_tag("a/b=c");
    node.register_instance(first).await.unwrap();
    let web = Selection::all()
        .with_service("web")
        .with_tag("k8s.io/zone", "a");
    for (id, health, expected) in [
        ("web", Health::Warning, &[1, 2][..]),
        ("web", Health::Critical, &[2]),
        ("web-2", Health::Critical, &[]),
        ("web", Health::Passing, &[1]),
    ] {
        let set = node.set_health(id, health, "a reason").await.unwrap();
        let repeated = node.set_health(id, health, "a reason").await.unwrap();
        assert_eq!(set.version, repeated.version);
        assert_eq!(ports(&node.instances(&web)), expected);
        let followed = follower.wait_until(|view| {
            ports(&view.instances(&web)) == expected
                && view.ring(&web).len() == expected.len().min(1)
        });
        timeout(BOUND, followed).await.unwrap().unwrap();
        assert_eq!(node.ring(&web).len(), expected.len().min(1));
    }
    assert!(node.set_health("other", Health::Passing, "").await.is_err());
}

/// An instance of `db` as a holder of the lock offers it. An agent would refuse this check from a client.
fn leased(port: u16, lease: &str, health: Health) -> ServiceInstance {
    let instance = ServiceInstance::new("db", port).with_id(format!("db-{port}"));
    let mut instance = instance.with_health(health, "");
    let mut check = instance.checks[0].clone();
    (check.id, check.kind) = (format!("_lock:{lease}"), "ttl".into());
    instance.checks.push(check);
    instance
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_interface_offers_only_the_latest_holder_of_each_lock() {
    let agent = Agent::start("n1", &["--pause-tolerance", "1m"]);
    let follower = Follower::start([&agent.http]).unwrap();
    let mut builder = builder("n2").join([&agent.gossip]);
    for instance in [
        leased(1, "a@9", Health::Passing),
        leased(2, "a@10", Health::Passing),
        leased(3, "b@1", Health::Passing),
        leased(4, "c@1", Health::Passing),
        leased(5, "c@2", Health::Critical),
        ServiceInstance::new("db", 6).with_id("db-6"),
    ] {
        builder = builder.instance(instance);
    }
    let node = builder.spawn().await.unwrap();
    timeout(BOUND, node.wait_ready()).await.unwrap().unwrap();

    let (db, expected) = (Selection::all().with_service("db"), [2, 3, 6]);
    assert_eq!(ports(&node.instances(&db)), expected);
    assert_eq!(ports(&node.snapshot().instances(&db)), expected);
    let followed = follower.wait_until(|view| ports(&view.instances(&db)) == expected);
    timeout(BOUND, followed).await.unwrap().unwrap();

    // Clients of the unfiltered lists choose by `routable`, and by the checks.
    let has_no_failure = |entry: &&Value| !entry["Checks"].to_string().contains("critical");
    for query in ["passing", ""] {
        let native = agent.json(&format!("/v1/services?service=db&{query}"));
        let routable = native["instances"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|it| it["routable"] == true);
        assert_eq!(
            Vec::from_iter(routable.map(|it| &it["port"])),
            expected.map(Value::from).each_ref()
        );

        let consul = agent.json(&format!("/v1/health/service/db?{query}"));
        let healthy = consul.as_array().unwrap().iter().filter(has_no_failure);
        assert_eq!(
            Vec::from_iter(healthy.map(|it| &it["Service"]["Port"])),
            expected.map(Value::from).each_ref()
        );
    }

    let check = json!({"port": 1, "checks": [{"id": "_lock:db@1", "ttl": "1h"}]});
    let refusal = agent
        .put("/v1/self/services/db", &check.to_string())
        .unwrap();
    assert!(
        refusal.status == 400 && refusal.body.contains("is reserved"),
        "{refusal:?}"
    );
}
