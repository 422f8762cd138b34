//! Encrypted clusters: matching keys, mismatched keys and rotation.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;
use support::event_log::kinds;
use support::problems::await_problem;
use support::tools::{clean, failed};
use support::{
    Agent, Cluster, Dir, all_alive, count, key_file, keygen, member, own_address, poll, unstartable,
};

use crate::cluster::NO_DEATHS;

fn info(agent: &Agent) -> Value {
    agent.json("/v1/self")
}

fn keys(agent: &Agent) -> Value {
    agent.json("/v1/keys")
}

/// Waits until `agent` reports a key mismatch with `address`.
fn stranger(agent: &Agent, address: &str) -> Value {
    poll("a reported key mismatch", || {
        let info = info(agent);
        let strangers = info["sealing"]["strangers"].as_array().unwrap();
        strangers
            .iter()
            .find(|it| it["address"] == address)
            .cloned()
    })
}

fn no_strangers(agent: &Agent) {
    poll("no reported key mismatch", || {
        let info = info(agent);
        let strangers = info["sealing"]["strangers"].as_array().unwrap();
        strangers.is_empty().then_some(())
    });
}

/// The id of the agent's primary key.
fn primary(agent: &Agent) -> String {
    let info = info(agent);
    info["sealing"]["primary"].as_str().unwrap().to_owned()
}

/// hashicorp/consul#719, #8129, #4163: a node that once joined with a wrong key could never join
/// with the right one.
#[test]
fn a_wrong_key_is_named_on_both_sides_and_the_right_one_joins() {
    let dir = Dir::new();
    let right = key_file(&dir, "right", &[&keygen()]);
    let wrong = key_file(&dir, "wrong", &[&keygen()]);
    let data = dir.path("n2");
    let n1 = Agent::start("n1", &["--profile", "local", "--key-file", &right]);
    let start = |key: &str, bind: &str| {
        let flags = [
            "--profile",
            "local",
            "--data-dir",
            &data,
            "--join",
            &n1.gossip,
            "--key-file",
            key,
            "--bind",
            bind,
        ];
        Agent::start("n2", &flags)
    };
    let mut n2 = start(&wrong, &own_address().to_string());
    let address = n2.gossip.clone();
    for (at, of) in [(&n1, &address), (&n2, &n1.gossip)] {
        let named = stranger(at, of);
        assert_eq!(named["reason"], "key");
        assert!(named["frames"].as_u64().is_some_and(|frames| frames > 0));
    }
    assert_eq!(n2.get("/readyz").unwrap().status, 503);
    let output = n2.command(&["join", &n1.gossip]);
    failed(&output, 1);
    let reasons = String::from_utf8_lossy(&output.stdout);
    assert!(reasons.contains("--key-file"), "{reasons}");
    assert!(n1.metric("rumord_rejected_total", &["reason=\"sealing\""]) > 0.0);
    n2.kill();

    let mut n2 = start(&right, &address);
    all_alive([&n1, &n2]);
    no_strangers(&n1);
    assert_eq!(primary(&n1), primary(&n2));
    n2.kill();
    n1.wait_for("n2 is dead", |table| {
        member(table, "n2")["status"] == "dead"
    });

    // A member that returns with another key is reported by name.
    let n2 = start(&wrong, &address);
    assert_eq!(stranger(&n1, &address)["member"], "n2");
    stranger(&n2, &n1.gossip);
}

#[test]
fn plaintext_and_encrypted_agents_report_each_other() {
    let dir = Dir::new();
    let file = key_file(&dir, "keys", &[&keygen()]);
    let n1 = Agent::start("n1", &["--key-file", &file]);
    let n2 = Agent::start("n2", &["--join", &n1.gossip]);
    assert_eq!(stranger(&n1, &n2.gossip)["reason"], "plain");
    assert_eq!(stranger(&n2, &n1.gossip)["reason"], "no-key");
    assert_eq!(info(&n2)["sealing"]["mode"], "off");
    for agent in [&n1, &n2] {
        agent.wait_for("one alive", |table| count(table, "alive") == 1);
    }
    let error = failed(&n2.command(&["keys", "list"]), 1);
    assert!(
        error.contains("start the agents with --key-file"),
        "{error}"
    );
}

