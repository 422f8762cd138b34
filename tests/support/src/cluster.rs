//! Clusters of agent processes.

use crate::{Agent, Dir, Starting, binary, count, key_file, keygen};

/// The settings and files of a cluster whose members are named `n1`, `n2` and so on.
///
/// The caller owns the agents, which keep the files alive. Members are indexed from 0.
pub struct Cluster {
    /// Holds the key file and the data directories, which are named after the members.
    pub dir: Dir,
    program: String,
    flags: Vec<String>,
    is_persistent: bool,
    voters: usize,
}

impl Cluster {
    /// A cluster whose members all get `flags`.
    pub fn new(flags: &[&str]) -> Self {
        Self::within(Dir::new(), flags)
    }

    /// Like [`Cluster::new`], with the files in `dir`.
    pub fn within(dir: Dir, flags: &[&str]) -> Self {
        Cluster {
            dir,
            program: binary::path().to_owned(),
            flags: flags.iter().map(|&flag| flag.to_owned()).collect(),
            is_persistent: false,
            voters: 0,
        }
    }

    /// Gives each member a data directory.
    pub fn persistent(mut self) -> Self {
        self.is_persistent = true;
        self
    }

    /// Gives all members a new gossip key.
    pub fn encrypted(mut self) -> Self {
        let file = key_file(&self.dir, "keys", &[&keygen()]);
        self.flags.extend(["--key-file".to_owned(), file]);
        self
    }

    /// Starts the first `voters` members with `--voter`. Implies [`Cluster::persistent`].
    pub fn voters(mut self, voters: usize) -> Self {
        self.voters = voters;
        self.persistent()
    }

    /// Runs another build of rumord.
    pub fn program(mut self, program: &str) -> Self {
        self.program = program.to_owned();
        self
    }

    /// Starts `N` members, joined through the first, and waits until each lists all as alive.
    pub fn start<const N: usize>(&self) -> [Agent; N] {
        let mut agents = self.start_many(N).into_iter();
        std::array::from_fn(|_| agents.next().expect("one agent per index"))
    }

    /// Like [`Cluster::start`], for a size that is known only at run time.
    pub fn start_many(&self, size: usize) -> Vec<Agent> {
        let mut agents = vec![self.launch(0, &[])];
        for index in 1..size {
            agents.push(self.launch(index, &["--join", &agents[0].gossip]));
        }
        all_alive(&agents);
        agents
    }

    /// Starts one member with `extra` flags. It joins only the addresses that they name.
    pub fn launch(&self, index: usize, extra: &[&str]) -> Agent {
        self.launch_program(&self.program, index, extra)
    }

    /// Like [`Cluster::launch`], with another build for this member.
    pub fn launch_program(&self, program: &str, index: usize, extra: &[&str]) -> Agent {
        let name = format!("n{}", index + 1);
        let data = self.dir.path(&name);
        let mut flags: Vec<&str> = self.flags.iter().map(String::as_str).collect();
        if self.is_persistent {
            flags.extend(["--data-dir", &data]);
        }
        flags.extend((index < self.voters).then_some("--voter"));
        flags.extend(extra);
        let mut agent = Starting::spawn_program(&[program], &name, &flags).ready();
        agent.files = Some(self.dir.clone());
        agent
    }

    /// Starts a member that has exited again, at the same addresses and joining all others.
    pub fn restart(&self, agents: &mut [Agent], index: usize) {
        let old = &agents[index];
        let mut flags = vec!["--bind", &old.gossip, "--http", &old.http];
        for other in agents.iter().filter(|other| other.gossip != old.gossip) {
            flags.extend(["--join", &other.gossip]);
        }
        agents[index] = self.launch(index, &flags);
    }
}

/// Starts a cluster of three agents with the given profile.
pub fn three(profile: &str) -> [Agent; 3] {
    Cluster::new(&["--profile", profile]).start()
}

/// Waits until each of these agents lists as many alive members as there are agents.
#[track_caller]
pub fn all_alive<'a>(agents: impl IntoIterator<Item = &'a Agent>) {
    let agents = Vec::from_iter(agents);
    for agent in &agents {
        agent.wait_for("all alive", |table| {
            count(table, "alive") == agents.len() as u64
        });
    }
}
