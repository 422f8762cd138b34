//! Measures how the cost of every command, route, DNS query and library call grows with the cluster.
//!
//! `cargo bench --all-features --bench interfaces -- [FILTER]...` runs the cases of `cases.txt` in a private network
//! namespace, at a usual size and at ten times that. It prints a Markdown table, with the worst growth first.
//!
//! With filters, it runs the rows whose dimension or steps contain all of them, as in `members DNS`.

mod fixture;
#[path = "../discovery/instance.rs"]
#[allow(dead_code, reason = "the benchmark of discovery uses more of it")]
mod instance;
mod library;
#[path = "../discovery/giant/members.rs"]
#[allow(dead_code, reason = "the benchmark of discovery uses more of it")]
mod members;
mod report;
#[path = "../discovery/giant/script.rs"]
#[allow(dead_code, reason = "the benchmark of discovery uses more of it")]
mod script;
mod step;
mod table;
mod usage;

use std::panic::{self, AssertUnwindSafe};
use std::time::{Duration, Instant};
use std::{env, thread};

use support::flags::Flags;
use support::{Agent, namespace};

use fixture::{DIMENSIONS, Fixture};
use report::{Row, Sample};
use step::Client;
use table::{Case, Table, Target};
use usage::Cost;

/// A row reports its median round, so that periodic work of the agent does not count.
const ROUNDS: usize = 5;
/// With the first run, a row has at most 96 repetitions, which `{i}` numbers with two digits.
const ROUND_REPETITIONS_MAX: usize = 19;
const ROUND_TIME: Duration = Duration::from_millis(10);
/// A slow row starts no further round after this time.
const ROW_TIME: Duration = Duration::from_millis(300);
/// Time for the work that follows a response: after a round, and after a step that runs only once.
const ROUND_SETTLING: Duration = Duration::from_millis(2);
const SETTLING: Duration = Duration::from_millis(300);
const IDLE_ROUND: Duration = Duration::from_millis(200);

fn main() {
    namespace::enter(&Flags::given());
    let table = Table::read();
    table.assert_complete();

    let filters: Vec<_> = env::args()
        .skip(1)
        .filter(|word| !word.starts_with("--"))
        .collect();
    let mut rows = Vec::new();
    for case in &table.cases {
        for name in &case.dimensions {
            let known = DIMENSIONS.iter().find(|(known, _)| known == name);
            let &(dimension, size) = known.expect(name);
            rows.push(Row {
                case,
                dimension,
                size,
                samples: Vec::new(),
            });
        }
    }
    rows.retain(|row| {
        let text = format!("{} {}", row.dimension, row.label());
        filters.iter().all(|filter| text.contains(filter))
    });

    for (dimension, size) in DIMENSIONS {
        let (mut refusals, mut scaled): (Vec<_>, Vec<_>) = rows
            .iter_mut()
            .filter(|row| row.dimension == dimension)
            .partition(|row| row.case.target == Target::Refusal);
        // Memory that one refusal has left to the allocator would hide the peak of the next.
        for refusal in refusals.chunks_mut(1) {
            sample_all(refusal, dimension, size);
        }
        if !scaled.is_empty() {
            for size in [size, 10 * size] {
                let start = Instant::now();
                sample_all(&mut scaled, dimension, size);
                eprintln!("measured {size} {dimension} in {:.0?}", start.elapsed());
            }
        }
    }
    report::print(rows);
}

/// Adds a sample to each row, from one new fixture.
fn sample_all(rows: &mut [&mut Row<'_>], dimension: &'static str, size: usize) {
    let outcome = attempt(|| {
        let fixture = Fixture::new(dimension, size);
        let mut client = Client::new(&fixture);
        let idle = if size == 0 {
            0.0
        } else {
            idle_ms_per_second(&fixture.agents)
        };
        for row in &mut *rows {
            row.samples
                .push(attempt(|| sample(row.case, &mut client, idle)));
        }
    });
    if let Err(error) = outcome {
        for row in rows {
            row.samples.push(Err(format!("no fixture: {error}")));
        }
    }
}

/// Turns a panic, with which fixtures and steps fail, into its message.
fn attempt<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    panic::catch_unwind(AssertUnwindSafe(work)).map_err(|payload| {
        let constant = payload.downcast_ref::<&str>().map(|text| text.to_string());
        constant
            .or(payload.downcast_ref::<String>().cloned())
            .unwrap_or_default()
    })
}

fn sample(case: &Case, client: &mut Client<'_>, idle_ms_per_second: f64) -> Sample {
    // The agent takes no part in the calls of an embedded node.
    let agents = match case.steps[0].split_once("::") {
        Some(("call Node" | "call FollowedService", _)) => &[],
        _ => &client.fixture.agents[..],
    };
    let is_idle = case.steps[0].starts_with("sleep");
    let idle_ms_per_second = if is_idle { 0.0 } else { idle_ms_per_second };
    let (rounds, repetitions_max, settling) = match case.is_repeatable {
        true => (ROUNDS, ROUND_REPETITIONS_MAX, ROUND_SETTLING),
        false => (1, 1, SETTLING),
    };
    let mut repetition = 0;
    let mut repeat = |client: &mut Client<'_>| {
        case.steps
            .iter()
            .for_each(|step| client.run(step, repetition));
        repetition += 1;
    };

    if let Some(setup) = &case.setup {
        client.run(setup, 0);
    }
    agents
        .iter()
        .for_each(|agent| usage::reset_peak(agent.pid()));
    let resident = memory_mib(agents, "VmRSS:");
    // The first run opens connections and fills caches.
    if case.is_repeatable {
        repeat(client);
    }

    let row_start = Instant::now();
    let mut agent_times = Vec::new();
    let mut client_times = Vec::new();
    let mut idle_times = Vec::new();
    client.cost = Cost::default();
    while agent_times.len() < rounds && row_start.elapsed() < ROW_TIME {
        let start = Instant::now();
        let before = cpu_ms(agents);
        let mut count = 0;
        client.cost.cpu_ms = 0.0;
        while count == 0 || (count < repetitions_max && start.elapsed() < ROUND_TIME) {
            repeat(client);
            count += 1;
        }
        if !is_idle {
            thread::sleep(settling);
        }

        let idle = idle_ms_per_second * start.elapsed().as_secs_f64();
        agent_times.push((cpu_ms(agents) - before - idle).max(0.0) / count as f64);
        idle_times.push(idle / count as f64);
        client_times.push(client.cost.cpu_ms / count as f64);
    }

    Sample {
        agent: Cost {
            cpu_ms: median(agent_times),
            peak_mib: (memory_mib(agents, "VmHWM:") - resident).max(0.0),
        },
        client: Cost {
            cpu_ms: median(client_times),
            ..client.cost
        },
        idle_ms: median(idle_times),
        refusal: std::mem::take(&mut client.refusal),
    }
}

/// This also gives the agents time to finish the work of the fixture.
fn idle_ms_per_second(agents: &[Agent]) -> f64 {
    let round = |_| {
        let before = cpu_ms(agents);
        thread::sleep(IDLE_ROUND);
        (cpu_ms(agents) - before) / IDLE_ROUND.as_secs_f64()
    };
    median((0..ROUNDS).map(round).collect())
}

fn cpu_ms(agents: &[Agent]) -> f64 {
    agents.iter().map(|agent| usage::cpu_ms(agent.pid())).sum()
}

fn memory_mib(agents: &[Agent], label: &str) -> f64 {
    agents
        .iter()
        .map(|agent| usage::memory_mib(agent.pid(), label))
        .sum()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[(values.len() - 1) / 2]
}
