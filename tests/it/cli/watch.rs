//! The events produced by restarts and rejoins, and `rumord watch`.

use std::process::Stdio;
use std::thread;
use std::time::Duration;

use serde_json::Value;
use support::event_log::{await_kinds, events, head, kinds};
use support::{Agent, Dir, Lines, Process, binary, count, member, own_address, poll};

/// weaveworks/mesh#13, akkadotnet/akka.net#2419: a quick restart was an update, or two events.
#[test]
fn a_quick_restart_is_one_event_and_drops_the_old_tags() {
    let dir = Dir::new();
    let data = dir.path("n2");
    // The restart must count as quick, however busy the machine is.
    let patient = "--pause-tolerance=5m";
    let first = Agent::start("n1", &["--tag", "zone=a", patient]);
    let third = Agent::start("n3", &["--join", &first.gossip, patient]);
    let with = |tag: &'static str, bind: &str| {
        let join = first.gossip.as_str();
        let line = [
            "--data-dir",
            &data,
            "--join",
            join,
            "--tag",
            tag,
            "--bind",
            bind,
        ];
        Agent::start("n2", &line)
    };
    let mut second = with("old=1", &own_address().to_string());
    for agent in [&first, &third] {
        agent.wait_for("three alive", |table| count(table, "alive") == 3);
    }
    let (bind, before) = (second.gossip.clone(), [head(&first), head(&third)]);
    let generation = generation(&first);
    second.kill();
    let second = with("new=1", &bind);
    second.wait_for("three alive", |table| count(table, "alive") == 3);
    for (agent, before) in [&first, &third].into_iter().zip(before) {
        let table = agent.wait_for("the new generation", |table| {
            member(table, "n2")["tags"] == serde_json::json!({"new": "1"})
        });
        assert_eq!(member(&table, "n2")["status"], "alive");
        await_kinds(agent, before, "n2", &["member-restarted"]);
        let all = events(agent, before);
        let event = all.iter().find(|event| event["kind"] == "member-restarted");
        assert!(event.unwrap()["generation"].as_u64() > generation);
    }
}

fn generation(agent: &Agent) -> Option<u64> {
    let table = agent.members(0)?;
    member(&table, "n2")["generation"].as_u64()
}

/// hashicorp/consul#22245: a node that left and came back was failed and left again in between.
#[test]
fn rejoining_after_a_leave_is_one_event() {
    let first = Agent::start("n1", &["--profile", "local"]);
    let join = ["--profile", "local", "--join", first.gossip.as_str()];
    let mut second = Agent::start("n2", &join);
    first.wait_for("two alive", |table| count(table, "alive") == 2);
    let (bind, earlier) = (second.gossip.clone(), generation(&first));
    second.post("/v1/leave", "").unwrap();
    second.wait_for_end();
    first.wait_for("one left", |table| count(table, "left") == 1);
    let before = head(&first);
    let second = Agent::start("n2", &[&join[..], &["--bind", &bind]].concat());
    second.wait_for("two alive", |table| count(table, "alive") == 2);
    first.wait_for("two alive", |table| count(table, "alive") == 2);
    poll("the event", || kinds(&first, before, "n2").pop());

    // Wait longer than it would take to declare the old generation dead.
    thread::sleep(Duration::from_secs(6));
    let mut late = events(&first, before).into_iter();
    let old = late.find(|event| event["generation"].as_u64() == earlier);
    assert_eq!(old, None, "an event of the old generation");
    // A busy machine can raise a suspicion of the new generation at any time.
    let kinds = kinds(&first, before, "n2").into_iter();
    let kinds = Vec::from_iter(kinds.take_while(|kind| kind != "member-suspect"));
    assert_eq!(kinds, ["member-up"]);
}

/// A running `rumord watch` and its output.
struct Watch {
    _process: Process,
    lines: Lines,
}

impl Watch {
    fn start(http: &str, arguments: &[&str]) -> Self {
        let mut command = binary::command();
        command.args(["watch", "--http", http]).args(arguments);
        let mut process = Process::spawn_logged("watch", command.stdout(Stdio::piped()));
        let lines = Lines::of(&mut process.stdout);
        Watch {
            _process: process,
            lines,
        }
    }

    /// The next line that `wanted` accepts.
    fn until(&mut self, what: &str, wanted: impl Fn(&str) -> bool) -> String {
        self.lines.wait_for(what, wanted)
    }
}

#[test]
fn watch_follows_over_a_restart_of_the_agent_and_shows_the_reset() {
    let dir = Dir::new();
    let data = dir.path("n1");
    let mut first = Agent::start("n1", &["--data-dir", &data]);
    let (http, gossip) = (first.http.clone(), first.gossip.clone());
    let _second = Agent::start("n2", &["--join", &gossip]);
    first.wait_for("two alive", |table| count(table, "alive") == 2);
    let mut text = Watch::start(&http, &["--after", "0"]);
    text.until("an earlier event", |line| {
        line.contains("member-up") && line.contains(" n2 ")
    });
    let mut json = Watch::start(&http, &["--after", "0", "--format", "json"]);
    json.until("an earlier event as JSON", |line| {
        line.contains("\"member-up\"")
    });
    first.kill();
    let line = ["--data-dir", &data, "--bind", &gossip, "--http", &http];
    let _first = Agent::start("n1", &line);
    text.until("the reset", |line| line.starts_with("-- reset (gap)"));
    text.until("the current members", |line| {
        line.contains(" n2 ") && line.contains("member-up")
    });
    let line = json.until("the reset as JSON", |line| line.contains("\"reset\""));
    let reset: Value = serde_json::from_str(&line).unwrap();
    assert_eq!(reset["reason"], "gap");
}

#[test]
fn watch_filters_by_kind_and_name() {
    let first = Agent::start("n1", &[]);
    let second = Agent::start("n2", &["--join", &first.gossip]);
    second.wait_for("two alive", |table| count(table, "alive") == 2);
    for name in ["build", "deploy"] {
        assert!(first.command(&["event", name, "-5"]).status.success());
    }
    assert!(second.command(&["leave"]).status.success());
    for (flag, value, expected) in [
        ("--kind", "USER", "build from n1"),
        ("--kind", "dead,member-leave", "member-left"),
        ("--name", "deploy", "deploy from n1"),
    ] {
        let mut watch = Watch::start(&first.http, &["--after", "0", flag, value]);
        let line = watch.until("the first event", |_| true);
        assert!(line.contains(expected), "{line}");
    }
}

#[test]
fn watch_shows_full_names() {
    let name = "n".repeat(73);
    let agent = Agent::start(&name, &[]);
    assert!(agent.command(&["event", "deploy"]).status.success());
    let mut watch = Watch::start(&agent.http, &["--after", "0"]);
    let line = watch.until("the event", |line| line.contains("deploy"));
    assert!(line.contains(&name), "{line}");
}
