//! What the registry publishes and writes for a change.

mod order;

use std::fs;
use std::sync::{Arc, Mutex};

use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::daemon::checks::Outcome;
use crate::member::{Generation, Health, ServiceChange, ServiceInstance, ServiceSet, Tags};
use crate::node::{Described, MetadataVersion};
use crate::protocol::MetadataOutcome;

/// A data directory, and the changes that its registries have published.
struct Host {
    dir: TempDir,
    published: Arc<Mutex<Vec<ServiceChange>>>,
}

impl Host {
    fn new() -> Self {
        support::watchdog::watch();
        Host {
            dir: TempDir::new().unwrap(),
            published: Arc::default(),
        }
    }

    fn load(&self) -> Restored {
        let dir = DataDir {
            path: self.dir.path(),
            previous: None,
            generation: Generation(1),
        };
        let (restored, _) =
            Restored::load(&Tags::new(), &Definitions::default(), Some(dir)).unwrap();
        restored
    }

    fn saved(&self) -> ServiceSet {
        self.load().state.service_set(state::Output::Latest)
    }

    fn start(&self) -> Registry {
        let published = Arc::clone(&self.published);
        Registry::start(self.load(), move |changes, _| {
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

        // The TTLs of each batch start after its write. A removal rewrites the file with all of them.
        registry
            .deregister("s30", Precondition::NONE)
            .await
            .unwrap();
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
            origin: Some(origin),
            keep_checks: false,
            precondition: Precondition::NONE,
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
    assert_eq!(host.saved().instances().len(), 30);
    let before = host.file();
    registry.report("service:s7", failure()).await.unwrap();
    assert_eq!(host.published.lock().unwrap().len(), 33);
    assert_eq!(host.file(), before);
    assert_eq!(host.saved_health("s7"), Health::Critical);
    assert_eq!(host.saved_health("s8"), Health::Passing);

    registry.flush().await;
    assert_eq!(fs::read_dir(&host.dir).unwrap().count(), 1);
    assert_eq!(host.saved_health("s7"), Health::Critical);
}

#[tokio::test]
async fn a_rewrite_supersedes_the_reports_file() {
    let host = Host::new();
    let registry = host.start_filled().await;
    registry.report("service:s7", failure()).await.unwrap();
    fs::write(
        host.dir.path().join(FILE_NAME),
        host.file().replace("passing", "warning"),
    )
    .unwrap();
    assert_eq!(host.saved_health("s7"), Health::Warning);
}

#[tokio::test]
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

#[test]
fn changes_apply_while_an_addition_is_written_and_survive_it() {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime
        .enable_all()
        .max_blocking_threads(1)
        .build()
        .unwrap();
    runtime.block_on(async {
        let host = Host::new();
        let registry = host.start_filled().await;
        // No write can run while this has the only thread.
        let (release, released) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || released.recv());
        let drain = async {
            registry.report("service:s1", failure()).await.unwrap();
            registry.deregister("s2", Precondition::NONE).await.unwrap();
            assert_eq!(registry.local().await.unwrap().instances().len(), 29);
            drop(release);
        };
        let (added, ()) = tokio::join!(register(&registry, &[Origin::Persistent; 31]), drain);
        assert_eq!(added, [true; 31]);
        registry.flush().await;
        assert_eq!(host.saved_health("s1"), Health::Critical);
        assert_eq!(host.saved_health("s30"), Health::Passing);
        assert!(host.saved().instance("s2").is_none());
    });
}

#[tokio::test(start_paused = true)]
async fn abandoned_registrations_are_bounded_and_leave_room_for_drains() {
    let registry = Registry::start(Restored::default(), |_, _| Box::pin(std::future::pending()));
    let patience = std::time::Duration::from_millis(100);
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
