//! Failed calls while one of six hosts has a bad link. Each host is a network namespace with an agent and a
//! web server. Each program has a cluster for each fault, and this build has a second one with
//! `mark_faulty_link = "omit"`. All run at once.

use std::net::{IpAddr, Ipv4Addr};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use support::http::Client;
use support::netns::{self, Host, Lab, v4};
use support::{Dir, Process, binary, poll};

use super::{Column, SETTLING, backend};
use crate::clients::{DNS_PORT, Dns, HTTP_PORT, Http, address};
use crate::program::{NORMAL_PRIORITY, Program};

const HOSTS: usize = 6;
/// The agent index for clients. Each host has its own loopback, so every agent has the ports of agent 0.
const LOCAL_AGENT: usize = 0;
/// The index of the host that makes the calls. Host 0 is left to Consul's server.
const CALLER: usize = 1;
/// The index of the host with the bad link.
const FAULTY: usize = 2;
const WEB_PORT: u16 = 8080;

const CALL_INTERVAL: Duration = Duration::from_millis(200);
/// A call that takes longer has failed.
const TIMEOUT: Duration = Duration::from_millis(1500);
/// The time for which a flapping link is down, and then up.
const FLAP: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
enum Fault {
    /// The host loses this percentage of the packets to it.
    Incoming(u8),
    /// The host loses this percentage of the packets from it.
    Outgoing(u8),
    /// The link alternates between down and up.
    Flapping,
}

const FAULTS: [(&str, Fault); 5] = [
    ("loses 50 % of incoming packets", Fault::Incoming(50)),
    ("loses 50 % of outgoing packets", Fault::Outgoing(50)),
    ("loses 30 %", Fault::Incoming(30)),
    ("loses 15 %", Fault::Incoming(15)),
    ("is down for 3 s of every 6", Fault::Flapping),
];

/// A client's way to choose among the addresses of an answer.
#[derive(Clone, Copy)]
enum Choice {
    /// It takes the first, as most programs do.
    First,
    /// It takes turns and ignores the order, as a proxy does.
    InTurn,
}

/// The outcome of one lookup and the request that followed it.
struct Call {
    /// The time since the fault began.
    at: Duration,
    /// Whether the lookup returned the host with the bad link.
    was_faulty_offered: bool,
    has_failed: bool,
}

/// Keeps each fault up for `length`, and returns the figures of each program.
pub fn failed_calls(programs: &[Program], length: Duration) -> Vec<Column> {
    if let Err(problem) = netns::prepare() {
        eprintln!("bad links are left out: {problem}");
        return vec![Column::new(); programs.len()];
    }

    let start_clusters = |program: &Program| {
        let is_this_build = matches!(program, Program::Rumord(path) if path == binary::path());
        FAULTS.map(|(label, fault)| {
            let omitting =
                is_this_build.then(|| Cluster::start(program, " --mark-faulty-link omit"));
            (label, fault, Cluster::start(program, ""), omitting)
        })
    };
    let clusters = Vec::from_iter(programs.iter().map(start_clusters));
    thread::sleep(2 * SETTLING);

    eprintln!("impairing links for {length:?}");
    thread::scope(|scope| {
        let threads = Vec::from_iter(clusters.iter().map(|per_fault| {
            per_fault
                .each_ref()
                .map(|(label, fault, default, omitting)| {
                    let omitting = omitting.as_ref().map(|cluster| {
                        scope.spawn(move || cluster.measure(*fault, length, [Choice::InTurn]))
                    });
                    scope.spawn(move || {
                        let calls =
                            default.measure(*fault, length, [Choice::First, Choice::InTurn]);
                        let omitted =
                            omitting.map(|thread| thread.join().expect("the measurement succeeds"));
                        rows(label, &calls, omitted.as_ref().map(|[calls]| &calls[..]))
                    })
                })
        }));
        let columns = threads.into_iter().map(|per_fault| {
            let results = per_fault.map(|thread| thread.join().expect("the measurement succeeds"));
            results.concat()
        });
        columns.collect()
    })
}

