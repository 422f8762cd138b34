//! What the registry publishes and writes for a change.
//!
//! The tests run in virtual time, which stands still during a write. No timeout depends on the disk's speed.

mod cost;
mod damage;
mod order;

use std::cell::Cell;
use std::fs;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::daemon::services::checks::Outcome;
use crate::member::{Generation, Health, ServiceChange, ServiceInstance, ServiceSet, Tags};
use crate::node::{Described, MetadataVersion};
use crate::protocol::MetadataOutcome;

/// A data directory, and the changes that its registries have published.
struct Host {
    dir: TempDir,
    published: Arc<Mutex<Vec<ServiceChange>>>,
    init_started: Cell<u64>,
}

impl Host {
    fn new() -> Self {
        support::watchdog::watch();
        Host {
            dir: TempDir::new().unwrap(),
            published: Arc::default(),
            init_started: Cell::new(1),
        }
    }

    /// Without a boot id, only the persistent state is restored.
    fn load(&self) -> Restored {
        self.load_in(None)
    }

    fn load_in(&self, boot: Option<&str>) -> Restored {
        let dir = DataDir {
            path: self.dir.path(),
            previous: None,
            boot: boot.map(str::as_bytes),
            init_started: Some(self.init_started.get()),
        };
        let (restored, _) =
            Restored::load(&Tags::new(), &Definitions::default(), Some(dir)).unwrap();
        restored
    }

    fn saved(&self) -> ServiceSet {
        self.load().state.service_set(Output::Latest)
    }

    fn start(&self) -> Registry {
        self.start_in(None)
    }

    fn start_in(&self, boot: Option<&str>) -> Registry {
        let published = Arc::clone(&self.published);
        Registry::start(self.load_in(boot), Default::default(), move |changes, _| {
            published.lock().unwrap().extend(changes);
            Box::pin(std::future::ready(Ok(Described {
                outcome: MetadataOutcome::Unchanged,
                version: MetadataVersion {
                    generation: Generation(1),
                    version: 0,
                },
            })))
        })
    }

    /// Starts a registry whose file is up to date with `s0` to `s29`.
    async fn start_filled(&self) -> Registry {
        let registry = self.start();
        assert_eq!(
            register(&registry, &[Origin::Persistent; 31]).await,
            [true; 31]
        );

        registry
            .deregister("s30", Precondition::NONE)
            .await
            .unwrap();
        registry.check_disk().await.unwrap();
        registry
    }

    fn saved_health(&self, id: &str) -> Health {
        let set = self.saved();
        set.health(set.instance(id).unwrap())
    }

    fn file(&self) -> String {
        fs::read_to_string(self.dir.path().join(FILE_NAME)).unwrap()
    }
}

fn definition(number: usize) -> Definition {
    Definition {
        instance: ServiceInstance::new(format!("s{number}"), 80),
        checks: vec![serde_json::from_value(json!({"ttl": "1h", "status": "passing"})).unwrap()],
    }
}

fn unconditional(origin: Origin) -> Registration {
    Registration {
        origin: Some(origin),
        keep_checks: false,
        precondition: Precondition::NONE,
    }
}

fn failure() -> Outcome {
    Outcome {
        status: Health::Critical,
        output: "down".into(),
    }
}

/// Registers one instance per origin concurrently, and returns which succeeded.
async fn register(registry: &Registry, origins: &[Origin]) -> Vec<bool> {
    let (mut tasks, mut results) = (Vec::new(), Vec::new());
    for (number, &origin) in origins.iter().enumerate() {
        let registry = registry.clone();
        tasks.push(tokio::spawn(async move {
            registry
                .register(definition(number), unconditional(origin))
                .await
        }));
    }
    for task in tasks {
        results.push(task.await.unwrap().is_ok());
    }
    results
}

#[tokio::test(start_paused = true)]
async fn saved_and_transient_check_definitions_share_a_budget() {
    let host = Host::new();
    let registry = host.start();
    let check = json!({"ttl": "1h", "body": "x".repeat(250_000)});
    let register_large = async |number, origin| {
        let large = Definition {
            checks: vec![serde_json::from_value(check.clone()).unwrap()],
            ..definition(number)
        };
        registry
            .register(large, unconditional(origin))
            .await
            .map(drop)
    };

    for number in 0..16 {
        register_large(number, Origin::Persistent).await.unwrap();
    }
    for origin in [Origin::Persistent, Origin::Transient] {
        let error = register_large(16, origin).await.unwrap_err().to_string();
        assert!(error.contains("check definitions exceed"), "{error}");
    }

    // A replacement needs no room, and a removal makes some.
    register_large(0, Origin::Persistent).await.unwrap();
    registry.deregister("s0", Precondition::NONE).await.unwrap();
    register_large(16, Origin::Persistent).await.unwrap();
    assert!(host.saved().instance("s16").is_some());
}

