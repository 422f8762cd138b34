//! Simulated hosts `n0`, `n1` and so on, and the network between them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use rusqlite::Connection;
use siphasher::sip::SipHasher13;
use tokio::time::{Instant, sleep};

use super::history::{Answer, Call, History};
use crate::daemon::locks::format::Payload;
use crate::daemon::locks::group::{Advertisement, VoterId};
use crate::daemon::locks::message::{Envelope, RaftRequest, Reply, Request};
use crate::daemon::locks::pin::GroupPin;
use crate::daemon::locks::store::database::{Database, prepare};
use crate::daemon::locks::transport::{Peer, PendingReply, Transport};
use crate::daemon::locks::voter::{Tuning, Voter};
use crate::daemon::locks::{Command, Gateway, LockError, Role};
use crate::daemon::mutex::locked;

pub(super) async fn pause(milliseconds: u64) {
    sleep(Duration::from_millis(milliseconds)).await;
}

pub(super) fn names(hosts: impl IntoIterator<Item = usize>) -> Vec<String> {
    hosts.into_iter().map(|host| format!("n{host}")).collect()
}

pub(super) struct Host {
    pub(super) disk: Arc<Mutex<Connection>>,
    pub(super) voter: Option<Arc<Voter>>,
    advertisement: Option<Advertisement>,
    pin: Arc<GroupPin>,
    /// Only hosts on the same side can talk.
    pub(super) side: u64,
    /// Messages from and to the host are held back.
    pub(super) is_paused: bool,
}

/// A period in which a client believed that it held a lock, in true time.
#[derive(Clone, Debug)]
pub(super) struct Tenure {
    pub(super) name: String,
    pub(super) token: u64,
    pub(super) from: Duration,
    pub(super) until: Duration,
}

pub(super) struct World {
    seed: u64,
    began: Instant,
    draws: Mutex<u64>,
    pub(super) hosts: Mutex<Vec<Host>>,
    /// Percentage of messages that are lost, and of Raft requests that arrive again later.
    pub(super) loss: Mutex<u64>,
    pub(super) history: History,
    /// Revisions whose expiry is in the history.
    pub(super) expiries: Mutex<BTreeSet<u64>>,
    pub(super) tenures: Mutex<Vec<Tenure>>,
    pub(super) snapshots_sent: Mutex<u64>,
}

fn empty_disk() -> Arc<Mutex<Connection>> {
    Arc::new(Mutex::new(Connection::open_in_memory().unwrap()))
}

impl World {
    pub(super) async fn new(seed: u64, hosts: usize) -> Arc<Self> {
        let host = |_| Host {
            disk: empty_disk(),
            voter: None,
            advertisement: None,
            pin: Arc::new(GroupPin::new(None)),
            side: 0,
            is_paused: false,
        };
        let world = Arc::new(World {
            seed,
            began: Instant::now(),
            draws: Mutex::default(),
            hosts: Mutex::new((0..hosts).map(host).collect()),
            loss: Mutex::default(),
            history: History::default(),
            expiries: Mutex::default(),
            tenures: Mutex::default(),
            snapshots_sent: Mutex::default(),
        });
        for host in 0..hosts {
            world.start(host).await;
        }
        world
    }

    /// A group of the first `voters` hosts, and one spare host.
    pub(super) async fn with_group(seed: u64, voters: usize) -> Arc<Self> {
        let world = Self::new(seed, voters + 1).await;
        world
            .gateway(0)
            .init(&names(0..voters), None, 0)
            .await
            .unwrap();
        world
    }

    pub(super) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    pub(super) fn random(&self, bound: u64) -> u64 {
        let mut draws = locked(&self.draws);
        *draws += 1;
        SipHasher13::new_with_keys(self.seed, *draws).hash(&[]) % bound
    }

    fn link(self: &Arc<Self>, from: usize) -> Arc<Link> {
        Arc::new(Link {
            world: Arc::clone(self),
            from,
        })
    }

    pub(super) fn gateway(self: &Arc<Self>, host: usize) -> Gateway {
        Gateway::new(self.link(host), Arc::clone(&locked(&self.hosts)[host].pin))
    }

    pub(super) fn voter(&self, host: usize) -> Arc<Voter> {
        locked(&self.hosts)[host].voter.clone().unwrap()
    }

    pub(super) async fn start(self: &Arc<Self>, host: usize) {
        let disk = Arc::clone(&locked(&self.hosts)[host].disk);
        let pin = Arc::clone(&locked(&self.hosts)[host].pin);
        self.sql(host, "PRAGMA query_only = OFF");
        let id = prepare(&mut locked(&disk), self.random(u64::MAX)).unwrap();
        let database = Database::new(id, move |job| job(&mut locked(&disk)));
        let tuning = Tuning {
            snapshot_entries: 30,
            chunk_bytes: 64,
            wall_clock: || UNIX_EPOCH,
            ..Tuning::new(self.random(u64::MAX))
        };
        let voter = Voter::start(database, self.link(host), pin, tuning)
            .await
            .unwrap();
        locked(&self.hosts)[host].voter = Some(Arc::new(voter));
    }

    pub(super) fn sql(&self, host: usize, statements: &str) {
        locked(&locked(&self.hosts)[host].disk)
            .execute_batch(statements)
            .unwrap();
    }

