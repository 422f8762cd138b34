//! Instances, tags and maintenance windows that are set at run time, across each kind of stop.

use std::fs;

use rustix::process::Signal;
use serde_json::json;
use support::{Agent, Cluster, Dir, Starting, disk, poll};

use super::{get, put, run, states, wait_for_states};
use crate::cluster::NO_DEATHS;

/// The window makes the instances critical.
const EVERYTHING: &str =
    r#"api:critical db:critical web:critical {"rack":"7","zone":"a"} "deploy""#;
const SELF_CORRECTING: &str = r#"api:critical db:critical {"zone":"a"} "deploy""#;
const PERSISTENT: &str = r#"db:passing {"zone":"a"} null"#;

fn set_everything(agent: &Agent) {
    for line in [
        "service add db --port 1 --persist",
        "tags set zone=a --persist",
        "service add web --port 2",
        "service add api --port 3 --check-ttl 1h",
        "tags set rack=7",
        "maintenance on --for 1h --reason deploy",
    ] {
        run(agent, line);
    }
}

/// The agent's instances, its tags, and the reason for its window.
fn summary(agent: &Agent) -> String {
    let own = get(agent, "/v1/self");
    let reason = &own["maintenance"]["reason"];
    format!("{} {} {reason}", states(agent), own["tags"])
}

fn stop(agent: &mut Agent, signal: Signal) {
    agent.signal(signal);
    agent.wait_for_end();
}

#[test]
fn a_crash_and_an_announced_restart_keep_everything() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agent = cluster.launch(0, &[]);
    set_everything(&agent);
    for signal in [Signal::KILL, Signal::USR2, Signal::KILL] {
        stop(&mut agent, signal);
        agent = cluster.launch(0, &[]);
        assert_eq!(summary(&agent), EVERYTHING, "{signal:?}");
    }
}

#[test]
fn a_signal_keeps_checked_instances_and_the_window_and_a_leave_ends_them() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agent = cluster.launch(0, &[]);
    for (signal, next_flags) in [
        (Signal::TERM, &[][..]),
        (Signal::INT, &["--leave-on-sigterm=off"]),
        (Signal::TERM, &[]),
    ] {
        set_everything(&agent);
        stop(&mut agent, signal);
        agent = cluster.launch(0, next_flags);
        assert_eq!(summary(&agent), SELF_CORRECTING, "{signal:?}");
    }

    // The signal counts for one start.
    set_everything(&agent);
    agent.kill();
    agent = cluster.launch(0, &[]);
    assert_eq!(summary(&agent), EVERYTHING);

    run(&agent, "leave");
    agent.wait_for_end();
    assert_eq!(summary(&cluster.launch(0, &[])), PERSISTENT);
}

#[test]
#[ignore = "needs namespaces"]
fn a_killed_container_does_not_offer_the_former_ports_of_its_program() {
    let dir = Dir::new();
    let container = ["unshare", "-rp", "--mount-proc", "--kill-child"];
    for port in 1..=3 {
        let flags = ["--data-dir", &dir.path("n1")];
        let mut agent = Starting::spawn_by(&container, "n1", &flags).ready();
        let expected = if port == 1 { "" } else { "api:critical" };
        assert_eq!(summary(&agent), format!("{expected} {{}} null"));

        run(
            &agent,
            &format!("service add web --id {port} --port {port}"),
        );
        run(&agent, "service add api --port 9 --check-ttl 1h");
        run(&agent, "tags set role=primary");
        agent.kill();
        poll("the end of the container", || {
            let lock = fs::File::open(dir.path("n1/lock")).unwrap();
            lock.try_lock().ok()
        });
    }
}

#[test]
fn a_crash_does_not_undo_their_removal() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agent = cluster.launch(0, &[]);
    set_everything(&agent);
    for line in [
        "service remove web",
        "service remove api",
        "tags unset rack",
        "maintenance off",
    ] {
        run(&agent, line);
    }
    agent.kill();
    assert_eq!(summary(&cluster.launch(0, &[])), PERSISTENT);
}