#[tokio::test(start_paused = true)]
async fn a_report_publishes_one_instance_and_is_durable_without_a_rewrite() {
    let host = Host::new();
    let registry = host.start_filled().await;
    assert_eq!(host.saved().instances().len(), 30);
    let before = host.file();
    registry.report("service:s7", failure()).await.unwrap();
    assert_eq!(host.published.lock().unwrap().len(), 33);
    assert_eq!(host.file(), before);
    assert_eq!(host.saved_health("s7"), Health::Critical);
    assert_eq!(host.saved_health("s8"), Health::Passing);

    registry.flush(Departure::Stop).await;
    fs::remove_file(host.dir.path().join("services.reserve")).unwrap();
    assert_eq!(host.saved_health("s7"), Health::Critical);
}

#[tokio::test(start_paused = true)]
async fn a_rewrite_supersedes_the_reports_in_the_reserve() {
    let host = Host::new();
    let registry = host.start_filled().await;
    registry.report("service:s7", failure()).await.unwrap();
    let reserve = host.dir.path().join("services.reserve");
    let obsolete = fs::read(&reserve).unwrap();

    registry.deregister("s7", Precondition::NONE).await.unwrap();
    registry
        .register(definition(7), unconditional(Origin::Persistent))
        .await
        .unwrap();
    registry.check_disk().await.unwrap();
    fs::write(reserve, obsolete).unwrap();
    assert_eq!(host.saved_health("s7"), Health::Passing);
}

#[tokio::test(start_paused = true)]
async fn a_failed_save_refuses_only_the_edits_that_need_the_disk() {
    let host = Host::new();
    fs::create_dir(host.dir.path().join("services.json.new")).unwrap();
    let registry = host.start();
    let origins = [Origin::Persistent, Origin::Transient].repeat(3);
    assert_eq!(register(&registry, &origins).await, [false, true].repeat(3));
    assert_eq!(registry.local().await.unwrap().instances().len(), 3);
    let published = host.published.lock().unwrap();
    for (number, origin) in origins.into_iter().enumerate() {
        let id = format!("s{number}");
        let last = published.iter().rfind(|change| change.id() == Some(&id));
        assert_eq!(last.is_some(), origin == Origin::Transient);
    }
}

#[tokio::test(start_paused = true)]
async fn the_reserve_keeps_a_drain_but_no_refused_addition_until_the_next_rewrite() {
    let host = Host::new();
    let registry = host.start();
    register(&registry, &[Origin::Persistent]).await;
    let drain = |reason| registry.set_maintenance(Some("s0".into()), reason);

    let obstacle = host.dir.path().join("services.json.new");
    fs::create_dir(&obstacle).unwrap();
    drain(Some("deploy".into())).await.unwrap();
    assert!(!register(&registry, &[Origin::Persistent; 2]).await[1]);
    assert_eq!(host.saved_health("s0"), Health::Critical);
    assert_eq!(host.saved().instances().len(), 1);

    // This returns to the state that the file already has.
    fs::remove_dir(obstacle).unwrap();
    drain(None).await.unwrap();
    assert_eq!(host.saved_health("s0"), Health::Passing);
}

#[tokio::test(start_paused = true)]
async fn a_retry_writes_no_record_that_the_reserve_has() {
    let host = Host::new();
    let registry = host.start();
    fs::create_dir(host.dir.path().join("services.json.new")).unwrap();
    register(&registry, &[Origin::Transient]).await;

    let reserve = || fs::read(host.dir.path().join("services.reserve")).unwrap();
    let before = reserve();
    registry.check_disk().await.unwrap_err();
    assert!(reserve() == before);
    registry.report("service:s0", failure()).await.unwrap();
    assert!(reserve() != before);
}

