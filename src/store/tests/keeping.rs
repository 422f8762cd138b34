//! Members and events across restarts, and while the disk fails.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use tokio::sync::mpsc;

use super::*;
use crate::daemon::credentials::keyring::new_key;
use crate::daemon::http::tests::snapshot;
use crate::json::tests::death;
use crate::member::{Keyring, Status};
use crate::node::{Durable, EVENTS_MAX, EventLog, Logged, Remembered, Snapshot};
use crate::store::keyring_file::RingFile;

/// A store whose member table and log are supplied by the test.
pub(super) struct Fed {
    pub(super) store: SqliteStore,
    pub(super) kept: Kept,
    /// The store's commit notifications.
    pub(super) durable: mpsc::UnboundedReceiver<Durable>,
}

impl Fed {
    pub(super) fn open(dir: &TestDir, cluster: &str, now: u64) -> (Self, Restored) {
        let store = SqliteStore::open(&dir.data(), cluster, now, || 0xabcd).expect("opened");
        let restored = store.load();
        let log = restored.clone();
        let events = EventLog::new(store.generation(), log.events, log.next_event_id);
        let (sender, durable) = mpsc::unbounded_channel();
        let kept = Kept {
            events,
            snapshot: Arc::new(ArcSwap::from_pointee(snapshot())),
            local: "n1".parse().expect("valid"),
            generation: store.generation(),
            durable: sender,
        };
        store.follow(kept.clone());
        let fed = Fed {
            store,
            kept,
            durable,
        };
        (fed, restored)
    }

    fn show(&self, change: impl FnOnce(&mut Snapshot)) {
        let mut next = Snapshot::clone(&self.kept.snapshot.load());
        next.index += 1;
        change(&mut next);
        self.kept.snapshot.store(next.into());
        self.store.wake();
    }

    pub(super) fn append(&self, count: usize) -> u64 {
        let mut last = 0;
        for _ in 0..count {
            let id = self.kept.events.append(SystemTime::now(), what());
            last = id.unwrap_or(last);
            self.store.wake();
        }
        last
    }

    /// Runs `action` while the writer waits, as it does for a commit.
    pub(super) fn hold_writer<T>(&self, action: impl FnOnce() -> T) -> T {
        let (reply, _answer) = oneshot::channel();
        let (hold, held) = oneshot::channel();
        let (_release, released) = std::sync::mpsc::channel::<()>();
        self.store.query(reply, move |_| {
            let _ = hold.send(());
            Ok(released.recv())
        });
        soon(held).expect("the writer runs");
        action()
    }

    pub(super) fn settle(&self, what: &str, holds: impl Fn(&StoreCondition) -> bool) {
        let unsaved = || self.store.condition().unsaved_events;
        support::poll_with_progress(what, unsaved, || {
            holds(&self.store.condition()).then_some(())
        });
    }
}

fn what() -> Logged {
    death(1).what
}

fn ids(restored: &Restored) -> Vec<u64> {
    restored.events.iter().map(|entry| entry.id).collect()
}

fn names(restored: &Restored) -> Vec<&str> {
    let names = restored.members.iter().map(|member| member.name.as_str());
    names.collect()
}

#[test]
fn clean_shutdown_saves_everything_and_ids_continue() {
    let dir = TestDir::new();
    let (run, empty) = Fed::open(&dir, "default", NOW);
    assert_eq!(empty, Restored::default());
    let first = (NOW << 20) + 1;
    assert_eq!(run.append(3), first + 2);
    run.show(|table| {
        table.members[1].status = Status::Dead;
        table.members[1].since = SystemTime::UNIX_EPOCH + Duration::from_secs(77);
        table.members[2].status = Status::Left;
        table.remembered.push(Remembered {
            name: "old".parse().expect("valid"),
            address: "127.0.0.9:1".parse().expect("valid"),
            node_id: NodeId(u64::MAX),
            generation: Generation(3),
            last_seen: SystemTime::UNIX_EPOCH + Duration::from_secs(5),
        });
    });
    run.store.close();
    drop(run);
    let (run, restored) = Fed::open(&dir, "default", NOW);
    assert_eq!(ids(&restored), [first, first + 1, first + 2]);
    assert_eq!(
        names(&restored),
        ["n2", "old"],
        "not itself, and not who left"
    );
    let seen = |n: usize| {
        let since = restored.members[n]
            .last_seen
            .duration_since(SystemTime::UNIX_EPOCH);
        since.expect("after 1970").as_secs()
    };
    assert_eq!((seen(0), seen(1)), (77, 5));
    assert_eq!(restored.members[1].node_id, NodeId(u64::MAX));
    assert_eq!(run.append(1), first + 3);
}

