//! A *voter*: the part of an agent with `--voter` that takes part in granting locks.
//!
//! A new voter only waits. `rumord voters init`, `replace` or `set` *binds* it to one Raft group for life. It then
//! starts its Raft node, the *replica*, and serves that group's requests.
//!
//! A leader resigns if it is unreachable, or much slower than the others. If a second agent runs with a copy of a
//! voter's `locks.db`, neither votes until the copy stops. A `locks.db` that is damaged or has lost writes is moved to
//! `locks.db.damaged*`. Without its file, a voter starts as a new one, with another id.

mod contacts;
mod expiry;
mod office;
mod proposals;
mod queues;
mod read_index;
mod replace;
mod replica;
mod rpc;
mod snapshots;

use std::sync::{Arc, OnceLock};

use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::replica::Replica;
pub(super) use self::replica::Tuning;
use super::error::LockError;
use super::group::{Advertisement, GroupSpec, VoterId};
use super::message::{Envelope, Reply, Request, Response, Status};
use super::pin::GroupPin;
use super::store::database::{Database, get, put};
use super::transport::{Transport, call, duplicate_problem};
use crate::util::task::SpawnBoxed;

const GROUP_KEY: &str = "group";

pub(super) struct Voter {
    database: Database,
    transport: Arc<dyn Transport>,
    /// The group that this agent has used as a client. The voter binds to no unrelated one.
    pin: Arc<GroupPin>,
    tuning: Tuning,
    /// The running Raft node, once the voter is bound to a group.
    replica: OnceLock<Arc<Replica>>,
    /// The replica's tasks. The mutex also ensures that only one replica is started.
    tasks: Mutex<JoinSet<()>>,
}

impl Voter {
    pub(super) async fn start(
        database: Database,
        transport: Arc<dyn Transport>,
        pin: Arc<GroupPin>,
        tuning: Tuning,
    ) -> Result<Self, LockError> {
        let spec = database.run(|db| get(db, GROUP_KEY)).await?;
        let voter = Voter {
            database,
            transport,
            pin,
            tuning,
            replica: OnceLock::new(),
            tasks: Mutex::default(),
        };
        if let Some(spec) = spec {
            voter.start_replica(spec).await?;
        }
        Ok(voter)
    }

    pub(super) async fn stop(&self) {
        self.tasks.lock().await.shutdown().await;
        if let Some(replica) = self.replica.get() {
            // An error means that Raft has already stopped.
            let _ = replica.raft.shutdown().await;
        }
    }

    pub(super) fn id(&self) -> VoterId {
        self.database.voter
    }

    pub(super) fn status(&self) -> Option<Status> {
        self.replica.get().map(|replica| replica.status())
    }

    /// The ids that this voter gossips. They include the group only once the voter's log lists the members. A gossiped
    /// group prevents the forming of any other, which an `init` that failed after binding must not do.
    pub(super) fn advertisement(&self) -> Advertisement {
        let status = self
            .status()
            .filter(|status| !status.membership.names.is_empty());
        Advertisement {
            voter: self.id(),
            group: status.as_ref().map(|status| status.spec.id()),
            replaces: status
                .map(|status| status.spec.predecessors())
                .unwrap_or_default(),
        }
    }

    /// Returns the error that has stopped this voter, if any.
    pub(super) fn check(&self) -> Result<(), LockError> {
        self.database.check()?;
        self.replica.get().map_or(Ok(()), |replica| replica.check())
    }

    /// Describes the conflict if another member runs with a copy of this voter's database.
    pub(super) fn duplicate_problem(&self) -> Option<String> {
        duplicate_problem(&self.transport.peers(), self.id())
    }

    /// Handles a request from another agent. Voters probe each other periodically, and a probe's arrival is noted
    /// because it shows that this one is reachable.
    pub(super) async fn handle_remote(&self, envelope: Envelope) -> Reply {
        if envelope.is_probe
            && let Some(replica) = self.replica.get()
        {
            replica.contacts().record_probe();
        }
        self.handle(envelope).await
    }

    pub(super) async fn handle(&self, envelope: Envelope) -> Reply {
        timeout(
            envelope.request.timeout(&self.transport.timing()),
            self.dispatch(envelope),
        )
        .await
        .unwrap_or(Err(LockError::OutcomeUnknown))
    }

    async fn dispatch(
        &self,
        Envelope {
            group,
            to,
            via,
            request,
            ..
        }: Envelope,
    ) -> Reply {
        // An agent that cannot reach the leader asks this voter to relay.
        if via == Some(self.id()) {
            return call(Arc::clone(&self.transport), group, to.into(), request).await;
        }
        // The request may be for the voter that this member was before it lost its data.
        if to != self.id() {
            return Err(LockError::NotExecuted);
        }
        self.check()?;

        // `Pinned` and `Bind` come before there is a replica, so only the other requests fail without one.
        let replica = self
            .replica
            .get()
            .filter(|replica| replica.spec.id() == group)
            .ok_or(LockError::NotExecuted);

        match request {
            Request::Pinned => self.pin.get().await.map(Response::Pinned),
            Request::Bind(spec) => self.bind(spec).await,
            Request::Raft(request) => replica?.replicate(request).await,
            Request::Status => Ok(Response::Status(replica?.status())),
            Request::Initialize => replica?.initialize().await,
            Request::Replace { old, new, name } => replace::run(replica?, &old, new, name).await,
            Request::SetVoters(voters) => replace::set(replica?, voters).await,
            Request::Write(command) => replica?.write(command).await,
            Request::List => replica?.list().await,
            Request::Read {
                name,
                token,
                wait,
                waiter,
            } => match waiter {
                Some(holder) => replica?.await_turn(&name, &holder, wait).await,
                None => replica?.read(&name, token, wait).await,
            },
        }
    }

    /// Joins the group of `spec`, unless the database already names another.
    async fn bind(&self, spec: GroupSpec) -> Reply {
        self.pin.admit(spec.id(), &spec.predecessors()).await?;
        let offered = spec.clone();
        let bind = self.database.run(move |db| match get(db, GROUP_KEY)? {
            Some(bound) => Ok(bound),
            None => put(db, GROUP_KEY, &offered).map(|()| offered),
        });
        let bound: GroupSpec = bind.await?;
        if !bound.has_same_arguments(&spec) {
            let names: Vec<&str> = bound.founders.values().map(String::as_str).collect();
            return Err(LockError::Refused(format!(
                "an init of {} has already bound it to lock group {}; repeat that command with \
                 the same options, or stop the agent and delete its locks.db",
                names.join(", "),
                bound.id()
            )));
        }
        self.start_replica(bound).await?;
        Ok(Response::Done)
    }

    async fn start_replica(&self, spec: GroupSpec) -> Result<(), LockError> {
        let mut tasks = self.tasks.lock().await;
        if self.replica.get().is_none() {
            let database = self.database.clone();
            let transport = Arc::clone(&self.transport);
            let replica =
                Replica::start(spec, database, transport, self.tuning, &mut tasks).await?;
            let replica = self.replica.get_or_init(|| Arc::new(replica));
            // `expiry` ends the leases that have run out. `office` decides whether this voter may campaign and lead.
            tasks.spawn_boxed(expiry::run(Arc::clone(replica), self.tuning.wall_clock));
            tasks.spawn_boxed(office::run(Arc::clone(replica)));
        }
        Ok(())
    }
}
