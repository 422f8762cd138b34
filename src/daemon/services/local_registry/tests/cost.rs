//! The cost of a change beside many registrations, and the log that keeps it small.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;

use super::*;
use crate::daemon::services::local_registry::saved::change::Change;
use crate::daemon::services::local_registry::state::State;

const RESERVE: &str = "services.reserve";

fn tags(count: usize) -> Tags {
    let pairs = (0..count).map(|number| (format!("key{number}"), "value".to_owned()));
    pairs.collect()
}

async fn add(registry: &Registry, number: usize, origin: Origin) -> Result<(), RegistryError> {
    registry
        .register(definition(number), unconditional(origin))
        .await
        .map(drop)
}

/// Starts a registry whose file is up to date with `count` instances and as many tags.
async fn start_with(host: &Host, count: usize) -> Registry {
    let registry = host.start_in(Some("a"));
    register(&registry, &vec![Origin::Persistent; count]).await;
    registry.persist_tags(tags(count)).await.unwrap();
    registry.check_disk().await.unwrap();
    registry
}

async fn state_of(registry: &Registry) -> State {
    registry.read(None, State::clone).await.unwrap()
}

/// Checks that a start after a crash would have the instances, tags and drains of `registry`.
async fn assert_saved(host: &Host, registry: &Registry) {
    let running = state_of(registry).await;
    let restored = host.load_in(Some("a")).state;
    let listing = |state: &State| state.service_set(Output::Latest);
    assert!(listing(&restored) == listing(&running));
    assert_eq!(restored.tags.persistent, running.tags.persistent);
    assert_eq!(restored.tags.transient, running.tags.transient);
}

/// Makes one change of each kind that is logged. Returns the number of entries that they have copied, and of bytes that they have
/// written.
async fn cost_beside(count: usize) -> (usize, usize) {
    let host = Host::new();
    let registry = start_with(&host, count).await;
    let reserve = || fs::read(host.dir.path().join(RESERVE)).unwrap();
    let old_file = host.file();
    let old_reserve = reserve();
    let old = state_of(&registry).await;

    add(&registry, 2000, Origin::Persistent).await.unwrap();
    add(&registry, 2001, Origin::Transient).await.unwrap();
    add(&registry, 1, Origin::Transient).await.unwrap();
    registry.deregister("s2", Precondition::NONE).await.unwrap();
    registry.remove_check("service:s3").await.unwrap();
    registry.report("service:s5", failure()).await.unwrap();
    for service in [Some("s4".to_owned()), None] {
        let reason = Some("deploy".into());
        registry.set_maintenance(service, reason).await.unwrap();
    }
    let mut changed = tags(count + 1);
    changed.remove("key0");
    registry.persist_tags(changed).await.unwrap();

    assert!(host.file() == old_file);
    assert_saved(&host, &registry).await;

    let new = state_of(&registry).await;
    let instances = new.instances.changes_since(&old.instances).count();
    let checks = new.checks.changes_since(&old.checks).count();
    let bytes = reserve().into_iter().zip(old_reserve);
    (
        instances + checks,
        bytes.filter(|(new, old)| new != old).count(),
    )
}

#[tokio::test(start_paused = true)]
async fn a_change_costs_the_same_beside_20_and_400_instances() {
    for count in [20, 400] {
        let (entries, bytes) = cost_beside(count).await;
        println!("beside {count}: {entries} entries, {bytes} bytes");
        assert_eq!(entries, 11);
        assert!(bytes < 6000);
    }
}

