//! An embedded node reports the health of its instances, and a follower sees the same result.

use rumord::follower::Follower;
use rumord::member::{Health, ServiceInstance};
use rumord::node::{DiscoveredInstance, Selection};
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
