//! Fuzzes the store, which must open or fail with a remedy.

use std::fs;
use std::path::Path;
use std::sync::OnceLock;

use rumord::daemon::store::SqliteStore;
use rumord::node::Store;

use super::choices::Choices;
use super::temp_dir::TempDir;

/// The name of the database in its directory.
const DATABASE: &str = "rumord.db";
/// The wall clock in Unix seconds.
const NOW: u64 = 1_800_000_000;
/// Maximum patches per input.
const CHANGES_MAX: usize = 256;

/// Opens a database. The first byte selects whether the input is the whole file, patches to a valid
/// file (a three-byte offset and a chunk each), or its write-ahead log.
pub fn run(bytes: &[u8]) {
    let mut choices = Choices::of(bytes);
    let temp = TempDir::new();
    let (file, log) = match choices.byte() % 4 {
        0 => (choices.rest().to_vec(), None),
        1 => (valid_database().to_vec(), Some(choices.rest().to_vec())),
        _ => (changed(&mut choices), None),
    };
    fs::write(temp.0.join(DATABASE), file).expect("access a temporary file");
    if let Some(log) = log {
        fs::write(temp.0.join(format!("{DATABASE}-wal")), log).expect("write the log");
    }
    open(&temp.0);
}

fn open(dir: &Path) {
    match SqliteStore::open(dir, "default", NOW, || 7) {
        Ok(store) => {
            let restored = store.load();
            assert!(store.generation().0 >= NOW);
            drop(restored);
            store.close();
            let condition = store.condition();
            drop(store);
            if condition.failure.is_none() {
                // A store that opened once must open again.
                let again = SqliteStore::open(dir, "default", NOW, || 7);
                assert!(again.is_ok(), "{:?}", again.err());
            }
        }
        Err(error) => {
            let message = error.to_string();
            assert!(!message.chars().any(char::is_control), "{message:?}");
            assert_eq!(error.exit_code(), 78);
        }
    }
}

fn changed(choices: &mut Choices<'_>) -> Vec<u8> {
    let mut file = valid_database().to_vec();
    for _ in 0..CHANGES_MAX {
        if choices.is_over() {
            break;
        }
        let place = usize::from(choices.byte()) << 16 | usize::from(choices.short());
        let place = place % file.len();
        let piece = choices.piece();
        let end = file.len().min(place + piece.len());
        file[place..end].copy_from_slice(&piece[..end - place]);
    }
    file
}

/// A valid database file.
pub fn valid_database() -> &'static [u8] {
    static VALID: OnceLock<Vec<u8>> = OnceLock::new();
    VALID.get_or_init(|| {
        let temp = TempDir::new();
        let store = SqliteStore::open(&temp.0, "default", NOW, || 7);
        let store = store.expect("create the store");
        store.close();
        drop(store);
        fs::read(temp.0.join(DATABASE)).expect("read the database")
    })
}
