//! A start after a crash reads little, and discards only what it must.

use serde_json::json;
use support::locks::{Api, voters};
use support::problems::has_problem;
use support::{Agent, Dir, disk, poll};

use super::volume::{Filesystem, Volume};
use super::{Rack, Write};

const BLOCK_BYTES: u64 = 4096;

/// The environment in which one block of `file` is unreadable. `dir` comes from [`disk::faulty`].
fn bad_block(dir: &Dir, file: &str, offset: u64) -> Vec<String> {
    let start = offset - offset % BLOCK_BYTES;
    vec![
        format!("LD_PRELOAD={}", dir.path("fsync.so")),
        format!("FAIL_READS={file}"),
        format!("FAIL_READS_FROM={start}"),
        format!("FAIL_READS_TO={}", start + BLOCK_BYTES),
    ]
}

fn length(volume: &Volume, file: &str) -> u64 {
    let printed = volume.run(&format!("stat -c %s disk/{file}"));
    printed.trim().parse().unwrap()
}

/// Gives a log the unused frames that SQLite leaves when it reuses the file. Returns their position.
fn add_unused_frames(volume: &Volume, log: &str) -> u64 {
    let used = length(volume, log);
    volume.run(&format!("head -c 2M /dev/urandom >>disk/{log}"));
    used
}

/// Lets n1 and n2 grant a lock while n3 is down, and cuts the power. Then only n1 and n3 return. `damage`
/// returns the position of an unreadable block in n1's log.
fn return_without_the_other_grantor(damage: fn(&Volume) -> u64) -> (Rack, Write) {
    let dir = disk::faulty();
    let mut rack = Rack::new(Filesystem::Ext4, Vec::new());
    rack.repeat(1, Rack::acquire);
    rack.agents[2].kill();
    rack.volume.run("sync -f disk");
    let lock = rack.repeat(1, Rack::acquire).remove(0);

    rack.agents[..2].iter_mut().for_each(Agent::kill);
    rack.volume.cut_power();
    rack.environment = bad_block(&dir, "n1/locks.db-wal", damage(&rack.volume));
    rack.relaunch(0);
    rack.environment.clear();
    rack.relaunch(2);
    (rack, lock)
}

#[test]
#[ignore = "needs root and loop devices"]
fn a_voter_whose_last_commit_is_unreadable_does_not_vote_until_it_is_replaced() {
    assert_no_vote_until_replaced(|volume| length(volume, "n1/locks.db-wal") - 1);
}

#[test]
#[ignore = "needs root and loop devices"]
fn a_voter_notices_an_unreadable_last_commit_before_unused_frames() {
    assert_no_vote_until_replaced(|volume| add_unused_frames(volume, "n1/locks.db-wal") - 1);
}

fn assert_no_vote_until_replaced(damage: fn(&Volume) -> u64) {
    let (mut rack, lock) = return_without_the_other_grantor(damage);
    let Write::Lock(path, _) = &lock else {
        panic!("{lock:?}");
    };

    poll("the lack of a quorum", || {
        has_problem(&rack.agents[0], "locks-unavailable").then_some(())
    });
    let claim = json!({"holder": "a-rival-of-the-holder", "ttl": "5m"});
    let answer = Api::new(&rack.agents[2].http).try_send("POST", path, &claim);
    assert!(matches!(answer, None | Some((503, _))), "{answer:?}");
    assert!(rack.volume.run("ls disk/n1").contains("locks.db.damaged"));

    rack.relaunch(1);
    poll("the advice to replace n1", || {
        let problems = rack.agents[0].json("/v1/problems").to_string();
        (problems.contains("Lock voter n1") && problems.contains("voters replace")).then_some(())
    });
    rack.repeat(1, Rack::acquire);
    voters(&rack.agents[0], &["replace", "n1", "n1"]);

    rack.agents[1].kill();
    rack.repeat(1, Rack::acquire);
    rack.assert_kept(&[lock]);
}

#[test]
#[ignore = "needs root and loop devices"]
fn an_unreadable_unused_frame_costs_no_vote() {
    let (rack, lock) = return_without_the_other_grantor(|volume| {
        add_unused_frames(volume, "n1/locks.db-wal");
        length(volume, "n1/locks.db-wal") - 1
    });
    rack.repeat(1, Rack::acquire);
    rack.assert_kept(&[lock]);
}

#[test]
#[ignore = "needs root and loop devices"]
fn a_torn_but_readable_end_costs_no_vote() {
    let (rack, lock) = return_without_the_other_grantor(|volume| {
        // This is the start of a frame with the log's salt.
        volume.run(
            "log=disk/n1/locks.db-wal; tail -c +33 $log | head -c 2000 >part; cat part >>$log",
        );
        1 << 40
    });
    rack.repeat(1, Rack::acquire);
    rack.assert_kept(&[lock]);
}

