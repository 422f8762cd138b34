//! Backup, restore and rollback, and data files that are deleted or changed by other programs.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::{fs, thread};

use rusqlite::Connection;
use rusqlite::config::DbConfig;
use rustix::process::Signal;
use serde_json::{Value, json};
use support::event_log::{head, user_events};
use support::problems::{await_problem, has_problem};
use support::recipes::{blocks, relocate};
use support::tools::clean;
use support::{Agent, Answer, Dir, key_file, keygen, poll, tools, unstartable};

/// A data directory, with room beside it for a backup.
struct Data {
    dir: Dir,
    path: String,
}

impl Data {
    fn new() -> Self {
        let dir = Dir::new();
        let path = dir.path("data");
        Data { dir, path }
    }

    fn start(&self) -> Agent {
        Agent::start("n1", &["--data-dir", &self.path])
    }

    fn file(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }

    fn connect(&self) -> Connection {
        Connection::open(self.file("rumord.db")).unwrap()
    }

    /// Takes a backup with the statement from the manual.
    fn back_up(&self) -> String {
        let backup = self.dir.path("backup.db");
        self.connect().execute("VACUUM INTO ?1", [&backup]).unwrap();
        backup
    }

    fn has_file(&self, part: &str) -> bool {
        let mut files = fs::read_dir(&self.path).unwrap().flatten();
        files.any(|file| file.file_name().to_string_lossy().contains(part))
    }
}

/// Posts an event whose payload is also its idempotency key.
fn post(agent: &Agent, payload: &str) -> Answer {
    let body = json!({"name": "deploy", "payload": payload}).to_string();
    agent.post_once("/v1/events", &body, payload).unwrap()
}

fn send(agent: &Agent, payload: &str) {
    let response = post(agent, payload);
    assert_eq!(response.status, 201, "{}", response.body);
}

fn payloads(agent: &Agent) -> Vec<Value> {
    user_events(agent)
        .iter()
        .map(|event| event["payload"].clone())
        .collect()
}

fn node_id(agent: &Agent) -> Value {
    agent.json("/v1/self")["node_id"].clone()
}

fn wait_for_readiness(agent: &Agent, text: &str) {
    poll(text, || {
        agent
            .get("/readyz?verbose")?
            .body
            .contains(text)
            .then_some(())
    });
}

#[test]
fn newer_schema_in_the_wal_is_refused_without_changes() {
    let data = Data::new();
    data.start().kill();
    let newer = data.connect();
    newer
        .set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)
        .unwrap();
    newer
        .execute_batch("alter table member rename to peer; pragma user_version = 77")
        .unwrap();
    drop(newer);
    let contents =
        || ["rumord.db", "rumord.db-wal"].map(|name| fs::read(data.file(name)).expect(name));
    let before = contents();
    assert_ne!(before[0][63], 77, "the header still has the old version");
    let error = unstartable(&["--data-dir", &data.path]);
    assert!(error.contains("schema 77"), "{error}");
    assert!(contents() == before && !data.has_file("damaged"));
}

#[test]
fn backup_taken_under_load_restores_over_a_crashed_database() {
    let data = Data::new();
    let mut agent = data.start();
    let id = node_id(&agent);
    let mut sent = Vec::new();
    let mut send_next = || {
        let payload = format!("v{}", sent.len());
        send(&agent, &payload);
        sent.push(payload);
    };
    (0..20).for_each(|_| send_next());
    let backup = thread::scope(|scope| {
        let backup = scope.spawn(|| data.back_up());
        poll("the backup finishes", || {
            send_next();
            backup.is_finished().then_some(())
        });
        backup.join().unwrap()
    });
    send_next();
    agent.kill();
    fs::copy(backup, data.file("rumord.db")).unwrap();

    let agent = data.start();
    let restored = payloads(&agent);
    assert!((20..sent.len()).contains(&restored.len()), "{restored:?}");
    assert_eq!(restored, sent[..restored.len()]);
    assert_eq!(node_id(&agent), id);
    assert_eq!(post(&agent, "v0").status, 200);
    assert_eq!(payloads(&agent), restored, "idempotency keys are restored");
    let mode = data
        .connect()
        .pragma_query_value(None, "journal_mode", |row| row.get(0));
    assert_eq!(mode, Ok("wal".to_owned()));
    assert_eq!(agent.metric("rumord_store_failures_total", &[]), 0.0);
}

