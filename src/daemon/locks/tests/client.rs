//! A simulated client that records its calls and its leases.

use std::sync::Arc;
use std::time::Duration;

use super::history::{Answer, Call, View};
use super::world::{Tenure, World, pause};
use crate::daemon::locks::lease::{Lease, TTL_MIN};
use crate::daemon::locks::{Claim, Command, Gateway, Lock, LockError, Outcome};
use crate::util::mutex::locked;

/// The slowest client clock that the guarantee allows.
const CLOCK_RATE: f64 = 0.9901;

pub(super) fn claim(name: &str, holder: u64) -> Command {
    Command::Acquire(request(name, holder))
}

pub(super) fn request(name: &str, holder: u64) -> Claim {
    Claim {
        name: name.into(),
        holder: holder.to_string(),
        ttl_ms: 5000,
        value: holder.to_string(),
        member: "n0".into(),
    }
}

fn view(lock: Lock) -> View {
    View {
        holder: lock.value.parse().unwrap(),
        token: lock.token,
        revision: lock.revision,
    }
}

pub(super) struct Client {
    world: Arc<World>,
    gateway: Gateway,
    name: &'static str,
}

impl Client {
    pub(super) fn new(world: &Arc<World>, host: usize, name: &'static str) -> Self {
        Client {
            world: Arc::clone(world),
            gateway: world.gateway(host),
            name,
        }
    }

    /// Calls that are reported as not executed are left out of the history, so the checker fails
    /// if one of them had an effect.
    pub(super) async fn call(&self, call: Call) -> Answer {
        let (sent, name) = (self.world.history.now(), self.name.to_owned());
        let command = match call {
            Call::Acquire { holder } => claim(&name, holder),
            Call::Renew { holder, token } => Command::Renew {
                name,
                holder: holder.to_string(),
                token,
            },
            Call::Release { holder, token } => Command::Release {
                name,
                holder: holder.to_string(),
                token,
            },
            Call::Expire { revision } => Command::Expire { name, revision },
            Call::Read | Call::End => return self.read().await,
        };
        let answer = match self.gateway.write(command).await {
            Ok(Outcome::Granted(lock)) => Answer::Granted(view(lock)),
            Ok(Outcome::Held(lock)) => Answer::Saw(Some(view(lock))),
            Ok(Outcome::Done) => Answer::Done,
            Ok(_) => Answer::Refused,
            Err(LockError::OutcomeUnknown) => Answer::Unknown,
            Err(_) => return Answer::Unknown,
        };
        self.world.history.record(self.name, sent, call, answer);
        answer
    }

    /// A blocking acquire. It repeats claims with an unknown outcome, and each is a call of its own.
    async fn wait_for(&self, holder: u64, wait: Duration) -> Answer {
        let (history, call) = (&self.world.history, Call::Acquire { holder });
        let sent = history.now();
        let result = self.gateway.acquire(request(self.name, holder), wait).await;
        let open = locked(&self.world.open_claims)
            .get(&holder.to_string())
            .copied();
        for _ in 0..open.unwrap_or_default() {
            history.record(self.name, sent, call, Answer::Unknown);
        }
        let answer = match result {
            Ok(Outcome::Granted(lock)) => Answer::Granted(view(lock)),
            Ok(Outcome::Held(lock)) => Answer::Saw(Some(view(lock))),
            Ok(_) => Answer::Refused,
            Err(_) => return Answer::Unknown,
        };
        history.record(self.name, sent, call, answer);
        answer
    }

    pub(super) async fn read(&self) -> Answer {
        let sent = self.world.history.now();
        let Ok(lock) = self.gateway.read(self.name, 0, Duration::ZERO).await else {
            return Answer::Unknown;
        };
        let answer = Answer::Saw(lock.map(view));
        self.world
            .history
            .record(self.name, sent, Call::Read, answer);
        answer
    }

    /// Retries until the lock is granted.
    pub(super) async fn acquire(&self, holder: u64) -> View {
        for _ in 0..200 {
            if let Answer::Granted(view) = self.call(Call::Acquire { holder }).await {
                return view;
            }
            pause(100).await;
        }
        panic!("{} is never granted", self.name);
    }

    /// Records a lease that is counted from `sent`, unless it has already ended.
    pub(super) fn believe(&self, token: u64, sent: Duration) -> Option<usize> {
        let (from, until) = (self.world.now(), lease_end(sent));
        let mut tenures = locked(&self.world.tenures);
        (from < until).then(|| {
            tenures.push(Tenure {
                name: self.name.into(),
                token,
                from,
                until,
            });
            tenures.len() - 1
        })
    }

    /// Competes for the lock until `end`.
    pub(super) async fn compete(self, end: Duration) {
        while self.world.now() < end {
            pause(self.world.random(700)).await;
            self.read().await;
            let (holder, sent) = (self.world.random(u64::MAX), self.world.now());
            let answer = match self.world.random(3) {
                0 => {
                    self.wait_for(holder, Duration::from_millis(1 + self.world.random(3000)))
                        .await
                }
                _ => self.call(Call::Acquire { holder }).await,
            };
            if let Answer::Granted(View { token, .. }) = answer
                && let Some(tenure) = self.believe(token, sent)
            {
                self.hold(tenure, holder, token).await;
            }
        }
    }

    /// Renews a few times, sometimes just as the lease expires, and then releases or vanishes.
    async fn hold(&self, tenure: usize, holder: u64, token: u64) {
        let world = &self.world;
        for _ in 0..world.random(3) {
            pause(if world.random(8) == 0 { 4900 } else { 0 } + world.random(300)).await;
            let sent = world.now();
            if let Answer::Granted(_) = self.call(Call::Renew { holder, token }).await {
                locked(&world.tenures)[tenure].until = lease_end(sent);
            }
        }
        if world.random(6) > 0 {
            let until = locked(&world.tenures)[tenure].until;
            locked(&world.tenures)[tenure].until = until.min(world.now());
            self.call(Call::Release { holder, token }).await;
        }
    }
}

fn lease_end(sent: Duration) -> Duration {
    Lease {
        sent: sent.mul_f64(CLOCK_RATE),
        ttl: TTL_MIN,
    }
    .ends_at()
    .div_f64(CLOCK_RATE)
}
