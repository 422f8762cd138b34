//! The store under openraft's test suite, and with a full or damaged disk.

use std::fs;
use std::path::Path;

use openraft::storage::RaftLogStorage;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::testing::{blank_ent, log_id};
use openraft::{RaftSnapshotBuilder, StorageError};
use tempfile::{TempDir, tempdir};

use super::client::Client;
use super::world::World;
use crate::daemon::locks::Role;
use crate::daemon::locks::format::{Entry, EntryData, Types};
use crate::daemon::locks::store::database::{Database, get, put};
use crate::daemon::locks::store::error::DatabaseError;
use crate::daemon::locks::store::log::Log;
use crate::daemon::locks::store::machine::Machine;

struct OnDisk;

impl StoreBuilder<Types, Log, Machine, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, Log, Machine), StorageError<Types>> {
        let dir = tempdir().unwrap();
        let database = Database::open(dir.path(), 0).unwrap();
        Ok((
            dir,
            Log::new(database.clone()),
            Machine::load(database).await.unwrap(),
        ))
    }
}

/// Waits until the store's thread has closed the database in `dir`, and then runs `statements`.
fn sql(dir: &Path, statements: &str) {
    let file = rusqlite::Connection::open(dir.join("locks.db")).unwrap();
    file.busy_timeout(support::BOUND).unwrap();
    file.execute_batch(statements).unwrap();
}

/// Opens and closes the database in `dir`, and returns its voter's id.
fn reopen(dir: &Path, fresh_id: u64) -> Result<u64, DatabaseError> {
    let id = Database::open(dir, fresh_id)?.voter;
    sql(dir, "DELETE FROM log WHERE false");
    Ok(id)
}

#[tokio::test]
async fn openraft_storage_suite_passes() {
    Suite::test_all(OnDisk).await.unwrap();
}

#[tokio::test]
async fn the_log_is_purged_only_after_the_snapshot_is_stored() {
    let (_dir, mut log, mut machine) = OnDisk.build().await.unwrap();
    let mut purging = log.clone().purging_after(machine.clone());
    let purge = tokio::spawn(async move { purging.purge(log_id::<Types>(1, 0, 5)).await.unwrap() });
    tokio::task::yield_now().await;
    assert_eq!(log.get_log_state().await.unwrap().last_purged_log_id, None);
    machine.apply_entry(blank_ent::<Types>(1, 0, 5));
    machine.build_snapshot().await.unwrap();
    purge.await.unwrap();
}

#[test]
fn the_id_lasts_exactly_as_long_as_the_data() {
    let dir = tempdir().unwrap();
    let open = |fresh_id| reopen(dir.path(), fresh_id);
    assert_eq!([open(1).unwrap(), open(2).unwrap()], [1, 1]);
    sql(dir.path(), "PRAGMA user_version = 2");
    std::assert_matches!(open(3), Err(DatabaseError::Newer(2)));
    let file = dir.path().join("locks.db");
    let mut bytes = fs::read(&file).unwrap();
    bytes[4096..].fill(7);
    fs::write(&file, &bytes).unwrap();
    assert_eq!(open(4).unwrap(), 4);
    let damaged = || {
        let files = fs::read_dir(dir.path()).unwrap().flatten();
        let names = files.map(|file| file.file_name().into_string().unwrap());
        names
            .filter(|name| {
                name.starts_with("locks.db.damaged-") && name.ends_with(char::is_numeric)
            })
            .count()
    };
    assert_eq!(damaged(), 1);

    fs::write(&file, "").unwrap();
    assert_eq!((open(5).unwrap(), damaged()), (5, 2));
    fs::remove_file(&file).unwrap();
    assert_eq!((open(6).unwrap(), damaged()), (6, 2), "deleted on purpose");
}