#[test]
fn restored_backup_does_not_reuse_event_ids() {
    let data = Data::new();
    let mut agent = data.start();
    agent.signal(Signal::TERM);
    assert!(agent.wait_for_end().success());
    let backup = data.back_up();
    let mut agent = data.start();
    send(&agent, "v1");
    let used = head(&agent);
    agent.kill();
    fs::copy(backup, data.file("rumord.db")).unwrap();
    let agent = data.start();
    send(&agent, "v2");
    assert!(user_events(&agent)[0]["id"].as_u64() > Some(used));
}

#[test]
fn stale_wal_is_not_applied_to_a_new_database() {
    let data = Data::new();
    let mut agent = data.start();
    send(&agent, "old");
    agent.kill();
    fs::remove_file(data.file("rumord.db")).unwrap();
    let mut agent = data.start();
    send(&agent, "new");
    agent.kill();
    assert_eq!(payloads(&data.start()), ["new"]);
    assert!(data.has_file("stale") && !data.has_file("damaged"));
}

#[test]
fn files_deleted_while_in_use_are_restored_without_loss() {
    let cases: [&[&str]; 4] = [
        &["rumord.db"],
        &["rumord.db-wal"],
        &["rumord.db-shm"],
        &["lock", "rumord.db", "rumord.db-wal", "rumord.db-shm"],
    ];
    for deleted in cases {
        let data = Data::new();
        let mut agent = data.start();
        let id = node_id(&agent);
        send(&agent, "before");
        agent.signal(Signal::STOP);
        for name in deleted {
            fs::remove_file(data.file(name)).expect(name);
        }
        agent.signal(Signal::CONT);
        send(&agent, "after");
        let error = unstartable(&["--data-dir", &data.path]);
        let failures = poll("the deletion is counted", || {
            Some(agent.metric("rumord_store_failures_total", &[])).filter(|&count| count > 0.0)
        });
        assert!(failures <= 2.0, "restored {failures} times");
        assert!(error.contains("another rumord"), "{error}");
        agent.kill();
        let agent = data.start();
        assert_eq!(post(&agent, "before").status, 200);
        assert_eq!(payloads(&agent), ["before", "after"], "{deleted:?}");
        assert_eq!(node_id(&agent), id);
    }
}

#[test]
fn events_are_refused_while_the_data_directory_is_missing() {
    let data = Data::new();
    let mut agent = data.start();
    send(&agent, "before");
    let removed = data.dir.path("removed");
    fs::rename(&data.path, &removed).unwrap();
    fs::remove_dir_all(removed).unwrap();
    assert_eq!(post(&agent, "refused").status, 503);
    wait_for_readiness(&agent, "data directory is missing");
    fs::create_dir(&data.path).unwrap();
    wait_for_readiness(&agent, "[+]store ok");
    send(&agent, "after");
    agent.kill();
    assert_eq!(payloads(&data.start()), ["before", "after"]);
}

#[test]
fn database_replaced_while_in_use_is_reported_and_not_overwritten() {
    let data = Data::new();
    let mut agent = data.start();
    send(&agent, "saved");
    let backup = data.back_up();
    send(&agent, "later");
    fs::rename(backup, data.file("rumord.db")).unwrap();
    assert_eq!(post(&agent, "refused").status, 503);
    wait_for_readiness(&agent, "replaced while in use");
    agent.signal(Signal::TERM);
    agent.wait_for_end();
    assert_eq!(payloads(&data.start()), ["saved"]);
}

/// With `fsGroup`, the kubelet sets mode 0660 on every file of a volume when it mounts it.
#[test]
fn agent_restricts_its_own_files_at_startup() {
    let data = Data::new();
    let keys = key_file(&data.dir, "keys", &[&keygen()]);
    let arguments = ["--data-dir", &data.path, "--key-file", &keys];
    let mut agent = Agent::start("n1", &arguments);
    let installed = agent.command(&["keys", "install", &keygen()]);
    assert!(installed.status.success(), "{installed:?}");
    agent.kill();
    let files = ["keyring.json", "rumord.db", "rumord.db-wal"].map(|name| data.file(name));
    for file in &files {
        fs::set_permissions(file, Permissions::from_mode(0o660)).expect(file);
    }
    let _agent = Agent::start("n1", &arguments);
    for file in &files {
        let mode = fs::metadata(file).expect(file).permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{file}");
    }
}

