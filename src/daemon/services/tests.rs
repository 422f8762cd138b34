//! What the registry publishes and writes for a change.

use std::fs;
use std::sync::{Arc, Mutex};

use serde_json::json;
use tempfile::TempDir;

use super::state::State;
use super::*;
use crate::daemon::checks::Outcome;
use crate::member::{Generation, Health, ServiceChange, ServiceInstance, Tags};
use crate::node::{Described, Expected, MetadataVersion};
use crate::protocol::MetadataOutcome;

/// A data directory, and the changes that its registries have published.
struct Host {
    dir: TempDir,
    published: Arc<Mutex<Vec<ServiceChange>>>,
}

impl Host {
    fn new() -> Self {
        Host {
            dir: TempDir::new().unwrap(),
            published: Arc::default(),
        }
    }

    fn start(&self) -> Registry {
        let (restored, _) =
            Restored::load(&Tags::new(), &Definitions::default(), Some(self.dir.path())).unwrap();
        let published = Arc::clone(&self.published);
        Registry::new(restored, move |changes, _| {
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

    /// Starts a registry and registers `s0` to `s29` concurrently.
    async fn start_filled(&self) -> Registry {
        let registry = self.start();
        assert_eq!(
            register(&registry, &[Origin::Persistent; 30]).await,
            [true; 30]
        );
        registry
    }

    async fn saved_health(&self, id: &str) -> Health {
        let set = self.start().local().await;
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
        let options = Registration {
            origin,
            keep_checks: false,
            expected: Expected::Any,
        };
        tasks.push(tokio::spawn(async move {
            registry.register(definition(number), options).await
        }));
    }
    for task in tasks {
        results.push(task.await.unwrap().is_ok());
    }
    results
}

#[tokio::test]
async fn a_report_publishes_one_instance_and_is_durable_without_a_rewrite() {
    let host = Host::new();
    let registry = host.start_filled().await;
    assert_eq!(host.start().local().await.instances().len(), 30);
    let before = host.file();
    registry.report("service:s7", failure()).await.unwrap();
    assert_eq!(host.published.lock().unwrap().len(), 31);
    assert_eq!(host.file(), before);
    assert_eq!(host.saved_health("s7").await, Health::Critical);
    assert_eq!(host.saved_health("s8").await, Health::Passing);

    registry.flush().await;
    assert_eq!(fs::read_dir(&host.dir).unwrap().count(), 1);
    assert_eq!(host.saved_health("s7").await, Health::Critical);
}

#[tokio::test]
async fn a_rewrite_by_another_release_supersedes_the_reports_file() {
    let host = Host::new();
    let registry = host.start_filled().await;
    registry.report("service:s7", failure()).await.unwrap();
    fs::write(
        host.dir.path().join(FILE_NAME),
        host.file().replace("passing", "warning"),
    )
    .unwrap();
    assert_eq!(host.saved_health("s7").await, Health::Warning);
}

#[tokio::test]
async fn a_failed_save_refuses_only_the_edits_that_need_the_disk() {
    let host = Host::new();
    fs::create_dir(host.dir.path().join("services.json.new")).unwrap();
    let registry = host.start();
    let origins = [Origin::Persistent, Origin::Transient].repeat(3);
    assert_eq!(register(&registry, &origins).await, [false, true].repeat(3));
    assert_eq!(registry.local().await.instances().len(), 3);
    let published = host.published.lock().unwrap();
    for (number, origin) in origins.into_iter().enumerate() {
        let id = format!("s{number}");
        let last = published.iter().rfind(|change| change.id() == Some(&id));
        assert_eq!(
            matches!(last, Some(ServiceChange::Put(_))),
            origin == Origin::Transient
        );
    }
}

#[test]
fn reverting_a_registration_keeps_later_check_results() {
    let mut state = State::default();
    state
        .register(&definition(0), Origin::Persistent, false)
        .unwrap();
    let earlier = state.clone();
    state
        .register(&definition(1), Origin::Persistent, false)
        .unwrap();
    state.record("service:s0", failure());
    state.revert_to(earlier);
    assert_eq!(state.instances.len(), 1);
    assert_eq!(state.checks["service:s0"].status, Health::Critical);
}

#[tokio::test(start_paused = true)]
async fn abandoned_registrations_are_bounded_and_leave_room_for_drains() {
    let host = Host::new();
    let registry = host.start();
    let patience = std::time::Duration::from_millis(100);
    let check = json!({"http": "http://localhost/", "body": "x".repeat(250_000)});
    let mut large = definition(0);
    large.checks = vec![serde_json::from_value(check).unwrap()];
    let _stalled = registry.committer.live.lock().await;
    let mut refused = 0;
    for _ in 0..20 {
        let options = Registration {
            origin: Origin::Persistent,
            keep_checks: false,
            expected: Expected::Any,
        };
        let attempt = tokio::time::timeout(patience, registry.register(large.clone(), options));
        refused += usize::from(matches!(attempt.await, Ok(Err(RegistryError::Busy))));
    }
    assert_eq!(refused, 4);
    let drain = tokio::time::timeout(patience, registry.deregister("s0", Expected::Any));
    assert!(drain.await.is_err(), "it waits for its turn");
}
