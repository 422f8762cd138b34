//! Fuzzes the agent's SQLite database, which must either open or fail with a one-line error.

use std::fs;
use std::path::Path;
use std::sync::OnceLock;

use rumord::internals::node::Store;
use rumord::internals::store::SqliteStore;

use super::cursor::Cursor;
use super::temp_dir::TempDir;

/// The name of the database in its directory.
const DATABASE: &str = "rumord.db";
/// The wall clock in Unix seconds.
const NOW: u64 = 1_800_000_000;
/// The fixed value that replaces the store's random numbers, so that runs are repeatable.
const RANDOM_NUMBER: u64 = 7;
/// Maximum patches per input.
const PATCHES_MAX: usize = 256;
/// The exit code for a bad configuration.
const BAD_CONFIGURATION: u8 = 78;

/// The mode in which the input is the whole database file.
pub const WHOLE_FILE: u8 = 0;
/// The mode in which the input is the write-ahead log of a valid file.
pub const WRITE_AHEAD_LOG: u8 = 1;
/// The mode in which the input is patches to a valid file, each a three-byte offset and a chunk.
pub const PATCHED_FILE: u8 = 2;

/// Opens a database. The first byte, modulo 4, is the mode that says what the rest is. The fourth value
/// also means [`PATCHED_FILE`].
pub fn run(bytes: &[u8]) {
    let mut input = Cursor::new(bytes);
    let temp = TempDir::new();
    let (file, log) = match input.byte() % 4 {
        WHOLE_FILE => (input.rest().to_vec(), None),
        WRITE_AHEAD_LOG => (valid_database().to_vec(), Some(input.rest().to_vec())),
        _ => (patched_database(&mut input), None),
    };

    fs::write(temp.0.join(DATABASE), file).expect("access a temporary file");
    if let Some(log) = log {
        fs::write(temp.0.join(format!("{DATABASE}-wal")), log).expect("write the log");
    }
    check_open(&temp.0);
}

fn check_open(dir: &Path) {
    match SqliteStore::open(dir, "default", NOW, || RANDOM_NUMBER) {
        Ok(store) => {
            let restored = store.load();
            assert!(store.generation().0 >= NOW);
            drop(restored);

            store.close();
            let condition = store.condition();
            drop(store);
            if condition.failure.is_none() {
                // A store that opened once must open again.
                let reopened = SqliteStore::open(dir, "default", NOW, || RANDOM_NUMBER);
                assert!(reopened.is_ok(), "{:?}", reopened.err());
            }
        }
        Err(error) => {
            let message = error.to_string();
            assert!(!message.chars().any(char::is_control), "{message:?}");
            assert_eq!(error.exit_code(), BAD_CONFIGURATION);
        }
    }
}

fn patched_database(input: &mut Cursor<'_>) -> Vec<u8> {
    let mut file = valid_database().to_vec();
    for _ in 0..PATCHES_MAX {
        if input.is_empty() {
            break;
        }

        let offset = usize::from(input.byte()) << 16 | usize::from(input.u16());
        let offset = offset % file.len();
        let chunk = input.chunk();
        let end = file.len().min(offset + chunk.len());
        file[offset..end].copy_from_slice(&chunk[..end - offset]);
    }
    file
}

/// A valid database file.
pub fn valid_database() -> &'static [u8] {
    static VALID: OnceLock<Vec<u8>> = OnceLock::new();
    VALID.get_or_init(|| {
        let temp = TempDir::new();
        let store = SqliteStore::open(&temp.0, "default", NOW, || RANDOM_NUMBER);
        let store = store.expect("create the store");
        store.close();
        drop(store);
        fs::read(temp.0.join(DATABASE)).expect("read the database")
    })
}