#[test]
#[ignore = "needs root and loop devices"]
fn an_unreadable_failed_append_costs_no_vote() {
    let dir = disk::faulty();
    let mut rack = Rack::new(Filesystem::Ext4, Vec::new());
    let mut failed = 0;
    let locks = super::fail_fsync(&rack, Rack::acquire, || {
        failed = poll("a failed voter", || {
            let group = rack.agents[0].json("/v1/voters");
            let mut by_name = group["voters"].as_array()?.iter();
            by_name.position(|voter| voter["role"] == "failed")
        });
    });
    rack.agents.iter_mut().for_each(Agent::kill);

    // Two voters return, so both must vote. The first agent takes the requests.
    let log = format!("n{}/locks.db-wal", failed + 1);
    rack.environment = bad_block(&dir, &log, length(&rack.volume, &log) - 1);
    rack.relaunch(0);
    rack.relaunch(failed.max(1));

    rack.repeat(1, Rack::acquire);
    rack.assert_kept(&locks);
}

#[test]
#[ignore = "needs root and loop devices"]
fn an_unreadable_frame_of_a_reused_log_loses_nothing() {
    let dir = disk::faulty();
    let mut rack = Rack::new(Filesystem::Ext4, Vec::new());
    let log = "n1/rumord.db-wal";
    let salt = || rack.volume.run(&format!("od -An -j16 -N8 disk/{log}"));

    let first_salt = salt();
    let mut writes = Vec::new();
    while salt() == first_salt {
        writes.extend(rack.repeat(10, Rack::post_event));
    }
    writes.extend(rack.repeat(5, Rack::post_event));

    rack.environment = bad_block(&dir, log, 700 * (BLOCK_BYTES + 24));
    rack.restart(|_| {});
    rack.assert_kept(&writes);
    assert!(!has_problem(&rack.agents[0], "data-discarded"));

    rack.environment.clear();
    rack.outlast_a_power_cut(writes, 5, Rack::post_event);
}

#[test]
#[ignore = "needs root and loop devices"]
fn an_unreadable_last_commit_before_unused_frames_costs_only_itself() {
    let dir = disk::faulty();
    let mut rack = Rack::new(Filesystem::Ext4, Vec::new());
    let ids = rack.node_ids();
    let writes = rack.repeat(5, Rack::post_event);
    rack.repeat(1, Rack::post_event);
    rack.agents[0].kill();

    let log = "n1/rumord.db-wal";
    rack.environment = bad_block(&dir, log, add_unused_frames(&rack.volume, log) - 1);
    rack.relaunch(0);
    assert_eq!(rack.node_ids(), ids);
    assert!(has_problem(&rack.agents[0], "data-discarded"));
    rack.assert_kept(&writes);
}

#[test]
#[ignore = "needs root, loop devices and sqlite3"]
fn a_start_after_a_crash_reads_in_large_requests_and_rewrites_no_unused_frame() {
    const PAGES: u64 = 5000;
    let mut rack = Rack::new(Filesystem::Ext4, Vec::new());
    let writes = rack.repeat(5, Rack::post_event);
    rack.agents.iter_mut().for_each(Agent::kill);

    // The rows' order differs from that of the pages, as in a database that has been in use.
    rack.volume.run(&format!(
        "sqlite3 disk/n1/rumord.db 'CREATE TABLE bulk (id INTEGER PRIMARY KEY, data BLOB);
         INSERT INTO bulk SELECT random(), zeroblob(3000) FROM generate_series(1, {PAGES})'"
    ));
    rack.relaunch(0);
    rack.agents[0].kill();
    add_unused_frames(&rack.volume, "n1/rumord.db-wal");
    rack.volume.run("sync -f disk");

    // The fields are the reads, and the sectors written.
    let counters = |volume: &Volume| {
        let printed = volume.run("cat $(device)/stat");
        let fields = Vec::from_iter(printed.split_whitespace());
        [0, 6].map(|at| fields[at].parse::<u64>().unwrap())
    };
    let before = counters(&rack.volume);
    rack.relaunch(0);
    let after = counters(&rack.volume);

    let reads = after[0] - before[0];
    let written_bytes = 512 * (after[1] - before[1]);
    assert!(reads < PAGES / 10, "{reads} reads");
    assert!(written_bytes < 2 << 20, "{written_bytes} bytes written");
    rack.assert_kept(&writes);
}
