//! Measures `GET /v1/members` under load and checks that gossip is unaffected.
//!
//! `cargo bench --bench reads` starts one agent and runs the other members in this process. The
//! defaults are `--members 100 --rate 10000 --seconds 10 --connections 32`. Latency counts from
//! each request's scheduled time, which avoids coordinated omission. `/livez` is measured first as
//! a baseline. Finally the clients read as fast as they can, while the agent is pinged.
//!
//! The exit code is 1 unless 99.5 % of the rate is reached, p99 latency is within 10 ms and no
//! member is suspected.

mod acks;
mod load;

use std::process::ExitCode;
use std::time::Duration;

use rumord::Node;
use support::flags::Flags;
use support::{Agent, count};
use tokio::runtime::Runtime;

use load::{Load, Outcome};

/// Maximum p99 latency.
const P99_MAX: Duration = Duration::from_millis(10);
/// The share of the rate that must be reached: the last moment's requests may still be under way.
const RATE_SHARE: f64 = 0.995;
/// The reads per second that saturate the agent, because it cannot serve that many.
const SATURATING_READS: u64 = 400_000;
/// Time for join gossip to settle.
const SETTLING: Duration = Duration::from_secs(5);

/// Benchmark parameters.
struct Plan {
    members: usize,
    rate: u64,
    seconds: u64,
    connections: usize,
}

impl Plan {
    /// Reads the parameters from the command line.
    fn from_flags(flags: &Flags) -> Self {
        Plan {
            members: flags.number("--members", 100),
            rate: flags.number("--rate", 10_000).max(1),
            seconds: flags.number("--seconds", 10).max(1),
            connections: flags.number("--connections", 32).max(1),
        }
    }
}

fn main() -> ExitCode {
    let plan = Plan::from_flags(&Flags::given());
    let agent = Agent::start("n1", &[]);
    let runtime = Runtime::new().expect("create a runtime");
    let nodes = runtime.block_on(start_members(&agent, plan.members));
    let all = plan.members as u64;
    agent.wait_for("all alive", |table| count(table, "alive") == all);
    std::thread::sleep(SETTLING);

    println!(
        "{} members, {} requests a second for {} s on {} connections",
        plan.members, plan.rate, plan.seconds, plan.connections
    );
    println!("                bytes   answers/s       p50       p99     worst  CPU of agent");
    let baseline = run(&plan, &agent, "/livez");
    baseline.print();

    let earlier_suspicions = suspicions(&agent, &nodes);
    let outcome = run(&plan, &agent, "/v1/members");
    outcome.print();
    saturate(&plan, &agent);

    let suspected = suspicions(&agent, &nodes) - earlier_suspicions;
    println!("suspicions      {suspected}");
    match check_bounds(&plan, &outcome, suspected) {
        true => ExitCode::SUCCESS,
        false => ExitCode::FAILURE,
    }
}

/// Starts the other members in this process. They join through `agent`.
async fn start_members(agent: &Agent, members: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 2..=members {
        let builder = Node::builder()
            .name(format!("n{number}"))
            .join([&agent.gossip]);
        nodes.push(builder.spawn().await.expect("start a node"));
    }
    nodes
}

fn run(plan: &Plan, agent: &Agent, path: &'static str) -> Outcome {
    Load {
        path,
        rate: plan.rate,
        seconds: plan.seconds,
        connections: plan.connections,
    }
    .run(agent)
}

/// Prints the highest read rate, and the delay of acks at that rate.
fn saturate(plan: &Plan, agent: &Agent) {
    let load = Load {
        path: "/v1/members",
        rate: SATURATING_READS,
        seconds: 1,
        connections: plan.connections,
    };
    let (outcome, delays) = acks::during(agent, || load.run(agent));
    let [median, p99, worst] =
        [50, 99, 100].map(|percent| delays[(delays.len() - 1) * percent / 100]);
    println!("saturated       {:.0} answers/s", outcome.rate());
    println!("ack delay       p50 {median:.2?}, p99 {p99:.2?}, worst {worst:.2?}");
}

/// Suspicions that any member has raised.
fn suspicions(agent: &Agent, nodes: &[Node]) -> u64 {
    let raised = rumord::internals::protocol::SuspicionOutcome::Raised;
    let others = nodes.iter().map(|node| {
        let snapshot = node.snapshot();
        snapshot.node.stats.suspicions.get(raised)
    });
    let own = agent.metric("rumord_suspicions_total", &["outcome=\"raised\""]);
    others.sum::<u64>() + own as u64
}

/// Prints whether each bound holds, and returns whether all do.
fn check_bounds(plan: &Plan, outcome: &Outcome, suspected: u64) -> bool {
    let wanted = plan.rate as f64 * RATE_SHARE;
    let bounds = [
        (outcome.rate() >= wanted, format!("{wanted:.0} answers/s")),
        (
            outcome.percentile(0.99) < P99_MAX,
            format!("p99 below {P99_MAX:?}"),
        ),
        (suspected == 0, "no suspicion".to_owned()),
    ];

    for (holds, bound) in &bounds {
        println!("{}  {bound}", if *holds { "holds " } else { "BROKEN" });
    }
    bounds.iter().all(|(holds, _)| *holds)
}
