//! Persistence across crashes and disk failures.

use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use support::event_log::{events, kinds};
use support::system::limit_file_size;
use support::tools::failed;
use support::{Agent, Cluster, Dir, Starting, all_alive, count, member, poll, unstartable};

use crate::cluster::NO_DEATHS;

fn node_id(agent: &Agent) -> Value {
    agent.json("/v1/self")["node_id"].clone()
}

/// Waits until the data directory of `agent`, which is in `dir` under its name, holds `peers` members.
pub(crate) fn await_saved_peers(agent: &Agent, dir: &Dir, peers: usize) {
    poll("the members are stored", || {
        let stored = stored(agent, dir, "count(*) from member");
        stored.filter(|&stored| usize::try_from(stored) == Ok(peers))
    });
}

/// Starts `size` members, kills all once they have stored each other, and returns their addresses.
fn power_cut(cluster: &Cluster, size: usize) -> Vec<String> {
    let mut agents = cluster.start_many(size);
    for agent in &agents {
        await_saved_peers(agent, &cluster.dir, size - 1);
    }
    agents.iter_mut().for_each(Agent::kill);
    agents.iter().map(|agent| agent.gossip.clone()).collect()
}

/// The error message of a command that must fail.
fn refusal(agent: &Agent, command: &[&str]) -> String {
    failed(&agent.command(command), 1)
}

#[test]
fn stored_members_can_be_forgotten() {
    let cluster = Cluster::new(&[]).persistent();
    let gossip = power_cut(&cluster, 4);
    let restart = |index: usize| cluster.launch(index, &["--bind", &gossip[index]]);

    // A node that has found no former peer cannot tell whether they are running.
    let first = restart(0);
    assert!(refusal(&first, &["forget", "n4"]).contains("--force"));
    assert!(first.command(&["forget", "n4", "--force"]).status.success());
    first.wait_for("n4 gone", |table| count(table, "dead") == 2);

    let second = restart(1);
    all_alive([&first, &second]);
    let output = second.command(&["forget", "n3", "--wait"]);
    assert!(output.status.success(), "{output:?}");
    for agent in [&first, &second] {
        poll("one stored member", || {
            stored(agent, &cluster.dir, "count(*) from member").filter(|&stored| stored == 1)
        });
        assert_eq!(count(&agent.members(0).unwrap(), "dead"), 0);
    }
}

#[test]
fn a_stored_member_that_answers_is_not_forgotten() {
    let cluster = Cluster::new(&[NO_DEATHS]).persistent();
    let [mut first, paused] = cluster.start();
    poll("the stored member", || {
        stored(&first, &cluster.dir, "count(*) from member").filter(|&stored| stored == 1)
    });
    paused.signal(Signal::STOP);
    first.kill();
    let first = cluster.launch(0, &["--bind", &first.gossip]);
    let newcomer = cluster.launch(2, &["--join", &first.gossip]);
    all_alive([&first, &newcomer]);

    let answer = first.client().send("DELETE", "/v1/members/n2", &[], None);
    assert_eq!(answer.unwrap().json()["state"], "asking");
    paused.signal(Signal::CONT);
    assert!(refusal(&first, &["forget", "n2"]).contains("still running"));
    all_alive([&first, &paused, &newcomer]);
}

#[test]
fn a_restarted_agent_changes_no_primary_key_before_it_has_found_its_peers() {
    let cluster = Cluster::new(&[]).persistent().encrypted();
    let gossip = power_cut(&cluster, 2);
    let restart = |index: usize| cluster.launch(index, &["--bind", &gossip[index]]);
    let (first, key) = (restart(0), support::keygen());
    assert!(first.command(&["keys", "install", &key]).status.success());
    assert!(refusal(&first, &["keys", "use", &key]).contains("n2 did not answer"));

    // A new member is no proof that the former ones are gone.
    let newcomer = cluster.launch(2, &["--join", &first.gossip]);
    all_alive([&first, &newcomer]);
    assert!(refusal(&first, &["keys", "use", &key]).contains("n2 did not answer"));

    let second = restart(1);
    all_alive([&first, &second, &newcomer]);
    poll("the change of the primary key", || {
        let output = first.command(&["keys", "use", &key]);
        output.status.success().then_some(())
    });
}

/// See hashicorp/consul#924 and hashicorp/serf#333.
#[test]
fn agents_rejoin_after_a_power_cut_and_list_missing_members() {
    let cluster = Cluster::new(&[]).persistent();
    let gossip = power_cut(&cluster, 3);
    // Without a join address, only the stored members lead back to the cluster.
    let restart = |index: usize| cluster.launch(index, &["--bind", &gossip[index]]);
    let first = restart(0);
    let second = restart(1);
    for agent in [&first, &second] {
        let table = agent.wait_for("two alive and one missing", |table| {
            count(table, "alive") == 2 && member(table, "n3")["rule"] == "stored"
        });
        assert_eq!(member(&table, "n3")["status"], "dead");
        assert_eq!(member(&table, "n3")["address"], gossip[2].as_str());
        assert!(
            kinds(agent, 0, "n3")
                .iter()
                .all(|kind| kind != "member-dead")
        );
    }
    let third = restart(2);
    all_alive([&first, &second, &third]);
    let table = first.members(0).unwrap();
    assert!(member(&table, "n3").get("rule").is_none());
}

/// Selects one number from the agent's database.
fn stored(agent: &Agent, dir: &Dir, number: &str) -> Option<i64> {
    let own = agent.get("/v1/self")?.body;
    let own: Value = serde_json::from_str(&own).ok()?;
    let path = format!("{}/rumord.db", dir.path(own["name"].as_str()?));
    let database = rusqlite::Connection::open(path).ok()?;
    let query = format!("select {number}");
    database.query_row(&query, [], |row| row.get(0)).ok()
}