#[test]
fn crash_keeps_committed_events_and_never_reuses_ids() {
    let dir = TestDir::new();
    // Stored times are rounded down.
    let before = SystemTime::now() - Duration::from_secs(1);
    let (run, _) = Fed::open(&dir, "default", NOW);
    let last = run.append(10);
    run.settle("written", |condition| condition.unsaved_events == 0);
    // Dropping without `close` is equivalent to a crash.
    drop(run);
    let (run, restored) = Fed::open(&dir, "default", NOW);
    assert_eq!(ids(&restored).last(), Some(&last));
    let next = run.append(1);
    assert_eq!(next, ((NOW + 1) << 20) + 1);
    let alive = restored
        .members
        .iter()
        .find(|member| member.name.as_str() == "n2");
    let seen = alive.expect("it was alive").last_seen;
    let is_recent = (before..=SystemTime::now()).contains(&seen);
    assert!(is_recent, "seen when last written");
}

/// A data directory must not merge two clusters (hashicorp/consul#843), and a mistyped cluster name
/// must not lose data.
#[test]
fn another_clusters_data_is_refused_and_preserved() {
    let dir = TestDir::new();
    let (run, _) = Fed::open(&dir, "a", NOW);
    let last = run.append(2);
    run.store.close();
    drop(run);
    let refused = SqliteStore::open(&dir.data(), "b", NOW, || 0xabcd);
    let error = refused.err().expect("of another cluster").to_string();
    assert!(
        error.contains("set --cluster a, or use a different --data-dir"),
        "{error}"
    );
    let (_, restored) = Fed::open(&dir, "a", NOW);
    assert!(names(&restored).contains(&"n2"));
    assert_eq!(ids(&restored).last(), Some(&last));
}

#[test]
fn cluster_name_may_change_while_the_store_is_empty() {
    let dir = TestDir::new();
    let first = SqliteStore::open(&dir.data(), "a", NOW, || 0xabcd).expect("opened");
    let node_id = first.node_id();
    drop(first);
    let store = SqliteStore::open(&dir.data(), "b", NOW, || 0xdcba).expect("opened");
    assert_eq!(
        (store.generation(), store.node_id()),
        (Generation(NOW + 1), node_id)
    );
}

/// The transactions on an open database: the field `iChange` of SQLite's WAL-index header.
fn commits(dir: &TestDir) -> usize {
    let index = fs::read(dir.file().with_extension("db-shm")).expect("read the WAL index");
    u32::from_ne_bytes(index[8..12].try_into().expect("four bytes")) as usize
}

#[test]
fn bursts_are_batched_and_expired_events_are_deleted() {
    let dir = TestDir::new();
    let (run, _) = Fed::open(&dir, "default", NOW);
    let burst = 2000;
    let appends = (EVENTS_MAX + burst).next_multiple_of(burst);
    let mut last = 0;
    for _ in 0..appends / burst {
        last = run.hold_writer(|| run.append(burst));
        run.settle("written", |condition| condition.unsaved_events == 0);
    }
    let commits = commits(&dir);
    assert!((1..appends / 10).contains(&commits), "{commits} commits");
    run.store.close();
    drop(run);
    let (_, restored) = Fed::open(&dir, "default", NOW);
    assert_eq!(restored.events.len(), EVENTS_MAX);
    assert_eq!(ids(&restored).last(), Some(&last));
}

