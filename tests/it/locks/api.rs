//! The routes, and the commands that inspect and change the group.

use std::fs;

use serde_json::{Value, json};
use support::locks::{Api, await_role, voters};
use support::tools::failed;
use support::{Agent, Dir, Run, binary, member, poll};

use super::start_group;

const LOCK: &str = "/v1/locks/job";
const FIRST: &str = "first-holder-0123456789";
const SECOND: &str = "second-holder-0123456789";

fn claim(holder: &str) -> Value {
    json!({"holder": holder, "ttl": "5m", "value": "10.0.0.1:80"})
}

fn await_output(agent: &Agent, command: &str, expected: &str) {
    poll(expected, || {
        String::from_utf8_lossy(&agent.command(&[command]).stdout)
            .contains(expected)
            .then_some(())
    });
}

/// Waits until a claim is refused for this cause. It must not be granted meanwhile.
fn await_refusal(agent: &Agent, cause: &str) {
    poll(cause, || {
        let answer = agent.post(LOCK, &claim(SECOND).to_string())?;
        assert_eq!(answer.status, 503, "{}", answer.body);
        answer.body.contains(cause).then_some(())
    });
}

#[test]
fn any_agent_grants_renews_and_releases() {
    let (_slot, _, agents) = start_group();
    let agent = &agents[3];
    let (api, other) = (Api::new(&agent.http), Api::new(&agents[0].http));
    let (status, grant) = api.send("POST", LOCK, &claim(FIRST));
    assert_eq!(status, 200, "{grant}");
    let token = grant["token"].as_u64().unwrap();
    assert!((1 << 50..1 << 53).contains(&token));
    assert_eq!(other.send("POST", "/v1/locks/JOB", &claim(SECOND)).0, 409);
    assert!(!other.get("/v1/locks").to_string().contains(FIRST));
    for (holder, token, status) in [
        (SECOND, token, 409),
        (FIRST, token + 1, 409),
        (FIRST, token, 200),
    ] {
        assert_eq!(
            other
                .send("PUT", LOCK, &json!({"holder": holder, "token": token}))
                .0,
            status
        );
    }
    let repeat = || {
        let body = json!({"holder": FIRST, "ttl": "5s"}).to_string();
        let answer = poll("a renewal", || {
            agent
                .post_once(LOCK, &body, "key")
                .filter(|it| it.status == 200)
        });
        let lock: Value = answer.json();
        assert_eq!(
            [&lock["token"], &lock["ttl_ms"]],
            [&grant["token"], &grant["ttl_ms"]]
        );
        lock["revision"].as_u64()
    };
    let (earlier, later) = (repeat(), repeat());
    assert!(earlier < later, "the response was replayed");
    await_output(agent, "locks", "10.0.0.1:80");
    await_output(agent, "doctor", "1 lock held");
    poll("the gauge", || {
        (agents[0].metric("rumord_locks_held", &[]) == 1.0).then_some(())
    });

    let release = |holder| {
        api.send(
            "DELETE",
            &format!("{LOCK}?holder={holder}&token={token}"),
            &Value::Null,
        )
        .0
    };
    assert_eq!(release(SECOND), 409);
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(other.get(&format!("{LOCK}?token={token}")), Value::Null));
        assert_eq!(
            api.get(&format!("{LOCK}?token={token}&wait=200ms"))["member"],
            "n4"
        );
        release(FIRST);
    });
    assert!(other.send("POST", LOCK, &claim(SECOND)).1["token"].as_u64() > Some(token));
}

#[test]
fn a_lock_survives_a_lost_quorum_and_a_damaged_voter() {
    let (_slot, cluster, mut agents) = start_group();
    let api = Api::new(&agents[3].http);
    let token = api.send("POST", LOCK, &claim(FIRST)).1["token"].clone();
    let quorum_is = |agent: &Agent, value| {
        poll("the gauge", || {
            (agent.metric("rumord_lock_quorum", &[]) == value).then_some(())
        })
    };
    agents[..3].iter().for_each(|agent| quorum_is(agent, 1.0));
    agents[..2].iter_mut().for_each(Agent::kill);
    let agent = &agents[3];
    await_refusal(agent, "no quorum");
    api.get("/v1/members");
    quorum_is(&agents[2], 0.0);
    await_output(agent, "voters", "no quorum");

    fs::write(cluster.dir.path("n1/locks.db"), [7; 8192]).unwrap();
    fs::write(cluster.dir.path("n1/locks.db-wal"), [7; 8192]).unwrap();
    for index in 0..2 {
        cluster.restart(&mut agents, index);
    }
    poll("the new id", || {
        (await_role(&agents[3], "spare") == 0).then_some(())
    });
    await_output(&agents[3], "doctor", "rumord voters replace");
    voters(&agents[3], &["replace", "n1", "n1"]);
    agents[2].kill();
    assert_eq!(
        api.send("PUT", LOCK, &json!({"holder": FIRST, "token": token}))
            .0,
        200
    );
}