#[test]
fn the_keys_of_a_running_cluster_are_rotated() {
    let dir = Dir::new();
    let (old, new) = (keygen(), keygen());
    let file = key_file(&dir, "keys", &[&old]);
    let cluster = Cluster::within(dir.clone(), &["--key-file", &file, NO_DEATHS]);
    let mut agents = cluster.persistent().start_many(3);
    let old_id = primary(&agents[0]);
    assert_eq!(info(&agents[0])["sealing"]["source"], "key-file");

    clean(&agents[0].command(&["keys", "install", &new]));
    let ring = keys(&agents[1]);
    assert_eq!(ring["keys"].as_array().map(Vec::len), Some(2));
    let all_hold = |key: &Value| key["held_by"] == 3;
    assert!(
        ring["keys"]
            .as_array()
            .is_some_and(|keys| keys.iter().all(all_hold)),
        "{ring}"
    );
    let error = failed(&agents[2].command(&["keys", "remove", &old_id]), 1);
    assert!(error.contains("is the primary key"), "{error}");

    let shown = clean(&agents[1].command(&["keys", "use", &new]));
    assert!(shown.contains("3 of 3"), "{shown}");
    // Each step is idempotent, through any member.
    clean(&agents[2].command(&["keys", "use", &new]));
    clean(&agents[2].command(&["keys", "remove", &old_id]));
    clean(&agents[0].command(&["keys", "remove", &old_id]));
    for agent in &agents {
        assert_ne!(primary(agent), old_id);
        assert_eq!(info(agent)["sealing"]["keys"], 1);
        assert_eq!(info(agent)["sealing"]["source"], "ring");
        no_strangers(agent);
        for name in ["n1", "n2", "n3"] {
            let seen = kinds(agent, 0, name);
            let has_left = seen.iter().any(|kind| kind == "member-left");
            assert!(!has_left, "{name}: {seen:?}");
        }
    }

    // Without a key file, the stored keyring is used.
    let (data, join) = (dir.path("n3"), agents[0].gossip.clone());
    agents[2].kill();
    let n3 = Agent::start("n3", &["--data-dir", &data, "--join", &join]);
    all_alive([&agents[0], &agents[1], &n3]);
}

#[test]
fn a_key_file_from_before_a_rotation_stops_no_start_and_undoes_nothing() {
    let dir = Dir::new();
    let [old, new] = [keygen(), keygen()];
    let file = key_file(&dir, "keys", &[&old]);
    let data = dir.path("data");
    let flags = ["--key-file", &file, "--data-dir", &data];
    let mut agent = Agent::start("n1", &flags);
    clean(&agent.command(&["keys", "install", &new]));

    for change in [["keys", "use", &new], ["keys", "remove", &old]] {
        clean(&agent.command(&change));
        let rotated = primary(&agent);
        agent.kill();

        agent = Agent::start("n1", &flags);
        await_problem(&agent, "key-file-stale", "key file");
        assert!(agent.command(&["reload"]).status.success());
        assert_eq!(primary(&agent), rotated);
    }

    let _outdated = Agent::start("n2", &["--key-file", &file, "--join", &agent.gossip]);
    poll("the refusal of the removed key", || {
        let rejected = agent.metric("rumord_rejected_total", &[]);
        (rejected > 0.0).then_some(())
    });
    assert_eq!(count(&agent.json("/v1/members"), "alive"), 1);
    agent.kill();

    key_file(&dir, "keys", &[&keygen(), &keygen()]);
    assert!(unstartable(&flags).contains("keyring.json"));
    key_file(&dir, "keys", &[]);
    assert!(unstartable(&flags).contains("contains 0 keys"));
}

/// hashicorp/serf#194, hashicorp/memberlist#11: a member that was down during a rotation could not
/// decrypt afterwards. It gets the new key if its own is still in the keyring, and is reported
/// otherwise.
#[test]
fn a_member_that_was_away_gets_the_new_key() {
    let dir = Dir::new();
    let (first, second, third) = (keygen(), keygen(), keygen());
    let file = key_file(&dir, "keys", &[&first]);
    let n1 = Agent::start("n1", &["--profile", "local", "--key-file", &file]);
    let data = dir.path("n2");
    let join = n1.gossip.clone();
    let flags = ["--profile", "local", "--join", &join, "--data-dir", &data];
    let with_file = [&flags[..], &["--key-file", &file]].concat();
    let mut n2 = Agent::start("n2", &with_file);
    let address = n2.gossip.clone();
    all_alive([&n1, &n2]);
    n2.kill();
    n1.wait_for("n2 is dead", |table| {
        member(table, "n2")["status"] == "dead"
    });
    clean(&n1.command(&["keys", "install", &second]));
    clean(&n1.command(&["keys", "use", &second]));

    let at = [&with_file[..], &["--bind", &address]].concat();
    let mut n2 = Agent::start("n2", &at);
    all_alive([&n1, &n2]);
    poll("n2 has the ring", || {
        (primary(&n2) == primary(&n1)).then_some(())
    });
    assert_eq!(info(&n2)["sealing"]["source"], "ring");
    poll("both members have the key", || {
        (keys(&n1)["keys"][0]["held_by"] == 2).then_some(())
    });
    poll("the saved keyring", || {
        fs::metadata(dir.path("n2/keyring.json")).ok()
    });

    n2.kill();
    n1.wait_for("n2 is dead", |table| {
        member(table, "n2")["status"] == "dead"
    });
    let ids: Vec<String> = keys(&n1)["keys"]
        .as_array()
        .unwrap()
        .iter()
        .map(|key| key["id"].as_str().unwrap().to_owned())
        .collect();
    clean(&n1.command(&["keys", "install", &third]));
    clean(&n1.command(&["keys", "use", &third]));
    for id in ids {
        clean(&n1.command(&["keys", "remove", &id, "--force"]));
    }
    let at = [&flags[..], &["--bind", &address]].concat();
    let n2 = Agent::start("n2", &at);
    assert_eq!(stranger(&n1, &address)["member"], "n2");
    stranger(&n2, &n1.gossip);
    assert_eq!(count(&n1.members(0).unwrap(), "alive"), 1);
}

