//! Times a query that every agent answers with a shell handler.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use support::binary;

use crate::crowd::Crowd;
use crate::program::{Program, api_address};

const HANDLER: &str = "--event-handler=query:bench=echo pong";
/// The time between the starts of two agents.
const START_GAP: Duration = Duration::from_millis(50);
/// The pause before each query.
const QUERY_GAP: Duration = Duration::from_millis(330);
/// Time for the gossip of startup to end, since Serf's queries would queue behind it.
const SETTLE: Duration = Duration::from_secs(10);
/// The timeout of a query. Serf's command always waits this long, even if all have responded.
pub const TIMEOUT: Duration = Duration::from_secs(3);

/// The measurements of one cluster.
pub struct QueryResults {
    pub title: String,
    /// For each query, the time from starting the command until it printed its last response.
    pub last_response: Vec<Duration>,
    /// The responses that never arrived, over all queries.
    pub missing: usize,
}

/// Starts `nodes` agents and sends `queries` queries, each from a different agent.
pub fn measure(program: Program, nodes: usize, profile: &str, queries: usize) -> QueryResults {
    let title = format!("{program}, {nodes} agents");
    eprintln!("measuring {title}");
    let crowd = Crowd::start(program, nodes, profile, START_GAP, &[HANDLER]);
    crowd.wait_for_active(nodes).expect("the cluster forms");
    thread::sleep(SETTLE);

    let trials: Vec<_> = (0..queries)
        .map(|trial| response_times(program, trial * nodes / queries))
        .collect();
    QueryResults {
        title,
        last_response: trials
            .iter()
            .map(|times| times.last().copied().unwrap_or(TIMEOUT))
            .collect(),
        missing: trials.iter().map(|times| nodes - times.len()).sum(),
    }
}

/// Runs the program's query command at agent `origin`, and times each response that it prints.
fn response_times(program: Program, origin: usize) -> Vec<Duration> {
    let (path, api_flag) = match program {
        Program::Rumord => (binary::path(), "--http"),
        Program::Serf => ("serf", "--rpc-addr"),
    };

    thread::sleep(QUERY_GAP);
    let start = Instant::now();
    let mut client = Command::new(path)
        .args([
            "query",
            api_flag,
            &api_address(origin),
            &format!("--timeout={TIMEOUT:?}"),
            "bench",
        ])
        .stdout(Stdio::piped())
        .spawn()
        .expect("the command starts");

    let output = BufReader::new(client.stdout.take().expect("stdout is piped"));
    let responses = output
        .lines()
        .map_while(Result::ok)
        .filter(|line| line.ends_with(": pong"));
    let times = responses.map(|_| start.elapsed()).collect();
    client.wait().expect("the command ends");
    times
}
