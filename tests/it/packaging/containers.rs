//! The container image and the Kubernetes manifests, with namespaces standing in for a pod.

use std::fs;

use support::http::Client;
use support::problems::{await_absence, await_problem};
use support::tools::{clean, failed, repository, require, run};
use support::{Agent, Dir, Process, Starting, binary, count, key_file, keygen, namespace, poll};

/// Runs a command as PID 1 of a new namespace, all of whose processes end with `unshare`.
const AS_INIT: [&str; 5] = [
    "unshare",
    "--map-root-user",
    "--pid",
    "--fork",
    "--kill-child",
];

fn shipped(path: &str) -> String {
    fs::read_to_string(repository(&format!("config/{path}"))).expect(path)
}

/// The arguments of a manifest's agent on the node `name`. Agents with the same `dir` share their key.
fn manifest_flags(manifest: &str, ip: &str, name: &str, dir: &Dir) -> Vec<String> {
    if !fs::exists(dir.path("keys")).unwrap() {
        key_file(dir, "keys", &[&keygen()]);
    }
    let text = shipped(&format!("kubernetes/{manifest}.yaml"))
        .replace("$(POD_IP)", ip)
        .replace("$(HOST_IP)", ip)
        .replace("$(POD_NAME)", "rumord-0")
        .replace("$(NODE_NAME)", name)
        .replace("$(POD_NAMESPACE)", "rumord")
        .replace("/var/lib/rumord", &dir.path(name))
        .replace("/etc/rumord-keys/keys", &dir.path("keys"));

    text.lines()
        .filter_map(|line| line.trim().strip_prefix("- "))
        .filter(|item| item.starts_with("--"))
        .map(String::from)
        .collect()
}

/// Gives the namespace the address `$1`, starts the command after `$2`, and queries it at `$2`.
const POD: &str = r#"
    PATH=$PATH:/usr/sbin:/sbin
    ip link set lo up && ip address add "$1" dev lo || exit
    http=$2; shift 2
    "$@" >/dev/null &
    for attempt in $(seq 600); do
        "$1" info --format json --http "$http" 2>/dev/null && exit
        kill -0 $! || break
        sleep 0.1
    done
    exit 1
"#;

#[test]
#[ignore = "needs ip and namespaces"]
fn manifest_arguments_work_on_ipv4_and_ipv6() {
    require("ip");
    for manifest in ["statefulset", "daemonset"] {
        for (ip, host) in [("10.244.0.7", "10.244.0.7"), ("fd00:10::7", "[fd00:10::7]")] {
            let dir = Dir::new();
            let flags = manifest_flags(manifest, ip, "node-0", &dir);
            let flags = Vec::from_iter(flags.iter().map(String::as_str));
            // Probes connect to the pod's address, and `kubectl exec` and `port-forward` to loopback.
            for client in [host, "127.0.0.1"] {
                let url = format!("http://{client}:7481");
                let pod = ["--net", "sh", "-c", POD, "sh", ip, &url];
                let agent = [binary::path(), "agent"];
                let arguments = [&AS_INIT[1..], &pod, &agent, &flags].concat();
                let info = clean(&run("unshare", &arguments, ""));
                assert!(info.contains(&format!("{host}:7480")), "{manifest}: {info}");
            }
        }
    }
}

#[test]
#[ignore = "needs ip and namespaces"]
fn a_daemonset_pod_forgets_a_deleted_node_but_other_pods_cannot_write() {
    const HOST_IP: &str = "10.244.0.7";
    namespace::isolate(|| {
        clean(&run("ip", &["address", "add", HOST_IP, "dev", "lo"], ""));
        let dir = Dir::new();
        let flags = manifest_flags("daemonset", HOST_IP, "node-0", &dir);
        let _pod = Process::spawn(binary::command().arg("agent").args(flags));

        let seed = format!("--join={HOST_IP}");
        let key_file = format!("--key-file={}", dir.path("keys"));
        let mut others = [1, 2].map(|number| {
            let bind = format!("{HOST_IP}:{}", 7490 + number);
            let flags = [
                "--cluster=rumord",
                "--profile=lan",
                "--bind",
                &bind,
                &seed,
                &key_file,
            ];
            Agent::start(&format!("node-{number}"), &flags)
        });
        let from_pod = Client::new(&format!("{HOST_IP}:7481"));
        let wait_for = |status, members| {
            poll(status, || {
                (count(&from_pod.json("/v1/members")?, status) == members).then_some(())
            });
        };
        wait_for("alive", 3);
        others[1].kill();
        wait_for("dead", 1);
        await_problem(&others[0], "member-dead", "node-2");

        // A pod without host networking reaches only the node's address.
        let forget = ["forget", "node-2", "--http", &format!("{HOST_IP}:7481")];
        let error = failed(&binary::run(&forget, &[]), 1);
        assert!(error.contains("disabled on this address"), "{error}");
        wait_for("dead", 1);

        clean(&binary::run(&forget[..2], &[]));
        wait_for("dead", 0);
        await_absence(&others[..1], "member-dead");
    });
}

/// Starts the command after `$0` with a read-only `/tmp`, and the volume `$0`.
const READ_ONLY_POD: &str = r#"
    mount --rbind /tmp /tmp && mount --bind "$0" "$0" && mount -o remount,bind,ro /tmp && exec "$@"
"#;

