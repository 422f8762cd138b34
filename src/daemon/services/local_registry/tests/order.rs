//! The order of changes while the disk stalls and fails.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::task::{spawn_blocking, yield_now};
use tokio::time::{advance, sleep};

use super::*;

/// The number of IDs. There are few, so that most requests share one.
const IDS: usize = 2;

#[derive(Clone, Copy, Debug)]
enum Change {
    Register { port: u16, is_persistent: bool },
    Deregister,
    Maintenance(bool),
    Report(Health),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    port: u16,
    in_maintenance: bool,
    health: Health,
}

/// The entries by number, and whether each is persistent.
type Map = BTreeMap<usize, (Entry, bool)>;
type Pending = Pin<Box<dyn Future<Output = Result<(), RegistryError>> + Send>>;

impl Change {
    fn random(rng: &mut Xoshiro256PlusPlus) -> Self {
        match rng.random_range(0..8) {
            0..3 => Change::Register {
                port: rng.random_range(1..4),
                is_persistent: rng.random_bool(0.7),
            },
            3..5 => Change::Deregister,
            5 => Change::Maintenance(rng.random()),
            _ => Change::Report(*Health::ALL.choose(rng).unwrap()),
        }
    }

    fn applied(self, number: usize, map: &Map) -> Map {
        let mut map = map.clone();
        match (self, map.get_mut(&number)) {
            (
                Change::Register {
                    port,
                    is_persistent,
                },
                old,
            ) => {
                let (in_maintenance, health) = old.map_or((false, Health::Passing), |(it, _)| {
                    (it.in_maintenance, it.health)
                });
                let entry = Entry {
                    port,
                    in_maintenance,
                    health,
                };
                map.insert(number, (entry, is_persistent));
            }
            (Change::Deregister, _) => drop(map.remove(&number)),
            (Change::Maintenance(is_on), Some((entry, _))) => entry.in_maintenance = is_on,
            (Change::Report(health), Some((entry, _))) => entry.health = health,
            (_, None) => {}
        }
        map
    }

    /// Queues the request, and returns the wait for its reply.
    fn send(self, number: usize, registry: &Registry) -> Pending {
        let (registry, id) = (registry.clone(), format!("s{number}"));
        let mut pending: Pending = Box::pin(async move {
            match self {
                Change::Register {
                    port,
                    is_persistent,
                } => {
                    let mut definition = definition(number);
                    definition.instance.port = port;
                    let options = Registration {
                        origin: Some(match is_persistent {
                            true => Origin::Persistent,
                            false => Origin::Transient,
                        }),
                        keep_checks: false,
                        precondition: Precondition::NONE,
                    };
                    registry.register(definition, options).await.map(drop)
                }
                Change::Deregister => {
                    let id = id.to_ascii_uppercase();
                    registry.deregister(&id, Precondition::NONE).await.map(drop)
                }
                Change::Maintenance(is_on) => {
                    let reason = is_on.then(String::new);
                    registry.set_maintenance(Some(id), reason).await
                }
                Change::Report(health) => {
                    let id = format!("service:{id}");
                    registry.report(&id, Outcome::new(health, "")).await
                }
            }
        });
        let context = &mut Context::from_waker(Waker::noop());
        std::assert_matches!(pending.as_mut().poll(context), Poll::Pending);
        pending
    }
}

fn entries(set: &ServiceSet) -> BTreeMap<usize, Entry> {
    let entry = |instance: &ServiceInstance| {
        let check = |kind| instance.checks.iter().find(|it| it.kind == kind);
        let entry = Entry {
            port: instance.port,
            in_maintenance: check("maintenance").is_some(),
            health: check("ttl").unwrap().status,
        };
        (instance.id[1..].parse().unwrap(), entry)
    };
    set.instances().iter().map(entry).collect()
}