#[test]
fn a_discarded_file_is_a_problem_until_it_is_removed() {
    let data = Data::new();
    let mut agent = data.start();
    fs::write(data.file("rumord.db.damaged-1700000000"), "").unwrap();
    assert!(!has_problem(&agent, "data-discarded"));

    for (name, loss) in [("rumord.db", "events"), ("services.json", "services")] {
        agent.kill();
        fs::write(data.file(name), "garbage").unwrap();
        data.start().kill();

        agent = data.start();
        let problem = await_problem(&agent, "data-discarded", name);
        assert!(problem["detail"].to_string().contains(loss), "{problem}");

        let (_, pattern) = problem["remedy"]
            .as_str()
            .unwrap()
            .split_once("remove ")
            .unwrap();
        fs::remove_file(pattern.trim_end_matches('*')).unwrap();
        poll("the end of the problem", || {
            (!has_problem(&agent, "data-discarded")).then_some(())
        });
    }
}

#[test]
fn a_running_backup_stops_neither_a_start_nor_writes() {
    let data = Data::new();
    let mut agent = data.start();
    send(&agent, "before");
    let reader = data.connect();
    reader.execute_batch("begin").unwrap();
    reader
        .query_row("select * from node", [], |_| Ok(()))
        .unwrap();

    send(&agent, "during");
    agent.kill();
    let agent = data.start();
    send(&agent, "after");
    assert_eq!(payloads(&agent), ["before", "during", "after"]);
}

#[test]
#[ignore = "needs sqlite3"]
fn the_backup_recipe_restores_a_lost_disk() {
    tools::require("sqlite3");
    let data = Data::new();
    let run = |index: usize, argument: &str| {
        let script = relocate(
            &blocks("backup", "sh")[index],
            "/var/lib/rumord",
            &data.path,
        );
        let script = script
            .replace("/var/backups", &data.dir.path(""))
            .replace("systemctl", "true");
        tools::run("sh", &["-es", argument], &script)
    };

    let mut agent = data.start();
    clean(&run(0, ""));
    send(&agent, "v1");
    clean(&agent.command_line("tags set --persist role=db"));
    agent.put("/v1/self/services/web?persist", r#"{"port": 80}"#);
    let id = node_id(&agent);
    let backup = clean(&run(0, ""));

    agent.kill();
    fs::remove_dir_all(&data.path).unwrap();
    fs::create_dir(&data.path).unwrap();
    assert!(!run(0, "").status.success() && !data.has_file("rumord.db"));

    data.start().kill();
    clean(&run(1, backup.trim()));

    let agent = data.start();
    assert_eq!((node_id(&agent), payloads(&agent)), (id, vec![json!("v1")]));
    assert_eq!(agent.json("/v1/members/n1")["tags"]["role"], "db");
    assert_eq!(agent.json("/v1/self/services/web")["port"], 80);
}

#[test]
fn a_write_ahead_log_that_has_lost_commits_is_reported() {
    let damages: [fn(&mut Vec<u8>, usize); 3] = [
        |_, _| (),
        |log, intact| log.truncate(intact),
        |log, intact| log[intact + 100] ^= 1,
    ];
    for (damage, is_damaged) in damages.into_iter().zip([false, true, true]) {
        let data = Data::new();
        let mut agent = data.start();
        send(&agent, "v1");
        let path = data.file("rumord.db-wal");
        let intact = fs::read(&path).unwrap().len();
        send(&agent, "v2");
        agent.kill();

        let mut log = fs::read(&path).unwrap();
        damage(&mut log, intact);
        fs::write(&path, log).unwrap();

        let agent = data.start();
        assert_eq!(payloads(&agent).len(), if is_damaged { 1 } else { 2 });
        assert_eq!(data.has_file("damaged"), is_damaged);
        if is_damaged {
            await_problem(&agent, "data-discarded", "rumord.db-wal");
        }
    }
}
