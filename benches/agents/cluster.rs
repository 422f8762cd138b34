//! A cluster of agent processes, and the trials that are timed on it.
//!
//! A *trial* changes, stops or restarts one agent, and times until all others have logged that. Agent 0
//! is the seed, through which the others join.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use support::Dir;
use support::usage::Usage;

use crate::program::{Change, Program, gossip_address};

/// Long enough for an anti-entropy round. Reaching it fails the benchmark.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// Time for gossip and open suspicions to finish.
const SETTLE: Duration = Duration::from_secs(3);
/// Time for piggybacked updates to drain before idle traffic is counted.
pub const DRAIN: Duration = Duration::from_secs(10);
/// The shortest pause before a trial.
const TRIAL_GAP_MS: u64 = 500;
/// The pause grows by this much with each trial, and wraps around after a probe period.
const PHASE_STEP_MS: u64 = 382;
/// The probe period of the `lan` profile.
const PROBE_PERIOD_MS: u64 = 1000;
/// A member that is alive again is logged as joined or, if it has restarted, as updated.
const ALIVE: &[Change] = &[Change::Joined, Change::Updated];

/// A log line in which `observer` reported a change to `member`.
struct Observation {
    at: Instant,
    observer: usize,
    member: usize,
    change: Change,
}

/// Running agents of one program. They are killed on drop.
pub struct Cluster {
    program: Program,
    /// The number of consecutive agents that share a `zone` tag. Trials use those of the first site.
    site_size: Option<usize>,
    profile: String,
    timeout: Duration,
    directory: Dir,
    agents: Vec<Child>,
    /// The number of the current trial. An agent takes it as its `trial` tag when it reads its settings.
    trial: usize,
    sender: Sender<Observation>,
    observations: Receiver<Observation>,
}

impl Cluster {
    /// Starts a seed, then launches the other agents and times how long it takes until every
    /// agent lists all others.
    pub fn start(
        program: Program,
        nodes: usize,
        site_size: Option<usize>,
        profile: &str,
        timeout: Duration,
    ) -> (Self, Duration) {
        let directory = Dir::new();
        let (sender, observations) = mpsc::channel();
        let mut cluster = Cluster {
            program,
            site_size,
            profile: profile.to_owned(),
            timeout,
            directory,
            agents: Vec::new(),
            trial: 0,
            sender,
            observations,
        };

        cluster.agents.push(cluster.spawn(0));
        while TcpStream::connect(gossip_address(0)).is_err() {
            let exit = cluster.agents[0].try_wait().expect("a child process");
            assert_eq!(exit, None, "the {program} seed did not start");
            thread::sleep(Duration::from_millis(100));
        }

        let start = Instant::now();
        for index in 1..nodes {
            cluster.agents.push(cluster.spawn(index));
        }
        let elapsed = cluster.wait(start, 0..nodes, ALIVE, JOIN_TIMEOUT);
        assert!(elapsed < JOIN_TIMEOUT, "the {program} cluster did not form");
        thread::sleep(SETTLE);
        (cluster, elapsed)
    }

    /// Times a tag change, made by reloading an agent's settings.
    pub fn change_tag(&mut self) -> Duration {
        self.change_tag_per_observer()
            .into_iter()
            .max()
            .unwrap_or_default()
    }

    /// Like [`change_tag`](Self::change_tag), but returns the time until each agent saw the change.
    pub fn change_tag_per_observer(&mut self) -> Vec<Duration> {
        let member = self.next_trial();
        self.write_settings(member);
        let start = self.signal(member, Signal::HUP);
        self.wait_for_each(start, [member], &[Change::Updated], self.timeout)
    }

    /// Times an immediate restart after a crash. The agent returns with a new tag, because Serf
    /// would otherwise log nothing.
    pub fn restart(&mut self) -> Duration {
        let member = self.next_trial();
        self.respawn(member, self.timeout)
    }

    /// Times a graceful leave, then restarts the agent.
    pub fn leave(&mut self) -> Duration {
        self.time_removal(Signal::INT, &[Change::Left])
    }

    /// Times how long a killed agent is listed as alive, then restarts it.
    pub fn kill(&mut self) -> Duration {
        self.time_removal(Signal::KILL, &[Change::Suspect, Change::Dead])
    }

    /// Times the detection of a silent failure, then restarts the agent.
    pub fn fail_host(&mut self) -> Duration {
        self.time_removal(Signal::STOP, &[Change::Dead])
    }

    /// Suspends an agent for `length`. Returns the number of members wrongly declared dead.
    pub fn pause(&mut self, length: Duration) -> usize {
        let member = self.next_trial();
        let start = self.signal(member, Signal::STOP);
        thread::sleep(length);
        self.signal(member, Signal::CONT);
        thread::sleep(SETTLE);

        let logged = self.observations.try_iter();
        let deaths = logged.filter(|seen| seen.at >= start && seen.change == Change::Dead);
        deaths
            .map(|seen| seen.member)
            .collect::<BTreeSet<_>>()
            .len()
    }