#[test]
fn a_signal_counts_even_if_its_leave_is_cut_short() {
    let patient = ["--leave-timeout", "5m", NO_DEATHS];
    let cluster = Cluster::new(&patient).persistent();
    let [mut agent, silent] = cluster.start();
    run(&agent, "service add web --port 1");
    silent.signal(Signal::STOP);
    run(&agent, "event deploy");

    agent.signal(Signal::TERM);
    poll("the save", || {
        let saved = fs::read_to_string(cluster.dir.path("n1/services.json")).ok()?;
        saved.contains(r#""is_terminated":true"#).then_some(())
    });
    assert!(agent.is_running());
    agent.kill();
    let agent = cluster.launch(0, &[]);
    assert_eq!(agent.get("/v1/self/services/web").unwrap().status, 404);
}

#[test]
fn an_acknowledged_leave_has_ended_them() {
    let leaves: [fn(&Agent); 2] = [
        |agent| drop(run(agent, "leave")),
        |agent| assert_eq!(agent.put("/v1/agent/leave", "").unwrap().status, 200),
    ];
    for leave in leaves {
        let cluster = Cluster::new(&[]).persistent();
        let [mut agent, _peer] = cluster.start();
        set_everything(&agent);
        leave(&agent);
        let saved = fs::read_to_string(cluster.dir.path("n1/services.json")).unwrap();
        assert!(!saved.contains("web"), "{saved}");

        agent.kill();
        assert_eq!(summary(&cluster.launch(0, &[])), PERSISTENT);
    }
}

#[test]
fn a_start_restores_the_configured_instances() {
    let cluster = Cluster::new(&["--service=web=80", "--service=db=81"]).persistent();
    let mut agent = cluster.launch(0, &[]);
    run(&agent, "service add web --port 90");
    run(&agent, "service remove db");
    agent.kill();

    let services = get(&cluster.launch(0, &[]), "/v1/agent/services");
    assert_eq!(
        [&services["web"]["Port"], &services["db"]["Port"]],
        [80, 81]
    );
}

#[test]
#[ignore = "needs namespaces"]
fn a_reboot_ends_them_unless_a_restart_was_announced() {
    let dir = Dir::new();
    let boot = |id: &str| {
        let file = dir.write(id, id);
        let script = r#"mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@""#;
        let wrapper = ["unshare", "-rm", "sh", "-c", script, &file];
        Starting::spawn_by(&wrapper, "n1", &["--data-dir", &dir.path("n1")]).ready()
    };

    let mut agent = boot("first");
    set_everything(&agent);
    stop(&mut agent, Signal::USR2);
    agent = boot("second");
    assert_eq!(summary(&agent), EVERYTHING);

    // The announcement counts for one start.
    poll("the save", || {
        let saved = fs::read_to_string(dir.path("n1/services.json")).ok()?;
        saved.contains("second").then_some(())
    });
    agent.kill();
    assert_eq!(summary(&boot("third")), PERSISTENT);
}

#[test]
fn a_crash_leaves_a_check_no_more_trusted_than_a_persistent_one() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agent = cluster.launch(0, &[]);
    let tcp = json!({"tcp": support::NOBODY, "interval": "1h", "status": "passing", "fall": 9});
    let ttl = json!({"ttl": "1h"});
    for (id, check) in [
        ("tcp-1", &tcp),
        ("tcp-2?persist", &tcp),
        ("ttl-1", &ttl),
        ("ttl-2?persist", &ttl),
    ] {
        let service = json!({"port": 1, "checks": [check]});
        assert_eq!(put(&agent, &format!("services/{id}"), &service).0, 201);
    }
    run(&agent, "service report ttl-1 warning");
    run(&agent, "service report ttl-2 warning");
    wait_for_states(
        &agent,
        "tcp-1:passing tcp-2:passing ttl-1:warning ttl-2:warning",
    );

    agent.kill();
    assert_eq!(
        states(&cluster.launch(0, &[])),
        "tcp-1:critical tcp-2:critical ttl-1:warning ttl-2:warning"
    );
}

