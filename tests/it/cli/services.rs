//! The health of services in `rumord service`, `info` and `top`.

use std::process::Output;

use serde_json::{Value, json};
use support::terminal::Terminal;
use support::tools::clean;
use support::{Agent, binary, poll};

fn command(agent: &Agent, line: &str) -> Output {
    agent.command_line(line)
}

fn run(agent: &Agent, line: &str) -> String {
    clean(&command(agent, line))
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into()
}

fn parsed(agent: &Agent, line: &str) -> Value {
    serde_json::from_str(&run(agent, &format!("{line} --format json"))).unwrap()
}

#[test]
fn a_service_whose_only_instance_is_critical_is_shown_as_down() {
    let agent = Agent::start("n1", &["--service=web=5001"]);
    agent.wait_for_status("/readyz", 200);
    run(&agent, "service add db --port 5432 --check-ttl 1h");
    run(&agent, "service add web --id w2 --port 5002 --check-ttl 1h");
    run(&agent, "service report db critical --reason full");
    run(&agent, "service report w2 warning --reason slow");
    let expected = json!([
        {"name": "db", "status": "down", "healthy": 0, "total": 1,
         "reason": "n1: service:db: full"},
        {"name": "web", "status": "degraded", "healthy": 2, "total": 2,
         "reason": "n1: service:w2: slow"},
    ]);
    poll("the summary", || {
        (parsed(&agent, "service summary")["services"] == expected).then_some(())
    });
    let routed = agent.json("/v1/services?passing");
    assert_eq!(routed["instances"].as_array().unwrap().len(), 2);
    assert_eq!(
        run(&agent, "service summary DB"),
        "SERVICE  STATUS  HEALTHY  TOTAL  REASON\n\
         db       down    0        1      n1: service:db: full\n"
    );
    let warning = stderr(&command(&agent, "service list"));
    assert_eq!(warning, "rumord: warning: no healthy instance of db\n");
    assert_eq!(stderr(&command(&agent, "service list --failing")), "");
    let warning = stderr(&command(&agent, "service summary dv"));
    assert_eq!(warning, "rumord: warning: no member provides dv\n");
    assert!(stderr(&command(&agent, "members --service db")).contains("service list db"));

    let info = run(&agent, "info");
    let line = |key| info.lines().find(|line| line.starts_with(key)).unwrap();
    assert!(line("services ").contains(r#""name":"db""#), "{info}");
    assert!(line("service_health.db").ends_with("down, 0 of 1 healthy (service:db: full)"));
    let info = parsed(&agent, "info");
    assert_eq!(info["service_health"]["db"], expected[0]);
    assert_eq!(info["services"], agent.json("/v1/self")["services"]);
}

#[test]
fn an_id_that_names_something_else_is_resolved_or_explained() {
    let n1 = Agent::start("n1", &["--service=plain=1"]);
    let _n2 = Agent::start("n2", &["--service=db=1", "--join", &n1.gossip]);
    run(&n1, "service add web --id web-2 --port 2 --check-ttl 1h");
    for (id, checks) in [
        ("named", json!([{"id": "beat", "ttl": "1h"}])),
        ("twice", json!([{"ttl": "1h"}, {"ttl": "2h"}])),
    ] {
        let body = json!({"port": 3, "checks": checks}).to_string();
        let answer = n1.put(&format!("/v1/self/services/{id}"), &body);
        assert_eq!(answer.unwrap().status, 201);
    }
    poll("all instances", || {
        (n1.json("/v1/services")["instances"].as_array()?.len() == 5).then_some(())
    });
    for (id, check) in [
        ("web-2", "service:web-2"),
        ("WEB-2", "service:web-2"),
        ("service:web-2", "service:web-2"),
        ("named", "beat"),
    ] {
        let said = run(&n1, &format!("service report {id} passing"));
        assert_eq!(said, format!("check {check} is passing\n"));
    }
    for (line, remedy) in [
        ("report plain passing", "no TTL check"),
        ("report twice passing", "service:twice:1, service:twice:2"),
        ("report web passing", "on this node: web-2"),
        ("remove web", "on this node: web-2"),
        ("disable web", "on this node: web-2"),
        ("enable db", "it runs on n2"),
        ("report db passing", "it runs on n2"),
        ("report nothing passing", "no check \"nothing\""),
        ("add api --port 1 --check-ttl 30", "--check-ttl: expected"),
    ] {
        let output = command(&n1, &format!("service {line}"));
        assert_eq!(output.status.code(), Some(1), "{line}");
        assert!(stderr(&output).contains(remedy), "{line}: {output:?}");
    }
}

#[test]
#[ignore = "needs tmux"]
fn top_follows_the_health_of_a_service_in_80_columns() {
    let agent = Agent::start("n1", &[]);
    run(&agent, "service add db --port 5432 --check-ttl 1h");
    run(&agent, "service report db passing");
    let script = format!("{} top --http {}", binary::path(), agent.http);
    let terminal = Terminal::open(&script, (80, 24));
    terminal.wait_for("the service", |screen| screen.contains("1 passing"));
    run(&agent, "service report db critical --reason disk-full");
    terminal.wait_for("the failure and its whole event", |screen| {
        screen.contains("1 down (db)") && screen.contains("passing -> critical disk-full")
    });
    terminal.keys(&["v", "Enter", "Enter"]);
    terminal.wait_for("the details", |screen| {
        screen.contains("is critical and receives no traffic")
    });
}
