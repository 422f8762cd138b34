//! A busy cluster: all agents register instances at once, and then checks fail at a steady rate
//! while every agent serves a blocking query, as it would for a local proxy.

mod plan;
mod report;
mod watchers;

use std::process::Child;
use std::thread;
use std::time::{Duration, Instant};

use support::flags::Flags;
use support::usage::{Usage, field};

use crate::clients::Http;
use crate::cluster::Cluster;
use crate::program::Program;
use crate::verdicts::Verdicts;
use crate::{CLIENTS, IDLE, SETTLING};
use plan::{Instance, Plan, health_path};
use report::{Cost, Results};
use watchers::Watchers;

const REGISTRATION_LIMIT: Duration = Duration::from_secs(300);
const CHANGE_LIMIT: Duration = Duration::from_secs(30);
/// Work that follows the last change within this time counts towards the changes' cost.
const AFTERMATH: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Runs the same workload with each program and prints a Markdown table.
pub fn compare(programs: &[Program], flags: &Flags) {
    let plan = Plan::new(flags);
    let columns: Vec<_> = programs.iter().map(|it| measure(it, &plan)).collect();
    report::print(&plan, &columns);
}

fn measure(program: &Program, plan: &Plan) -> Results {
    eprintln!("measuring a busy cluster of {program}");
    let (verdicts, log) = Verdicts::listen();
    let mut cluster = Cluster::production(program, log);
    cluster.grow(plan.agents);
    let ((), registration) = cost(&cluster, || register(plan));
    let watchers = Watchers::start(plan);
    thread::sleep(SETTLING);
    let ((), idle) = Usage::during(&cluster.agents, || thread::sleep(IDLE));
    let earlier_wakes = watchers.wakes();
    let (delays, changes) = cost(&cluster, || fail_checks(plan));
    let [suspected, dead] = verdicts.count();
    Results {
        title: program.to_string(),
        registration,
        idle,
        changes,
        delays,
        wakes: watchers.wakes() - earlier_wakes,
        suspected,
        dead,
    }
}

fn cost<T>(cluster: &Cluster, work: impl FnOnce() -> T) -> (T, Cost) {
    let written = |agent: &Child| field(&format!("/proc/{}/io", agent.id()), "\nwrite_bytes:", 0);
    let disk_mb = || cluster.agents.iter().map(written).sum::<f64>() / 1e6;
    let earlier_disk_mb = disk_mb();
    let ((result, seconds), usage) = Usage::during(&cluster.agents, || {
        let start = Instant::now();
        (work(), start.elapsed().as_secs_f64())
    });
    let agent_seconds = cluster.agents.len() as f64 * seconds;
    let cost = Cost {
        seconds,
        cpu_seconds: usage.cpu_ms_per_second * agent_seconds / 1e3,
        network_mb: usage.bytes_per_second * agent_seconds / 1e6,
        disk_mb: disk_mb() - earlier_disk_mb,
        private_mib: usage.private_mib,
    };
    (result, cost)
}

/// Registers all instances, and waits until three agents list them. Each list has megabytes, so
/// asking more agents, or more often, would distort the cost.
fn register(plan: &Plan) {
    thread::scope(|scope| {
        for client in 0..CLIENTS {
            scope.spawn(move || {
                for owner in (client..plan.agents).step_by(CLIENTS) {
                    let mut http = Http::new(owner);
                    for instance in plan.instances.iter().filter(|it| it.owner == owner) {
                        http.put("/v1/agent/service/register", &instance.definition);
                    }
                }
            });
        }
    });
    // Every member has a check for its own liveness.
    let checks = plan.instances.len() + plan.agents;
    let start = Instant::now();
    for reader in [1, plan.agents / 2, plan.agents - 1] {
        while Http::new(reader).count("/v1/health/state/passing") != Some(checks) {
            assert!(
                start.elapsed() < REGISTRATION_LIMIT,
                "agent {reader} lacks instances"
            );
            thread::sleep(Duration::from_secs(1));
        }
    }
}

/// Fails checks on schedule, however long earlier ones take, and returns their delays, sorted.
fn fail_checks(plan: &Plan) -> Vec<Duration> {
    let mut due = Instant::now();
    let mut delays: Vec<_> = thread::scope(|scope| {
        let mut trials = Vec::new();
        for instance in &plan.failures {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            due += plan.interval;
            let observer = (instance.owner + plan.agents / 2) % plan.agents;
            trials.push(scope.spawn(move || fail_check(instance, observer)));
        }
        trials
            .into_iter()
            .map(|it| it.join().expect("the trial ends"))
            .collect()
    });
    thread::sleep(AFTERMATH);
    delays.sort();
    delays
}

/// The time from reporting a failure until `observer` stops returning the instance. The result is
/// [`CHANGE_LIMIT`] if that takes longer, or if the observer never returned the healthy instance.
fn fail_check(instance: &Instance, observer: usize) -> Duration {
    let (mut owner, mut observer) = (Http::new(instance.owner), Http::new(observer));
    let path = health_path(instance.service);
    let mut wait_until_listed = |wanted: bool| {
        let start = Instant::now();
        while start.elapsed() < CHANGE_LIMIT {
            match observer.get_next(&path, Duration::from_secs(5)) {
                Some(body) if String::from_utf8_lossy(body).contains(&instance.id) == wanted => {
                    return true;
                }
                Some(_) => {}
                None => thread::sleep(RETRY_PAUSE),
            }
        }
        false
    };
    let was_listed = wait_until_listed(true);
    let start = Instant::now();
    owner.put(&format!("/v1/agent/check/fail/service:{}", instance.id), "");
    if was_listed && wait_until_listed(false) {
        start.elapsed().min(CHANGE_LIMIT)
    } else {
        CHANGE_LIMIT
    }
}
