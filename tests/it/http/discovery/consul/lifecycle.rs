//! The `consul` commands that unit files and playbooks run.

use support::problems::history;
use support::tools::{clean, failed, require};
use support::{Agent, Dir, all_alive, member, poll};

use super::clients::run;
use super::get;

#[test]
#[ignore = "needs consul"]
fn the_consul_command_joins_removes_and_leaves() {
    let program = require("consul");
    let consul = |agent: &Agent, line: &str| run(&program, agent, line.split(' '));
    let mut agents = ["n1", "n2", "n3", "n4"].map(|name| Agent::start(name, &[]));
    let all = agents.each_ref().map(|it| it.gossip.as_str()).join(" ");
    assert!(failed(&consul(&agents[0], &format!("join -wan {all}")), 1).contains("no WAN pool"));
    assert!(failed(&consul(&agents[0], "join 127.0.0.1:1"), 1).contains("unreachable"));
    for _ in 0..2 {
        assert!(clean(&consul(&agents[0], &format!("join {all}"))).contains("4 nodes"));
    }
    all_alive(&agents);
    let [own, running, dead, pruned] = &mut agents;
    assert!(failed(&consul(own, "force-leave nobody"), 1).contains("404"));

    // A running member stays, or comes back after -prune.
    let generation = own.json("/v1/members/n2")["generation"].as_u64().unwrap();
    clean(&consul(own, "force-leave n2"));
    poll("the refusal", || {
        (!own.command_line("forget n2").status.success()).then_some(())
    });
    for line in ["force-leave n2", "force-leave n1", "force-leave -prune n1"] {
        clean(&consul(own, line));
    }
    assert_eq!(own.json("/v1/members/n2")["generation"], generation);
    clean(&consul(own, "force-leave -prune n2"));
    own.wait_for("the return", |table| {
        member(table, "n2")["generation"].as_u64() > Some(generation)
    });

    for (agent, line, name) in [
        (dead, "force-leave n3", "n3"),
        (pruned, "force-leave -prune n4", "n4"),
    ] {
        agent.kill();
        clean(&consul(own, line));
        running.wait_for("the removal", |table| member(table, name).is_null());
        clean(&consul(own, line));
    }
    poll("the record", || {
        history(own, "")
            .contains("asked to forget n3")
            .then_some(())
    });

    clean(&consul(running, "leave"));
    assert!(running.wait_for_end().success());
    own.wait_for("the leave", |table| member(table, "n2")["status"] == "left");
}

#[test]
#[ignore = "needs consul"]
fn the_consul_command_reloads_and_needs_the_scope_admin() {
    let program = require("consul");
    let dir = Dir::new();
    let tokens = dir.secret(
        "tokens",
        "ops:ops-0123456789ab\napp:app-0123456789ab services\n",
    );
    let define =
        |name: &str| dir.write("a.json", &format!(r#"{{"service": {{"name": "{name}"}}}}"#));
    let agent = Agent::start(
        "n1",
        &["--config", &define("web"), "--http-token-file", &tokens],
    );
    let consul = |line: &str| run(&program, &agent, line.split_whitespace());
    define("db");
    for (command, rest) in [
        ("reload", ""),
        ("leave", ""),
        ("join", agent.gossip.as_str()),
        ("force-leave", "n1"),
    ] {
        for (token, cause) in [
            ("", "needs a token"),
            ("-token app-0123456789ab", "scope admin"),
        ] {
            let error = failed(&consul(&format!("{command} {token} {rest}")), 1);
            assert!(error.contains(cause), "{error}");
        }
    }
    assert!(get(&agent, "agent/service/db").is_null());
    clean(&consul("reload -token ops-0123456789ab"));
    dir.write("a.json", "{");
    assert!(failed(&consul("reload -token ops-0123456789ab"), 1).contains("a.json"));
    assert_eq!(get(&agent, "agent/service/db")["Service"], "db");
}
