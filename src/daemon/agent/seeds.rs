//! Keeps the node's join list equal to `join` plus the output of `join_command`. The members at those addresses are its
//! seeds.
//!
//! The command comes only from the settings. The node receives nothing but addresses, so no join
//! request can start a program.
//!
//! A reload that changes or removes the command kills a run in progress, and drops its addresses. The command is
//! never logged. The cause of a failure is logged once, with the end of its error output.
//!
//! The agent runs the command with `/bin/sh`, and kills its process group afterwards. It skips `None` and `null` in the
//! output, and uses the first 64 addresses in lexical order.
//!
//! | The command | Effect |
//! |---|---|
//! | Prints addresses | They replace its previous ones |
//! | Prints only this node's address | The node starts a cluster |
//! | Prints nothing | Its previous addresses are dropped. A node that has not joined keeps waiting |
//! | Fails, prints anything else or over 1 MiB, or takes over 30 s | Its previous addresses stay, and the cause is logged |

mod command;
mod schedule;

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::command::Failure;
use self::schedule::{Contact, SOON, Schedule};
use crate::api::{Problem, ProblemKind};
use crate::daemon::settings::AgentConfig;
use crate::node::{Node, Stopped};
use crate::protocol::JoinOutcome;
use crate::util::task::SpawnBoxed;

/// The time limit of one run.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The settings from which the join list is made.
#[derive(Clone, PartialEq)]
struct Sources {
    addresses: Vec<String>,
    command: Option<String>,
}

impl Sources {
    fn of(config: &AgentConfig) -> Self {
        Sources {
            addresses: config.join.clone(),
            command: config.join_command.clone(),
        }
    }
}

/// Keeps a node's join list up to date until it is dropped.
pub(crate) struct Follower {
    sources: watch::Sender<Sources>,
    problem: watch::Receiver<Option<Problem>>,
    _task: JoinSet<()>,
}

impl Follower {
    /// `node` must have started with the addresses in `config`.
    pub(crate) fn start(node: &Node, config: &AgentConfig) -> Self {
        let seeds = Seeds {
            node: node.clone(),
            sources: Sources::of(config),
            printed: Vec::new(),
            list: config.join.clone(),
            is_awaited: config.join_command.is_some(),
            problem: watch::Sender::new(None),
        };
        let problem = seeds.problem.subscribe();
        let mut task = JoinSet::new();
        let (sources, changes) = watch::channel(seeds.sources.clone());
        task.spawn_boxed(seeds.follow(changes));
        Follower {
            sources,
            problem,
            _task: task,
        }
    }

    /// Applies new settings. A failing command runs again even if they are the same.
    pub(crate) fn reload(&self, config: &AgentConfig) {
        let new = Sources::of(config);
        if *self.sources.borrow() != new || self.problem.borrow().is_some() {
            self.sources.send_replace(new);
        }
    }

    /// The failure of the command's latest run.
    pub(crate) fn problem(&self) -> watch::Receiver<Option<Problem>> {
        self.problem.clone()
    }
}

/// The state of the task behind a `Follower`.
struct Seeds {
    node: Node,
    sources: Sources,
    /// The addresses from the last successful run.
    printed: Vec<String>,
    /// The list that the node has.
    list: Vec<String>,
    /// Whether the node is still waiting for the command's first result. It regards its list as incomplete until it is
    /// sent a new one, so it must be sent the list even if that has not changed.
    is_awaited: bool,
    /// The latest problem, until a run prints addresses again.
    problem: watch::Sender<Option<Problem>>,
}

impl Seeds {
    async fn follow(mut self, mut changes: watch::Receiver<Sources>) {
        loop {
            // A reload cancels the running command, which kills it.
            tokio::select! {
                Err(_) = self.refresh() => return,
                changed = changes.changed() => if changed.is_err() { return },
            }
            let sources = changes.borrow_and_update().clone();
            if sources.command != self.sources.command {
                self.printed.clear();
                self.problem.send_replace(None);
            }
            self.sources = sources;
        }
    }

