//! Agents keep what they have acknowledged when unsynced data is lost. `kill -9` alone loses none.

mod full_disk;
mod recovery;
mod volume;

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use support::event_log::user_events;
use support::locks::{Api, voters};
use support::recipes::{blocks, relocate};
use support::{
    Agent, Dir, Lines, Process, Starting, all_alive, binary, disk, member, own_address, poll,
    poll_with_progress, system, tools,
};

use volume::{Filesystem, Volume};

/// Three voters whose data directories share a volume.
struct Rack {
    agents: Vec<Agent>,
    volume: Volume,
    environment: Vec<String>,
    /// The number of requests so far, which makes their names unique.
    requests: AtomicUsize,
}

/// A write that the first agent has acknowledged.
#[derive(Debug)]
enum Write {
    Event(String),
    Service(String),
    Lock(String, Value),
}

impl Rack {
    fn new(filesystem: Filesystem, environment: Vec<String>) -> Self {
        let mut rack = Rack {
            agents: Vec::new(),
            volume: Volume::new(filesystem),
            environment,
            requests: AtomicUsize::new(0),
        };
        rack.agents.push(rack.launch(0, &[]));
        for index in 1..3 {
            rack.agents
                .push(rack.launch(index, &["--join", &rack.agents[0].gossip]));
        }

        all_alive(&rack.agents);
        voters(&rack.agents[0], &["init", "n1", "n2", "n3"]);
        rack
    }

    fn launch(&self, index: usize, flags: &[&str]) -> Agent {
        let name = format!("n{}", index + 1);
        let wrapper = [
            &self.volume.wrapper()[..],
            &["env".into()],
            &self.environment,
        ]
        .concat();
        let wrapper = Vec::from_iter(wrapper.iter().map(String::as_str));

        let data = self.volume.path(&name);
        let flags = [flags, &["--voter", "--data-dir", &data]].concat();
        Starting::spawn_by(&wrapper, &name, &flags).ready()
    }

    /// Kills all agents, runs `meanwhile`, and starts them again.
    fn restart(&mut self, meanwhile: impl FnOnce(&Volume)) {
        self.agents.iter_mut().for_each(Agent::kill);
        meanwhile(&self.volume);
        for index in 0..self.agents.len() {
            self.relaunch(index);
        }
    }

    /// Starts an agent that has been killed, at its former address.
    fn relaunch(&mut self, index: usize) {
        let flags = [
            "--bind",
            &self.agents[index].gossip,
            "--join",
            &self.agents[0].gossip,
        ];
        self.agents[index] = self.launch(index, &flags);
    }

    fn signal(&self, signal: Signal) {
        self.agents.iter().for_each(|agent| agent.signal(signal));
    }

    fn next_name(&self) -> String {
        format!("w{}", self.requests.fetch_add(1, Ordering::Relaxed))
    }

    fn post_event(&self) -> Option<Write> {
        let name = self.next_name();
        let answer = self.agents[0].post(
            "/v1/events",
            &json!({"name": name, "payload": "x".repeat(4000)}).to_string(),
        )?;
        (answer.status == 201).then_some(Write::Event(name))
    }

    fn register(&self) -> Option<Write> {
        let name = self.next_name();
        let answer = self.agents[0].put(
            &format!("/v1/self/services/{name}?persist"),
            r#"{"port": 80}"#,
        )?;
        (answer.status < 300).then_some(Write::Service(name))
    }

    fn acquire(&self) -> Option<Write> {
        let path = format!("/v1/locks/{}", self.next_name());
        let claim = json!({"holder": "a-holder-of-many-locks", "ttl": "5m"});
        let (status, lock) = Api::new(&self.agents[0].http).try_send("POST", &path, &claim)?;
        (status == 200).then(|| Write::Lock(path, lock["token"].clone()))
    }

    /// Makes `count` acknowledged writes of one kind.
    fn repeat(&self, count: usize, write: fn(&Self) -> Option<Write>) -> Vec<Write> {
        Vec::from_iter((0..count).map(|_| poll("a write", || write(self))))
    }

    /// Makes all kinds of writes at once, and kills the agents while more are in flight.
    fn write_until_killed(&self) -> Vec<Write> {
        thread::scope(|scope| {
            let others = [Self::post_event, Self::acquire].map(|write| {
                let first = self.repeat(1, write);
                scope.spawn(move || {
                    Vec::from_iter(first.into_iter().chain((0..500).map_while(|_| write(self))))
                })
            });
            let mut writes = self.repeat(20, Self::register);

            self.signal(Signal::KILL);
            writes.extend(others.into_iter().flat_map(|thread| thread.join().unwrap()));
            writes
        })
    }

