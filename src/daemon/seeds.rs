//! Keeps the node's join list equal to `join` plus the output of `join_command`.
//!
//! The command comes only from the settings. The node receives nothing but addresses, so no join
//! request can start a program.

mod command;

use std::time::Duration;

use tokio::sync::watch;

use self::command::Failure;
use super::settings::AgentConfig;
use crate::node::{Node, Stopped};

/// The pauses between runs without and with peers, as for DNS lookups.
const RUN_SOON: Duration = Duration::from_secs(5);
const RUN_LATER: Duration = Duration::from_secs(30);
/// The time limit of one run.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The settings from which the join list is made.
#[derive(Clone)]
pub(super) struct Sources {
    addresses: Vec<String>,
    command: Option<String>,
}

impl Sources {
    pub(super) fn of(config: &AgentConfig) -> Self {
        Sources {
            addresses: config.join.clone(),
            command: config.join_command.clone(),
        }
    }
}

/// Updates the join list of `node`, which started with the addresses in `sources`.
pub(super) async fn follow(node: Node, mut sources: watch::Receiver<Sources>) {
    let current = sources.borrow_and_update().clone();
    let mut seeds = Seeds {
        node,
        list: current.addresses.clone(),
        sources: current,
        printed: Vec::new(),
        problem: None,
    };
    loop {
        // A reload cancels the running command, which kills it.
        tokio::select! {
            Err(_) = seeds.refresh() => return,
            changed = sources.changed() => if changed.is_err() { return },
        }
        seeds.reload(sources.borrow_and_update().clone());
    }
}

struct Seeds {
    node: Node,
    sources: Sources,
    /// The addresses from the last successful run.
    printed: Vec<String>,
    /// The list that the node has.
    list: Vec<String>,
    /// The problem that was logged last, until a run prints addresses again.
    problem: Option<String>,
}

impl Seeds {
    fn reload(&mut self, sources: Sources) {
        if sources.command != self.sources.command {
            (self.printed, self.problem) = (Vec::new(), None);
        }
        self.sources = sources;
    }

    /// Applies the sources, and then runs the command, if any, again and again.
    async fn refresh(&mut self) -> Result<(), Stopped> {
        self.update_node().await?;
        while let Some(command) = &self.sources.command {
            let result = command::addresses(command, TIMEOUT).await;
            self.record(result);
            self.update_node().await?;
            tokio::time::sleep(RUN_SOON).await;
            if self.node.snapshot().has_peers() {
                tokio::time::sleep(RUN_LATER - RUN_SOON).await;
            }
        }
        Ok(())
    }

    fn record(&mut self, result: Result<Vec<String>, Failure>) {
        match result {
            Ok(printed) => {
                if printed.is_empty() {
                    self.warn("printed no addresses; running it again later".into(), "");
                } else if self.problem.take().is_some() {
                    tracing::info!(addresses = printed.len(), "join_command works again");
                }
                self.printed = printed;
            }
            Err(Failure { cause, detail }) => {
                self.warn(format!("{cause}; keeping its previous addresses"), &detail);
            }
        }
    }

    /// Logs a problem once. The detail may vary between runs.
    fn warn(&mut self, problem: String, detail: &str) {
        if self.problem.as_ref() != Some(&problem) {
            let detail = (!detail.is_empty()).then_some(detail);
            tracing::warn!(detail, "join_command {problem}");
            self.problem = Some(problem);
        }
    }

    async fn update_node(&mut self) -> Result<(), Stopped> {
        let list = [&self.sources.addresses[..], &self.printed].concat();
        if list != self.list {
            self.node.set_join(list.clone()).await?;
            self.list = list;
        }
        Ok(())
    }
}
