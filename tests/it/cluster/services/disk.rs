//! Draining instances while the disk is full or hangs.

use std::{fs, thread};

use rustix::process::Signal;
use serde_json::json;
use support::{Agent, Dir, Starting, poll, tools};

use super::{get, put, run, settings, states, wait_for_states};

/// Makes `fsync` hang or fail while the file named by `HANGING` or `FULL` exists.
const FAULTY_FSYNC: &str = r#"
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
int fsync(int fd) {
    while (access(getenv("HANGING"), F_OK) == 0) usleep(10000);
    if (access(getenv("FULL"), F_OK) == 0) return errno = ENOSPC, -1;
    return syscall(SYS_fsync, fd);
}
"#;

fn start(dir: &Dir) -> Agent {
    let wrapper = [
        "env".into(),
        format!("LD_PRELOAD={}", dir.path("fsync.so")),
        format!("HANGING={}", dir.path("hanging")),
        format!("FULL={}", dir.path("full")),
    ];
    let (config, data) = (dir.path("n1.toml"), dir.path("data"));
    let flags = ["--config", &config, "--data-dir", &data];
    Starting::spawn_by(&wrapper.each_ref().map(String::as_str), "n1", &flags).ready()
}

fn drains_apply_at_once_and_are_saved_later(fault: &str) {
    if !tools::has("cc", "gcc") {
        return;
    }
    let dir = Dir::new();
    let compile = ["-shared", "-fPIC", "-xc", "-", "-o", &dir.path("fsync.so")];
    tools::clean(&tools::run("cc", &compile, FAULTY_FSYNC));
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
            let targets = get(&peer, "/v1/sd/prometheus?service=e");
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
        let saved = fs::read_to_string(dir.path("data/services.json")).ok()?;
        saved.contains("draining").then_some(())
    });
    agent.kill();
    let agent = start(&dir);
    let ended = agent.put("/v1/agent/maintenance?enable=false", "");
    assert_eq!(ended.unwrap().status, 200);
    assert_eq!(states(&agent), "c:critical d:critical e:passing");
}

#[test]
fn a_full_disk_prevents_no_drain() {
    drains_apply_at_once_and_are_saved_later("full");
}

#[test]
fn a_hanging_disk_prevents_no_drain() {
    drains_apply_at_once_and_are_saved_later("hanging");
}
