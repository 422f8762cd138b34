//! Locks with real agents. The namespace tests add partitions.

mod api;
mod command;

use crate::agent::Agent;
use crate::lock_support::voters;
use crate::support::{Dir, key_file, keygen};

/// The voters `n1` to `n3` and the ordinary agent `n4`, with encryption.
struct Cluster {
    agents: Vec<Agent>,
    keys: String,
    dir: Dir,
}

impl Cluster {
    fn start() -> Self {
        let dir = Dir::new();
        let keys = key_file(&dir, "keys", &[&keygen()]);
        let mut cluster = Cluster {
            agents: Vec::new(),
            keys,
            dir,
        };
        for index in 0..4 {
            cluster.agents.push(cluster.launch(index));
        }
        voters(&cluster.agents[3], &["init", "n1", "n2", "n3"]);
        cluster
    }

    /// Starts an agent, at its previous addresses if it had any.
    fn launch(&self, index: usize) -> Agent {
        let name = format!("n{}", index + 1);
        let data = self.dir.data(&name);
        let mut flags = vec!["--data-dir", &data, "--key-file", &self.keys];
        flags.extend((index < 3).then_some("--voter"));
        for (other, agent) in self.agents.iter().enumerate() {
            if other == index {
                flags.extend(["--bind", &agent.gossip, "--http", &agent.http]);
            } else {
                flags.extend(["--join", &agent.gossip]);
            }
        }
        Agent::start(&name, &flags)
    }
}