    /// Makes `count` more writes and cuts the power. They and the `earlier` ones must be kept.
    fn outlast_a_power_cut(
        &mut self,
        mut earlier: Vec<Write>,
        count: usize,
        write: fn(&Self) -> Option<Write>,
    ) {
        earlier.extend(self.repeat(count, write));
        self.restart(Volume::cut_power);
        self.assert_kept(&earlier);

        // The other members could hide a loss by sending the writes again.
        assert!(!self.volume.run("ls disk/n1").contains(".db.damaged"));
    }

    fn node_ids(&self) -> Vec<Value> {
        Vec::from_iter(
            self.agents
                .iter()
                .map(|agent| agent.json("/v1/self")["node_id"].clone()),
        )
    }

    #[track_caller]
    fn assert_kept(&self, writes: &[Write]) {
        let agent = &self.agents[0];
        let events = user_events(agent);
        for write in writes {
            let is_kept = match write {
                Write::Event(name) => events.iter().any(|event| event["name"] == *name),
                Write::Service(name) => {
                    agent
                        .get(&format!("/v1/self/services/{name}"))
                        .unwrap()
                        .status
                        == 200
                }
                Write::Lock(path, token) => {
                    Api::new(&agent.http).send("GET", path, &Value::Null).1["token"] == *token
                }
            };
            assert!(is_kept, "lost {write:?}");
        }
    }
}

fn cut_power_under_load(filesystem: Filesystem, environment: Vec<String>) {
    let mut rack = Rack::new(filesystem, environment);
    let ids = rack.node_ids();
    rack.volume.run("sync -f disk");
    tools::clean(&rack.agents[0].command_line("tags set --persist role=db"));

    let mut writes = Vec::new();
    for _ in 0..2 {
        writes.extend(rack.write_until_killed());
        rack.restart(Volume::cut_power);
        rack.assert_kept(&writes);
    }

    all_alive(&rack.agents);
    assert_eq!(rack.node_ids(), ids);
    rack.agents[1].wait_for("the tag", |table| {
        member(table, "n1")["tags"]["role"] == "db"
    });
}

#[test]
#[ignore = "needs root and loop devices"]
fn three_voters_keep_all_writes_on_ext4() {
    cut_power_under_load(Filesystem::Ext4, Vec::new());
}

#[test]
#[ignore = "needs root, loop devices and mkfs.xfs"]
fn three_voters_keep_all_writes_on_xfs() {
    cut_power_under_load(Filesystem::Xfs, Vec::new());
}

#[test]
#[ignore = "needs root and loop devices"]
#[should_panic = "lost "]
fn writes_are_lost_without_fsync() {
    let dir = disk::faulty();
    let preload = format!("LD_PRELOAD={}", dir.path("fsync.so"));
    cut_power_under_load(Filesystem::Ext4, vec![preload, "SKIP_FSYNC=1".into()]);
}

/// Writes until the storage is exhausted. `meanwhile` runs before it has room again.
fn fail_fsync(
    rack: &Rack,
    write: fn(&Rack) -> Option<Write>,
    meanwhile: impl FnOnce(),
) -> Vec<Write> {
    let mut writes = rack.repeat(5, write);
    let _exhausted = rack.volume.exhaust_storage();
    poll("a failed write", || {
        write(rack)
            .map(|it| writes.push(it))
            .is_none()
            .then_some(())
    });
    meanwhile();
    writes
}

fn await_further_failures(rack: &Rack) {
    let failures = || rack.agents[0].metric("rumord_store_failures_total", &[]);
    let earlier = failures();
    poll("further failures", || {
        (rack.post_event().is_none() && failures() >= earlier + 2.0).then_some(())
    });
}

/// Runs `check` twice: with the last writes still in the log, and with enough of them for a checkpoint.
fn before_and_after_a_checkpoint(check: impl Fn(&mut Rack, usize)) {
    for count in [5, 400] {
        check(&mut Rack::new(Filesystem::Ext4, Vec::new()), count);
    }
}

