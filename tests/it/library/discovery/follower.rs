//! A follower of real agents.

use std::time::Duration;

use rumord::follower::Follower;
use rumord::member::Status;
use rumord::node::Selection;
use support::{Agent, BOUND};
use tokio::time::timeout;

/// A follower mirrors its agent, fails over when the agent is killed, and is never listed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_outlives_its_agent_and_is_no_member() {
    let local = ["--profile", "local", "--service", "web=8080"];
    let mut first = Agent::start("n1", &local);
    let second = Agent::start("n2", &[&local[..], &["--join", &first.gossip]].concat());
    let follower = Follower::start([&first.http, &second.http]).unwrap();
    let web = Selection::all().with_service("web");
    let both = follower.wait_until(|view| view.alive(&web).count() == 2);
    let view = timeout(BOUND, both).await.unwrap().unwrap();
    assert_eq!(view.source, first.http);
    assert_eq!(view.ring(&web).len(), 2);
    for agent in [&first, &second] {
        let table = agent.wait_for("both", |table| table["counts"]["alive"] == 2);
        assert_eq!(table["members"].as_array().map(Vec::len), Some(2));
    }
    first.kill();
    let dead = follower.wait_until(|view| {
        view.member("n1")
            .is_some_and(|member| member.status == Status::Dead)
    });
    let view = timeout(BOUND, dead).await.unwrap().unwrap();
    assert_eq!(view.source, second.http);
    let current = async {
        while !follower.is_current() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(BOUND, current).await.unwrap();
}