#[test]
#[ignore = "needs ip, nsenter and namespaces"]
fn keys_and_voters_change_through_exec_in_both_manifests_but_not_from_another_pod() {
    const POD_IP: &str = "10.244.0.7";
    namespace::isolate(|| {
        clean(&run("ip", &["address", "add", POD_IP, "dev", "lo"], ""));
        for manifest in ["statefulset", "daemonset"] {
            let dir = Dir::new();
            let mut pod = binary::isolated("unshare");
            pod.args([
                "--pid",
                "--mount-proc",
                "--kill-child",
                "sh",
                "-c",
                READ_ONLY_POD,
            ]);
            pod.args([&dir.path(""), binary::path(), "agent"]);
            let pod = Process::spawn(pod.args(manifest_flags(manifest, POD_IP, "node-0", &dir)));
            poll("the agent", || {
                Client::new("127.0.0.1:7481").json("/v1/self")
            });

            let agent = children(pod.id())[0].to_string();
            let exec = |words: &[&str]| {
                let enter = ["--target", &agent, "--pid", "--mount", binary::path()];
                run("nsenter", &[&enter, words].concat(), "")
            };
            let install = ["keys", "install", &keygen()];
            assert!(
                failed(&binary::run(&install, &[]), 1).contains("needs root"),
                "{manifest}"
            );
            assert!(clean(&exec(&install)).contains("1 of 1"), "{manifest}");
            clean(&exec(&["history"]));
            if cfg!(feature = "locks") {
                let init = exec(&["voters", "init", "a", "b", "c"]);
                assert!(failed(&init, 1).contains("--voter"), "{manifest}");
            }

            drop(pod);
            poll("free ports", || {
                std::net::TcpListener::bind("0.0.0.0:7481").ok()
            });
        }
    });
}

/// A DaemonSet has no scale subresource, so a budget with `maxUnavailable` blocks every eviction.
#[test]
fn only_the_statefulset_has_a_disruption_budget() {
    let budget = "kind: PodDisruptionBudget";
    assert!(shipped("kubernetes/statefulset.yaml").contains(budget));
    assert!(!shipped("kubernetes/daemonset.yaml").contains(budget));
}

#[test]
fn image_and_unit_set_a_data_directory_that_the_configuration_overrides() {
    for (file, keyword, state) in [
        ("container/Containerfile", "ENV ", "/var/lib"),
        ("systemd/rumord.service", "Environment=", "%S"),
    ] {
        let dir = Dir::new();
        let text = shipped(file)
            .replace(state, &dir.path("state"))
            .replace("%t/rumord", &dir.path(""));
        let mut wrapper = vec!["env"];
        wrapper.extend(text.lines().filter_map(|line| line.strip_prefix(keyword)));
        let config = dir.path("rumord.toml");
        for (setting, expected) in [
            (String::new(), "state/rumord/rumord.db"),
            (
                format!("data_dir = {:?}", dir.path("custom")),
                "custom/rumord.db",
            ),
        ] {
            fs::write(&config, format!("log_level = 'error'\n{setting}")).unwrap();
            let _agent = Starting::spawn_by(&wrapper, "n1", &["--config", &config]).ready();
            assert!(
                fs::metadata(dir.path(expected)).is_ok(),
                "{file}: {expected}"
            );
        }
    }
}

/// Podman's default format has no `HEALTHCHECK`.
#[test]
fn documented_image_builds_keep_the_health_check() {
    for file in [
        "config/container/Containerfile",
        "docs/recipes/containers.md",
    ] {
        let text = fs::read_to_string(repository(file)).unwrap();
        let builds = text.matches("podman build").count();
        assert_eq!(
            text.matches("podman build --format docker").count(),
            builds,
            "{file}"
        );
    }
}

/// Returns the children of `parent`, including zombies.
fn children(parent: u32) -> Vec<u32> {
    let is_child = |pid: &u32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status"));
        status.is_ok_and(|status| status.contains(&format!("PPid:\t{parent}\n")))
    };
    let entries = fs::read_dir("/proc").unwrap().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter(is_child)
        .collect()
}

#[test]
#[ignore = "needs namespaces"]
fn agent_as_pid_1_reaps_orphans_and_keeps_handler_exit_statuses() {
    const EVENTS: usize = 10;
    let dir = Dir::new();
    let config = dir.path("rumord.toml");
    let handlers = [
        ("hangs", "sleep 60 & wait", "200ms"),
        ("fails", "exit 7", "1m"),
        ("detaches", "sleep 0.1 &", "1m"),
    ]
    .map(|(name, script, timeout)| {
        format!(
            "[[handler]]\nname = '{name}'\ncommand = ['sh', '-c', '{script}']\n\
             kinds = 'user'\ntimeout = '{timeout}'\nattempts = 1\n"
        )
    });
    fs::write(&config, handlers.concat()).unwrap();
    let agent = Starting::spawn_by(
        &AS_INIT,
        "n1",
        &["--config", &config, "--log-level", "error"],
    )
    .ready();
    for _ in 0..EVENTS {
        assert!(agent.command(&["event", "tick", "x"]).status.success());
    }
    poll("every handler's result is recorded", || {
        let outbox = agent.get("/v1/outbox")?.body;
        let counts =
            ["timed out", "exit status: 7", "detaches"].map(|text| outbox.matches(text).count());
        (counts == [EVENTS, EVENTS, 0]).then_some(())
    });
    let init = children(agent.pid())[0];
    poll("no zombies remain", || {
        children(init).is_empty().then_some(())
    });
}
