//! Simulated hosts `n0`, `n1` and so on, and the network between them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use rusqlite::Connection;
use rusqlite::types::Value;
use siphasher::sip::SipHasher13;
use tokio::time::{Instant, sleep};

use super::history::{Answer, Call, History};
use crate::daemon::locks::format::Payload;
use crate::daemon::locks::group::{Advertisement, GroupId, VoterId};
use crate::daemon::locks::message::{Envelope, RaftRequest, Reply, Request};
use crate::daemon::locks::pin::GroupPin;
use crate::daemon::locks::store::database::{Database, Job, prepare};
use crate::daemon::locks::store::error::DatabaseError;
use crate::daemon::locks::timing::Timing;
use crate::daemon::locks::transport::{Peer, Pending, PendingReply, Transport};
use crate::daemon::locks::voter::{Tuning, Voter};
use crate::daemon::locks::{Command, Gateway, LockError, Role};
use crate::util::mutex::locked;

pub(super) const BLOCKED_MAX: usize = 512;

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
    pub(super) shown_group: Option<GroupId>,
    /// Only hosts on the same side can talk.
    pub(super) side: u64,
    /// Messages from and to the host are held back.
    pub(super) is_paused: bool,
    /// Extra milliseconds for each message between this host and another.
    pub(super) delay: u64,
    /// The jobs that wait while the disk hangs.
    stalled: Arc<Mutex<Option<Vec<Job>>>>,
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
    /// Pairs of hosts of which the first cannot send requests to the second.
    pub(super) blocked: Mutex<BTreeSet<(usize, usize)>>,
    /// Pairs of hosts of which the first can send neither requests nor replies to the second.
    pub(super) cut: Mutex<BTreeSet<(usize, usize)>>,
    pub(super) timing: Mutex<Timing>,
    /// Whether a transfer of the leadership arrives as a plain heartbeat.
    pub(super) ignores_transfers: Mutex<bool>,
    pub(super) history: History,
    /// Revisions whose expiry is in the history.
    pub(super) expiries: Mutex<BTreeSet<u64>>,
    /// The number of claims with an unknown outcome, by holder.
    pub(super) open_claims: Mutex<BTreeMap<String, usize>>,
    pub(super) tenures: Mutex<Vec<Tenure>>,
    pub(super) snapshots_sent: Mutex<u64>,
    pub(super) raft_requests: Mutex<u64>,
    pub(super) reads: Mutex<u64>,
}

fn empty_disk() -> Arc<Mutex<Connection>> {
    Arc::new(Mutex::new(Connection::open_in_memory().unwrap()))
}