/// See hashicorp/consul#1744 and hashicorp/serf#428.
#[test]
fn failed_writes_are_retried_without_loss() {
    let dir = TestDir::new();
    let (run, _) = Fed::open(&dir, "default", NOW);
    run.append(5);
    run.settle("written", |condition| condition.unsaved_events == 0);
    // Another writer's lock simulates a failing disk.
    let other = dir.connect();
    other.execute_batch("begin immediate").expect("locked");
    let last = run.append(500);
    run.settle("reported", |condition| {
        condition.failure.is_some() && condition.unsaved_events == 500
    });
    other.execute_batch("rollback").expect("unlocked");
    run.settle("recovered", |condition| {
        condition.failure.is_none() && condition.unsaved_events == 0
    });
    assert!(run.store.condition().failures > 0);
    run.store.close();
    drop(run);
    let (_, restored) = Fed::open(&dir, "default", NOW);
    assert_eq!(restored.events.len(), 505);
    assert_eq!(ids(&restored).last(), Some(&last));
}

#[test]
fn database_damaged_or_removed_during_a_failure_is_rebuilt() {
    for remove in [false, true] {
        let dir = TestDir::new();
        let (run, _) = Fed::open(&dir, "default", NOW);
        run.append(5);
        run.settle("written", |condition| condition.unsaved_events == 0);
        let (lock, node_id) = (dir.connect(), run.store.node_id());
        lock.execute_batch("begin immediate").expect("locked");
        run.append(5);
        run.settle("reported", |condition| condition.failure.is_some());
        for file in ["rumord.db-wal", "rumord.db-shm"] {
            fs::remove_file(dir.data().join(file)).expect("it was there");
        }
        match remove {
            true => fs::remove_file(dir.file()).expect("it was there"),
            false => fs::write(dir.file(), [0x5a; 8192]).expect("written"),
        }
        drop(lock);
        run.settle("recovered", |condition| {
            condition.failure.is_none() && condition.unsaved_events == 0
        });
        run.store.close();
        drop(run);
        let (run, restored) = Fed::open(&dir, "default", NOW);
        assert_eq!((restored.events.len(), run.store.node_id()), (10, node_id));
    }
}

/// Returns a store, its keyring file, and a directory that blocks writes to that file.
fn with_blocked_ring(dir: &TestDir) -> (Fed, RingFile, PathBuf) {
    let (run, _) = Fed::open(dir, "default", NOW);
    let file = RingFile::of(&dir.data());
    run.store.keep_keyring(file.clone());
    let blocker = dir.data().join("keyring.json.new");
    fs::create_dir(&blocker).expect("created");
    (run, file, blocker)
}

#[test]
fn failed_keyring_write_is_reported_and_retried() {
    let dir = TestDir::new();
    let (run, file, blocker) = with_blocked_ring(&dir);
    let keys = [new_key().expect("random"), new_key().expect("random")];
    let ring = Keyring::of_file(&keys).expect("two keys");
    run.store.persist_keyring(&ring).expect_err("in the way");
    let failure = run.store.condition().failure.expect("it is shown");
    assert!(failure.contains("cannot save the keyring"), "{failure}");
    assert!(run.store.condition().failures > 0);
    fs::remove_dir(&blocker).expect("removed");
    run.settle("the ring is written", |shown| shown.failure.is_none());
    let kept = file.read().expect("a ring").expect("a file");
    assert_eq!(kept.primary(), ring.primary());
    run.store.close();
}

#[test]
fn unsaved_keyring_is_written_at_shutdown() {
    let dir = TestDir::new();
    let (run, file, blocker) = with_blocked_ring(&dir);
    let ring = Keyring::of_file(&[new_key().expect("random")]).expect("a key");
    run.store.persist_keyring(&ring).expect_err("in the way");
    fs::remove_dir(&blocker).expect("removed");
    run.store.close();
    let kept = file.read().expect("a ring").expect("a file");
    assert_eq!(kept.primary(), ring.primary());
}
