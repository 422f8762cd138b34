//! Announced restarts of real agents.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;
use support::event_log::events;
use support::watches::await_watches;
use support::{Agent, BOUND, Cluster, STEADY, all_alive, member, poll};

/// Three agents with data directories. The last has `flags`, and ports that survive a restart.
fn start(cluster: &Cluster, flags: &[&str]) -> [Agent; 3] {
    let [first, second] = cluster.start();
    let mut probe = Agent::start("probe", &[]);
    probe.kill();
    let own = ["--bind", &probe.gossip, "--http", &probe.http];
    let flags = [&own[..], &["--join", &first.gossip], flags].concat();
    let third = cluster.launch(2, &flags);
    let agents = [first, second, third];
    all_alive(&agents);
    agents
}

/// All instances as `ID:HEALTH`, separated by spaces.
fn states(agent: &Agent) -> String {
    let list = agent.json("/v1/services");
    let instances = list["instances"].as_array().unwrap().iter();
    let states = instances.map(|one| format!("{}:{}", one["id"], one["health"]));
    Vec::from_iter(states).join(" ").replace('"', "")
}

#[track_caller]
fn run(agent: &Agent, line: &str) {
    let output = agent.command_line(line);
    assert!(output.status.success(), "{line}: {output:?}");
}

/// Runs `restart`, and asserts that every answer of each observer is `expected` until it has seen
/// the new generation.
fn assert_uninterrupted(observers: &[Agent], expected: &str, restart: impl FnOnce()) {
    for observer in observers {
        poll(expected, || (states(observer) == expected).then_some(()));
    }
    let before = observers[0].json("/v1/members/n3")["generation"].as_u64();
    let (done, start) = (&AtomicBool::new(false), Instant::now());
    thread::scope(|scope| {
        for observer in observers {
            scope.spawn(move || {
                while !done.load(Ordering::Relaxed) && start.elapsed() < 2 * BOUND {
                    assert_eq!(states(observer), expected);
                    thread::sleep(Duration::from_millis(5));
                }
            });
        }
        restart();
        for observer in observers {
            observer.wait_for("the next generation", |table| {
                member(table, "n3")["generation"].as_u64() > before
            });
        }
        done.store(true, Ordering::Relaxed);
    });
    for observer in observers {
        assert_eq!(states(observer), expected);
    }
}

#[test]
fn a_service_with_one_instance_is_in_every_answer_during_a_restart() {
    let cluster = Cluster::new(&STEADY).persistent().encrypted();
    let (config, once) = (cluster.dir.path("n3.toml"), cluster.dir.path("once"));
    // The check passes once and then hangs, so only the resumed state can keep it passing.
    let service = format!(
        "[[service]]\nname = 'web'\nport = 1\n[service.check]\ninterval = '1s'\ntimeout = '1h'\n\
         command = ['sh', '-c', 'mkdir {once} || while [ -e {once} ]; do sleep 1; done']\n"
    );
    fs::write(&config, service).unwrap();
    let [first, second, owner] = start(&cluster, &["--config", &config]);
    let observers = [first, second];
    assert_uninterrupted(&observers, "web:passing", || run(&owner, "restart"));

    // These make the metadata large, so that the next generation's must be fetched.
    let large = json!({"port": 2, "meta": {"large": support::keygen().repeat(10)}});
    let response = owner.put("/v1/self/services/plain", &large.to_string());
    assert_eq!(response.unwrap().status, 201);
    run(&owner, "service add queue --port 3 --check-ttl 1h");
    run(&owner, "service report service:queue warning");
    run(
        &owner,
        "service add saved --port 4 --check-ttl 1h --persist",
    );
    let expected = "plain:passing queue:warning saved:critical web:passing";
    assert_uninterrupted(&observers, expected, || run(&owner, "restart"));
    run(&owner, "service report service:queue passing");
}

