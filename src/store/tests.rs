//! Restarts, second processes, damaged files and wrong clocks.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use tempfile::TempDir;

use super::*;
use crate::protocol::RELEASE_UNIX_SECONDS;

#[cfg(target_os = "linux")]
mod backlog;
mod damage;
mod events;
mod history;
mod keeping;
mod keys;
mod routine;
mod search;

const NOW: u64 = RELEASE_UNIX_SECONDS + 1000;
const DAY: u64 = 24 * 3600;

/// A temporary directory, removed on drop.
struct TestDir(TempDir);

impl TestDir {
    fn new() -> Self {
        support::watchdog::watch();
        TestDir(TempDir::new().expect("a temporary directory"))
    }

    fn data(&self) -> PathBuf {
        self.0.path().join("data")
    }

    fn file(&self) -> PathBuf {
        self.data().join(database::FILE)
    }

    fn open(&self, now: u64) -> Result<SqliteStore, StoreError> {
        SqliteStore::open(&self.data(), "default", now, || 0xabcd)
    }

    /// Another program's connection, which waits for the writer's transactions.
    fn connect(&self) -> Connection {
        let connection = Connection::open(self.file()).expect("opened");
        connection.busy_timeout(support::BOUND).expect("set");
        connection
    }

    /// A data directory whose database is these bytes.
    fn holding(bytes: &[u8]) -> Self {
        let dir = TestDir::new();
        fs::create_dir(dir.data()).expect("created");
        fs::write(dir.file(), bytes).expect("written");
        dir
    }

    fn with_generation(generation: u64) -> Self {
        let dir = TestDir::new();
        fs::create_dir(dir.data()).expect("created");
        let identity = Identity {
            cluster: "default".into(),
            node_id: 0xff,
            generation,
            bounds: Bounds::default(),
        };
        drop(database::create(&dir.file(), &identity).expect("created"));
        dir
    }

    /// Lists the directory, without WAL and WAL index files.
    fn files(&self) -> Vec<String> {
        let entries = fs::read_dir(self.data()).expect("there");
        let name = |entry: io::Result<fs::DirEntry>| {
            let name = entry.expect("readable").file_name();
            name.to_string_lossy().into_owned()
        };
        let mut names: Vec<String> = entries.map(name).collect();
        names.retain(|name| !name.ends_with("-wal") && !name.ends_with("-shm"));
        names.sort();
        names
    }
}

/// Waits for an answer from the store's thread.
#[track_caller]
fn soon<T>(answer: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().build().expect("a runtime");
    let answer = runtime.block_on(async { tokio::time::timeout(support::BOUND, answer).await });
    answer.expect("the store answers in time")
}

fn refusal(result: Result<SqliteStore, StoreError>) -> String {
    let error = result.err().expect("must be refused");
    // Only a wrong clock may fix itself before the next start.
    let clock = matches!(error, StoreError::Poisoned { .. });
    assert_eq!(error.exit_code(), if clock { 1 } else { 78 });
    let message = error.to_string();
    assert!(!message.contains('\n'), "{message}");
    message
}

#[test]
fn a_restart_keeps_the_node_id_and_raises_the_generation() {
    let dir = TestDir::new();
    let first = dir.open(NOW).expect("opened");
    assert_eq!(
        (first.node_id(), first.generation()),
        (NodeId(0xabcd), Generation(NOW))
    );
    drop(first);
    let again = SqliteStore::open(&dir.data(), "default", NOW, || 7).expect("opened");
    assert_eq!(
        (again.node_id(), again.generation()),
        (NodeId(0xabcd), Generation(NOW + 1))
    );
    drop(again);
    let later = dir.open(NOW + 60).expect("opened");
    assert_eq!(later.generation(), Generation(NOW + 60));
}

#[test]
fn the_generation_is_on_disk_before_it_is_used() {
    let dir = TestDir::new();
    let _running = dir.open(NOW).expect("opened");
    let reader = dir.connect();
    let stored: i64 = reader
        .query_row("select generation from node", [], |row| row.get(0))
        .expect("there");
    assert_eq!(stored.cast_unsigned(), NOW);
}

#[test]
fn directory_and_database_are_private() {
    let dir = TestDir::new();
    let _running = dir.open(NOW).expect("opened");
    let mode = |path| fs::metadata(path).expect("there").permissions().mode() & 0o777;
    assert_eq!(mode(dir.data()), 0o700);
    assert_eq!(mode(dir.file()), 0o600);
}

