//! Outages as users see them: how long a frozen host stays in discovery, and how many requests
//! through real proxies fail when a host freezes or agents restart. [`links`] counts the direct calls
//! that fail while a host's link is bad.
//!
//! A host is an agent and a web server, its *backend*. Freezing a host stops both with SIGSTOP.

pub mod backend;
#[cfg(target_os = "linux")]
mod links;
mod load;
mod proxy;

use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use support::flags::Flags;
use support::{BOUND, poll};

use crate::clients::{Dns, Http};
use crate::cluster::Cluster;
use crate::program::Program;
use crate::verdicts::Verdicts;
use backend::Backend;
#[cfg(target_os = "linux")]
use links::failed_calls;
use load::Tally;
use proxy::Proxy;

/// Time for gossip and the proxies to settle before and after an outage.
const SETTLING: Duration = Duration::from_secs(2);
/// No further host is frozen for timing after this long.
const TIMING_LIMIT: Duration = Duration::from_secs(25);
/// The size of the cluster behind the proxies. They read from its last agent.
const PROXY_AGENTS: usize = 10;
/// The agents with a backend, and the service that only each of them offers.
const HOSTS: [(usize, &str); 3] = [(1, "solo1"), (2, "solo2"), (3, "solo3")];
/// The service that all backends offer.
const SHARED_SERVICE: &str = "web";

/// The label and value of each figure of one program.
type Column = Vec<(String, String)>;

/// Runs the same outages with each program and prints a Markdown table.
pub fn compare(programs: &[Program], flags: &Flags) {
    let agents = flags.number("--outage-agents", 100).max(3);
    let trials = flags.number("--outage-trials", 9).max(1);
    let measure = |program| {
        eprintln!("measuring outages of {program}");
        let mut column = time_in_discovery(program, agents, trials);
        column.extend(failed_requests(program, trials.min(HOSTS.len())));
        column
    };

    let mut columns: Vec<_> = match flags.has("--links-only") {
        true => vec![Column::new(); programs.len()],
        false => programs.iter().map(measure).collect(),
    };

    let length = Duration::from_secs(flags.number("--link-seconds", 290).max(1));
    for (column, rows) in columns.iter_mut().zip(failed_calls(programs, length)) {
        column.extend(rows);
    }

    let titles: Vec<_> = programs.iter().map(Program::to_string).collect();
    println!("\n| Outage | {} |", titles.join(" | "));
    println!("|---|{}", "--:|".repeat(titles.len()));
    for (row, (label, _)) in columns.first().into_iter().flatten().enumerate() {
        let cells: Vec<_> = columns
            .iter()
            .map(|column| column[row].1.as_str())
            .collect();
        println!("| {label} | {} |", cells.join(" | "));
    }
}

#[cfg(not(target_os = "linux"))]
fn failed_calls(_programs: &[Program], _length: Duration) -> Vec<Column> {
    eprintln!("bad links are left out: they need Linux");
    Vec::new()
}

fn start_cluster(program: &Program, agents: usize) -> Cluster {
    let (_, log) = Verdicts::listen();
    let mut cluster = Cluster::production(program, log);
    cluster.grow(agents);
    cluster
}

/// Runs `work` while the agent and the backend of one host are stopped.
fn while_frozen<T>(cluster: &Cluster, backend: &Backend, work: impl FnOnce() -> T) -> T {
    let signal = |signal| {
        cluster.signal(backend.agent, signal);
        backend.signal(signal);
    };
    signal(Signal::STOP);
    let result = work();
    signal(Signal::CONT);
    result
}