#[test]
#[ignore = "needs root and loop devices"]
fn events_outlast_a_failed_fsync() {
    before_and_after_a_checkpoint(|rack, count| {
        let writes = fail_fsync(rack, Rack::post_event, || await_further_failures(rack));
        rack.outlast_a_power_cut(writes, count, Rack::post_event);
    });
}

fn outlast_a_restart(rack: &mut Rack, count: usize, write: fn(&Rack) -> Option<Write>) {
    let writes = fail_fsync(rack, write, || {
        // Elections make every voter write.
        thread::sleep(Duration::from_secs(3));
        rack.signal(Signal::KILL);
    });
    rack.restart(|_| {});

    rack.outlast_a_power_cut(writes, count, write);
}

#[test]
#[ignore = "needs root and loop devices"]
fn events_outlast_a_failed_fsync_and_a_restart() {
    before_and_after_a_checkpoint(|rack, count| outlast_a_restart(rack, count, Rack::post_event));
}

#[test]
#[ignore = "needs root and loop devices"]
fn locks_outlast_a_failed_fsync_and_a_restart() {
    before_and_after_a_checkpoint(|rack, count| outlast_a_restart(rack, count, Rack::acquire));
}

/// Kills the agents right after a failed write, and runs `meanwhile` on the recovered storage.
fn outlast_a_crash(write: fn(&Rack) -> Option<Write>, meanwhile: impl FnOnce(&Volume)) {
    let mut rack = Rack::new(Filesystem::Ext4, Vec::new());
    let writes = fail_fsync(&rack, write, || rack.signal(Signal::KILL));
    rack.restart(meanwhile);

    rack.outlast_a_power_cut(writes, 5, write);
}