#[test]
fn a_clock_that_ran_backwards_does_not_lower_the_generation() {
    let dir = TestDir::with_generation(NOW);
    assert_eq!(
        dir.open(0).expect("opened").generation(),
        Generation(NOW + 1)
    );
}

#[test]
fn a_generation_that_no_member_has_accepted_goes_back_but_log_ids_do_not() {
    for ahead in [3 * DAY, 3650 * DAY] {
        let dir = TestDir::with_generation(NOW);
        for _ in 0..2 {
            dir.open(NOW + ahead).expect("opened");
        }
        for run in 1..=2 {
            let store = dir.open(NOW).expect("opened");
            assert_eq!(store.generation(), Generation(NOW + run));
            assert_eq!(store.node_id(), NodeId(0xff));
            let log = Generation(NOW + ahead + 1 + run);
            assert_eq!(store.load().log_generation, Some(log));
        }
    }
}

#[test]
fn an_accepted_generation_never_goes_back() {
    let dir = TestDir::new();
    let accepted = NOW + 3 * DAY;
    assert!(dir.open(accepted).expect("opened").record_acceptance());
    // No member sees these runs, whose clocks are behind.
    for run in 1..=2 {
        let store = dir.open(NOW).expect("opened");
        assert_eq!(store.generation(), Generation(accepted + run));
    }
}

#[test]
fn a_generation_stays_if_the_clock_is_unset() {
    let dir = TestDir::new();
    let ahead = NOW + 3 * DAY;
    dir.open(ahead).expect("opened");
    assert_eq!(dir.open(0).expect("opened").generation().0, ahead + 1);
}

#[test]
fn only_own_events_that_no_member_can_have_are_renumbered() {
    let ahead = NOW + 3 * DAY;
    let local: NodeName = "n1".parse().expect("valid");
    for (origin, is_accepted, series, generation) in [
        ("n1", false, NOW, NOW + 1),
        ("n1", true, ahead, ahead + 1),
        ("n2", false, ahead, ahead + 1),
    ] {
        let dir = TestDir::new();
        let store = dir.open(ahead).expect("opened");
        assert!(!is_accepted || store.record_acceptance());
        drop(store);

        let mut connection = dir.connect();
        let transaction = connection.transaction().expect("begun");
        let event = EventRef {
            origin: origin.parse::<NodeName>().expect("valid").hash(),
            generation: Generation(ahead),
            delivery: crate::member::Delivery::AtLeastOnce,
            sequence: 1,
        };
        event_rows::write_mark(&transaction, &event).expect("written");
        transaction.commit().expect("committed");

        let store = SqliteStore::open_as(Some(&local), &dir.data(), "default", NOW, || 1);
        let store = store.expect("opened");
        assert_eq!(store.generation().0, generation, "{origin} {is_accepted}");
        assert_eq!(store.load().marks[0].upto.generation.0, series);
        drop(store);

        // A client may have seen uids of that generation.
        assert!(dir.open(ahead).expect("opened").generation().0 > ahead);
    }
}

#[test]
fn a_second_process_on_the_directory_is_refused() {
    let dir = TestDir::new();
    let running = dir.open(NOW).expect("opened");
    let message = refusal(dir.open(NOW));
    assert!(
        message.contains("another rumord") && message.contains("--data-dir"),
        "{message}"
    );
    drop(running);
    assert!(dir.open(NOW).is_ok(), "the lock goes with its holder");
}

#[test]
fn a_poisoned_generation_is_refused_with_the_remedy() {
    let dir = TestDir::with_generation(NOW + 14 * 365 * DAY);
    let message = refusal(dir.open(NOW));
    assert!(
        message.contains("5110 days ahead") && message.contains("set the clock"),
        "{message}"
    );
    assert!(
        dir.open(NOW + 14 * 365 * DAY).is_ok(),
        "the clock was set right"
    );
    refusal(TestDir::with_generation(u64::MAX).open(NOW));
}

