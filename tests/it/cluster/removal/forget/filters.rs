//! `rumord forget` with filters, as a cleanup job runs it.

use std::process::Stdio;
use std::thread;
use std::time::Duration;

use rumord::node::Node;
use rustix::process::Signal;
use serde_json::Value;
use support::tools::failed;
use support::{Agent, Cluster, Lines, Process, all_alive, binary, count, cpu, member, own_address};

use super::{done, forget};
use crate::cluster::storage::store::await_saved_peers;

/// Runs `rumord forget` with the words of `line`, and returns its JSON report.
fn report(agent: &Agent, line: &str) -> Value {
    let words = Vec::from_iter(line.split(' ').chain(["--format", "json"]));
    serde_json::from_str(&done(agent, &words)).unwrap()
}

/// The names in a report that have this result.
fn names<'a>(report: &'a Value, result: &str) -> Vec<&'a str> {
    let members = report["members"].as_array().unwrap().iter();
    let members = members.filter(|member| member["result"] == result);
    members.map(|it| it["name"].as_str().unwrap()).collect()
}

/// Adds `number` members named `gone-N` to the data directory of `n1`, whose agent must be stopped.
fn save_absent_peers(cluster: &Cluster, number: usize) {
    let database = rusqlite::Connection::open(cluster.dir.path("n1/rumord.db")).unwrap();
    let copy = "insert into member (name, address, node_id, generation, last_seen_ms)
         select ?1, ?2, node_id, generation, last_seen_ms from member where name = 'n2'";
    for index in 0..number {
        let address = format!("{}:7480", own_address().ip());
        let added = database.execute(copy, (format!("gone-{index}"), address));
        assert_eq!(added, Ok(1));
    }
}

#[test]
fn filters_select_only_departed_members_that_match_all_of_them() {
    let cluster = Cluster::new(&[]);
    let agent = cluster.launch(0, &["--tag", "pool=spot"]);
    let start = |index, tag| cluster.launch(index, &["--join", &agent.gossip, "--tag", tag]);
    let (alive, dead_spot) = (start(1, "pool=spot"), start(2, "pool=spot"));
    let (dead_base, left_spot) = (start(3, "pool=base"), start(4, "pool=spot"));
    all_alive([&agent, &alive, &dead_spot, &dead_base, &left_spot]);
    left_spot.signal(Signal::TERM);
    agent.wait_for("the leave", |table| count(table, "left") == 1);
    drop([dead_spot, dead_base]);
    agent.wait_for("the deaths", |table| count(table, "dead") == 2);
    thread::sleep(Duration::from_secs(1));

    for (filter, expected) in [
        ("--status dead", &["n3", "n4"][..]),
        ("--status left", &["n5"]),
        ("--tag pool=spot", &["n3", "n5"]),
        ("--tag pool~b.* --force", &["n4"]),
        ("--name N[1-3]", &["n3"]),
        ("--older-than 500ms", &["n3", "n4", "n5"]),
        ("--older-than 1h", &[]),
        ("--status dead --tag pool=spot --older-than 500ms", &["n3"]),
        ("n4", &["n4"]),
    ] {
        let report = report(&agent, &format!("{filter} --dry-run"));
        assert_eq!(names(&report, "selected"), expected, "{filter}");
        assert_eq!(report["dry_run"], true);
    }
    let text = done(&agent, &["--status", "dead,left", "--dry-run"]);
    assert!(
        text.ends_with("3 members selected, none removed\n"),
        "{text}"
    );

    let text = done(&agent, &["--tag", "pool=spot", "--force", "--wait"]);
    let summary = "2 members forgotten; confirmed by all alive members\n";
    assert!(text.ends_with(summary), "{text}");
    for agent in [&agent, &alive] {
        agent.wait_for("only n4 to remain", |table| {
            [
                count(table, "alive"),
                count(table, "dead"),
                count(table, "left"),
            ] == [2, 1, 0]
                && member(table, "n4")["status"] == "dead"
        });
        assert_eq!(super::events(agent, "member-forgotten"), 2.0);
    }
    assert_eq!(done(&agent, &["--tag", "pool=spot"]), "no member matches\n");
}

