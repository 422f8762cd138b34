//! Damage to the registry's files while the agent is down.

use super::*;

const RESERVE: &str = "services.reserve";

/// A host that has crashed with `s5` to `s34`. The last ten changes are only in the reserve.
async fn crashed() -> (Host, Registry) {
    let host = Host::new();
    let registry = host.start_filled().await;
    let file = host.file();
    for number in 0..5 {
        let id = format!("s{number}");
        registry.deregister(&id, Precondition::NONE).await.unwrap();
        let options = unconditional(Origin::Persistent);
        registry
            .register(definition(30 + number), options)
            .await
            .unwrap();
    }
    assert!(host.file() == file);
    (host, registry)
}

/// Starts on a copy of the files, after `damage` to one of them. Returns the numbers of the instances, and the files
/// that were found to be damaged.
fn start_after(host: &Host, name: &str, damage: impl FnOnce(&mut Vec<u8>)) -> (Vec<usize>, String) {
    let copy = Host::new();
    for file in [FILE_NAME, RESERVE] {
        fs::copy(host.dir.path().join(file), copy.dir.path().join(file)).unwrap();
    }
    let path = copy.dir.path().join(name);
    let mut bytes = fs::read(&path).unwrap();
    damage(&mut bytes);
    fs::write(path, bytes).unwrap();

    let saved = copy.saved();
    let instances = saved.instances().iter();
    let mut numbers = Vec::from_iter(instances.map(|one| one.id[1..].parse().unwrap()));
    numbers.sort_unstable();

    let files = fs::read_dir(copy.dir.path()).unwrap().flatten();
    let damaged = files.filter_map(|file| {
        let name = file.file_name().into_string().ok()?;
        Some(name.split_once(".damaged-")?.0.to_owned())
    });
    (numbers, damaged.collect())
}

fn flip_a_bit_in(text: &str) -> impl FnOnce(&mut Vec<u8>) {
    move |bytes| {
        let mut windows = bytes.windows(text.len());
        let start = windows
            .position(|window| window == text.as_bytes())
            .unwrap();
        bytes[start + text.len() - 1] ^= 1;
    }
}

#[tokio::test(start_paused = true)]
async fn damage_after_a_crash_is_reported_and_the_rest_is_kept() {
    let (host, _registry) = crashed().await;
    let all = Vec::from_iter(5..35);
    assert_eq!(
        start_after(&host, FILE_NAME, |_| ()),
        (all.clone(), String::new())
    );

    for altered in [r#""port":80"#, "checksum", "reserve_bytes", "written"] {
        let found = start_after(&host, FILE_NAME, flip_a_bit_in(altered));
        assert_eq!(found, (all.clone(), FILE_NAME.into()), "{altered}");
    }
    let found = start_after(&host, FILE_NAME, |bytes| bytes.truncate(100));
    assert_eq!(found, (Vec::from_iter(30..35), FILE_NAME.into()));

    let found = start_after(&host, RESERVE, flip_a_bit_in("s34"));
    assert_eq!(found, (Vec::from_iter(5..34), RESERVE.into()));
    let found = start_after(&host, RESERVE, |bytes| bytes.truncate(bytes.len() - 8192));
    assert_eq!(found, (all, RESERVE.into()));
    let found = start_after(&host, RESERVE, Vec::clear);
    assert_eq!(found, (Vec::from_iter(0..30), RESERVE.into()));
}

#[tokio::test(start_paused = true)]
async fn an_altered_file_gets_no_changes_from_before_its_write() {
    let (host, registry) = crashed().await;
    registry.flush(Departure::Stop).await;
    let registry = host.start();
    registry.check_disk().await.unwrap();

    registry.deregister("s5", Precondition::NONE).await.unwrap();
    let obstacle = host.dir.path().join(RESERVE);
    let log = fs::read(&obstacle).unwrap();
    // The registration is written with the whole file, because the reserve is missing.
    fs::remove_file(&obstacle).unwrap();
    registry
        .register(definition(5), unconditional(Origin::Persistent))
        .await
        .unwrap();
    fs::write(obstacle, log).unwrap();
    registry.check_disk().await.unwrap();

    let found = start_after(&host, FILE_NAME, flip_a_bit_in(r#""port":80"#));
    assert_eq!(found, (Vec::from_iter(5..35), FILE_NAME.into()));
}

#[tokio::test(start_paused = true)]
async fn a_small_file_is_guarded_from_the_start_of_a_run() {
    let host = Host::new();
    let registry = host.start();
    register(&registry, &[Origin::Persistent]).await;
    registry.flush(Departure::Stop).await;

    let _registry = host.start();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let found = start_after(&host, FILE_NAME, flip_a_bit_in(r#""port":80"#));
    assert_eq!(found, (vec![0], FILE_NAME.into()));
}

#[tokio::test(start_paused = true)]
async fn an_edit_after_a_clean_stop_is_no_damage() {
    let (host, registry) = crashed().await;
    registry.flush(Departure::Stop).await;

    let rename = |bytes: &mut Vec<u8>| *bytes = host.file().replace("s34", "s99").into();
    let expected = Vec::from_iter((5..34).chain([99]));
    assert_eq!(
        start_after(&host, FILE_NAME, rename),
        (expected, String::new())
    );
    let found = start_after(&host, RESERVE, Vec::clear);
    assert_eq!(found, (Vec::from_iter(5..35), String::new()));
}