    /// Stops a host. Writes that are still in progress are lost.
    pub(super) async fn kill(&self, host: usize) {
        self.sql(host, "PRAGMA query_only = ON");
        let voter = locked(&self.hosts)[host].voter.take();
        voter.unwrap().stop().await;
        pause(1).await;
    }

    pub(super) async fn restart(self: &Arc<Self>, host: usize) {
        self.kill(host).await;
        self.start(host).await;
    }

    pub(super) async fn wipe(self: &Arc<Self>, host: usize) {
        self.kill(host).await;
        locked(&self.hosts)[host].disk = empty_disk();
        self.start(host).await;
    }

    pub(super) fn set_side(&self, host: usize, side: u64) {
        locked(&self.hosts)[host].side = side;
    }

    /// Waits until `host` reaches a leader, and returns the leader's number.
    pub(super) async fn leader(self: &Arc<Self>, host: usize) -> usize {
        for _ in 0..300 {
            let voters = self.gateway(host).overview().await.voters;
            if let Some(leader) = voters.iter().find(|voter| voter.role == Role::Leader) {
                return leader.name[1..].parse().unwrap();
            }
            pause(100).await;
        }
        panic!("no leader with seed {}", self.seed);
    }

    pub(super) fn check(&self) -> Result<(), &'static str> {
        if !self.history.is_linearizable() {
            return Err("not linearizable");
        }
        let mut tenures = locked(&self.tenures).clone();
        tenures.sort_by_key(|tenure| (tenure.name.clone(), tenure.from));
        for pair in tenures
            .windows(2)
            .filter(|pair| pair[0].name == pair[1].name)
        {
            if pair[0].until > pair[1].from {
                return Err("leases overlap");
            }
            if pair[0].token >= pair[1].token {
                return Err("tokens do not grow");
            }
        }
        Ok(())
    }

    /// Records the expiries that a leader proposes. None can be committed without being sent.
    fn inspect(&self, request: &Request) {
        if let Request::Raft(RaftRequest::Snapshot { done: true, .. }) = request {
            *locked(&self.snapshots_sent) += 1;
        }
        let Request::Raft(RaftRequest::Append { entries, .. }) = request else {
            return;
        };
        for entry in entries {
            let Payload::Commands(commands) = &entry.payload else {
                continue;
            };
            for command in commands {
                if let &Command::Expire { ref name, revision } = command
                    && locked(&self.expiries).insert(revision)
                {
                    self.history.record(
                        name,
                        self.history.now(),
                        Call::Expire { revision },
                        Answer::Unknown,
                    );
                }
            }
        }
    }

    /// Carries one message. A lost one ends in an error after every timeout has passed.
    async fn travel(&self, from: usize, to: usize) -> Result<(), LockError> {
        pause(1 + self.random(10)).await;
        while [from, to]
            .iter()
            .any(|&host| locked(&self.hosts)[host].is_paused)
        {
            pause(200).await;
        }
        let [one, other] = [from, to].map(|host| locked(&self.hosts)[host].side);
        if one != other || self.random(100) < *locked(&self.loss) {
            pause(20_000).await;
            return Err(LockError::OutcomeUnknown);
        }
        Ok(())
    }

    fn host_of(&self, id: VoterId) -> Option<usize> {
        locked(&self.hosts)
            .iter()
            .position(|host| host.voter.as_ref().is_some_and(|voter| voter.id() == id))
    }
}

struct Link {
    world: Arc<World>,
    from: usize,
}

impl Link {
    async fn deliver(self: Arc<Self>, envelope: Envelope, delay: u64) -> Reply {
        let to = self
            .world
            .host_of(envelope.to)
            .ok_or(LockError::NotExecuted)?;
        pause(delay).await;
        self.world.travel(self.from, to).await?;
        let voter = locked(&self.world.hosts)[to].voter.clone();
        let reply = voter
            .ok_or(LockError::OutcomeUnknown)?
            .handle(envelope)
            .await;
        self.world.travel(to, self.from).await?;
        reply
    }
}

impl Transport for Link {
    fn peers(&self) -> Arc<[Peer]> {
        let mut hosts = locked(&self.world.hosts);
        let own_side = hosts[self.from].side;
        let peer = |(number, host): (usize, &mut Host)| {
            // Gossip does not cross a partition.
            let voter = host.voter.as_ref().filter(|_| host.side == own_side);
            let current = voter.map(|voter| voter.advertisement());
            if host.side == 0 {
                host.advertisement = current.or(host.advertisement);
            }
            Some(Peer {
                name: format!("n{number}"),
                address: ([127, 0, 0, 1], 0).into(),
                is_live: current.is_some(),
                advertisement: current.or(host.advertisement)?,
            })
        };
        hosts.iter_mut().enumerate().filter_map(peer).collect()
    }

    fn send(self: Arc<Self>, envelope: Envelope) -> PendingReply {
        let world = &self.world;
        world.inspect(&envelope.request);
        if matches!(envelope.request, Request::Raft(_)) && world.random(100) < *locked(&world.loss)
        {
            tokio::spawn(Arc::clone(&self).deliver(envelope.clone(), world.random(5000)));
        }
        // A message stays on its way when its sender gives up.
        let delivery = tokio::spawn(self.deliver(envelope, 0));
        Box::pin(async { delivery.await.unwrap() })
    }
}