#[test]
#[ignore = "needs root, loop devices and sqlite3"]
fn events_outlast_a_failed_fsync_and_a_backup() {
    outlast_a_crash(Rack::post_event, |volume| {
        volume.run(r#"sqlite3 disk/n1/rumord.db "VACUUM INTO 'backup.db'""#);
    });
}

/// Runs the first agent with a `fault` of [`disk::faulty`] that stops its start, and returns its errors.
fn fail_to_start(volume: &Volume, fault: &str) -> String {
    let dir = disk::faulty();
    volume.run(&format!(
        "! LD_PRELOAD={} {fault} timeout 30 {} agent --name n1 --data-dir disk/n1 --bind {} --http off 2>&1",
        dir.path("fsync.so"),
        binary::path(),
        own_address(),
    ))
}

#[test]
#[ignore = "needs root and loop devices"]
fn events_outlast_a_failed_fsync_and_a_failed_rewrite_of_the_log() {
    outlast_a_crash(Rack::post_event, |volume| {
        let errors = fail_to_start(volume, "FAIL_LAST_REWRITE=1");
        assert!(errors.contains("No space left"), "{errors}");
    });
}

#[test]
#[ignore = "needs root and loop devices"]
fn events_and_locks_outlast_a_failed_fsync_and_memory_pressure() {
    for write in [Rack::post_event, Rack::acquire] {
        outlast_a_crash(write, |volume| {
            volume.run(
                "for log in disk/n?/*-wal; do dd if=$log iflag=nocache count=0 status=none; done",
            );
        });
    }
}

#[test]
#[ignore = "needs root and loop devices"]
fn events_outlast_an_unreadable_end_of_the_log() {
    let dir = disk::faulty();
    let mut rack = Rack::new(Filesystem::Ext4, Vec::new());
    let writes = rack.repeat(5, Rack::post_event);

    rack.environment = vec![
        format!("LD_PRELOAD={}", dir.path("fsync.so")),
        "FAIL_READS=n1/rumord.db-wal".into(),
        format!("FAIL_READS_FROM={}", 2 << 20),
    ];
    rack.restart(|volume| drop(volume.run("truncate -s 3M disk/n1/rumord.db-wal")));

    let problems = rack.agents[0].json("/v1/problems").to_string();
    assert!(problems.contains("rumord.db-wal.damaged-"), "{problems}");

    rack.environment.clear();
    rack.outlast_a_power_cut(writes, 5, Rack::post_event);
}

#[test]
#[ignore = "needs root and loop devices"]
fn a_disk_that_fails_every_read_keeps_its_log() {
    outlast_a_crash(Rack::post_event, |volume| {
        let checksum = || volume.run("cksum disk/n1/rumord.db-wal");
        let before = checksum();

        let errors = fail_to_start(volume, "FAIL_READS=rumord.db");
        assert!(errors.contains("Input/output error"), "{errors}");
        assert_eq!(checksum(), before);
    });
}

/// A rack with the fault `STOP_AT_CHECKPOINT`. `dir` comes from [`disk::faulty`].
fn rack_with_checkpoint_stops(dir: &Dir) -> Rack {
    let preload = format!("LD_PRELOAD={}", dir.path("fsync.so"));
    Rack::new(
        Filesystem::Ext4,
        vec![preload, "STOP_AT_CHECKPOINT=1".into()],
    )
}

/// Exhausts the storage between the two stops of the first agent, which enclose one checkpoint.
fn fail_checkpoint(rack: &Rack) {
    let agent = &rack.agents[0];
    let await_stop = || {
        poll_with_progress(
            "a checkpoint",
            || rack.requests.load(Ordering::Relaxed),
            || system::is_stopped(agent.pid()).then_some(()),
        );
    };

    await_stop();
    let exhausted = rack.volume.exhaust_storage();
    agent.signal(Signal::CONT);

    await_stop();
    drop(exhausted);
    agent.signal(Signal::CONT);
}

fn outlast_a_failed_checkpoint(database: &str, write: fn(&Rack) -> Option<Write>) {
    let dir = disk::faulty();
    let mut rack = rack_with_checkpoint_stops(&dir);
    rack.volume.run(&format!("touch disk/n1/{database}.stop"));

    let mut writes = thread::scope(|scope| {
        let failure = scope.spawn(|| fail_checkpoint(&rack));
        let attempts = (0..2000).take_while(|_| !failure.is_finished());
        Vec::from_iter(attempts.filter_map(|_| write(&rack)))
    });

    // The agent may repeat the checkpoint now. A voter refuses writes until it restarts.
    writes.extend((0..3).filter_map(|_| write(&rack)));
    rack.restart(|_| {});
    rack.outlast_a_power_cut(writes, 5, write);
}

#[test]
#[ignore = "needs root and loop devices"]
fn events_outlast_a_failed_fsync_in_a_checkpoint() {
    outlast_a_failed_checkpoint("rumord.db", Rack::post_event);
}

#[test]
#[ignore = "needs root and loop devices"]
fn locks_outlast_a_failed_fsync_in_a_checkpoint() {
    outlast_a_failed_checkpoint("locks.db", Rack::acquire);
}

/// Connects another program to the first agent's database, and leaves it connected after the `statements`.
fn start_sqlite(rack: &Rack, statements: &str) -> Process {
    let [program, namespace] = rack.volume.wrapper();
    let mut command = Command::new(program);
    command.args([&namespace, "env"]).args(&rack.environment);
    command.args(["sqlite3", "-bail", &rack.volume.path("n1/rumord.db")]);
    let mut sqlite = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));

    let input = sqlite.stdin.as_mut().unwrap();
    writeln!(
        input,
        ".timeout 30000\n{statements} SELECT 'done' FROM node;"
    )
    .unwrap();
    Lines::of(&mut sqlite.stdout).wait_for("the statements", |line| line == "done");
    sqlite
}

fn finish_sqlite(mut sqlite: Process) {
    sqlite.stdin = None;
    assert!(sqlite.wait_for_end().success());
}

/// Makes a checkpoint fail that a reader limits, and that SQLite therefore does not sync. `meanwhile` runs
/// on the recovered storage, while the reader is still connected.
fn outlast_a_failed_partial_checkpoint(meanwhile: impl FnOnce(&mut Rack)) {
    let mut rack = Rack::new(Filesystem::Ext4, Vec::new());

    // The first reader delays the checkpoint until the storage is exhausted. The second one limits it.
    let first = start_sqlite(&rack, "BEGIN;");
    let mut writes = rack.repeat(400, Rack::post_event);
    let second = start_sqlite(&rack, "BEGIN;");
    writes.extend(rack.repeat(5, Rack::post_event));

    let exhausted = rack.volume.exhaust_storage();
    drop(first);
    await_further_failures(&rack);
    drop(exhausted);

    meanwhile(&mut rack);
    writes.extend(rack.repeat(5, Rack::post_event));
    finish_sqlite(second);

    rack.outlast_a_power_cut(writes, 5, Rack::post_event);
}

#[test]
#[ignore = "needs root, loop devices and sqlite3"]
fn events_outlast_a_failed_fsync_during_a_backup() {
    outlast_a_failed_partial_checkpoint(|_| {});
}

