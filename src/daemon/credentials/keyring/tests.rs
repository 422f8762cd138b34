//! Key files, saved keyrings and conflicts between them.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use tempfile::{TempDir, tempdir};

use super::*;
use crate::member::{Key, KeyringChange, NameHash};

fn key_file(dir: &TempDir, text: &str, mode: u32) -> PathBuf {
    let path = dir.path().join("keys");
    fs::write(&path, text).expect("written");
    fs::set_permissions(&path, fs::Permissions::from_mode(mode)).expect("set");
    path
}

fn random_key() -> Key {
    new_key().expect("random numbers")
}

fn lines(keys: &[&Key]) -> String {
    let texts = keys.iter().map(|key| format!("{}\n", *key_text(key)));
    format!("# keys\n\n{}", texts.collect::<String>())
}

fn read(path: &Path) -> Result<Keyring, String> {
    read_keys(path).map_err(|error| error.to_string())
}

/// The keyring with which an agent starts.
fn load(
    key_file: Option<&Path>,
    saved: Option<&RingFile>,
) -> Result<Option<Keyring>, KeyringError> {
    let given = key_file.map(|path| (path, read(path).expect("valid keys")));
    Ok(super::read(given, saved)?.map(Loaded::announce))
}

#[test]
fn first_key_is_primary() {
    let dir = tempdir().unwrap();
    let (one, two) = (random_key(), random_key());
    let ring = read(&key_file(&dir, &lines(&[&two, &one]), 0o600)).expect("two keys");
    assert_eq!(ring.primary().0, two.id());
    assert_eq!(ring.keys().count(), 2);
    assert!(ring.is_of_file());
}

/// Each error names the file and the remedy, and none repeats what the file holds.
#[test]
fn unusable_files_are_refused() {
    let dir = tempdir().unwrap();
    let text = lines(&[&random_key()]);
    let secret = text.lines().last().expect("a key").to_owned();
    for mode in [0o640, 0o604, 0o660, 0o644] {
        let error = read(&key_file(&dir, &text, mode)).expect_err("others may read it");
        assert!(
            error.contains("chmod 600") && error.contains(&format!("{mode:o}")),
            "{error}"
        );
    }
    let many: Vec<Key> = (0..9).map(|_| random_key()).collect();
    let many = lines(&many.iter().collect::<Vec<_>>());
    for (text, expected) in [
        ("", "contains 0 keys"),
        ("# nothing\n", "contains 0 keys"),
        (&many, "contains 9 keys"),
        ("AAAA\n", "line 1 decodes to 3 bytes"),
        (
            &format!("#\n{secret}\n{}\n", &secret[1..]),
            "line 3 is not base64",
        ),
        (&format!("{secret}x\n"), "line 1 is not base64"),
    ] {
        let error = read(&key_file(&dir, text, 0o600)).expect_err(text);
        assert!(error.contains(expected), "{error}");
        assert!(
            error.contains("keys") && !error.contains(&secret[4..20]),
            "{error}"
        );
    }
    let error = read(&dir.path().join("absent")).expect_err("no such file");
    assert!(error.contains("absent: cannot be read"), "{error}");
    let error = read(dir.path()).expect_err("a directory");
    assert!(
        error.contains(dir.path().to_str().expect("ASCII")),
        "{error}"
    );
}

#[test]
fn saved_keyring_is_private_and_round_trips() {
    let dir = tempdir().unwrap();
    let kept = RingFile::of(dir.path());
    assert_eq!(kept.read().expect("no file"), None);
    let (old, new) = (random_key(), random_key());
    let mut ring = Keyring::of_file(std::slice::from_ref(&old)).expect("one key");
    let author = NameHash::from_wire([3; 8]);
    for change in [
        KeyringChange::Install(new.clone()),
        KeyringChange::Use(new.id()),
        KeyringChange::Remove(old.id()),
    ] {
        ring.change(&change, author).expect("possible");
        kept.write(&ring).expect("written");
    }
    let mode = fs::metadata(kept.path())
        .expect("there")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(kept.read().expect("a ring"), Some(ring));
    let text = fs::read_to_string(kept.path()).expect("text");
    assert!(
        !text.contains(key_text(&old).as_str()),
        "a removed key is gone"
    );
    // Errors do not quote the file.
    fs::write(
        kept.path(),
        text.replace(key_text(&new).as_str(), "c2VjcmV0"),
    )
    .expect("written");
    let error = kept.read().expect_err("no key").to_string();
    assert!(
        error.contains("invalid keyring") && !error.contains("c2VjcmV0"),
        "{error}"
    );
    fs::write(kept.path(), "{\"primary\": c2VjcmV0}").expect("written");
    let error = kept.read().expect_err("no JSON").to_string();
    assert!(
        error.contains("line 1") && !error.contains("c2VjcmV0"),
        "{error}"
    );
}

/// A saved keyring must not silently override the configured key. See hashicorp/consul#719, #8129
/// and #4163.
#[test]
fn unrelated_keys_are_an_error() {
    let dir = tempdir().unwrap();
    let kept = RingFile::of(dir.path());
    let (old, new) = (random_key(), random_key());
    let mut ring = Keyring::of_file(std::slice::from_ref(&old)).expect("one key");
    let install = KeyringChange::Install(new.clone());
    ring.change(&install, NameHash::MIN).expect("room");
    kept.write(&ring).expect("written");
    let same = key_file(&dir, &lines(&[&old]), 0o600);
    let loaded = load(Some(&same), Some(&kept)).expect("they agree");
    assert_eq!(
        loaded,
        Some(ring.clone()),
        "the ring holds more than the file"
    );
    assert_eq!(load(None, Some(&kept)).expect("a ring"), Some(ring.clone()));

    let stale = key_file(&dir, &lines(&[&new, &old]), 0o600);
    assert_eq!(
        load(Some(&stale), Some(&kept)).expect("a known key"),
        Some(ring.clone())
    );

    let unknown = random_key();
    let edited = key_file(&dir, &lines(&[&unknown, &old]), 0o600);
    assert_eq!(
        load(Some(&edited), Some(&kept)).expect("a shared key"),
        Some(ring)
    );

    let other = key_file(&dir, &lines(&[&unknown]), 0o600);
    let error = load(Some(&other), Some(&kept))
        .expect_err("they differ")
        .to_string();
    for part in [
        unknown.id().to_string(),
        old.id().to_string(),
        "keyring.json".into(),
        "put that key first".into(),
    ] {
        assert!(error.contains(&part), "{error}");
    }
    assert_eq!(load(None, None).expect("nothing"), None);
}

#[test]
fn a_key_is_named_by_its_id_or_by_itself() {
    let key = random_key();
    assert_eq!(key_name(&key.id().to_string()), Ok(key.id()));
    assert_eq!(key_name(&key_text(&key)), Ok(key.id()));
    assert_eq!(key_name("no key"), Err(KeyTextError::Encoding));
}

#[test]
fn key_file_may_have_a_byte_order_mark_and_crlf() {
    let (dir, key) = (tempdir().unwrap(), random_key());
    let text = format!("\u{feff}{}\r\n", *key_text(&key));
    let ring = read(&key_file(&dir, &text, 0o600)).expect("one key");
    assert_eq!(ring.primary().0, key.id());
}