#[test]
fn a_tag_ends_when_its_configured_value_changes() {
    let cluster = Cluster::new(&[]).persistent();
    let config = cluster.dir.path("n1.toml");
    let configure = |tags: &str| fs::write(&config, format!("tags = {{ {tags} }}")).unwrap();
    let start = || cluster.launch(0, &["--config", &config]);

    configure("a = '1', b = '1', c = '1', d = '1', e = '1', f = '1'");
    let mut agent = start();
    run(&agent, "tags set a=saved b=saved --persist");
    run(&agent, "tags set c=set d=set e=set new=set");
    run(&agent, "tags unset f");

    configure("a = '1', b = '1', c = '1', d = '1', e = '2', f = '1'");
    run(&agent, "reload");
    agent.kill();
    configure("a = '2', b = '1', c = '2', d = '1', e = '2', f = '1', new = '2'");
    assert_eq!(
        get(&start(), "/v1/self/tags"),
        json!({"a": "2", "b": "saved", "c": "2", "d": "set", "e": "2", "new": "2"})
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn they_succeed_on_a_failing_disk() {
    for fault in ["full", "hanging"] {
        let dir = disk::faulty();
        let agent = disk::start_on(&dir, &[]);
        let fault = dir.write(fault, "");
        std::thread::scope(|scope| {
            scope.spawn(|| run(&agent, "service add web --port 2"));
            scope.spawn(|| run(&agent, "tags set rack=7"));
            scope.spawn(|| run(&agent, "maintenance on --for 1h --reason deploy"));
        });
        assert_eq!(summary(&agent), r#"web:critical {"rack":"7"} "deploy""#);
        run(&agent, "leave");
        fs::remove_file(fault).unwrap();
    }
}

#[test]
fn only_a_drain_moves_keys_and_the_ring_shows_a_window() {
    let agent = Agent::start("n1", &["--service=web=80"]);
    let owner = |query: &str| get(&agent, &format!("/v1/ring/k{query}"))["owners"][0].clone();
    assert_eq!(owner("").get("maintenance"), Some(&json!(null)));

    run(&agent, "maintenance on --for 1h --reason deploy");
    assert_eq!(owner("?service=web")["maintenance"]["reason"], "deploy");
    run(&agent, "maintenance off");

    for path in ["service/maintenance/web", "maintenance"] {
        agent.put(&format!("/v1/agent/{path}?enable=true"), "");
        assert!(owner("?service=web").is_null(), "{path}");
        assert_eq!(owner("")["name"], "n1");
        agent.put(&format!("/v1/agent/{path}?enable=false"), "");
        assert_eq!(owner("?service=web")["name"], "n1");
    }
}

#[test]
fn a_configured_instance_keeps_the_checks_of_its_replacement_only_at_the_same_port() {
    for (persist, signal) in [
        ("", Signal::KILL),
        ("", Signal::USR2),
        ("--persist", Signal::INT),
    ] {
        let flags = ["--service", "moved=8080", "--service", "same=8081"];
        let cluster = Cluster::new(&flags).persistent();
        let mut agent = cluster.launch(0, &[]);
        for name in ["moved", "other", "same"] {
            let line = format!("service add {name} --port 8081 --check-ttl 1h {persist}");
            run(&agent, line.trim_end());
        }
        stop(&mut agent, signal);

        let agent = cluster.launch(0, &[]);
        assert_eq!(agent.json("/v1/self/services/moved")["port"], 8080);
        let checks = agent.json("/v1/self/checks");
        let ids = Vec::from_iter(checks.as_array().unwrap().iter().map(|check| &check["id"]));
        assert_eq!(ids, ["service:other", "service:same"], "{signal:?}");
    }
}