/// Times how long it takes from freezing a host until no other agent returns it over DNS.
fn time_in_discovery(program: &Program, agents: usize, trials: usize) -> Column {
    let cluster = start_cluster(program, agents);
    let healthy = Backend::start(&cluster, 0);
    let trial = |trial: usize| {
        let name = format!("trial{trial}");
        let victim = Backend::start(&cluster, 1 + trial % (agents - 1));
        healthy.register(&name);
        victim.register(&name);

        let others = (0..agents).filter(|&index| index != victim.agent);
        let resolvers: Vec<_> = others.map(|index| Dns::new(index, &name)).collect();
        let await_answers = |count| {
            let start = Instant::now();
            for resolver in &resolvers {
                while resolver.try_answers() != Some(count) {
                    assert!(start.elapsed() < BOUND, "DNS lacks {count} answers");
                    thread::sleep(Duration::from_millis(5));
                }
            }
            start.elapsed()
        };

        // DNS returns both hosts at first, and only the healthy one once the freeze is detected.
        await_answers(2);
        // The offset spreads the trials over the probe period.
        thread::sleep(SETTLING / 2 + Duration::from_secs_f64(trial as f64 / trials as f64));
        while_frozen(&cluster, &victim, || await_answers(1))
    };

    thread::sleep(2 * SETTLING);
    let start = Instant::now();
    let mut times = Vec::new();
    for number in 0..trials {
        if start.elapsed() >= TIMING_LIMIT {
            break;
        }
        times.push(trial(number).as_secs_f64());
    }
    times.sort_by(f64::total_cmp);

    let count = times.len();
    let median = times[count / 2];
    let worst = times[count - 1];
    vec![(
        format!("Frozen host out of DNS on all of {agents} agents, median (worst), s"),
        format!("{median:.2} ({worst:.2}) of {count}"),
    )]
}

/// Counts the requests through each proxy that fail during a rolling restart of the agents, and while
/// each of `freezes` hosts is frozen.
fn failed_requests(program: &Program, freezes: usize) -> Column {
    let mut cluster = start_cluster(program, PROXY_AGENTS);
    let backends = HOSTS.map(|(agent, service)| {
        let backend = Backend::start(&cluster, agent);
        backend.register(SHARED_SERVICE);
        backend.register(service);
        backend
    });

    let reader = PROXY_AGENTS - 1;
    let solo_services = HOSTS.map(|(_, service)| service);
    let proxies = Proxy::start_all(reader, &[&solo_services[..], &[SHARED_SERVICE]].concat());

    let settle = || {
        for proxy in &proxies {
            proxy.await_backends(SHARED_SERVICE, HOSTS.len());
            solo_services
                .iter()
                .for_each(|service| proxy.await_backends(service, 1));
        }
        thread::sleep(SETTLING);
    };
    settle();

    // The rolling restart: each backend's agent restarts in turn, while the backend keeps running.
    let [shared_tallies, solo_tallies] =
        load::during(&proxies, [&[SHARED_SERVICE], &solo_services], || {
            for (agent, _) in HOSTS {
                cluster.restart(agent);
                let healthy_count = || Http::new(agent).count("/v1/health/service/web?passing");
                poll("the instances", || {
                    healthy_count().filter(|&count| count == HOSTS.len())
                });
                thread::sleep(SETTLING);
            }
        });

    // The freezes: each lasts until the proxies' agent reports a critical check and they have settled.
    let mut frozen = vec![Tally::default(); proxies.len()];
    for backend in &backends[..freezes] {
        settle();
        let [tallies] = while_frozen(&cluster, backend, || {
            load::during(&proxies, [&[SHARED_SERVICE]], || {
                let critical = || Http::new(reader).count("/v1/health/state/critical");
                poll("the verdict", || critical().filter(|&count| count > 0));
                thread::sleep(SETTLING);
            })
        });
        for (total, tally) in frozen.iter_mut().zip(tallies) {
            *total += tally;
        }
    }

    let outages = [
        (format!("a frozen host ({freezes} trials)"), frozen),
        ("a rolling restart of agents".into(), shared_tallies),
        (
            "the same with one instance per service".into(),
            solo_tallies,
        ),
    ];
    let mut column = Column::new();
    for (outage, tallies) in outages {
        for (proxy, Tally { failed, sent }) in proxies.iter().zip(tallies) {
            let label = format!("Failed requests for {outage}, {}", proxy.name);
            column.push((label, format!("{failed} of {sent}")));
        }
    }
    column
}