impl Host {
    /// The instances that the registry runs. They must be those that it has published, and the saved ones
    /// count as persistent.
    async fn map(&self, registry: &Registry) -> Map {
        let (local, saved) = (registry.local().await.unwrap(), entries(&self.saved()));
        let mut published = ServiceSet::default();
        for change in self.published.lock().unwrap().iter() {
            published.apply(change).unwrap();
        }
        let local = entries(&local);
        assert_eq!(entries(&published), local);
        assert!(
            saved.iter().all(|(id, it)| local.get(id) == Some(it)),
            "saved {saved:?}, running {local:?}"
        );
        let mark = |(id, entry)| (id, (entry, saved.contains_key(&id)));
        local.into_iter().map(mark).collect()
    }

    fn restart(&self) -> Registry {
        let instances = self.saved().instances().to_vec();
        *self.published.lock().unwrap() = instances.into_iter().map(ServiceChange::Put).collect();
        self.start()
    }
}

/// Runs `test` in virtual time, with one thread for the disk.
fn run(test: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().start_paused(true);
    let runtime = runtime.max_blocking_threads(1).build().unwrap();
    runtime.block_on(test);
}

/// Holds up all writes until the result is dropped.
fn stall() -> impl Sized {
    let (release, released) = std::sync::mpsc::channel::<()>();
    spawn_blocking(move || released.recv());
    release
}

/// Waits for all writes and retries. Virtual time stands still during a write.
async fn settle() {
    sleep(Duration::from_secs(30)).await;
}

/// Sends requests during a fault of the disk, and returns the maps that they may turn `map` into.
async fn round(
    (host, registry): (&Host, &Registry),
    map: Map,
    rng: &mut Xoshiro256PlusPlus,
) -> BTreeSet<Map> {
    let obstacle = host.dir.path().join("services.json.new");
    let mut may_refuse = rng.random_bool(0.25);
    if may_refuse {
        fs::create_dir(&obstacle).unwrap();
    }
    let (mut stalled, mut requests) = (rng.random_bool(0.7).then(stall), Vec::new());
    for _ in 0..rng.random_range(2..12) {
        let (number, change) = (rng.random_range(0..IDS), Change::random(rng));
        let pending = change.send(number, registry);
        // The other clients give up.
        let reply = rng.random_bool(0.6).then(|| tokio::spawn(pending));
        println!("s{number}: {change:?}, awaited: {}", reply.is_some());
        requests.push((number, change, reply));
        match rng.random_range(0..16) {
            0 => {
                may_refuse = true;
                advance(Duration::from_secs(11)).await;
            }
            1 => stalled = None,
            2 => stalled = stalled.or_else(|| Some(stall())),
            // The running write ends, and the next one stalls.
            3 | 4 => {
                let ended = spawn_blocking(|| ());
                stalled = Some(stall());
                ended.await.unwrap();
            }
            _ => {}
        }
        for _ in 0..rng.random_range(0..4) {
            yield_now().await;
        }
    }
    drop(stalled);
    sleep(Duration::from_millis(1)).await;
    // It exists only in some rounds.
    let _ = fs::remove_dir(&obstacle);
    settle().await;
    let mut maps = BTreeSet::from([map]);
    for (number, change, reply) in requests {
        let is_refused = match reply {
            Some(reply) => Some(match reply.await.unwrap() {
                Err(RegistryError::Unsaved(_)) => true,
                Ok(()) | Err(RegistryError::UnknownService(_) | RegistryError::UnknownCheck(_)) => {
                    false
                }
                Err(error) => panic!("{change:?}: {error}"),
            }),
            None => None,
        };
        let may_refuse = may_refuse && !matches!(change, Change::Deregister);
        let applied = maps.iter().map(|it| change.applied(number, it)).collect();
        match is_refused {
            Some(true) => assert!(may_refuse, "{change:?} was refused"),
            None if may_refuse => maps = &maps | &applied,
            _ => maps = applied,
        }
    }
    maps
}

