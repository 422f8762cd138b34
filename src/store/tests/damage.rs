//! Flipped bits that leave the structure of the database intact.

use super::events::{accepted, foreign, receive};
use super::keeping::Fed;
use super::*;

const FIRST: &str = "first payload";
const SECOND: &str = "second payload";

/// A closed store with two events of its own and one of the member `n2`.
fn with_events() -> TestDir {
    let dir = TestDir::new();
    let (mut fed, _) = Fed::open(&dir, "default", NOW);
    for payload in [FIRST, SECOND] {
        accepted(&fed, None, payload).expect("accepted");
    }
    receive(&mut fed, vec![foreign(1, None, 1, "foreign")]);
    dir
}

/// Flips a bit of `text` in the root page of a table or an index.
fn flip(dir: &TestDir, tree: &str, text: impl AsRef<[u8]>) {
    let text = text.as_ref();
    let query = "select rootpage, page_size from sqlite_schema, pragma_page_size where name = ?1";
    let (number, size): (u32, u32) = dir
        .connect()
        .query_row(query, [tree], |row| row.try_into())
        .expect("the tree exists");

    let mut bytes = fs::read(dir.file()).expect("there");
    let page = &mut bytes[((number - 1) * size) as usize..][..size as usize];
    // Unused space may hold an earlier copy of the row.
    let places = (0..page.len()).filter(|&at| page[at..].starts_with(text));
    let places = Vec::from_iter(places);
    assert!(!places.is_empty(), "{tree} lacks {text:?}");
    for at in places {
        page[at + text.len() - 1] ^= 1;
    }
    fs::write(dir.file(), bytes).expect("written");
}

/// The payloads that a start restores, and the names of the files that record damage.
fn after_start(dir: &TestDir) -> (Vec<String>, Vec<String>) {
    let (_fed, restored) = Fed::open(dir, "default", NOW);
    let payloads = restored.user_events.iter();
    let payloads = payloads.map(|event| String::from_utf8_lossy(&event.payload).into_owned());
    let mut payloads = Vec::from_iter(payloads);
    payloads.sort();

    let files = dir.files();
    let damaged = files.iter().filter_map(|file| file.split_once(".damaged-"));
    (payloads, damaged.map(|(name, _)| name.into()).collect())
}

#[test]
fn only_the_damaged_row_is_discarded_and_its_loss_is_recorded_once() {
    let dir = with_events();
    flip(&dir, "user_event", FIRST);
    for _ in 0..2 {
        let (payloads, damaged) = after_start(&dir);
        assert_eq!(payloads, ["foreign", SECOND]);
        assert_eq!(damaged, ["rumord.db-row"]);
    }
}

#[test]
fn a_row_is_discarded_although_its_index_no_longer_finds_it() {
    let dir = with_events();
    flip(&dir, "user_event", "n2");
    let (payloads, damaged) = after_start(&dir);
    assert_eq!(payloads, [FIRST, SECOND]);
    assert_eq!(damaged, ["rumord.db-row"]);
}

#[test]
fn a_damaged_index_is_rebuilt_without_a_loss() {
    let dir = with_events();
    flip(&dir, "sqlite_autoindex_user_event_1", "n2");
    let (payloads, damaged) = after_start(&dir);
    assert_eq!(payloads, [FIRST, "foreign", SECOND]);
    assert_eq!(damaged, [""; 0]);

    let query = "select count(*) from user_event where origin = 'n2'";
    assert_eq!(dir.connect().query_row(query, [], |row| row.get(0)), Ok(1));
}

#[test]
fn damage_to_the_row_of_the_node_is_recorded_and_loses_no_event() {
    let dir = with_events();
    flip(&dir, "node", [0x00, 0xab, 0xcd]);
    let (payloads, damaged) = after_start(&dir);
    assert_eq!(payloads, [FIRST, "foreign", SECOND]);
    assert_eq!(damaged, ["rumord.db-row"]);
}

#[test]
fn an_update_does_not_hide_earlier_damage() {
    let dir = with_events();
    flip(&dir, "user_event", FIRST);
    let connection = database::reconnect(&dir.file()).expect("opened");
    let update = "update user_event set stamp = 1; update user_event set stamp = 2";
    connection.execute_batch(update).expect("updated");
    drop(connection);
    assert_eq!(after_start(&dir).0, ["foreign", SECOND]);
}

#[test]
fn an_edit_by_another_program_is_not_damage() {
    let dir = with_events();
    let edit = "update user_event set payload = cast('edited' as blob) where origin = 'n2';
         update node set seen_ms = seen_ms + 1";
    dir.connect().execute_batch(edit).expect("edited");
    let (payloads, damaged) = after_start(&dir);
    assert_eq!(payloads, ["edited", FIRST, SECOND]);
    assert_eq!(damaged, [""; 0]);
}

#[test]
fn the_delivery_after_a_damaged_one_is_next() {
    let dir = with_events();
    let calls = r#"insert into call (target, event_id, body, due_ms, created_ms)
         values ('hook', 1, '{"name":"deploy","v":1}', 0, 0), ('hook', 2, '{"name":"deploy","v":2}', 0, 0)"#;
    let connection = database::reconnect(&dir.file()).expect("opened");
    connection.execute_batch(calls).expect("added");
    drop(connection);

    flip(&dir, "call", r#"deploy","v":1"#);
    drop(dir.open(NOW).expect("opened"));
    let query =
        "select event_id, (select sum(calls) from call_queue) from call_head join call using (id)";
    assert_eq!(
        dir.connect().query_row(query, [], |row| row.try_into()),
        Ok((2, 1))
    );
}