#[tokio::test(start_paused = true)]
async fn rewrites_cost_a_fixed_multiple_of_the_changes() {
    let host = Host::new();
    let registry = host.start_in(Some("a"));
    let path = host.dir.path().join(FILE_NAME);

    // The open file keeps its inode from being used again.
    let mut file = File::open(&path).unwrap();
    let mut rewritten = Vec::new();
    for number in 0..300 {
        add(&registry, number, Origin::Persistent).await.unwrap();
        if fs::metadata(&path).unwrap().ino() != file.metadata().unwrap().ino() {
            file = File::open(&path).unwrap();
            file.read_to_end(&mut rewritten).unwrap();
        }
    }
    let size = host.file().len();
    println!("{} bytes rewritten for a file of {size}", rewritten.len());
    assert!(host.file().contains("s150"), "the log is bounded");
    assert!(rewritten.len() < 6 * size);

    registry.flush(Departure::Stop).await;
    fs::remove_file(host.dir.path().join(RESERVE)).unwrap();
    assert_saved(&host, &registry).await;
}

#[tokio::test(start_paused = true)]
async fn a_stop_leaves_no_changes_that_apply_to_a_restored_file() {
    let host = Host::new();
    let registry = start_with(&host, 30).await;
    let backup = host.file();
    registry.deregister("s2", Precondition::NONE).await.unwrap();
    registry.flush(Departure::Stop).await;

    fs::write(host.dir.path().join(FILE_NAME), backup).unwrap();
    assert!(host.load_in(Some("a")).state.instances.contains_key("s2"));
}

#[tokio::test(start_paused = true)]
async fn drains_are_saved_however_long_the_file_cannot_be_rewritten() {
    let host = Host::new();
    let registry = start_with(&host, 30).await;
    fs::create_dir(host.dir.path().join("services.json.new")).unwrap();

    // Registrations use up the log, and must leave room.
    let mut number = 30;
    while add(&registry, number, Origin::Persistent).await.is_ok() {
        number += 1;
        assert!(number < 200);
    }

    for round in 0..100 {
        let reason = Some(format!("{round:0>2000}"));
        registry
            .set_maintenance(Some("s0".into()), reason)
            .await
            .unwrap();
    }
    assert_saved(&host, &registry).await;
}

#[tokio::test(start_paused = true)]
async fn the_next_change_restores_a_deleted_file() {
    for name in [FILE_NAME, RESERVE] {
        let host = Host::new();
        let registry = start_with(&host, 30).await;
        add(&registry, 30, Origin::Persistent).await.unwrap();
        fs::remove_file(host.dir.path().join(name)).unwrap();
        add(&registry, 31, Origin::Persistent).await.unwrap();
        assert_saved(&host, &registry).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_reboot_ends_the_transient_instances_in_the_log() {
    let host = Host::new();
    let registry = start_with(&host, 30).await;
    add(&registry, 30, Origin::Transient).await.unwrap();
    for (boot, is_restored) in [("a", true), ("b", false)] {
        let state = host.load_in(Some(boot)).state;
        assert_eq!(state.instances.contains_key("s30"), is_restored);
    }
}

#[test]
fn a_damaged_reserve_is_copied_once() {
    let host = Host::new();
    host.load();
    fs::write(host.dir.path().join(RESERVE), "damaged").unwrap();

    for expected in [1, 0] {
        host.load();
        let files = fs::read_dir(host.dir.path()).unwrap().flatten();
        let copies = files.filter(|file| file.file_name().to_string_lossy().contains(".damaged-"));
        let removed = copies.map(|copy| fs::remove_file(copy.path()).unwrap());
        assert_eq!(removed.count(), expected);
    }
}

#[test]
fn a_reload_touches_only_the_definitions_that_differ() {
    let old = Definitions {
        services: (0..1000).map(definition).collect(),
        ..Definitions::default()
    };
    let mut before = State::default();
    before.configure(&Definitions::default(), &old).unwrap();
    before.mark_published();

    let mut new = old.clone();
    for changed in 0..2 {
        let mut state = before.clone();
        state.configure(&old, &new).unwrap();
        assert_eq!(
            state.instances.changes_since(&before.instances).count(),
            changed
        );
        assert_eq!(state.checks.changes_since(&before.checks).count(), changed);
        assert_eq!(state.unpublished_changes().len(), changed);
        assert!(Change::between(&before, &state).len() <= changed);
        new.services[7].instance.port = 81;
    }
}
