//! Sends `requests.txt` to a Consul development agent and to rumord, and compares the answers.

use std::fmt::Debug;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use support::http::Client;
use support::tools::{clean, require};
use support::{Agent, Answer, BOUND, Dir, Starting, binary, own_address, poll};

use super::dig;
use crate::http::discovery::programs::Program;

/// Fields that depend on the implementation, and Consul's entries about itself.
const IGNORED: [&str; 4] = ["CreateIndex", "ModifyIndex", "ContentHash", "consul"];

/// The HTTP and DNS addresses of one of the two agents.
pub(super) struct Server {
    pub(super) http: String,
    pub(super) dns: String,
    pub(super) pid: u32,
}

impl Server {
    /// Returns the status and the normalised body.
    fn send(&self, method: &str, path: &str, body: &str) -> (u16, Value) {
        let target = format!("/v1/{}", path.replace('~', "%22"));
        let answer = Client::new(&self.http).send(method, &target, &[], Some(body));
        let Answer { status, body } = answer.expect(path);
        let mut body = serde_json::from_str(&body).unwrap_or(Value::String(body));
        normalise(&mut body, path.starts_with("catalog/services"));
        (status, body)
    }

    fn resolve(&self, question: &str) -> Vec<String> {
        let records = dig(&self.dns, question).into_iter();
        let records = records.filter(|record| !record.contains("consul-network-segment"));
        records.map(|record| record.replace(".dc1.", ".")).collect()
    }
}

/// Removes the documented differences and empty fields, and sorts lists of objects. Lists of
/// strings keep their order unless they are `sets`.
fn normalise(value: &mut Value, sets: bool) {
    match value {
        Value::Array(items) => {
            items.iter_mut().for_each(|item| normalise(item, sets));
            if sets || items.iter().all(Value::is_object) {
                items.sort_by_key(Value::to_string);
            }
        }
        Value::Object(fields) => {
            let differing = match fields.get("CheckID") {
                Some(id) if id == "serfHealth" => &["Output"][..],
                _ if fields.contains_key("Datacenter") => &["ID"],
                // A node's tagged addresses. To those of a service, only Consul adds its address.
                _ if fields.get("lan").is_some_and(Value::is_string) => &[],
                _ => &["lan_ipv4", "wan_ipv4"],
            };
            fields.retain(|key, value| {
                normalise(value, sets);
                let empty = !sets && [json!(null), json!(""), json!([]), json!({})].contains(value);
                !empty && !IGNORED.iter().chain(differing).any(|name| name == key)
            });
        }
        _ => {}
    }
}

/// A Consul agent and a rumord agent with the same name and address.
pub(super) struct Pair {
    pub(super) servers: [Server; 2],
    address: SocketAddr,
    _processes: (Program, Agent),
    _dir: Dir,
}

impl Pair {
    /// Starts both with the files in `definitions`.
    pub(super) fn start(program: &Path, definitions: &Dir) -> Self {
        Self::start_by(&["env"], program, definitions)
    }

    /// Like `start`, but appends both command lines to `wrapper`.
    pub(super) fn start_by(wrapper: &[&str], program: &Path, definitions: &Dir) -> Self {
        Self::start_with(
            wrapper,
            program,
            definitions,
            &definitions.path(""),
            Dir::new(),
        )
    }

    /// Starts Consul with the files in `config`, and rumord with their import.
    pub(super) fn start_imported(program: &Path, config: &Dir) -> Self {
        Self::start_converted(program, config, &[])
    }

    /// Like `start_imported`, with `--link`.
    pub(super) fn start_linked(program: &Path, config: &Dir) -> Self {
        Self::start_converted(program, config, &["--link"])
    }

    fn start_converted(program: &Path, config: &Dir, flags: &[&str]) -> Self {
        let path = config.path("");
        let line = [&["config", "import", &path], flags].concat();
        let dir = Dir::new();
        let imported = dir.write("rumord.toml", &clean(&binary::run(&line, &[])));
        Self::start_with(&["env"], program, config, &imported, dir)
    }