    /// Applies the sources, and then runs the command, if any, again and again.
    async fn refresh(&mut self) -> Result<(), Stopped> {
        // Without a command, the list is already complete.
        let is_complete = self.sources.command.is_none();
        self.update_node(is_complete).await?;
        let mut schedule = Schedule::default();
        while let Some(command) = &self.sources.command {
            let result = command::addresses(command, TIMEOUT).await;
            let has_succeeded = result.is_ok();
            self.record(result);
            self.update_node(true).await?;
            self.pause(&mut schedule, has_succeeded).await?;
        }
        Ok(())
    }

    /// Waits after a run until the next one is due, or peers or seeds are lost.
    async fn pause(&self, schedule: &mut Schedule, has_succeeded: bool) -> Result<(), Stopped> {
        let random = getrandom::u32().unwrap_or_default();
        let ran_at = Instant::now();
        let jitter = f64::from(random) / f64::from(u32::MAX);

        // The node needs a moment to join the new addresses. The run is judged afterwards, so that the peers that it
        // has found count.
        tokio::time::sleep(SOON).await;
        let contact = self.contact().await?;
        let mut has_lost_contact = schedule.on_contact(contact);
        // An empty output counts as a failure only if the node has peers, because it is usual while a cluster first
        // boots.
        schedule.on_run(has_succeeded && (contact.peers == 0 || !self.printed.is_empty()));

        while !has_lost_contact
            && let Some(left) = schedule.pause(jitter).checked_sub(ran_at.elapsed())
        {
            tokio::time::sleep(left.min(SOON)).await;
            has_lost_contact = schedule.on_contact(self.contact().await?);
        }
        Ok(())
    }

    async fn contact(&self) -> Result<Contact, Stopped> {
        // When a seed stops running, the node tries its address again, which replaces the outcome. An outcome that is
        // still `Joined` therefore shows a running seed.
        let has_seed = self.node.join_attempts().await?.iter().any(|attempt| {
            matches!(attempt.outcome, Some(Ok(JoinOutcome::Joined { .. })))
                && self.printed.contains(&attempt.address)
        });

        let snapshot = self.node.snapshot();
        let members = snapshot.members.iter();
        let peers = members.filter(|member| !member.local && member.status.is_active());
        Ok(Contact {
            peers: peers.count(),
            has_seed,
        })
    }

    fn record(&mut self, result: Result<Vec<String>, Failure>) {
        match result {
            Ok(printed) => {
                if printed.is_empty() {
                    self.report("printed no addresses", "running it again later", "");
                } else if self.problem.send_replace(None).is_some() {
                    tracing::info!(addresses = printed.len(), "join_command works again");
                }
                self.printed = printed;
            }
            Err(Failure { cause, detail }) => {
                self.report(&cause, "keeping its previous addresses", &detail);
            }
        }
    }

    /// Lists a problem, and logs it once. The `detail` goes only to the log, because it may hold secrets, and may vary
    /// between runs with the same cause.
    fn report(&self, cause: &str, consequence: &str, detail: &str) {
        let problem = Some(Problem::new(
            ProblemKind::JoinCommandFailing,
            "The join command is failing",
            format!("join_command {cause}"),
            "see its output in the agent's log, correct it and run `rumord reload`",
        ));
        if self.problem.send_replace(problem.clone()) != problem {
            let detail = (!detail.is_empty()).then_some(detail);
            tracing::warn!(detail, "join_command {cause}; {consequence}");
        }
    }

    /// Gives the node the join list if it has changed. `is_complete` means that no first run of the command is pending.
    async fn update_node(&mut self, is_complete: bool) -> Result<(), Stopped> {
        let list = [&self.sources.addresses[..], &self.printed].concat();
        if list != self.list || (is_complete && self.is_awaited) {
            self.node.set_join(list.clone()).await?;
            (self.list, self.is_awaited) = (list, false);
        }
        Ok(())
    }
}