/// The table rows for one fault.
fn rows(fault: &str, [first, in_turn]: &[Vec<Call>; 2], omitted: Option<&[Call]>) -> Column {
    let with_omit = |figure: fn(&[Call]) -> String| omitted.map_or("-".into(), figure);
    vec![
        (
            format!("Failed calls to the first address while a host's link {fault}"),
            failures(first),
        ),
        (
            "The same for a client that takes turns".into(),
            failures(in_turn),
        ),
        ("The same with omit".into(), with_omit(failures)),
        (
            "That host is then left out after, s".into(),
            with_omit(omission_time),
        ),
    ]
}

fn failures(calls: &[Call]) -> String {
    let failed = calls.iter().filter(|call| call.has_failed).count();
    let percentage = 100.0 * failed as f64 / calls.len() as f64;
    format!("{failed} of {} ({percentage:.1} %)", calls.len())
}

/// The host counts as left out only if no answer in the second half of the run contains it.
fn omission_time(calls: &[Call]) -> String {
    let last_offer = calls.iter().rposition(|call| call.was_faulty_offered);
    let omitted_from = last_offer.map_or(0, |index| index + 1);
    match omitted_from <= calls.len() / 2 {
        true => format!("{:.0}", calls[omitted_from].at.as_secs_f64()),
        false => "never".into(),
    }
}

/// The hosts on which one program meets one fault.
struct Cluster {
    // Declared first, so that they end before their namespaces and directories.
    _processes: Vec<Process>,
    lab: Lab,
    _dir: Dir,
}

impl Cluster {
    fn start(program: &Program, flags: &str) -> Self {
        let lab = Lab::new(HOSTS);
        let dir = Dir::within("/dev/shm");

        let mut processes = Vec::new();
        for (index, host) in lab.hosts.iter().enumerate() {
            processes.extend(
                host.inside(|| [start_agent(program, flags, index, &dir), start_web(index)]),
            );
        }

        lab.hosts[CALLER].inside(|| {
            Http::new(LOCAL_AGENT).await_list("/v1/health/service/web?passing", HOSTS);
        });
        Cluster {
            _processes: processes,
            lab,
            _dir: dir,
        }
    }

    fn measure<const N: usize>(
        &self,
        fault: Fault,
        length: Duration,
        clients: [Choice; N],
    ) -> [Vec<Call>; N] {
        let start = Instant::now();
        thread::scope(|scope| {
            scope.spawn(|| self.impair(fault, start, length));
            let caller = &self.lab.hosts[CALLER];
            let threads = clients.map(|choice| {
                scope.spawn(move || caller.inside(|| call_steadily(choice, start, length)))
            });
            threads.map(|thread| thread.join().expect("the calls end"))
        })
    }

    /// Applies `fault`. Packet loss stays in place after this returns, while flapping blocks for `length`.
    fn impair(&self, fault: Fault, start: Instant, length: Duration) {
        let faulty = &self.lab.hosts[FAULTY];
        let lose = |host: &Host, source: &str, percentage| {
            host.filter(&format!(
                "iifname eth0 {source} numgen random mod 100 < {percentage} drop"
            ));
        };

        match fault {
            Fault::Incoming(percentage) => lose(faulty, "", percentage),
            Fault::Outgoing(percentage) => {
                let source = format!("ip saddr {}", host_ip(FAULTY));
                self.lab.on_all(|host| lose(host, &source, percentage));
            }
            Fault::Flapping => {
                // The link goes down by leaving the bridge, and comes up by joining it again.
                let changes = (0..).map(|number| number * FLAP);
                let states = ["nomaster", "master hub"].into_iter().cycle();
                for (at, state) in changes.take_while(|&at| at < length).zip(states) {
                    thread::sleep(at.saturating_sub(start.elapsed()));
                    let mut command = Command::new("ip");
                    command.args(["link", "set", &format!("v{}", FAULTY + 1)]);
                    let status = self
                        .lab
                        .hub
                        .inside(|| command.args(state.split(' ')).status());
                    assert!(status.is_ok_and(|status| status.success()));
                }
            }
        }
    }
}