#[test]
fn a_slow_or_unset_clock_does_not_prevent_a_start() {
    assert!(TestDir::with_generation(NOW + 365 * DAY).open(NOW).is_ok());
    refusal(TestDir::with_generation(NOW + 365 * DAY + 1).open(NOW));
    assert!(TestDir::with_generation(NOW + 3650 * DAY).open(0).is_ok());
    refusal(TestDir::with_generation(u64::MAX).open(0));
}

#[test]
fn a_directory_that_cannot_be_made_is_refused() {
    let dir = TestDir::holding(b"a file, not a directory");
    let below = dir.file().join("data");
    let message = refusal(SqliteStore::open(&below, "default", NOW, || 1));
    assert!(message.contains("check --data-dir"), "{message}");
}

#[test]
fn a_raised_generation_is_kept_and_never_lowered() {
    let dir = TestDir::new();
    let identity = dir.open(NOW).expect("opened");
    identity
        .persist_generation(Generation(NOW + 10))
        .expect("written");
    identity
        .persist_generation(Generation(NOW + 5))
        .expect("written");
    drop(identity);
    assert_eq!(
        dir.open(NOW).expect("opened").generation(),
        Generation(NOW + 11)
    );
}

/// A crash during creation leaves the temporary file behind.
#[test]
fn leftover_temporary_database_is_discarded() {
    let dir = TestDir::with_generation(NOW);
    let torn = dir.data().join("rumord.db.new");
    fs::rename(dir.file(), &torn).expect("moved");
    let store = dir.open(NOW + 5).expect("opened");
    assert_eq!(
        (store.node_id(), store.generation()),
        (NodeId(0xabcd), Generation(NOW + 5))
    );
    assert!(!torn.exists());
}

#[test]
fn foreign_database_is_refused_and_unchanged() {
    let dir = TestDir::new();
    fs::create_dir(dir.data()).expect("created");
    let other = Connection::open(dir.file()).expect("created");
    other
        .execute_batch("create table mine (x);")
        .expect("written");
    drop(other);
    let bytes = fs::read(dir.file()).expect("there");
    let message = refusal(dir.open(NOW));
    assert!(message.contains("not a rumord database"), "{message}");
    assert_eq!(fs::read(dir.file()).expect("there"), bytes);
    assert_eq!(dir.files(), ["lock", "rumord.db"]);
}

#[test]
fn newer_database_is_refused_and_unchanged() {
    let dir = TestDir::with_generation(NOW);
    let later = dir.connect();
    later
        .pragma_update(None, "user_version", 7)
        .expect("written");
    drop(later);
    let bytes = fs::read(dir.file()).expect("there");
    let message = refusal(dir.open(NOW));
    assert!(
        message.contains("schema 7") && message.contains("newer rumord"),
        "{message}"
    );
    assert_eq!(fs::read(dir.file()).expect("there"), bytes);
}

#[test]
fn a_damaged_database_is_moved_aside_and_replaced() {
    let mut torn_inside = fs::read(TestDir::with_generation(NOW).file()).expect("there");
    torn_inside[200..].fill(0xa5);
    let damaged: [&[u8]; 4] = [b"", b"{", &[0; 8192], &torn_inside];
    for bytes in damaged {
        let dir = TestDir::holding(bytes);
        let store = dir.open(NOW).expect("never a crash loop");
        assert_eq!(
            (store.node_id(), store.generation()),
            (NodeId(0xabcd), Generation(NOW))
        );
        drop(store);
        let files = dir.files();
        let [_lock, _commits, _database, aside] = &files[..] else {
            panic!("{files:?}");
        };
        assert!(aside.starts_with("rumord.db.damaged-"), "{files:?}");
        assert_eq!(fs::read(dir.data().join(aside)).expect("kept"), bytes);
        assert!(dir.open(NOW).is_ok());
    }
}

/// A wrong schema version or a missing table is damage, although the pages are intact.
#[test]
fn database_with_unexpected_tables_is_moved_aside() {
    let changes: [fn(&Connection) -> rusqlite::Result<()>; 2] = [
        |connection| connection.pragma_update(None, "user_version", 1),
        |connection| connection.execute_batch("drop table member"),
    ];
    for change in changes {
        let dir = TestDir::with_generation(NOW);
        let connection = database::connect(&dir.file()).expect("it is there");
        change(&connection).expect("changed");
        drop(connection);
        let store = dir.open(NOW).expect("an empty one takes its place");
        assert_eq!(store.node_id(), NodeId(0xabcd));
    }
}
