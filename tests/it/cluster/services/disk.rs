//! Draining instances while the disk is full or hangs.

use std::{fs, thread};

use rustix::process::Signal;
use serde_json::json;
use support::{Agent, Dir, disk, poll};

use super::{get, put, run, settings, states, wait_for_states};

fn start(dir: &Dir) -> Agent {
    disk::start_on(dir, &["--config", &dir.path("n1.toml")])
}

fn drains_apply_at_once_and_are_saved_later(fault: &str) {
    let dir = disk::faulty();
    settings(&dir, "n1", "[[service]]\nname = 'configured'\nport = 1");
    let mut agent = start(&dir);
    let peer = Agent::start("n2", &["--join", &agent.gossip]);
    let service = json!({"port": 1, "checks": [{"ttl": "1h", "status": "passing"}]});
    for id in ["a", "b", "c", "d", "e"] {
        let path = format!("services/{id}?persist");
        assert_eq!(put(&agent, &path, &service).0, 201);
    }
    let consul = |path: &str| {
        let answer = agent.put(&format!("/v1/agent/{path}"), "").unwrap();
        assert_eq!(answer.status, 200, "{path}: {answer:?}");
    };

    // After a failed write the agent rewrites the file, but after a slow one it may go on with its log.
    let files = match fault {
        "full" => &["services.json"][..],
        _ => &["services.json", "services.reserve"],
    };
    let fault = dir.write(fault, "");
    thread::scope(|scope| {
        // The rollback of this registration must not undo the drains that overlap it.
        let refused = scope.spawn(|| put(&agent, "services/new?persist", &service));
        poll("the registration's write", || {
            (refused.is_finished() || states(&agent).contains("new")).then_some(())
        });
        scope.spawn(|| run(&agent, "service remove a"));
        scope.spawn(|| consul("service/deregister/b"));
        scope.spawn(|| run(&agent, "service disable c"));
        scope.spawn(|| consul("check/fail/service:d"));
        settings(&dir, "n1", "# No services.");
        agent.signal(Signal::HUP);
        let (status, body) = refused.join().unwrap();
        assert!(status == 503 && body.contains("disk"), "{status} {body}");
    });
    wait_for_states(&peer, "c:critical d:critical e:passing");
    let wait_for_targets = |count: usize| {
        poll("the targets", || {
            let targets = get(&peer, "/v1/sd/prometheus?passing&service=e");
            (targets.as_array()?.len() == count).then_some(())
        });
    };
    run(&agent, "maintenance on --for 1h");
    wait_for_targets(0);
    run(&agent, "maintenance off");
    wait_for_targets(1);
    consul("maintenance?enable=true&reason=draining");
    wait_for_targets(0);

    fs::remove_file(fault).unwrap();
    poll("the save", || {
        files.iter().find(|file| {
            let saved = fs::read(dir.path(&format!("data/{file}"))).unwrap();
            String::from_utf8_lossy(&saved).contains("draining")
        })
    });
    agent.kill();
    let agent = start(&dir);
    let ended = agent.put("/v1/agent/maintenance?enable=false", "");
    assert_eq!(ended.unwrap().status, 200);
    assert_eq!(states(&agent), "c:critical d:critical e:passing");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_full_disk_prevents_no_drain() {
    drains_apply_at_once_and_are_saved_later("full");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_hanging_disk_prevents_no_drain() {
    drains_apply_at_once_and_are_saved_later("hanging");
}