    fn start_with(
        wrapper: &[&str],
        program: &Path,
        for_consul: &Dir,
        for_rumord: &str,
        dir: Dir,
    ) -> Self {
        let address = own_address();
        let (process, consul) = start_consul(wrapper, program, address, &dir, &for_consul.path(""));
        let flags = format!(
            "--cluster dc1 --tag zone=a --dns-zone consul --bind {address} --dns {address} --config"
        );
        let data = dir.path("rumord");
        let paths = [for_rumord, "--data-dir", &data];
        let flags: Vec<_> = flags.split(' ').chain(paths).collect();
        let agent = Starting::spawn_by(wrapper, "n1", &flags).ready();
        let rumord = Server {
            http: agent.http.clone(),
            dns: agent.dns.clone(),
            pid: agent.pid(),
        };
        Pair {
            servers: [consul, rumord],
            address,
            _processes: (process, agent),
            _dir: dir,
        }
    }
}

fn start_consul(
    wrapper: &[&str],
    program: &Path,
    address: SocketAddr,
    dir: &Dir,
    definitions: &str,
) -> (Program, Server) {
    let reserve = || {
        let tcp = TcpListener::bind(address).ok()?;
        Some((UdpSocket::bind(tcp.local_addr().ok()?).ok()?, tcp))
    };
    let reserved = [(); 4].map(|()| poll("a free port", reserve));
    let [http, dns, server, serf] = reserved.map(|(_, tcp)| tcp.local_addr().unwrap());
    let settings = json!({
        "node_name": "n1", "node_meta": {"zone": "a"}, "disable_update_check": true,
        "bind_addr": address.ip(), "client_addr": address.ip(), "log_level": "warn",
        "data_dir": dir.path("consul"),
        "ports": {
            "http": http.port(), "dns": dns.port(), "server": server.port(),
            "serf_lan": serf.port(), "serf_wan": -1, "grpc": -1,
        },
    });
    let file = dir.write("consul.json", &settings.to_string());
    let line = [
        program.to_str().unwrap(),
        "agent",
        "-dev",
        "-config-file",
        &file,
        "-config-dir",
        definitions,
    ];
    let arguments = wrapper[1..].iter().chain(&line).map(ToString::to_string);
    let mut consul = Program::start(Path::new(wrapper[0]), &Vec::from_iter(arguments), dir);
    poll("Consul's first sync", || {
        consul.must_run();
        Client::new(&http.to_string())
            .json("/v1/catalog/nodes?node-meta=zone:a")?
            .get(0)
            .cloned()
    });
    let [http, dns] = [http, dns].map(|address| address.to_string());
    let pid = consul.pid();
    (consul, Server { http, dns, pid })
}

/// Repeats a read until the answers are equal, because Consul updates its catalog asynchronously.
fn agree<T: PartialEq + Debug>(
    line: &str,
    servers: &[Server; 2],
    read: impl Fn(&Server) -> T,
) -> T {
    let start = Instant::now();
    loop {
        let [consul, rumord] = servers.each_ref().map(&read);
        if consul == rumord {
            return rumord;
        }
        assert!(
            start.elapsed() < BOUND,
            "{line}\nConsul: {consul:?}\nrumord: {rumord:?}"
        );
        thread::sleep(Duration::from_millis(20));
    }
}

pub(super) fn compare(line: &str, servers: &[Server; 2]) {
    match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["DNS", count, question] => {
            let records = agree(line, servers, |server| server.resolve(question));
            assert_eq!(records.len().to_string(), count, "{line}: {records:?}");
        }
        [expected @ ("200" | "429" | "503"), "GET", path] => {
            let (status, _) = agree(line, servers, |server| server.send("GET", path, ""));
            assert_eq!(status.to_string(), expected, "{line}");
        }
        [statuses, method, rest] => {
            let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
            let answers = servers
                .each_ref()
                .map(|server| server.send(method, path, body));
            for ((status, body), expected) in answers.iter().zip(statuses.split('/').cycle()) {
                assert_eq!(status.to_string(), expected, "{line}: {answers:?}");
                assert!(statuses != "200" || body == "", "{line}: {answers:?}");
            }
        }
        _ => panic!("invalid line {line:?}"),
    }
}

#[test]
#[ignore = "needs consul and dig"]
fn answers_match_a_real_consul_agent() {
    let program = require("consul");
    require("dig");
    let definitions = Dir::new();
    let pair = Pair::start(&program, &definitions);
    let requests = include_str!("requests.txt").replace("IP", &pair.address.ip().to_string());
    for line in requests
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        compare(line, &pair.servers);
    }
}