/// Three rolling restarts enable encryption, and the agents understand each other after each restart.
#[test]
fn sealing_is_switched_on_in_three_steps() {
    let dir = Dir::new();
    let file = key_file(&dir, "keys", &[&keygen()]);
    let start = |name: &str, data: &str, bind: &str, join: &str, more: &[&str]| {
        let flags = [
            NO_DEATHS,
            "--data-dir",
            data,
            "--bind",
            bind,
            "--join",
            join,
        ];
        Agent::start(name, &[&flags[..], more].concat())
    };
    let (data1, data2) = (dir.path("n1"), dir.path("n2"));
    let n1 = Agent::start("n1", &[NO_DEATHS, "--data-dir", &data1]);
    let address1 = n1.gossip.clone();
    let n2 = start("n2", &data2, &own_address().to_string(), &address1, &[]);
    let address2 = n2.gossip.clone();
    all_alive([&n1, &n2]);
    let (mut n1, mut n2) = (n1, n2);
    let assert_understood = |agents: [&Agent; 2]| {
        all_alive(agents);
        for agent in agents {
            clean(&agent.command_line("wait --converged --timeout 1m"));
        }
    };
    for mode in ["accept", "send", "require"] {
        let more = ["--key-file", &file, "--sealing", mode];
        n1.kill();
        n1 = start("n1", &data1, &address1, &address2, &more);
        assert_understood([&n1, &n2]);
        n2.kill();
        n2 = start("n2", &data2, &address2, &address1, &more);
        assert_understood([&n1, &n2]);
        assert_eq!(info(&n1)["sealing"]["mode"], mode);
        let plain = n1.metric("rumord_plain_accepted_total", &[]);
        // By the last step, no member sends plaintext.
        assert_eq!(plain > 0.0, mode != "require", "{mode}: {plain}");
        no_strangers(&n1);
    }
    let seen = kinds(&n1, 0, "n2");
    assert!(!seen.iter().any(|kind| kind == "member-left"), "{seen:?}");
}

/// The manual's steps: one restart, and then two reloads.
#[test]
fn a_plaintext_cluster_is_encrypted_by_a_restart_and_two_reloads() {
    let dir = Dir::new();
    let config = dir.write("rumord.toml", "# plaintext");
    let cluster = Cluster::within(dir, &["--config", &config]).persistent();
    let mut agents: [Agent; 3] = cluster.start();
    let file = key_file(&cluster.dir, "keys", &[&keygen()]);

    for mode in ["accept", "send", "require"] {
        fs::write(&config, format!("key_file = '{file}'\nsealing = '{mode}'")).unwrap();
        for index in 0..agents.len() {
            if mode == "accept" {
                agents[index].kill();
                cluster.restart(&mut agents, index);
            } else {
                clean(&agents[index].command(&["reload"]));
            }
            assert_eq!(info(&agents[index])["sealing"]["mode"], mode);
            all_alive(&agents);
        }
    }
    for agent in &agents {
        assert_eq!(keys(agent)["keys"][0]["used_by"], 3);
        no_strangers(agent);
    }
}

/// An exposed, empty or missing key file fails startup with a remedy.
#[test]
fn unusable_key_files_stop_the_start() {
    let dir = Dir::new();
    let exposed = key_file(&dir, "exposed", &[&keygen()]);
    fs::set_permissions(&exposed, fs::Permissions::from_mode(0o644)).unwrap();
    let empty = key_file(&dir, "empty", &[]);
    let absent = dir.path("absent");
    for (file, part) in [
        (&exposed, "chmod 600"),
        (&empty, "0 keys"),
        (&absent, "cannot be read"),
    ] {
        let error = unstartable(&["--key-file", file]);
        assert!(
            error.contains(part) && error.contains(file.as_str()),
            "{error}"
        );
        assert_eq!(error.lines().count(), 1, "{error}");
    }
}
