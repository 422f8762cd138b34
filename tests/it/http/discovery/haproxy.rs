//! HAProxy fills a list of servers from SRV records, and follows it.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;

use support::http::Client;
use support::tools::require;
use support::{BOUND, Dir, Run, poll};

use super::programs::{Program, free};
use super::{Agent, endpoints, offer, offering};

/// State bits of a disabled server: forced, configured, or unresolved.
const MAINTENANCE: u32 = 0x27;

/// Sends a command to HAProxy's admin socket.
fn ask(socket: &str, command: &str) -> Option<String> {
    let mut stream = UnixStream::connect(socket).ok()?;
    stream.set_read_timeout(Some(BOUND)).unwrap();
    stream.write_all(format!("{command}\n").as_bytes()).ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    Some(text)
}

/// The addresses of the servers in use, sorted. The columns are named in the second line.
fn servers(text: &str) -> Option<Vec<String>> {
    let mut lines = text.lines().skip(1);
    let names: Vec<_> = lines.next()?.trim_start_matches("# ").split(' ').collect();
    let column = |name: &str| names.iter().position(|one| *one == name);
    let (ip, port) = (column("srv_addr")?, column("srv_port")?);
    let administration = column("srv_admin_state")?;
    let mut used = Vec::new();
    for line in lines.filter(|line| !line.is_empty()) {
        let words: Vec<_> = line.split(' ').collect();
        let state: u32 = words.get(administration)?.parse().ok()?;
        if state & MAINTENANCE == 0 {
            used.push(format!("{}:{}", words.get(ip)?, words.get(port)?));
        }
    }
    used.sort();
    Some(used)
}

fn settings(front: &str, socket: &str, agents: &[Agent]) -> String {
    let servers: Vec<_> = agents
        .iter()
        .enumerate()
        .map(|(number, agent)| format!("    nameserver n{number} {}\n", agent.dns))
        .collect();
    format!(
        "global\n    stats socket {socket} mode 600 level admin\n    maxconn 100\n\
         defaults\n    mode tcp\n    timeout connect 2s\n    timeout client 10s\n    \
         timeout server 10s\n\
         resolvers rumord\n{}    accepted_payload_size 8192\n    resolve_retries 3\n    \
         timeout resolve 1s\n    timeout retry 1s\n    hold valid 1s\n    hold obsolete 1s\n\
         listen web\n    bind {front}\n    server-template w 140 _web._tcp.service.rumord \
         resolvers rumord resolve-prefer ipv4 resolve-opts allow-dup-ip init-addr none\n",
        servers.concat()
    )
}

fn version(program: &Path) -> String {
    let output = Command::new(program).arg("-v").run();
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[ignore = "needs haproxy"]
fn servers_are_filled_from_records_and_follow_a_kill_and_a_return() {
    let program = require("haproxy");
    let mut agents = offering(4, &[]);
    let dir = Dir::new();
    let (front, socket) = (free(), dir.path("socket"));
    let file = dir.write("haproxy.cfg", &settings(&front, &socket, &agents[..3]));
    let arguments = ["-db", "-f", &file].map(str::to_owned);
    let mut haproxy = Program::start(&program, &arguments, &dir);
    let mut wait = |what: &str, expected: Vec<String>| {
        poll(what, || {
            haproxy.must_run();
            let state = ask(&socket, "show servers state web")?;
            (servers(&state)? == expected).then_some(())
        });
    };
    wait("every instance is a server", endpoints(&agents));
    let through = || Some(Client::new(&front).get("/livez")?.status);
    assert_eq!(
        poll("a proxied response", through),
        200,
        "{}",
        version(&program)
    );
    agents.pop().unwrap().kill();
    wait("the dead instance is removed", endpoints(&agents));
    agents.push(offer("n4", Some(&agents[0].gossip), &[]));
    wait("the restarted instance is added", endpoints(&agents));
}

#[test]
#[ignore = "needs haproxy"]
fn all_of_130_instances_become_servers() {
    let program = require("haproxy");
    let services = Vec::from_iter((1..=130).map(|port| format!("web={port}"))).join(",");
    let agents = [Agent::start(
        "a-long-name",
        &["--dns", "127.0.0.1:0", "--service", &services],
    )];
    let dir = Dir::new();
    let socket = dir.path("socket");
    let file = dir.write("haproxy.cfg", &settings(&free(), &socket, &agents));
    let _haproxy = Program::start(&program, &["-db", "-f", &file].map(str::to_owned), &dir);
    poll("all servers", || {
        servers(&ask(&socket, "show servers state web")?).filter(|it| it.len() == 130)
    });
}