impl World {
    pub(super) async fn new(seed: u64, hosts: usize) -> Arc<Self> {
        support::watchdog::watch();
        // `LOCK_SEEDS` can make a test arbitrarily long.
        support::watchdog::report_progress();
        let host = |_| Host {
            disk: empty_disk(),
            voter: None,
            advertisement: None,
            pin: Arc::new(GroupPin::new(None)),
            shown_group: None,
            side: 0,
            is_paused: false,
            delay: 0,
            stalled: Arc::default(),
        };
        let world = Arc::new(World {
            seed,
            began: Instant::now(),
            draws: Mutex::default(),
            hosts: Mutex::new((0..hosts).map(host).collect()),
            loss: Mutex::default(),
            blocked: Mutex::default(),
            cut: Mutex::default(),
            ignores_transfers: Mutex::default(),
            timing: Mutex::new(Timing::LAN),
            history: History::default(),
            expiries: Mutex::default(),
            open_claims: Mutex::default(),
            tenures: Mutex::default(),
            snapshots_sent: Mutex::default(),
            raft_requests: Mutex::default(),
            reads: Mutex::default(),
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
        let open = || prepare(&mut locked(&disk), self.random(u64::MAX));
        let id = open().unwrap_or_else(|error| {
            assert!(matches!(error, DatabaseError::Damaged), "{error}");
            *locked(&disk) = Connection::open_in_memory().unwrap();
            open().unwrap()
        });
        let stalled = Arc::clone(&locked(&self.hosts)[host].stalled);
        let database = Database::new(id, move |job| match &mut *locked(&stalled) {
            Some(jobs) => jobs.push(job),
            None => job(&mut locked(&disk)),
        });
        let tuning = Tuning {
            snapshot_entries: 30,
            chunk_bytes: 64,
            wall_clock: || UNIX_EPOCH,
            ..Tuning::new(self.random(u64::MAX), BLOCKED_MAX)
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

    pub(super) fn hang_disk(&self, host: usize) {
        *locked(&locked(&self.hosts)[host].stalled) = Some(Vec::new());
    }

    /// Makes each transaction take `milliseconds`, until the world heals.
    pub(super) fn slow_disk(&self, host: usize, milliseconds: u64) {
        self.hang_disk(host);
        let hosts = locked(&self.hosts);
        let (stalled, disk) = (
            Arc::clone(&hosts[host].stalled),
            Arc::clone(&hosts[host].disk),
        );
        tokio::spawn(async move {
            let is_idle = || locked(&stalled).as_ref().map(Vec::is_empty);
            while let Some(is_idle) = is_idle() {
                pause(if is_idle { 10 } else { milliseconds }).await;
                if !is_idle && let Some(jobs) = &mut *locked(&stalled) {
                    jobs.remove(0)(&mut locked(&disk));
                }
            }
        });
    }

    /// Keeps all other hosts from sending requests to `host`.
    pub(super) fn block_inbound(&self, host: usize) {
        let others = (0..locked(&self.hosts).len()).filter(|other| *other != host);
        locked(&self.blocked).extend(others.map(|other| (other, host)));
    }

    /// Ends all faults of links and all hangs of disks.
    pub(super) fn heal(&self) {
        locked(&self.blocked).clear();
        locked(&self.cut).clear();
        for host in locked(&self.hosts).iter_mut() {
            (host.side, host.is_paused, host.delay) = (0, false, 0);
            let jobs = locked(&host.stalled).take().unwrap_or_default();
            jobs.into_iter()
                .for_each(|job| job(&mut locked(&host.disk)));
        }
    }

    /// Restarts a host after changing the lock name `a` in its stored rows.
    pub(super) async fn corrupt(self: &Arc<Self>, host: usize) {
        self.kill(host).await;
        self.sql(host, "PRAGMA query_only = OFF");
        for table in ["log", "state"] {
            self.sql(
                host,
                &format!(r#"UPDATE {table} SET json = replace(json, '"a"', '"c"')"#),
            );
        }
        self.start(host).await;
    }

    /// Restarts the host `to` with a copy of the rows of `from`.
    pub(super) async fn copy_disk(self: &Arc<Self>, from: usize, to: usize) {
        self.kill(to).await;
        self.sql(to, "PRAGMA query_only = OFF");
        for table in ["log", "state"] {
            let [source, copy] = [from, to].map(|host| Arc::clone(&locked(&self.hosts)[host].disk));
            let source = locked(&source);
            let mut select = source.prepare(&format!("SELECT * FROM {table}")).unwrap();
            for row in select
                .query_map([], |row| <(Value, Value)>::try_from(row))
                .unwrap()
            {
                let insert = format!("REPLACE INTO {table} VALUES (?1, ?2)");
                locked(&copy).execute(&insert, row.unwrap()).unwrap();
            }
        }
        self.start(to).await;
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
        match request {
            Request::Raft(_) => *locked(&self.raft_requests) += 1,
            Request::Read { .. } => *locked(&self.reads) += 1,
            _ => {}
        }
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
        let [out, back] = [from, to].map(|host| locked(&self.hosts)[host].delay);
        pause(1 + self.random(10) + if from == to { 0 } else { out + back }).await;
        while [from, to]
            .iter()
            .any(|&host| locked(&self.hosts)[host].is_paused)
        {
            pause(200).await;
        }
        let [one, other] = [from, to].map(|host| locked(&self.hosts)[host].side);
        let is_cut = one != other || locked(&self.cut).contains(&(from, to));
        if is_cut || self.random(100) < *locked(&self.loss) {
            pause(20_000).await;
            return Err(LockError::OutcomeUnknown);
        }
        Ok(())
    }

    /// As in an agent, a duplicate id is reachable only from its own hosts.
    fn host_of(&self, from: usize, id: VoterId) -> Option<usize> {
        let hosts = locked(&self.hosts);
        let has_id = |host: &usize| hosts[*host].voter.as_ref().is_some_and(|it| it.id() == id);
        match (0..hosts.len()).filter(has_id).collect::<Vec<_>>()[..] {
            [only] => Some(only),
            _ => Some(from).filter(has_id),
        }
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
            .host_of(self.from, envelope.via.unwrap_or(envelope.to))
            .ok_or(LockError::NotExecuted)?;
        pause(delay).await;
        if locked(&self.world.blocked).contains(&(self.from, to)) {
            // Either a connection attempt or a request on an open connection times out.
            pause([1000, 20_000][self.world.random(2) as usize]).await;
            return Err(LockError::NotExecuted);
        }
        self.world.travel(self.from, to).await?;
        let voter = locked(&self.world.hosts)[to].voter.clone();
        let voter = voter.ok_or(LockError::OutcomeUnknown)?;
        let reply = if to == self.from {
            voter.handle(envelope).await
        } else {
            voter.handle_remote(envelope).await
        };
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
                host.advertisement = current.clone().or(host.advertisement.take());
            }
            Some(Peer {
                name: format!("n{number}"),
                address: ([127, 0, 0, 1], 0).into(),
                is_live: current.is_some(),
                advertisement: current.or(host.advertisement.clone())?,
            })
        };
        hosts.iter_mut().enumerate().filter_map(peer).collect()
    }

    fn show_group(&self, group: GroupId) -> Pending<'_> {
        locked(&self.world.hosts)[self.from].shown_group = Some(group);
        Box::pin(async {})
    }

    fn shown_groups(&self) -> BTreeMap<GroupId, String> {
        let hosts = locked(&self.world.hosts);
        let own_side = hosts[self.from].side;
        let shown = |(number, host): (usize, &Host)| {
            let is_live = host.voter.is_some() && host.side == own_side;
            Some((host.shown_group.filter(|_| is_live)?, format!("n{number}")))
        };
        hosts.iter().enumerate().filter_map(shown).collect()
    }

    fn timing(&self) -> Timing {
        locked(&self.world.timing).clone()
    }

    fn send(self: Arc<Self>, mut envelope: Envelope) -> PendingReply {
        let world = &self.world;
        if let Request::Raft(RaftRequest::Append { successor, .. }) = &mut envelope.request {
            successor.take_if(|_| *locked(&world.ignores_transfers));
        }
        world.inspect(&envelope.request);
        if matches!(envelope.request, Request::Raft(_)) && world.random(100) < *locked(&world.loss)
        {
            tokio::spawn(Arc::clone(&self).deliver(envelope.clone(), world.random(5000)));
        }
        let (world, from) = (Arc::clone(world), self.from);
        let claimant = match &envelope.request {
            Request::Write(Command::Acquire(claim)) => Some(claim.holder.clone()),
            _ => None,
        };
        if let Some(holder) = claimant.clone() {
            *locked(&world.open_claims).entry(holder).or_default() += 1;
        }
        // As in an agent, a read from the host's own voter ends with its caller.
        if matches!(envelope.request, Request::Read { .. })
            && world.host_of(from, envelope.to) == Some(from)
        {
            return Box::pin(self.deliver(envelope, 0));
        }
        // Any other message stays on its way when its sender gives up.
        let delivery = tokio::spawn(self.deliver(envelope, 0));
        Box::pin(async move {
            let reply = delivery.await.unwrap();
            if let Some(holder) =
                claimant.filter(|_| !matches!(reply, Err(LockError::OutcomeUnknown)))
            {
                *locked(&world.open_claims).entry(holder).or_default() -= 1;
            }
            reply
        })
    }
}