#[test]
fn random_requests_match_a_plain_map_also_after_a_restart() {
    for seed in 1..=12 {
        println!("seed {seed}");
        let (host, mut rng) = (Host::new(), Xoshiro256PlusPlus::seed_from_u64(seed));
        run(async {
            let (mut registry, mut map) = (host.start(), Map::new());
            // Only a file of some size is amended.
            if seed % 2 == 0 {
                let ballast = Tags::from([("ballast".into(), "x".repeat(5000))]);
                registry.persist_tags(ballast).await.unwrap();
            }
            for _ in 0..20 {
                settle().await;
                let allowed = round((&host, &registry), map, &mut rng).await;
                map = host.map(&registry).await;
                assert!(allowed.contains(&map), "{map:?} is not in {allowed:?}");
                if rng.random_bool(0.2) {
                    registry = host.restart();
                    map.retain(|_, (_, is_persistent)| *is_persistent);
                    assert_eq!(host.map(&registry).await, map);
                }
            }
        });
    }
}

const REGISTER: Change = Change::Register {
    port: 1,
    is_persistent: true,
};

#[test]
fn an_abandoned_registration_is_never_published_after_its_removal() {
    let host = Host::new();
    run(async {
        let (registry, stalled) = (host.start(), stall());
        drop(REGISTER.send(0, &registry));
        let removal = registry.deregister("s0", Precondition::NONE);
        let (removed, ()) = tokio::join!(removal, async {
            registry.local().await.unwrap();
            drop(stalled);
        });
        assert_eq!(removed.unwrap().described.outcome, MetadataOutcome::Changed);
        settle().await;
        assert_eq!(host.map(&registry).await, Map::new());
        let published = host.published.lock().unwrap();
        assert!(
            !published
                .iter()
                .any(|it| matches!(it, ServiceChange::Put(_)))
        );
    });
}

#[test]
fn a_drain_does_not_wait_for_a_registration_of_the_same_instance() {
    let host = Host::new();
    run(async {
        let registry = host.start_filled().await;
        let _stalled = stall();
        let drains = [
            Change::Maintenance(true),
            Change::Report(Health::Critical),
            Change::Deregister,
        ];
        for (number, drain) in (1..).zip(drains) {
            drop([REGISTER, drain].map(|it| it.send(number, &registry)));
            let local = registry.local().await.unwrap();
            assert_eq!(local.serving(&format!("s{number}")).count(), 0, "{drain:?}");
        }
    });
}

#[test]
fn changes_apply_while_an_addition_is_written_and_survive_it() {
    let host = Host::new();
    run(async {
        let registry = host.start_filled().await;
        let stalled = stall();
        let addition = REGISTER.send(30, &registry);
        registry.local().await.unwrap();
        drop(Change::Report(Health::Critical).send(1, &registry));
        drop(Change::Deregister.send(2, &registry));
        assert_eq!(registry.local().await.unwrap().instances().len(), 29);

        drop(stalled);
        addition.await.unwrap();
        registry.flush(Departure::Stop).await;
        assert_eq!(host.saved_health("s1"), Health::Critical);
        assert_eq!(host.saved_health("s30"), Health::Passing);
        assert!(host.saved().instance("s2").is_none());
    });
}

#[test]
fn a_reload_follows_a_registration_of_the_same_instance() {
    let host = Host::new();
    run(async {
        let (registry, stalled) = (host.start(), stall());
        drop(REGISTER.send(0, &registry));
        let settings = Definitions {
            services: vec![definition(0)],
            ..Definitions::default()
        };
        let (reloaded, ()) =
            tokio::join!(registry.reload(Definitions::default(), settings), async {
                registry.local().await.unwrap();
                drop(stalled);
            });
        reloaded.unwrap();
        settle().await;
        let local = registry.local().await.unwrap();
        assert_eq!(local.instance("s0").unwrap().port, 80);
    });
}
