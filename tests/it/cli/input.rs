//! Client commands accept the forms that people type, and display the results unambiguously.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};

use support::{Agent, Process, Run, accept, binary, count, own_address, poll};

fn rumord(arguments: &[&str]) -> Command {
    let mut command = binary::command();
    command.args(arguments);
    command
}

fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn run(agent: &Agent, line: &str) -> String {
    stdout(agent.command_line(line))
}

fn names(table: &str) -> Vec<&str> {
    table
        .lines()
        .skip(1)
        .filter_map(|line| line.split(' ').next())
        .collect()
}

#[test]
fn help_and_version_are_also_commands() {
    let text = |arguments: &[&str]| stdout(rumord(arguments).run());
    assert_eq!(text(&["version"]), text(&["-V"]));
    assert_eq!(text(&["help"]), text(&["--help"]));
    assert_eq!(
        text(&["help", "keys", "use"]),
        text(&["keys", "use", "--help"])
    );
}

#[test]
fn members_sort_naturally_and_statuses_have_common_spellings() {
    let [n1, n2, mut n10] =
        ["n1", "n2", "n10"].map(|name| Agent::start(name, &["--profile", "local"]));
    run(&n1, &format!("join {},{}", n2.gossip, n10.gossip));
    n1.wait_for("three alive", |table| count(table, "alive") == 3);
    assert_eq!(
        names(&run(&n1, "members --format TEXT")),
        ["n1", "n2", "n10"]
    );
    n10.kill();
    poll("n10 failed", || {
        (names(&run(&n1, "members --status failed")) == ["n10"]).then_some(())
    });
    poll("two alive", || {
        (names(&run(&n1, "members --status ALIVE")) == ["n1", "n2"]).then_some(())
    });
}

#[test]
fn bare_tags_work_and_ambiguous_ones_are_flagged() {
    let agent = Agent::start("n1", &["--tag", "primary"]);
    let output = agent.command(&["tags", "set", "zone=a,rack=7", "ssd"]);
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("is one tag"),
        "{output:?}"
    );
    let output = agent.command(&["tags", "set", "zone", "b"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("did you mean zone=b?"));
    poll("the tags", || {
        run(&agent, "members --tag primary")
            .ends_with("primary=,ssd=,zone=\"a,rack=7\"\n")
            .then_some(())
    });
    assert_eq!(names(&run(&agent, "ring key --tag ssd")), ["n1"]);
    assert_eq!(run(&agent, "tags rm zone,ssd"), "this node has 1 tag\n");
}

#[test]
fn maintenance_is_visible() {
    let agent = Agent::start("n1", &[]);
    assert!(!run(&agent, "members").contains("MAINTENANCE"));
    run(&agent, "maint enable --for 1h");
    for command in ["members", "explain n1", "info", "ring key"] {
        let text = run(&agent, command).to_lowercase();
        assert!(
            text.contains("maintenance") && text.contains("until"),
            "{text}"
        );
    }
}

#[test]
fn commands_accept_and_show_a_long_name() {
    let name = "gke-production-pool-7f3a9c1e-x4k2.europe-west1-b.c.example-corp1.internal";
    assert_eq!(name.len(), 73);
    let peer = Agent::start("n1", &[]);
    let mut agent = Agent::start(name, &["--join", &peer.gossip]);
    assert_eq!(run(&agent, "tags set a=1"), "this node has 1 tag\n");
    assert!(run(&agent, "info").contains(name));
    poll("the tag", || {
        run(&peer, "members").contains("a=1").then_some(())
    });
    for command in ["members", "ring key", &format!("explain {name}")] {
        let text = run(&peer, command);
        assert!(text.contains(name) && !text.contains("_rumord"), "{text}");
    }
    run(&agent, "leave");
    agent.wait_for_end();
    run(&peer, &format!("forget {name} --wait"));
    assert_eq!(names(&run(&peer, "members")), ["n1"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn agent_and_client_use_the_same_default_port() {
    let host = own_address().ip().to_string();
    let agent = Agent::start("n1", &["--http", &host]);
    assert_eq!(agent.http, format!("{host}:7481"));
    let table = stdout(rumord(&["members", "--http", &host]).run());
    assert_eq!(names(&table), ["n1"]);
}

#[test]
fn requests_keep_the_path_prefix() {
    for (command, expected) in [
        (&["info"][..], "GET /prefix/v1/self "),
        (&["bench", "charge"], "GET /prefix/metrics "),
    ] {
        let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/prefix/", proxy.local_addr().unwrap());
        let mut child =
            Process::spawn(rumord(command).args(["--http", &url]).stderr(Stdio::null()));
        let stream = accept(&proxy);
        let mut request = String::new();
        BufReader::new(stream).read_line(&mut request).unwrap();
        child.wait_for_end();
        assert!(request.starts_with(expected), "{request}");
    }
}
