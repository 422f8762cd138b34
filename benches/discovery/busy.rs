//! A busy cluster: all agents register instances at once. Then checks fail and instances are replaced
//! at a steady rate, while every agent serves blocking queries, as it would for a local proxy.

mod plan;
mod report;
mod watchers;

use std::process::Child;
use std::thread;
use std::time::{Duration, Instant};

use support::flags::Flags;
use support::usage::{Usage, cpu_ms, field};

use crate::clients::Http;
use crate::cluster::Cluster;
use crate::instance::{Instance, health_path};
use crate::program::Program;
use crate::verdicts::{VerdictCounts, Verdicts};
use crate::{CLIENTS, IDLE, SETTLING};
use plan::{Deployment, Plan, SETUPS};
use report::{Cost, Phase, Results};
use watchers::Watchers;

/// The time within which all instances must be listed.
const REGISTRATION_LIMIT: Duration = Duration::from_secs(300);
/// The longest wait for one change. A slower one is reported as a lower bound.
const CHANGE_LIMIT: Duration = Duration::from_secs(30);
/// Work that follows the last change within this time counts towards the changes' cost.
const AFTERMATH: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Runs the same workloads with each program, and prints a Markdown table for each.
pub fn compare(programs: &[Program], flags: &Flags) {
    let wanted = flags.value("--busy-setup");
    let setups = Vec::from_iter(
        SETUPS
            .iter()
            .filter(|setup| wanted.is_none_or(|name| name == setup.name)),
    );
    assert!(
        !setups.is_empty(),
        "--busy-setup must be large, watched or small"
    );

    for setup in setups {
        let plan = Plan::new(flags, setup);
        let columns: Vec<_> = programs
            .iter()
            .map(|program| measure(program, &plan))
            .collect();
        report::print(&plan, &columns);
    }
}

fn measure(program: &Program, plan: &Plan) -> Results {
    eprintln!("measuring a busy cluster of {program}");
    let (verdicts, log) = Verdicts::listen();
    let mut cluster = Cluster::production(program, log);
    cluster.servers = plan.servers;
    cluster.grow(plan.agents);
    cluster.await_voters();

    let ((), registration) = cost(&cluster, || register(plan));

    let watchers = Watchers::start(plan);
    thread::sleep(SETTLING);
    let ((), idle) = Usage::during(&cluster.agents, || thread::sleep(IDLE));

    let earlier_wakes = watchers.wakes();
    let failures = phase(&cluster, plan, &plan.failures, fail_check);
    let wakes = watchers.wakes() - earlier_wakes;
    let deployments = phase(&cluster, plan, &plan.deployments, deploy);

    let VerdictCounts { suspected, dead } = verdicts.count();
    Results {
        title: program.to_string(),
        registration,
        idle,
        failures,
        deployments,
        wakes,
        suspected,
        dead,
    }
}

/// Runs `work`, and measures what the whole cluster spends meanwhile.
fn cost<T>(cluster: &Cluster, work: impl FnOnce() -> T) -> (T, Cost) {
    let written = |agent: &Child| field(&format!("/proc/{}/io", agent.id()), "\nwrite_bytes:", 0);
    let disk_mb = || cluster.agents.iter().map(written).sum::<f64>() / 1e6;
    let earlier_disk_mb = disk_mb();
    let earlier_cpu_ms = Vec::from_iter(cluster.agents.iter().map(cpu_ms));

    let ((result, seconds), usage) = Usage::during(&cluster.agents, || {
        let start = Instant::now();
        (work(), start.elapsed().as_secs_f64())
    });

    let agent_seconds = cluster.agents.len() as f64 * seconds;
    let spent_ms = cluster
        .agents
        .iter()
        .zip(earlier_cpu_ms)
        .map(|(agent, earlier)| cpu_ms(agent) - earlier);
    let cost = Cost {
        busiest_cpu_seconds: spent_ms.fold(0.0, f64::max) / 1e3,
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
                    for instance in plan
                        .instances
                        .iter()
                        .filter(|instance| instance.owner == owner)
                    {
                        http.put("/v1/agent/service/register", &instance.definition());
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

/// Runs `trial` for each change on schedule, however long earlier ones take. A trial makes the change,
/// and returns the time until another agent shows it.
fn phase<T: Sync>(
    cluster: &Cluster,
    plan: &Plan,
    changes: &[T],
    trial: fn(&Plan, &T) -> Duration,
) -> Phase {
    let (mut delays, cost) = cost(cluster, || {
        let mut due = Instant::now();
        let delays: Vec<_> = thread::scope(|scope| {
            let mut trials = Vec::new();
            for change in changes {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                due += plan.interval;
                trials.push(scope.spawn(move || trial(plan, change)));
            }
            trials
                .into_iter()
                .map(|trial| trial.join().expect("the trial ends"))
                .collect()
        });
        thread::sleep(AFTERMATH);
        delays
    });

    delays.sort();
    Phase { cost, delays }
}

/// Fails an instance's check, and times until that is visible.
fn fail_check(plan: &Plan, instance: &Instance) -> Duration {
    let mut owner = Http::new(instance.owner);
    let path = format!("/v1/agent/check/fail/service:{}", instance.id);
    time_change(plan, instance, Effect::Disappears, || owner.put(&path, ""))
}

/// Registers `new`, and removes `old` once that is visible.
fn deploy(plan: &Plan, Deployment { old, new }: &Deployment) -> Duration {
    let mut owner = Http::new(new.owner);
    let delay = time_change(plan, new, Effect::Appears, || {
        owner.put("/v1/agent/service/register", &new.definition())
    });
    owner.put(&format!("/v1/agent/service/deregister/{}", old.id), "");
    delay
}

/// The effect of a change on the list of healthy instances.
#[derive(PartialEq)]
enum Effect {
    Appears,
    Disappears,
}

/// The time from `change` until another agent starts or stops returning the instance. The result is
/// [`CHANGE_LIMIT`] if that takes longer, or if the agent never showed the state before the change.
fn time_change(
    plan: &Plan,
    instance: &Instance,
    effect: Effect,
    change: impl FnOnce(),
) -> Duration {
    let opposite_agent = (instance.owner + plan.agents / 2) % plan.agents;
    let mut observer = Http::new(opposite_agent);
    let path = health_path(instance.service);
    let mut wait_until_listed = |wanted: bool| {
        let start = Instant::now();
        while start.elapsed() < CHANGE_LIMIT {
            match observer.get_next(&path, Duration::from_secs(5)) {
                Some(body) if instance.is_in(body) == wanted => return true,
                Some(_) => {}
                None => thread::sleep(RETRY_PAUSE),
            }
        }
        false
    };

    let appears = effect == Effect::Appears;
    let saw_old_state = wait_until_listed(!appears);
    let start = Instant::now();
    change();
    if saw_old_state && wait_until_listed(appears) {
        start.elapsed().min(CHANGE_LIMIT)
    } else {
        CHANGE_LIMIT
    }
}
