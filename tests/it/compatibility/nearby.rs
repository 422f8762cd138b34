//! Nearby lookups with agents that do not have them.

use support::tools::failed;
use support::{Agent, Cluster, poll};

use super::Release;

/// A released agent in zone a and a current one in zone b, which both offer `web`.
fn pair() -> [Agent; 2] {
    let cluster = Cluster::new(&["--service", "web=80"]);
    let old = cluster.launch_program(&Release::V0_5.program(), 0, &["--tag", "zone=a"]);
    let new = cluster.launch(1, &["--tag", "zone=b", "--join", &old.gossip]);
    [old, new]
}

#[test]
#[ignore = "needs released binaries"]
fn only_the_agent_that_is_asked_needs_the_upgrade_from_0_5() {
    let [old, new] = pair();
    let error = failed(&old.command_line("service list --nearby"), 1);
    assert!(error.contains("upgrade it, or omit --nearby"), "{error}");
    assert!(old.command_line("service list").status.success());

    assert!(new.command_line("tags set zone=a").status.success());
    poll("both instances", || {
        let list = new.client().json("/v1/services?nearby")?;
        (list["instances"].as_array()?.len() == 2).then_some(())
    });
}

#[cfg(feature = "follower")]
#[tokio::test]
#[ignore = "needs released binaries"]
async fn a_follower_starts_from_the_zone_of_an_agent_of_0_5_or_this_version() {
    let web = rumord::Selection::all().with_service("web");
    for (agent, name) in pair().iter().zip(["n1", "n2"]) {
        let follower = rumord::follower::Follower::start([&agent.http]).unwrap();
        let both = follower.wait_until(|view| view.instances(&web).len() == 2);
        let view = tokio::time::timeout(support::BOUND, both)
            .await
            .unwrap()
            .unwrap();
        let found = view.instances(&web.clone().nearby());
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| it.member.as_str())),
            [name]
        );
    }
}