#[test]
fn rebuilt_voters_form_no_new_group_while_a_holders_agent_runs() {
    const INIT: [&str; 4] = ["init", "n1", "n2", "n3"];
    let (_slot, cluster, mut agents) = start_group();
    let api = Api::new(&agents[3].http);
    assert_eq!(api.send("POST", LOCK, &claim(FIRST)).0, 200);
    let group = api.get("/v1/voters")["group"].clone();
    let await_attribute = |agent: &Agent| {
        agent.wait_for("n4's group", |table| {
            member(table, "n4")["attributes"]["_rumord.group"] == group
        })
    };
    await_attribute(&agents[0]);
    voters(&agents[0], &INIT);

    // The holder outlives its agent, which then makes no lock request.
    agents.iter_mut().for_each(Agent::kill);
    agents[3] = cluster.launch(3, &[]);
    for index in 0..3 {
        fs::remove_dir_all(cluster.dir.path(&format!("n{}", index + 1))).unwrap();
        let flags = ["--bind", &agents[index].gossip, "--join", &agents[3].gossip];
        agents[index] = cluster.launch(index, &flags);
    }
    await_attribute(&agents[0]);

    poll("the gauge", || {
        (agents[0].metric("rumord_lock_group_missing", &[]) == 1.0).then_some(())
    });
    await_output(&agents[3], "doctor", "no running voter has the data");

    let group = group.as_str().unwrap();
    let refusal = poll("the voters to be known", || {
        let error = failed(&agents[0].command_line("voters init n1 n2 n3"), 1);
        error.contains("n4 has used").then_some(error)
    });
    assert!(
        refusal.contains(&format!("--replaces {group}")),
        "{refusal}"
    );

    voters(&agents[0], &[&INIT[..], &["--replaces", group]].concat());
    await_refusal(&agents[3], "waiting five minutes");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn bad_input_is_refused_and_unused_locks_leave_no_trace() {
    let dir = Dir::new();
    let agent = Agent::start("n1", &["--data-dir", &dir.path("n1")]);
    let long = format!("/v1/locks/{}", "x".repeat(129));
    for (path, body, status, words) in [
        ("/v1/locks/a%20b", claim(FIRST), 400, "invalid lock name"),
        (long.as_str(), claim(FIRST), 400, "invalid lock name"),
        (LOCK, claim("web-1"), 400, "invalid holder"),
        (
            LOCK,
            json!({"holder": FIRST, "ttl": "4999ms"}),
            400,
            "invalid ttl",
        ),
        (
            LOCK,
            json!({"holder": FIRST, "ttl": "301s"}),
            400,
            "invalid ttl",
        ),
        (
            LOCK,
            json!({"holder": FIRST, "value": "x".repeat(257)}),
            400,
            "invalid value",
        ),
        (LOCK, claim(FIRST), 503, "rumord voters init"),
        (
            "/v1/voters/init",
            json!({"voters": ["a", "b"]}),
            400,
            "three or five",
        ),
        (
            "/v1/voters/init",
            json!({"voters": ["a", "b", "A"]}),
            400,
            "three or five",
        ),
        (
            "/v1/voters/init",
            json!({"voters": ["n1", "b", "c"]}),
            409,
            "--voter",
        ),
    ] {
        let answer = agent.admin_client().post(path, &body.to_string()).unwrap();
        assert!(
            answer.status == status && answer.body.contains(words),
            "{body}: {}",
            answer.body
        );
    }
    for file in ["n1/locks.db", "n1/locks.group"] {
        assert!(fs::metadata(dir.path(file)).is_err());
    }
    assert!(
        !Api::new(&agent.http)
            .get("/v1/members")
            .to_string()
            .contains("voter")
    );
}

#[test]
fn a_voter_needs_a_data_directory_and_a_key() {
    let dir = Dir::new();
    let file = dir.path("rumord.toml");
    for (settings, missing) in [
        ("voter = true\ndata_dir = 'off'", "data_dir"),
        ("voter = true\ndata_dir = 'data'", "key_file"),
    ] {
        fs::write(&file, settings).unwrap();
        let output = binary::command().args(["config", "check", &file]).run();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            error.contains(&format!("voter requires {missing}")),
            "{output:?}"
        );
    }
}
