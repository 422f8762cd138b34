//! `rumord dev`: from one command to a live page.

use std::fs;
use std::process::Stdio;

use rustix::process::Signal;
use support::{Dir, Lines, Process, binary, http, poll, recipes};

const OPENER: &str = if cfg!(target_os = "macos") {
    "open"
} else {
    "xdg-open"
};

/// A fake [`OPENER`] that records its argument.
const RECORDER: &str = "#!/bin/sh\nprintf %s \"$1\" > \"$0.new\" && mv \"$0.new\" \"$0.opened\"\n";

#[test]
fn one_command_starts_a_cluster_and_opens_its_page() {
    let dir = Dir::new();
    let opener = recipes::install(&dir, OPENER, RECORDER);
    let path = std::env::var("PATH").unwrap_or_default();
    let mut command = binary::command();
    command
        .args(["dev", "--nodes", "2", "--http", "127.0.0.1:0", "--open"])
        .env("PATH", format!("{}:{path}", dir.path("")))
        .stdout(Stdio::piped());
    let mut cluster = Process::spawn_logged("dev", &mut command);
    let mut lines = Lines::of(&mut cluster.stdout);
    let page = lines.find_map(|line| line.strip_prefix("see it live: ").map(str::to_owned));
    let page = page.expect("the output must name the page");

    let opened = format!("{opener}.opened");
    let opened = poll("a browser", || fs::read_to_string(&opened).ok());
    assert_eq!(opened, page);
    let mut answer = http::config()
        .build()
        .new_agent()
        .get(&page)
        .call()
        .unwrap();
    let html = answer.body_mut().read_to_string().unwrap();
    assert!(html.starts_with("<!doctype html>"), "{html}");

    cluster.signal(Signal::INT);
    assert_eq!(lines.last().as_deref(), Some("all nodes have left"));
    let status = cluster.wait_for_end();
    assert!(status.success(), "{status}");
}

#[test]
fn a_sample_instance_fails_and_recovers_as_the_hints_say() {
    let mut command = binary::command();
    command
        .args(["dev", "--nodes", "2", "--services", "--http", "127.0.0.1:0"])
        .stdout(Stdio::piped());
    let mut cluster = Process::spawn_logged("dev", &mut command);
    let mut lines = Lines::of(&mut cluster.stdout);
    let mut after = |prefix: &str| {
        let line = lines.wait_for(prefix, |line| line.starts_with(prefix));
        line[prefix.len()..].to_owned()
    };
    let post = |url: &str| {
        let (address, path) = url.split_at(url.find('/').unwrap());
        let answer = http::Client::new(address).post(path, "");
        assert_eq!(answer.map(|answer| answer.status), Some(200), "{url}");
    };
    let agent = http::Client::new(after("see it live: http://").trim_end_matches('/'));
    let fail = after("break web-1: curl -X POST http://");
    let recover = after("repair it: curl -X POST http://");
    after("healthy instances: api 2/2, db 1/1, web 3/3");

    post(&fail);
    after("healthy instances: api 2/2, db 1/1, web 2/3");
    let failing = agent.json("/v1/services?failing").unwrap();
    let instance = &failing["instances"][0];
    assert_eq!(instance["id"], "web-1", "{failing}");
    assert!(instance["reason"].to_string().contains("503"), "{failing}");
    post(&recover);
    after("healthy instances: api 2/2, db 1/1, web 3/3");

    cluster.signal(Signal::INT);
    after("all nodes have left");
    let status = cluster.wait_for_end();
    assert!(status.success(), "{status}");
}

#[cfg(feature = "locks")]
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn voters_are_set_up_and_their_data_is_removed() {
    let dir = Dir::new();
    let temporary = dir.path("tmp");
    fs::create_dir_all(&temporary).unwrap();
    let mut command = binary::command();
    command
        .args([
            "dev",
            "--nodes",
            "3",
            "--voters",
            "3",
            "--http",
            "127.0.0.1:0",
        ])
        .env("TMPDIR", &temporary)
        .stdout(Stdio::piped());
    let mut cluster = Process::spawn_logged("dev", &mut command);
    let mut lines = Lines::of(&mut cluster.stdout);
    let hint = lines.wait_for("the hint", |line| line.contains("rumord lock"));
    let url = hint
        .split(' ')
        .find(|word| word.starts_with("http"))
        .unwrap();
    let flags = ["demo", "--ttl", "5m"];
    let mut wrapper = support::locks::Wrapper::start(url, &flags, "echo $RUMORD_LOCK_NAME");
    assert_eq!(wrapper.line(), "demo");
    assert_eq!(wrapper.exit_code(), Some(0));

    cluster.signal(Signal::INT);
    cluster.wait_for_end();
    assert_eq!(fs::read_dir(&temporary).unwrap().count(), 0);
}