#[tokio::test(start_paused = true)]
async fn transient_state_needs_the_same_boot_or_a_recent_announcement() {
    let restart = |age| Departure::Restart(SystemTime::now() - Duration::from_secs(age));
    let passing = Some(Health::Passing);
    let unchecked = Some(Health::Critical);
    for (departure, boots, expected) in [
        (restart(0), [Some("a"), Some("b")], passing),
        (restart(0), [None, None], passing),
        (restart(61), [Some("a"), Some("a")], unchecked),
        (restart(61), [Some("a"), Some("b")], None),
        (Departure::Stop, [Some("a"), Some("a")], unchecked),
        (Departure::Stop, [Some("a"), Some("b")], None),
        (Departure::Stop, [None, None], None),
        (Departure::Leave, [Some("a"), Some("a")], None),
    ] {
        let host = Host::new();
        let registry = host.start_in(boots[0]);
        let check =
            json!({"tcp": support::NOBODY, "interval": "1h", "status": "passing", "fall": 9});
        let mut definition = definition(0);
        definition.checks = vec![serde_json::from_value(check).unwrap()];
        let options = Registration {
            origin: None,
            keep_checks: false,
            precondition: Precondition::NONE,
        };
        registry.register(definition, options).await.unwrap();
        registry.flush(departure).await;

        // The first start fails after loading, which must use up nothing.
        for _ in 0..2 {
            let state = host.load_in(boots[1]).state;
            let set = state.service_set(Output::Latest);
            let health = set.instance("s0").map(|instance| set.health(instance));
            assert_eq!(health, expected, "{departure:?} {boots:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_that_may_have_ended_the_services_keeps_only_what_corrects_itself() {
    const EVERYTHING: &str = "node s0 s1 s2";
    const CHECKED: &str = "s0 s2";
    let restart = |age| Departure::Restart(SystemTime::now() - Duration::from_secs(age));
    for (is_terminated, departure, init_started, expected) in [
        (false, None, 1, EVERYTHING),
        (false, None, 2, CHECKED),
        (true, None, 1, CHECKED),
        (true, Some(Departure::Stop), 1, CHECKED),
        (true, Some(Departure::Leave), 1, ""),
        (true, Some(restart(0)), 2, EVERYTHING),
        (true, Some(restart(61)), 1, CHECKED),
        (false, Some(restart(61)), 1, EVERYTHING),
    ] {
        let host = Host::new();
        let registry = host.start_in(Some("a"));
        let check = |id| serde_json::from_value(json!({"id": id, "ttl": "1h"})).unwrap();
        // `s0` has a check of its own, `s1` has none, and `s2` gets one later.
        for number in 0..3 {
            let mut definition = definition(number);
            definition.checks.retain(|_| number == 0);
            let options = unconditional(Origin::Transient);
            registry.register(definition, options).await.unwrap();
        }
        for (service, id) in [(Some("s2"), "later"), (None, "node")] {
            let put = registry.put_check(service.map(String::from), check(id), Origin::Transient);
            put.await.unwrap();
        }

        if is_terminated {
            registry.note_termination().await;
        }
        match departure {
            Some(departure) => registry.flush(departure).await,
            None => registry.check_disk().await.unwrap(),
        }

        host.init_started.set(init_started);
        let set = host.load_in(Some("a")).state.service_set(Output::Latest);
        let checks = set.node_checks().iter().map(|check| &*check.id);
        let ids = checks.chain(set.instances().iter().map(|instance| &*instance.id));
        let case = format!("{is_terminated} {departure:?} {init_started}");
        assert_eq!(Vec::from_iter(ids).join(" "), expected, "{case}");
    }
}

#[test]
fn only_a_current_and_intact_restart_file_adds_registrations() {
    let file = |age, generation: u64| {
        let instance = json!({"instance": ServiceInstance::new("api", 9), "origin": "transient"});
        let written = SystemTime::now() - Duration::from_secs(age);
        json!({"written": written, "generation": generation, "instances": [instance], "checks": {}})
            .to_string()
    };
    for (text, expected) in [
        (file(0, 7), 1),
        (file(0, 6), 0),
        (file(0, 9), 0),
        (file(61, 7), 0),
        ("{".into(), 0),
    ] {
        let host = Host::new();
        fs::write(host.dir.path().join("restart.json"), &text).unwrap();

        // The first start fails after loading.
        for previous in [7, 8] {
            let dir = DataDir {
                path: host.dir.path(),
                previous: Some(Generation(previous)),
                boot: Some(b"a"),
                init_started: None,
            };
            let (restored, _) =
                Restored::load(&Tags::new(), &Definitions::default(), Some(dir)).unwrap();
            assert_eq!(restored.state.instances.iter().count(), expected, "{text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn abandoned_registrations_are_bounded_and_leave_room_for_drains() {
    let registry = Registry::start(Restored::default(), Default::default(), |_, _| {
        Box::pin(std::future::pending())
    });
    let patience = Duration::from_millis(100);
    let check = json!({"http": "http://localhost/", "body": "x".repeat(250_000)});
    let mut large = definition(0);
    large.checks = vec![serde_json::from_value(check).unwrap()];
    let mut refused = 0;
    for _ in 0..20 {
        let options = Registration {
            origin: Some(Origin::Persistent),
            keep_checks: false,
            precondition: Precondition::NONE,
        };
        let attempt = tokio::time::timeout(patience, registry.register(large.clone(), options));
        refused += usize::from(matches!(attempt.await, Ok(Err(RegistryError::Busy))));
    }
    assert_eq!(refused, 4);
    let drain = tokio::time::timeout(patience, registry.deregister("s0", Precondition::NONE));
    assert!(drain.await.is_err(), "it waits for its turn");
}