#[test]
#[ignore = "needs root, loop devices and sqlite3"]
fn events_outlast_a_failed_fsync_and_a_restart_during_a_backup() {
    outlast_a_failed_partial_checkpoint(|rack| rack.restart(|_| {}));
}

#[test]
#[ignore = "needs root, loop devices and sqlite3"]
fn events_outlast_a_backup_whose_checkpoint_fails_between_two_retries() {
    let mut rack = Rack::new(Filesystem::Ext4, Vec::new());
    let writes = rack.repeat(30, Rack::post_event);

    // Another writer makes the agent disconnect, and keeps it from checkpointing.
    let backup = start_sqlite(&rack, "BEGIN IMMEDIATE;");
    let agent = &rack.agents[0];
    poll("a pause between two retries", || {
        agent.signal(Signal::CONT);
        assert!(rack.post_event().is_none());
        agent.signal(Signal::STOP);
        let files = rack.volume.run(&format!("ls -l /proc/{}/fd", agent.pid()));
        (!files.contains("rumord.db")).then_some(())
    });

    let exhausted = rack.volume.exhaust_storage();
    finish_sqlite(backup);
    drop(exhausted);
    agent.signal(Signal::CONT);

    rack.outlast_a_power_cut(writes, 400, Rack::post_event);
}

#[test]
#[ignore = "needs root, loop devices and sqlite3"]
fn a_start_does_not_disturb_the_checkpoint_of_a_closing_backup() {
    let dir = disk::faulty();
    let mut rack = rack_with_checkpoint_stops(&dir);
    let writes = rack.repeat(30, Rack::post_event);
    let mut backup = start_sqlite(&rack, "");

    rack.restart(|volume| {
        volume.run("touch disk/n1/rumord.db.stop");
        backup.stdin = None;
        poll("the checkpoint", || {
            system::is_stopped(backup.id()).then_some(())
        });

        let errors = fail_to_start(volume, "");
        assert!(errors.contains("database is locked"), "{errors}");

        poll("the end of the backup", || {
            backup.signal(Signal::CONT);
            backup.try_wait().unwrap()
        });
    });
    rack.outlast_a_power_cut(writes, 5, Rack::post_event);
}

#[test]
#[ignore = "needs root, loop devices and sqlite3"]
fn a_failed_write_does_not_disturb_another_writer() {
    let mut rack = Rack::new(Filesystem::Ext4, Vec::new());
    let writes = rack.repeat(30, Rack::post_event);

    let writer = start_sqlite(&rack, "BEGIN IMMEDIATE;");
    await_further_failures(&rack);
    let count = rack
        .volume
        .run("sqlite3 disk/n1/rumord.db 'SELECT count(*) FROM user_event'");
    assert_eq!(count.trim(), "30");

    finish_sqlite(writer);
    rack.outlast_a_power_cut(writes, 5, Rack::post_event);
}

#[test]
#[ignore = "needs root, loop devices and mkfs.xfs"]
fn agents_start_on_a_nearly_full_disk_with_a_snapshot() {
    let mut rack = Rack::new(Filesystem::Xfs, Vec::new());
    let mut writes = rack.repeat(150, Rack::post_event);
    rack.restart(|volume| {
        volume.run(
            r#"mkdir disk/snapshot; cp -r --reflink=always disk/n? disk/snapshot; sync -f disk
            fallocate -l $(($(df -k --output=avail disk | tail -1) - 5000))k "$PWD/disk/filler""#,
        );
    });

    writes.extend(rack.repeat(1, Rack::post_event));
    rack.assert_kept(&writes);
}

#[test]
#[ignore = "needs root, loop devices, mkfs.xfs and Python"]
fn the_script_for_nginx_leaves_a_whole_file() {
    let volume = Volume::new(Filesystem::Xfs);
    let script = relocate(&blocks("nginx", "python")[0], "/etc/nginx/conf.d", "disk");
    // Any later sync on the filesystem makes the rename durable.
    let script = relocate(&script, r#""nginx", "-s", "reload""#, r#""sync", "disk""#);
    let instances = json!({"instances": [{"address": "192.0.2.1", "port": 80, "weight": 1}]});
    volume.run(&format!(
        "cat >script <<'END'\n{script}END\necho '{instances}' | python3 script web"
    ));

    volume.cut_power();
    assert!(
        volume
            .run("cat disk/upstream-web.conf")
            .contains("192.0.2.1:80")
    );
}