#[test]
fn a_pod_that_is_replaced_keeps_its_services_in_every_answer() {
    let flag = "--restart-on-sigterm=on";
    for manifest in ["daemonset", "statefulset"] {
        let path = support::tools::repository(&format!("config/kubernetes/{manifest}.yaml"));
        assert!(fs::read_to_string(path).unwrap().contains(flag));
    }
    let cluster = Cluster::new(&STEADY).persistent();
    let [first, second, mut owner] = start(&cluster, &[flag]);
    run(&owner, "service add web --port 1");
    assert_uninterrupted(&[first, second], "web:passing", || {
        owner.signal(Signal::TERM);
        assert!(owner.wait_for_end().success());
        // The new pod has another address.
        owner = cluster.launch(2, &[flag]);
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn sigusr2_leaves_the_start_to_a_service_manager_and_sigterm_still_leaves() {
    let cluster = Cluster::new(&STEADY).persistent();
    let [first, second, mut owner] = start(&cluster, &[]);
    let seed = first.gossip.clone();
    let observers = [first, second];
    run(&owner, "service add web --port 1 --check-ttl 1h");
    run(&owner, "service report service:web passing");
    await_watches(&owner, 2);
    assert_uninterrupted(&observers, "web:passing", || {
        owner.signal(Signal::USR2);
        assert_eq!(owner.wait_for_end().code(), Some(0));
        // Each observer misses a probe in this time.
        thread::sleep(Duration::from_secs(3));
        owner = cluster.launch(2, &["--join", &seed]);
    });

    owner.wait_for_status("/readyz", 200);
    owner.signal(Signal::TERM);
    owner.wait_for_end();
    observers[0].wait_for("the leave", |table| member(table, "n3")["status"] == "left");
    assert_eq!(states(&cluster.launch(2, &[])), "web:passing");
}

#[test]
fn an_agent_that_does_not_return_is_declared_dead() {
    let [observer, mut owner] = Cluster::new(&["--profile", "local"]).start();
    owner.signal(Signal::USR2);
    owner.wait_for_end();
    observer.wait_for("the death", |table| member(table, "n2")["status"] == "dead");
    assert!(
        events(&observer, 0)
            .iter()
            .all(|it| it["kind"] != "member-left")
    );
}

#[test]
fn a_restart_that_would_fail_is_refused() {
    let assert_refused = |agent: &Agent, cause: &str| {
        let output = agent.command(&["restart"]);
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(cause),
            "{output:?}"
        );
        assert_eq!(agent.json("/v1/self")["readiness"], "ready");
    };
    assert_refused(&Agent::start("n1", &[]), "--data-dir");

    let cluster = Cluster::new(&[]).persistent();
    let config = cluster.dir.path("n1.toml");
    fs::write(&config, "# valid").unwrap();
    let (link, keys) = (cluster.dir.path("link"), cluster.dir.path("keys"));
    symlink(env!("CARGO_BIN_EXE_rumord"), &link).unwrap();
    let key = support::keygen();
    fs::write(&keys, &key).unwrap();
    fs::set_permissions(&keys, fs::Permissions::from_mode(0o600)).unwrap();
    let agent = cluster.launch_program(&link, 0, &["--config", &config, "--key-file", &keys]);
    fs::write(&keys, "malformed").unwrap();
    assert_refused(&agent, &keys);
    fs::write(&keys, &key).unwrap();
    fs::write(&config, "mistyped = 1").unwrap();
    assert_refused(&agent, "mistyped");
    fs::write(&config, "# valid").unwrap();
    fs::create_dir(cluster.dir.path("n1/services.json.new")).unwrap();
    assert_refused(&agent, "cannot write to the data directory");
    fs::remove_file(&link).unwrap();
    assert_refused(&agent, "is not an executable file");
    symlink("/usr/bin/false", &link).unwrap();
    assert_refused(&agent, "does not run here");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn restart_and_reload_find_the_settings_that_would_prevent_a_start() {
    let cluster = Cluster::new(&[]).persistent();
    let (dir, peer) = (&cluster.dir, cluster.launch(1, &[]));
    let ip = support::own_address().ip();
    let valid = [
        ("bind", format!("{ip}:7480")),
        ("http", format!("{ip}:7481")),
        ("data_dir", dir.path("n1")),
    ];
    let configure = |key: &str, value: &str| {
        let others = valid.iter().filter(|it| it.0 != key);
        let others = String::from_iter(others.map(|(key, value)| format!("{key} = '{value}'\n")));
        dir.write("n1.toml", &format!("{others}{key} = '{value}'"))
    };
    let config = configure("cluster", "default");
    let mut command = support::binary::command();
    command.envs([support::binary::INSECURE]);
    command.args([
        "agent",
        "--name",
        "n1",
        "--config",
        &config,
        "--join",
        &peer.gossip,
    ]);
    let _agent = support::Process::spawn_logged("n1", command.stdout(std::process::Stdio::null()));
    let client = support::http::Client::new(&valid[1].1);
    let ask = |path| client.post(path, "{}").unwrap();
    poll("a stored event", || {
        client
            .post("/v1/events", r#"{"name": "a"}"#)
            .filter(|it| it.status == 201)
    });
    let _other = std::net::TcpListener::bind((support::own_address().ip(), 7481)).unwrap();
    for (key, value, cause) in [
        ("bind", &*peer.gossip, "in use"),
        ("bind", "203.0.113.1:7480", "203.0.113.1"),
        ("advertise", "203.0.113.0/24", "203.0.113.0"),
        ("http", &peer.http, "cannot serve HTTP"),
        ("http", "0.0.0.0:7481", "cannot serve HTTP"),
        ("dns", &peer.gossip, "cannot serve DNS"),
        ("data_dir", &dir.path("n2"), "another rumord process"),
        ("data_dir", &dir.path("n1.toml/data"), "cannot create"),
        ("cluster", "other", "set --cluster default"),
    ] {
        configure(key, value);
        for (answer, status) in [(ask("/v1/restart"), 409), (ask("/v1/reload"), 200)] {
            assert!(
                answer.status == status && answer.body.contains(cause),
                "{key}: {answer:?}"
            );
        }
    }
    let checked = support::binary::run(&["config", "check", &config], &[]);
    assert!(String::from_utf8_lossy(&checked.stderr).contains("set --cluster default"));

    configure("dns", &format!("{ip}:8600"));
    assert_eq!(ask("/v1/restart").status, 202);
    poll("the next start", || {
        std::net::TcpStream::connect((ip, 8600)).ok()
    });
}

#[test]
fn a_saved_check_does_not_return_to_its_initial_status() {
    let cluster = Cluster::new(&[]).persistent();
    let mut agent = cluster.launch(0, &[]);
    let check = json!({
        "TCP": "127.0.0.1:1", "Interval": "1h", "Status": "passing", "FailuresBeforeCritical": 3
    });
    let service = json!({"Name": "web", "Port": 1, "Check": check}).to_string();
    let response = agent.put("/v1/agent/service/register", &service);
    assert_eq!(response.unwrap().status, 200);
    agent.signal(Signal::TERM);
    agent.wait_for_end();
    assert_eq!(states(&cluster.launch(0, &[])), "web:critical");
}

#[test]
fn the_first_result_of_a_changed_target_applies_at_once() {
    let cluster = Cluster::new(&[]).persistent();
    let config = cluster.dir.path("n1.toml");
    let configure = |status: u8| {
        let service = format!(
            "[[service]]\nname = 'web'\nport = 1\n[service.check]\ninterval = '1s'\n\
             rise = 1000\nfall = 1000\ncommand = ['sh', '-c', 'exit {status}']\n"
        );
        fs::write(&config, service).unwrap();
    };
    let await_state = |agent: &Agent, expected: &str| {
        poll(expected, || (states(agent) == expected).then_some(()));
    };
    configure(0);
    let mut agent = cluster.launch(0, &["--config", &config]);
    await_state(&agent, "web:passing");
    configure(2);
    agent.signal(Signal::HUP);
    await_state(&agent, "web:critical");
    configure(0);
    agent.signal(Signal::HUP);
    await_state(&agent, "web:passing");
    configure(2);
    agent.signal(Signal::USR2);
    agent.wait_for_end();
    await_state(&cluster.launch(0, &["--config", &config]), "web:critical");
}

#[test]
fn a_restart_succeeds_if_the_files_are_incomplete_without_the_agents_flags() {
    let cluster = Cluster::new(&[]).persistent();
    let mut probe = Agent::start("probe", &[]);
    probe.kill();
    let tokens = cluster
        .dir
        .secret("tokens", &format!("ops:{}", support::keygen()));
    let voter = cfg!(feature = "locks");
    let settings = format!("voter = {voter}\nhttp_reads = 'authenticated'\n");
    let config = cluster.dir.write("n1.toml", &settings);
    let flags = [
        "--config",
        &config,
        "--http-token-file",
        &tokens,
        "--http",
        &probe.http,
    ];
    let _agent = cluster.launch(0, &flags);

    let line = ["restart", "--config", &config, "--http", &probe.http];
    let output = support::tools::clean(&support::binary::run(&line, &[]));
    assert!(output.starts_with("restarted"), "{output}");
}
