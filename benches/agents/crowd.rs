//! Hundreds of agents on one machine: startup, a mass failure, CPU starvation and recovery.
//!
//! Reading every agent's log would be a large part of the load, so only a few agents are polled
//! for their tables. The mass failure, or *incident*, stops a quarter of the agents with SIGSTOP and
//! later resumes them.

use std::process::{Child, Stdio};
use std::time::{Duration, Instant};
use std::{hint, thread};

use rustix::process::{Pid, Signal, kill_process};
use support::usage::{Usage, loopback_packets};

use crate::program::Program;

/// The number of agents whose tables are polled.
const OBSERVERS: usize = 8;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The limit for the tables to agree after each step.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// The time after an incident at which traffic is measured.
pub const RECOVERY: Duration = Duration::from_secs(30);
/// Time for the gossip of startup to end.
const DRAIN: Duration = Duration::from_secs(10);
/// The number of busy threads that starve the agents.
const BUSY_THREADS: usize = 32;

/// The parameters of the scenario.
pub struct Scenario {
    /// The time between the starts of two agents.
    pub gap: Duration,
    /// The length of each traffic measurement.
    pub idle: Duration,
    /// The length of the CPU starvation, which may be zero.
    pub starvation: Duration,
    /// Whether the scenario ends before the incident.
    pub idle_only: bool,
}

/// The measurements of one cluster. Times are `None` after [`TIMEOUT`].
pub struct CrowdResults {
    pub title: String,
    /// The time from the last start until the polled agents list every agent.
    pub formed: Option<Duration>,
    /// The packets per agent until then.
    pub packets_to_form: f64,
    pub idle: Usage,
    pub incident: Option<Incident>,
}

/// The measurements while a quarter of the agents is stopped, and afterwards.
pub struct Incident {
    /// The time until the polled agents list none of the stopped agents.
    pub detected: Option<Duration>,
    /// The usage until then.
    pub during: Usage,
    /// The time from resuming them until the polled agents list all agents again.
    pub returned: Option<Duration>,
    /// The usage once [`RECOVERY`] has passed.
    pub after: Usage,
}

impl Scenario {
    /// Runs the scenario with `nodes` agents.
    pub fn measure(&self, program: Program, nodes: usize, profile: &str) -> CrowdResults {
        let title = format!("{program}, {nodes} agents");
        eprintln!("measuring {title}");

        let packets = loopback_packets();
        let extra_flags = &[];
        let crowd = Crowd::start(program, nodes, profile, self.gap, extra_flags);
        let formed = crowd.wait_for_active(nodes);
        let packets_to_form = (loopback_packets() - packets) / nodes as f64;

        thread::sleep(DRAIN);
        CrowdResults {
            title,
            formed,
            packets_to_form,
            idle: crowd.measure_idle(self.idle),
            incident: (formed.is_some() && !self.idle_only).then(|| self.incident(&crowd)),
        }
    }

    fn incident(&self, crowd: &Crowd) -> Incident {
        let (detected, during) = Usage::during(&crowd.agents, || {
            crowd.signal_last_quarter(Signal::STOP);
            crowd.wait_for_active(crowd.survivors())
        });

        crowd.signal_last_quarter(Signal::CONT);
        let returned = crowd.wait_for_active(crowd.agents.len());

        occupy_cpus(self.starvation);
        thread::sleep(RECOVERY);
        Incident {
            detected,
            during,
            returned,
            after: crowd.measure_idle(self.idle),
        }
    }
}

/// Running agents of one program. They are killed on drop.
pub struct Crowd {
    program: Program,
    agents: Vec<Child>,
}

impl Crowd {
    /// Starts an agent every `gap`, each with the additional `flags`.
    pub fn start(
        program: Program,
        nodes: usize,
        profile: &str,
        gap: Duration,
        flags: &[&str],
    ) -> Self {
        let mut crowd = Crowd {
            program,
            agents: Vec::new(),
        };

        let start = Instant::now();
        for index in 0..nodes {
            thread::sleep((gap * index as u32).saturating_sub(start.elapsed()));
            let mut command = program.quiet_command(index, profile);
            command
                .args(flags)
                .stdin(Stdio::null())
                .stdout(Stdio::null());
            crowd
                .agents
                .push(command.spawn().expect("the agent starts"));
        }
        crowd
    }

    /// The number of agents that keep running during the incident. They come first.
    fn survivors(&self) -> usize {
        self.agents.len() * 3 / 4
    }

    fn signal_last_quarter(&self, signal: Signal) {
        for agent in &self.agents[self.survivors()..] {
            kill_process(Pid::from_child(agent), signal).expect("the agent is running");
        }
    }

    fn measure_idle(&self, length: Duration) -> Usage {
        Usage::during(&self.agents, || thread::sleep(length)).1
    }

    /// The time until every polled agent has listed exactly the first `count` agents as alive or
    /// suspect, or `None` after [`TIMEOUT`].
    pub fn wait_for_active(&self, count: usize) -> Option<Duration> {
        let start = Instant::now();
        let expected = Some((0..count).collect());
        // The polled agents are spread evenly over the agents that are never stopped.
        for observer in (0..OBSERVERS).map(|n| n * self.survivors() / OBSERVERS) {
            while self.program.active_members(observer) != expected {
                if start.elapsed() > TIMEOUT {
                    return None;
                }
                thread::sleep(POLL_INTERVAL);
            }
        }
        Some(start.elapsed())
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        // Kill all before reaping any, so that the rest have no time to react.
        for agent in &mut self.agents {
            let _ = agent.kill();
        }
        for agent in &mut self.agents {
            let _ = agent.wait();
        }
    }
}

fn occupy_cpus(length: Duration) {
    let start = Instant::now();
    thread::scope(|scope| {
        for _ in 0..BUSY_THREADS {
            scope.spawn(|| {
                while start.elapsed() < length {
                    hint::spin_loop();
                }
            });
        }
    });
}