#[test]
fn a_missing_or_dangerous_selection_is_a_usage_error() {
    let agent = Agent::start("n1", &[]);
    for (arguments, remedy) in [
        (&[][..], "give a NAME, or a filter"),
        (&["--force", "--dry-run"], "give a NAME, or a filter"),
        (&["--status", "dead,alive"], "use dead or left"),
        (&["--status", "suspect"], "use dead or left"),
        (&["n2", "--status", "dead"], "cannot be used with"),
        (&["--tag", ""], "expected KEY"),
        (&["--name", "("], "expected a regular expression"),
        (&["--older-than", "soon"], "--older-than"),
    ] {
        let error = failed(&forget(&agent, arguments), 2);
        assert!(error.contains(remedy), "{arguments:?}: {error}");
    }
    assert!(failed(&forget(&agent, &["n1", "--dry-run"]), 1).contains("rumord leave"));
    assert!(failed(&forget(&agent, &["n2", "--dry-run"]), 1).contains("no member"));
}

#[test]
#[ignore = "slow"]
fn slow_more_members_than_the_agent_can_track_are_forgotten_and_confirmed() {
    const DEPARTED: usize = 140;
    let _slot = cpu::heavy();
    let agents: [_; 2] = Cluster::new(&[]).start();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        for index in 0..DEPARTED {
            let builder = Node::builder().name(format!("spot-{index}"));
            let builder = builder.bind(own_address()).join([&agents[0].gossip]);
            let node = builder.spawn().await.unwrap();
            node.wait_for(3).await.unwrap();
            node.leave().await.unwrap();
        }
    });
    agents[0].wait_for("the leaves", |table| {
        count(table, "left") == DEPARTED as u64
    });

    let report = report(&agents[0], "--status left --wait");
    assert_eq!(names(&report, "forgotten").len(), DEPARTED);
    let members = report["members"].as_array().unwrap();
    assert!(members.iter().all(|member| member["confirmed"] == true));
    for agent in &agents {
        agent.wait_for("two members", |table| table["members"][2].is_null());
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn more_saved_members_than_the_agent_can_probe_at_once_are_forgotten() {
    let cluster = Cluster::new(&["--profile", "local"]).persistent();
    let mut agents: [_; 2] = cluster.start();
    await_saved_peers(&agents[0], &cluster.dir, 1);
    agents[0].kill();
    save_absent_peers(&cluster, 100);
    cluster.restart(&mut agents, 0);
    all_alive(&agents);

    let report = report(&agents[0], "--status dead");
    assert_eq!(names(&report, "forgotten").len(), 100);
    agents[0].wait_for("two members", |table| table["members"][2].is_null());
}

#[test]
fn an_agent_without_contact_needs_force_for_saved_members() {
    let cluster = Cluster::new(&[]).persistent();
    let agents: [_; 3] = cluster.start();
    await_saved_peers(&agents[0], &cluster.dir, 2);
    drop(agents);
    let agent = cluster.launch(0, &[]);

    let output = forget(&agent, &["--status", "dead", "--timeout", "1s"]);
    let error = failed(&output, 1);
    assert!(
        error.contains("2 removals unfinished") && error.contains("--force"),
        "{error}"
    );
    assert!(
        output.stdout.ends_with(b"0 members forgotten\n"),
        "{output:?}"
    );
    let report = report(&agent, "--status dead --force --wait");
    assert_eq!(names(&report, "forgotten"), ["n2", "n3"]);
}

#[test]
fn a_selected_member_that_answers_is_kept() {
    let cluster = Cluster::new(&["--pause-tolerance", "1m"]).persistent();
    let [mut first, paused] = cluster.start();
    await_saved_peers(&first, &cluster.dir, 1);
    paused.signal(Signal::STOP);
    first.kill();
    let first = cluster.launch(0, &["--bind", &first.gossip]);

    let mut command = binary::command();
    command.args(["forget", "--status", "dead", "--wait", "--format", "json"]);
    command.args(["--http", &first.http]);
    let mut job = Process::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
    let mut notices = Lines::of(&mut job.stderr);
    let notice = notices.next().unwrap();
    assert!(notice.ends_with("retrying"), "{notice}");
    paused.signal(Signal::CONT);
    assert!(job.wait_for_end().success());
    let report = serde_json::from_slice(&job.output().stdout).unwrap();
    assert_eq!(names(&report, "kept"), ["n2"]);
    all_alive([&first, &paused]);
    assert_eq!(super::events(&first, "member-forgotten"), 0.0);
}
