//! A setting for every host.

use std::fs;

use rustix::process::Signal;
use serde_json::Value;
use support::tools::{clean, require};
use support::{Agent, Cluster, Dir, Process, Run, poll};

use super::{blocks, install, relocate, shell};

const PAGE: &str = "settings-for-all-hosts";
/// Like the real one, it passes its arguments through a shell.
const SSH: &str = "#!/bin/sh\nexport RUMORD_HTTP=$(cat $1.agent)\nshift\nexec sh -c \"$*\"\n";
/// Logs each value that the application loads.
const SYSTEMCTL: &str = "#!/bin/sh\ncat setting.json >>loaded\n";
const AWKWARD: &str = "v3: a = \"it's $(b)\", c; `d`";

/// The watch on a host whose files are in `dir`.
fn watch(agent: &Agent, dir: &Dir) -> Process {
    let scripts = blocks(PAGE, "sh");
    install(dir, "systemctl", SYSTEMCTL);
    let script = install(
        dir,
        "apply-setting",
        &relocate(&scripts[1], "/etc/app/", &dir.path("")),
    );
    let line = relocate(&scripts[2], "/usr/local/bin/apply-setting", &script);
    Process::spawn_logged(
        "watch",
        shell(dir, &format!("exec {line}")).env("RUMORD_HTTP", &agent.http),
    )
}

/// Waits until the application has loaded `value`, and returns all that it has loaded.
#[track_caller]
fn await_loaded(dir: &Dir, value: &str) -> Vec<String> {
    poll(value, || {
        let log = fs::read_to_string(dir.path("loaded")).ok()?;
        let parse = |line| {
            Some(
                serde_json::from_str::<Value>(line).ok()?["value"]
                    .as_str()?
                    .to_owned(),
            )
        };
        let values = log.lines().map(parse).collect::<Option<Vec<_>>>()?;
        (values.last()? == value
            && fs::read(dir.path("setting.json.applied")).ok()?
                == fs::read(dir.path("setting.json")).ok()?)
        .then_some(values)
    })
}

#[test]
#[ignore = "slow, and needs jq"]
fn slow_returning_and_new_hosts_end_on_the_latest_value_while_a_publisher_is_down() {
    require("jq");
    let cluster = Cluster::new(&["--profile=local"]).encrypted().persistent();
    let mut agents: [Agent; 5] = cluster.start();
    let [operator, steady, returning, new] = [(); 4].map(|()| Dir::new());
    install(&operator, "ssh", SSH);
    let script = install(&operator, "publish-setting", &blocks(PAGE, "sh")[0]);
    for (agent, host) in agents.iter().zip(["n1", "n2", "n3"]) {
        operator.write(&format!("{host}.agent"), &agent.http);
    }
    let own = agents[3].http.clone();
    let publish = |value: &str| {
        let mut command = shell(&operator, &format!("{script} \"$VALUE\""));
        command
            .envs([("RUMORD_HTTP", own.as_str()), ("VALUE", value)])
            .run()
    };
    let _steady = watch(&agents[3], &steady);
    let absent = watch(&agents[4], &returning);
    clean(&publish("v1"));
    await_loaded(&steady, "v1");
    await_loaded(&returning, "v1");

    drop(absent);
    agents[4].kill();
    clean(&publish("v2"));
    await_loaded(&steady, "v2");
    agents[0].kill();
    clean(&publish(AWKWARD));
    await_loaded(&steady, AWKWARD);

    // One publisher returns with an old value, and another is down.
    cluster.restart(&mut agents, 0);
    agents[1].kill();
    cluster.restart(&mut agents, 4);
    let _returning = watch(&agents[4], &returning);
    let newcomer = cluster.launch(5, &["--join", &agents[0].gossip]);
    let _new = watch(&newcomer, &new);
    await_loaded(&returning, AWKWARD);
    await_loaded(&new, AWKWARD);

    // Only the old value is left, and then none.
    let mut lists = Process::spawn(
        shell(&operator, "exec rumord service watch app-setting")
            .env("RUMORD_HTTP", &own)
            .stdout(std::process::Stdio::piped()),
    );
    let mut lines = support::Lines::of(&mut lists.stdout);
    for (index, left) in [(2, 1), (0, 0)] {
        agents[index].signal(Signal::TERM);
        agents[index].wait_for_end();
        lines.wait_for("a shorter list", |line| {
            line.matches("\"member\"").count() == left
        });
    }
    cluster.restart(&mut agents, 0);
    assert!(!publish("v4").status.success());
    assert_eq!(await_loaded(&steady, "v4"), ["v1", "v2", AWKWARD, "v4"]);
}