    /// Measures the idle cluster for `length`.
    pub fn idle(&self, length: Duration) -> Usage {
        thread::sleep(DRAIN);
        Usage::during(&self.agents, || thread::sleep(length)).1
    }

    /// Picks the next agent other than the seed, after a delay that varies over one probe period.
    fn next_trial(&mut self) -> usize {
        self.trial += 1;
        let phase_ms = self.trial as u64 * PHASE_STEP_MS % PROBE_PERIOD_MS;
        thread::sleep(Duration::from_millis(TRIAL_GAP_MS + phase_ms));

        let first_site_size = self.site_size.unwrap_or(self.agents.len());
        1 + self.trial % (first_site_size - 1)
    }

    /// Signals an agent, times until all others log an `expected` change, and then restarts it.
    fn time_removal(&mut self, signal: Signal, expected: &[Change]) -> Duration {
        let member = self.next_trial();
        let start = self.signal(member, signal);
        let elapsed = self.wait(start, [member], expected, self.timeout);
        self.respawn(member, SETTLE);
        elapsed
    }

    /// Replaces the process of an agent, and times until all others list it as alive.
    fn respawn(&mut self, member: usize, timeout: Duration) -> Duration {
        stop(&mut self.agents[member]);
        let start = Instant::now();
        self.agents[member] = self.spawn(member);
        self.wait(start, [member], ALIVE, timeout)
    }

    /// Sends a signal and returns the time just before.
    fn signal(&self, member: usize, signal: Signal) -> Instant {
        let now = Instant::now();
        kill_process(Pid::from_child(&self.agents[member]), signal).expect("the agent is running");
        now
    }

    /// The time from `start` until, for each of `members`, every other agent has logged one of
    /// the `expected` changes, capped at `timeout`.
    fn wait(
        &self,
        start: Instant,
        members: impl IntoIterator<Item = usize>,
        expected: &[Change],
        timeout: Duration,
    ) -> Duration {
        let times = self.wait_for_each(start, members, expected, timeout);
        times.into_iter().max().unwrap_or_default()
    }

    /// Like [`wait`](Self::wait), but returns the time that each observer took.
    fn wait_for_each(
        &self,
        start: Instant,
        members: impl IntoIterator<Item = usize>,
        expected: &[Change],
        timeout: Duration,
    ) -> Vec<Duration> {
        let mut pending: BTreeSet<_> = members
            .into_iter()
            .flat_map(|member| (0..self.agents.len()).map(move |observer| (observer, member)))
            .filter(|(observer, member)| observer != member)
            .collect();

        let mut times = vec![Duration::ZERO; self.agents.len()];
        while !pending.is_empty() {
            let remaining = timeout.saturating_sub(start.elapsed());
            let Ok(seen) = self.observations.recv_timeout(remaining) else {
                for &(observer, _) in &pending {
                    times[observer] = timeout;
                }
                break;
            };

            // The channel may still hold observations from earlier trials.
            if seen.at < start || !expected.contains(&seen.change) {
                continue;
            }
            let was_pending = pending.remove(&(seen.observer, seen.member));
            if was_pending {
                times[seen.observer] = seen.at - start;
            }
        }
        times
    }

    fn write_settings(&self, index: usize) -> PathBuf {
        let settings = self
            .program
            .settings(self.trial, self.site_size.map(|size| index / size));
        self.directory
            .write(&format!("n{index}.conf"), &settings)
            .into()
    }

    /// Starts an agent, and a thread that timestamps its log lines.
    fn spawn(&self, observer: usize) -> Child {
        let (log, output) = io::pipe().expect("a pipe");
        let program = self.program;
        let sender = self.sender.clone();
        thread::spawn(move || {
            for line in BufReader::new(log).lines().map_while(Result::ok) {
                let at = Instant::now();
                if let Some((member, change)) = program.parse(&line) {
                    // This fails only after the cluster was dropped.
                    let _ = sender.send(Observation {
                        at,
                        observer,
                        member,
                        change,
                    });
                }
            }
        });

        program
            .command(observer, &self.profile, &self.write_settings(observer))
            .stdin(Stdio::null())
            .stdout(output.try_clone().expect("a file descriptor"))
            .stderr(output)
            .spawn()
            .expect("the agent starts")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.agents.iter_mut().for_each(stop);
    }
}

/// Kills and reaps an agent, which may have exited already.
fn stop(agent: &mut Child) {
    let _ = agent.kill();
    let _ = agent.wait();
}
