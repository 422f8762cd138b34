//! Released and current voters in one group.

use serde_json::json;
use support::locks::{Api, voters};
use support::{Agent, Cluster, binary};

use super::Release;

#[test]
#[ignore = "needs released binaries"]
fn a_rolling_upgrade_from_0_2_and_a_rollback_lose_no_lock() {
    upgrade_and_roll_back(Release::V0_2);
}

#[test]
#[ignore = "needs released binaries"]
fn a_rolling_upgrade_from_0_3_and_a_rollback_lose_no_lock() {
    upgrade_and_roll_back(Release::V0_3);
}

#[test]
#[ignore = "needs released binaries"]
fn a_rolling_upgrade_from_0_4_and_a_rollback_lose_no_lock() {
    upgrade_and_roll_back(Release::V0_4);
}

#[test]
#[ignore = "needs released binaries"]
fn a_rolling_upgrade_from_0_5_and_a_rollback_lose_no_lock() {
    upgrade_and_roll_back(Release::V0_5);
}

#[test]
#[ignore = "needs released binaries"]
fn a_rolling_upgrade_from_0_6_and_a_rollback_lose_no_lock() {
    upgrade_and_roll_back(Release::V0_6);
}

#[test]
#[ignore = "needs released binaries"]
fn a_rolling_upgrade_from_0_7_and_a_rollback_lose_no_lock() {
    upgrade_and_roll_back(Release::V0_7);
}

#[test]
#[ignore = "needs released binaries"]
fn a_rolling_upgrade_from_0_8_and_a_rollback_lose_no_lock() {
    upgrade_and_roll_back(Release::V0_8);
}

fn upgrade_and_roll_back(release: Release) {
    let released = release.program();
    let cluster = Cluster::new(&[]).voters(3);
    let gateway = Agent::start("gateway", &[]);
    let start = |index: usize, program: &str, flags: &[&str]| {
        let flags = [&["--join", &gateway.gossip], flags].concat();
        cluster.launch_program(program, index, &flags)
    };
    let mut agents = [0, 1, 2].map(|index| start(index, &released, &[]));
    voters(&gateway, &["init", "n1", "n2", "n3"]);

    let mut held = Vec::new();
    for (index, program) in [
        (0, binary::path()),
        (1, binary::path()),
        (2, binary::path()),
        (0, &released),
        (1, &released),
    ] {
        // While this voter is down, a grant needs the one that was replaced before it.
        agents[index].kill();
        let path = format!("/v1/locks/lock-{}", held.len());
        let request = json!({"holder": "the-only-holder-0001", "ttl": "5m"});
        let (_, lock) = Api::new(&gateway.http).send("POST", &path, &request);
        held.push((
            path,
            lock["token"].as_u64().expect("the lock must be granted"),
        ));
        agents[index] = start(index, program, &["--bind", &agents[index].gossip]);
        // Whichever release leads, a waiter is refused and the holder keeps its first lock.
        let (api, (path, token)) = (Api::new(&gateway.http), &held[0]);
        let rival = json!({"holder": "another-holder-0002"});
        let (status, body) = api.send("POST", &format!("{path}?wait=200ms"), &rival);
        assert_eq!((status, &body["lock"]["token"]), (409, &json!(token)));
        let (_, renewed) = api.send("POST", &format!("{path}?wait=1m"), &request);
        assert_eq!(renewed["token"], *token);
    }
    assert!(held.is_sorted_by(|a, b| a.1 < b.1), "{held:?}");
    for agent in &agents {
        for (path, token) in &held {
            assert_eq!(Api::new(&agent.http).get(path)["token"], *token, "{path}");
        }
    }
}