/// The log of `agent`, once its database holds all of it.
fn stored_log(agent: &Agent, dir: &Dir) -> Vec<Value> {
    poll("the log is stored", || {
        let log = events(agent, 0);
        let last = log.last()?["id"].as_i64()?;
        (stored(agent, dir, "max(id) from event")? >= last).then_some(log)
    })
}

/// See hashicorp/consul#843 and hashicorp/nomad#3837.
#[test]
fn reused_data_directory_does_not_merge_clusters() {
    let dir = Dir::new();
    let first = Agent::start("n1", &["--cluster", "a"]);
    let data = dir.path("n2");
    let to_a = [
        "--cluster",
        "a",
        "--data-dir",
        &data,
        "--join",
        &first.gossip,
    ];
    let mut second = Agent::start("n2", &to_a);
    second.wait_for("two alive", |table| count(table, "alive") == 2);
    let (before, bind) = (node_id(&second), second.gossip.clone());
    poll("the members are stored", || {
        stored(&second, &dir, "count(*) from member").filter(|&stored| stored == 1)
    });
    second.kill();
    let error = unstartable(&["--cluster", "b", "--data-dir", &data]);
    assert!(error.contains("set --cluster a"), "{error}");
    let other = dir.path("other");
    let in_b = ["--cluster", "b", "--data-dir", &other, "--bind", &bind];
    let mut second = Agent::start("n2", &in_b);
    let body = format!("{{\"addresses\":[\"{}\"]}}", second.gossip);
    let answer = first.post("/v1/join", &body).unwrap();
    assert_eq!(answer.status, 502, "{}", answer.body);
    let table = second.members(0).unwrap();
    assert_eq!(count(&table, "alive"), 1, "{table:#}");
    second.kill();
    let second = Agent::start("n2", &["--cluster", "a", "--data-dir", &data]);
    assert_eq!(node_id(&second), before, "nothing was lost");
    second.wait_for("two alive again", |table| count(table, "alive") == 2);
}

/// After a crash at any moment, the database is intact and no event id is reused.
#[test]
fn database_survives_kills_at_any_moment() {
    let dir = Dir::new();
    let data = dir.path("n1");
    let mut seen: Vec<Value> = Vec::new();
    let mut identity = None;
    for delay in [0, 4, 30, 250] {
        let mut agent = Agent::start("n1", &["--data-dir", &data]);
        let id = node_id(&agent);
        assert_eq!(
            *identity.get_or_insert(id.clone()),
            id,
            "the identity changed, so the database was damaged"
        );
        let log = events(&agent, 0);
        for pair in log.windows(2) {
            assert!(pair[0]["id"].as_u64() < pair[1]["id"].as_u64(), "{log:?}");
        }
        for event in &seen {
            let same_id = |other: &&Value| other["id"] == event["id"];
            let held = log.iter().find(same_id);
            assert!(
                held.is_none_or(|held| held == event),
                "{event} became {held:?}"
            );
        }
        let peer = Agent::start("n2", &["--join", &agent.gossip]);
        peer.wait_for("two alive", |table| count(table, "alive") == 2);
        thread::sleep(Duration::from_millis(delay));
        seen.extend(events(&agent, 0));
        agent.kill();
    }
    let files = std::fs::read_dir(&data).unwrap().flatten();
    let damaged = files.filter(|file| file.file_name().to_string_lossy().contains("damaged"));
    assert_eq!(damaged.count(), 0);
    // Finally, kill an agent after it has saved everything.
    let mut agent = Agent::start("n1", &["--data-dir", &data]);
    let _peer = Agent::start("n2", &["--join", &agent.gossip]);
    agent.wait_for("two alive", |table| count(table, "alive") == 2);
    let log = stored_log(&agent, &dir);
    agent.kill();
    let agent = Agent::start("n1", &["--data-dir", &data]);
    assert_eq!(events(&agent, 0)[..log.len()], log);
}

/// See hashicorp/consul#1744, #332 and hashicorp/serf#428.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn temporary_disk_failure_loses_nothing() {
    let dir = Dir::new();
    let data = dir.path("n1");
    // Exceeding the file size limit raises SIGXFSZ, which is fatal by default.
    let shell = "trap '' XFSZ; exec \"$0\" \"$@\"";
    let mut first = Starting::spawn_by(&["sh", "-c", shell], "n1", &["--data-dir", &data]).ready();
    let second = Agent::start("n2", &["--join", &first.gossip]);
    second.wait_for("two alive", |table| count(table, "alive") == 2);
    limit_file_size(first.pid(), Some(0));
    let third = Agent::start("n3", &["--join", &second.gossip]);
    all_alive([&first, &second, &third]);
    poll("the failure shows", || {
        let ready = first.get("/readyz?verbose")?;
        let reported = ready.status == 200 && ready.body.contains("[-]store ");
        let counted = first.metric("rumord_store_failing", &[]) == 1.0;
        (reported && counted).then_some(())
    });
    assert!(first.metric("rumord_store_failures_total", &[]) >= 1.0);
    limit_file_size(first.pid(), None);
    poll("the recovery shows", || {
        let ready = first.get("/readyz?verbose")?;
        ready.body.contains("[+]store ok").then_some(())
    });
    let before = stored_log(&first, &dir);
    first.kill();
    let first = Agent::start("n1", &["--data-dir", &data]);
    assert_eq!(events(&first, 0)[..before.len()], before);
}