#[tokio::test]
async fn a_voter_that_lost_the_end_of_its_wal_gets_a_new_id() {
    let (dir, mut log, _) = OnDisk.build().await.unwrap();
    log.save_vote(&openraft::Vote::new(1, 0)).await.unwrap();
    // The watermark is written before the next job starts.
    log.get_log_state().await.unwrap();
    for (lost_bytes, expected_id) in [(0, 0), (1, 9)] {
        let crashed = tempdir().unwrap();
        for file in ["locks.db", "locks.commits"] {
            fs::copy(dir.path().join(file), crashed.path().join(file)).unwrap();
        }
        let wal = fs::read(dir.path().join("locks.db-wal")).unwrap();
        fs::write(
            crashed.path().join("locks.db-wal"),
            &wal[..wal.len() - lost_bytes],
        )
        .unwrap();
        assert_eq!(
            Database::open(crashed.path(), 9).unwrap().voter,
            expected_id
        );
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs tests/checkers"]
async fn a_leader_with_a_full_disk_stops_voting() {
    let world = World::with_group(0, 3).await;
    let leader = world.leader(3).await;
    world.sql(leader, "PRAGMA max_page_count = 1");
    let client = Client::new(
        &world,
        3,
        "a-name-that-is-long-enough-to-fill-a-page-before-the-first-snapshot",
    );
    for _ in 0..60 {
        client.acquire(1).await;
    }
    let error = world.voter(leader).check().unwrap_err().to_string();
    assert!(error.contains("full"), "{error}");
    assert_eq!(
        world.gateway(3).overview().await.voters[leader].role,
        Role::Failed
    );
    assert_eq!(world.check(), Ok(()));
}

#[test]
fn the_format_of_log_entries_is_stable() {
    for payload in [
        r#""Blank""#,
        r#"{"Membership":{"voters":[[7]],"names":{"7":"n1"}}}"#,
        r#"{"Commands":[{"Open":{"base":1}},{"Expire":{"name":"a","revision":2}}]}"#,
        r#"{"Commands":[{"Acquire":{"name":"a","holder":"h","ttl_ms":5,"value":"","member":"n"}}]}"#,
        r#"{"Commands":[{"Renew":{"name":"a","holder":"h","token":2}}]}"#,
        r#"{"Commands":[{"Release":{"name":"a","holder":"h","token":2}}]}"#,
    ] {
        let json = format!(r#"{{"id":[1,7,3],"payload":{payload}}}"#);
        let entry = Entry::from(serde_json::from_str::<EntryData>(&json).unwrap());
        assert_eq!(entry.log_id, log_id::<Types>(1, 7, 3));
        assert_eq!(
            serde_json::to_string(&EntryData::from(entry)).unwrap(),
            json
        );
    }
}

/// Returns the id after `change` was applied to a closed database of voter 1.
async fn id_after(change: &str) -> u64 {
    let dir = tempdir().unwrap();
    let database = Database::open(dir.path(), 1).unwrap();
    database.run(|db| put(db, "table", &"job")).await.unwrap();
    drop(database);
    // These rows have no checksum until the next start, like those of release 0.2.0.
    sql(
        dir.path(),
        "REPLACE INTO log VALUES (1, 'a'), (2, 'b'), (3, 'c')",
    );
    assert_eq!(reopen(dir.path(), 2).unwrap(), 1);
    sql(dir.path(), change);
    reopen(dir.path(), 2).unwrap()
}

#[tokio::test]
async fn a_changed_or_lost_row_gives_a_new_id_but_a_missing_checksum_does_not() {
    for damage in [
        r#"UPDATE state SET json = '"jnb"' WHERE key = 'table'"#,
        "UPDATE state SET key = 'tabld' WHERE key = 'table'",
        "UPDATE log SET json = 'f' WHERE position = 2",
        "UPDATE log SET position = 0 WHERE position = 3",
        "DELETE FROM log WHERE position = 2",
        "UPDATE checksums SET crc = crc + 1 WHERE id = 3",
        "ALTER TABLE log RENAME COLUMN json TO jsnn",
    ] {
        assert_eq!(id_after(damage).await, 2, "{damage}");
    }
    let unchecked = "REPLACE INTO state VALUES ('table', '7'); REPLACE INTO log VALUES (3, 'd');
                    DELETE FROM log WHERE position <= 1";
    assert_eq!(id_after(unchecked).await, 1);
}

#[tokio::test]
async fn a_row_that_changes_while_the_voter_runs_stops_it() {
    let dir = tempdir().unwrap();
    let database = Database::open(dir.path(), 1).unwrap();
    let read = database.run(|db| {
        db.execute_batch("UPDATE state SET json = '3' WHERE key = 'voter'")?;
        get::<u64>(db, "voter")
    });
    assert!(read.await.is_err() && database.check().is_err());
}