/// The address of the host with this index. The lab numbers its hosts from 1.
fn host_ip(index: usize) -> IpAddr {
    v4(index + 1)
}

/// Starts the agent of the host that this thread is in, and waits until it has joined.
fn start_agent(program: &Program, flags: &str, index: usize, dir: &Dir) -> Process {
    let ip = host_ip(index);
    let identity = match program {
        Program::Rumord(_) => format!(
            "--name n{index} --bind {ip} --http {} --dns {} --dns-zone consul --log-level error",
            address(HTTP_PORT),
            address(DNS_PORT)
        ),
        Program::Consul => format!(
            "-node n{index} -bind {ip} -http-port {HTTP_PORT} -dns-port {DNS_PORT} -log-level err \
             -hcl disable_update_check=true -hcl dns_config{{udp_answer_limit={HOSTS}}}"
        ),
    };
    let role = match (program, index) {
        (Program::Rumord(_), 0) => String::new(),
        (Program::Consul, 0) => " -server -bootstrap".into(),
        _ => format!(" --join {}", host_ip(0)),
    };

    let arguments = format!("agent --data-dir n{index} {identity}{role}{flags}");
    let mut command = program.command(NORMAL_PRIORITY);
    command.current_dir(dir).args(arguments.split(' '));
    let agent = Process::spawn(
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null()),
    );

    Http::new(LOCAL_AGENT).await_list("/v1/catalog/nodes", index + 1);
    agent
}

/// Starts a web server, and registers it with the host's agent.
fn start_web(index: usize) -> Process {
    let address = format!("{}:{WEB_PORT}", host_ip(index));
    let program = std::env::current_exe().expect("find this executable");
    let server = Process::spawn(Command::new(program).args([backend::FLAG, &address]));
    poll("the web server", || Client::new(&address).get("/"));

    let definition = json!({
        "Name": "web", "Port": WEB_PORT,
        "Check": {"HTTP": format!("http://{address}/"), "Interval": "1s"},
    });
    Http::new(LOCAL_AGENT).put("/v1/agent/service/register", &definition.to_string());
    server
}

/// Looks the service up before each call. Each call has a new
/// connection, and is not retried.
fn call_steadily(choice: Choice, start: Instant, length: Duration) -> Vec<Call> {
    let resolver = Dns::new(LOCAL_AGENT, "web");
    let times = (0..).map(|number| number * CALL_INTERVAL);

    // A thread keeps its stack until it is joined or its handle is dropped, and all clients together make 36,000 calls.
    let (ended, calls) = mpsc::channel();
    thread::scope(|scope| {
        for (number, at) in times.take_while(|&at| at < length).enumerate() {
            thread::sleep(at.saturating_sub(start.elapsed()));
            let mut offered = resolver.addresses();
            let position = match choice {
                Choice::First => 0,
                Choice::InTurn => {
                    offered.sort_unstable();
                    number % offered.len().max(1)
                }
            };

            let ended = ended.clone();
            scope.spawn(move || {
                let chosen = offered.get(position);
                ended.send(Call {
                    at,
                    was_faulty_offered: offered.iter().any(|&ip| ip == host_ip(FAULTY)),
                    has_failed: !chosen.is_some_and(|&ip| answers_in_time(ip)),
                })
            });
        }
    });

    let mut calls = Vec::from_iter(calls.try_iter());
    calls.sort_by_key(|call| call.at);
    calls
}

/// Whether the web server at `ip` answers in time.
fn answers_in_time(ip: Ipv4Addr) -> bool {
    let client = Client::with_timeout(&format!("{ip}:{WEB_PORT}"), TIMEOUT);
    client.get("/").is_some()
}
