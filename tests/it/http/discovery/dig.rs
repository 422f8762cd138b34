//! dig reads every kind of answer.

use std::path::Path;
use std::process::Command;

use support::tools::require;
use support::{NOBODY, Run, poll};

use super::programs::{Program, free};
use super::{Agent, endpoints, offering};

/// The output of dig.
#[derive(Debug)]
struct Shown(String);

impl Shown {
    fn status(&self) -> &str {
        let (_, rest) = self.0.split_once("status: ").unwrap();
        rest.split(',').next().unwrap()
    }

    fn flags(&self) -> Vec<&str> {
        let (_, rest) = self.0.split_once(";; flags: ").unwrap();
        let flags = rest.split(';').next().unwrap();
        flags.split_whitespace().collect()
    }

    /// The records of a section: owners, and the rest without time to live and class, sorted.
    fn records(&self, name: &str) -> Vec<(String, String)> {
        let head = format!(";; {name} SECTION:\n");
        let Some((_, rest)) = self.0.split_once(&head) else {
            return Vec::new();
        };
        let lines = rest.lines().take_while(|line| !line.is_empty());
        let mut records: Vec<_> = lines
            .map(|line| {
                let words: Vec<_> = line.split_whitespace().collect();
                assert_eq!(words[1..3], ["0", "IN"], "{line}");
                (words[0].to_owned(), words[3..].join(" "))
            })
            .collect();
        records.sort();
        records
    }

    /// The same without owners.
    fn section(&self, name: &str) -> Vec<String> {
        let records = self.records(name).into_iter();
        records.map(|(_, record)| record).collect()
    }

    /// The sorted SRV endpoints, resolved through the additional section.
    fn services(&self) -> Vec<String> {
        let hosts = self.records("ADDITIONAL");
        let address = |host: &str| {
            let (_, record) = hosts.iter().find(|(owner, _)| owner == host)?;
            record.strip_prefix("A ")
        };
        let place = |record: &String| {
            let words: Vec<_> = record.split(' ').collect();
            assert_eq!(words[..3], ["SRV", "1", "1"], "{record}");
            let host = address(words[4]).unwrap_or("not there");
            format!("{host}:{}", words[3])
        };
        let mut services: Vec<_> = self.section("ANSWER").iter().map(place).collect();
        services.sort();
        services
    }
}

fn dig(program: &Path, agent: &Agent, question: &str) -> Shown {
    let (ip, port) = agent.dns.split_once(':').unwrap();
    let output = Command::new(program)
        .args([
            "-r",
            &format!("@{ip}"),
            "-p",
            port,
            "+norecurse",
            "+tries=1",
            "+time=10",
        ])
        .args(question.split_whitespace())
        .run();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{question}: {text}");
    assert!(!text.contains("WARNING"), "{question}: {text}");
    assert!(!text.contains("malformed"), "{question}: {text}");
    Shown(text)
}

/// Retries until `wanted` holds, because a slow member may briefly be suspect.
fn await_answer(question: &str, ask: impl Fn(&str) -> Shown, wanted: impl Fn(&Shown) -> bool) {
    poll(question, || wanted(&ask(question)).then_some(()));
}

#[test]
#[ignore = "needs dig"]
fn members_and_services_resolve() {
    let program = require("dig");
    let agents = offering(3, &[]);
    let ask = |question: &str| dig(&program, &agents[1], question);
    let address = ask("N1.node.rumord A");
    assert_eq!(address.status(), "NOERROR");
    assert_eq!(address.flags(), ["qr", "aa"]);
    assert_eq!(address.section("ANSWER"), [address_of(&agents[0])]);
    let mut all: Vec<_> = agents.iter().map(address_of).collect();
    all.sort();
    await_answer("web.service.rumord A", ask, |shown| {
        shown.section("ANSWER") == all
    });
    for name in ["_web._tcp", "web", "green.web", "v-2.web", "_web._green"] {
        await_answer(&format!("{name}.service.rumord SRV"), ask, |shown| {
            shown.services() == endpoints(&agents) && shown.section("ADDITIONAL").len() == 3
        });
    }
    let v6 = ask("n1.node.rumord AAAA");
    assert_eq!((v6.status(), v6.section("ANSWER").len()), ("NOERROR", 0));
    let authority = v6.section("AUTHORITY");
    assert!(
        authority[0].starts_with("SOA ns.rumord. hostmaster.rumord. "),
        "{authority:?}"
    );
    let nobody = ask("n9.node.rumord A");
    assert_eq!(nobody.status(), "NXDOMAIN");
    assert_eq!(nobody.section("AUTHORITY").len(), 1);
    assert_eq!(ask("red.web.service.rumord SRV").status(), "NXDOMAIN");
    assert_eq!(ask("example.org A").status(), "REFUSED");
    assert_eq!(ask("rumord SOA").section("ANSWER").len(), 1);
    assert_eq!(ask("rumord NS").section("ANSWER"), ["NS ns.rumord."]);
    assert_eq!(
        ask("web.service.rumord ANY").section("ANSWER"),
        ["HINFO \"RFC8482\" \"\""]
    );
    let over_tcp = ask("+tcp n1.node.rumord A");
    assert_eq!(over_tcp.section("ANSWER"), [address_of(&agents[0])]);
    let later = ask("+edns=1 +noednsnegotiation n1.node.rumord A");
    assert_eq!(later.status(), "BADVERS");
    assert_eq!(
        agents[1].metric("rumord_dns_queries_total", &["\"bad-version\""]),
        1.0
    );
}

/// An agent's address as dig prints it.
fn address_of(agent: &Agent) -> String {
    let (ip, _) = agent.http.split_once(':').unwrap();
    format!("A {ip}")
}

/// The host needs no IPv6 address to advertise one.
#[test]
#[ignore = "needs dig"]
fn ipv6_members_get_aaaa_records_and_bracketed_targets() {
    let program = require("dig");
    let advertised = ["--advertise", "[2001:db8::7]:7480", "--service", "db=5432"];
    let agent = super::offer("n1", None, &advertised);
    let ask = |question: &str| dig(&program, &agent, question);
    let answer = ["AAAA 2001:db8::7"];
    assert_eq!(ask("n1.node.rumord AAAA").section("ANSWER"), answer);
    assert_eq!(ask("db.service.rumord AAAA").section("ANSWER"), answer);
    let services = ask("_db._tcp.service.rumord SRV");
    let service = ["SRV 1 1 5432 n1.node.rumord."];
    assert_eq!(services.section("ANSWER"), service);
    assert_eq!(services.section("ADDITIONAL"), answer);
    let v4 = ask("db.service.rumord A");
    assert_eq!((v4.status(), v4.section("ANSWER").len()), ("NOERROR", 0));
    let targets = agent.get("/v1/sd/prometheus?service=db");
    let targets = targets.unwrap().body;
    assert!(targets.contains("\"[2001:db8::7]:5432\""), "{targets}");
}

#[test]
#[ignore = "needs dig"]
fn maintenance_death_and_return_show_in_every_nodes_answers() {
    let program = require("dig");
    let mut agents = offering(4, &[]);
    let wait = |agents: &[Agent], what: &str, expected: Vec<String>| {
        for agent in agents {
            poll(what, || {
                let shown = dig(&program, agent, "web.service.rumord SRV");
                (shown.services() == expected).then_some(())
            });
        }
    };
    let begun = agents[0].post("/v1/maintenance", r#"{"for":"10m"}"#);
    assert_eq!(begun.unwrap().status, 200);
    wait(&agents, "no member in maintenance", endpoints(&agents[1..]));
    let end = agents[0].command(&["maintenance", "off"]);
    assert!(end.status.success());
    wait(&agents, "the member again", endpoints(&agents));
    let mut killed = agents.pop().unwrap();
    let its_address = address_of(&killed);
    killed.kill();
    wait(&agents, "no dead member", endpoints(&agents));
    // A dead member's name still resolves.
    let dead = dig(&program, &agents[0], "n4.node.rumord A");
    assert_eq!(dead.section("ANSWER"), [its_address]);
    let back = super::offer("n4", Some(&agents[0].gossip), &[]);
    agents.push(back);
    wait(&agents, "the member after its return", endpoints(&agents));
    let left = agents[3].command(&["leave"]);
    assert!(left.status.success());
    poll("no member that left", || {
        let shown = dig(&program, &agents[0], "n4.node.rumord A");
        (shown.status() == "NXDOMAIN").then_some(())
    });
}

/// A truncated response must have records and the TC bit (hashicorp/consul#1931, #788).
#[test]
#[ignore = "needs dig"]
fn a_large_answer_is_truncated_over_udp_and_complete_over_tcp() {
    let program = require("dig");
    let first = super::offer("n1", None, &[]);
    let mut agents = vec![first];
    for number in 2..=8 {
        let name = format!("{}-{number}", "n".repeat(60));
        agents.push(super::offer(&name, Some(&agents[0].gossip), &[]));
    }
    let question = "_web._tcp.service.rumord SRV";
    poll("all services", || {
        let shown = dig(&program, &agents[0], &format!("+tcp {question}"));
        (shown.services().len() == 8).then_some(())
    });
    let ask = |how: &str| dig(&program, &agents[0], &format!("{how} {question}"));
    let plain = ask("+noedns +ignore");
    assert!(plain.flags().contains(&"tc"), "{plain:?}");
    let some = plain.section("ANSWER").len();
    assert!((1..8).contains(&some), "{plain:?}");
    let is_whole = |shown: &Shown| shown.services() == endpoints(&agents);
    await_answer("+bufsize=4096 +ignore", ask, |sized| {
        !sized.flags().contains(&"tc") && is_whole(sized)
    });
    // dig asks again over TCP by itself.
    await_answer("+noedns", ask, |fallen_back| {
        fallen_back.0.contains("(TCP)") && is_whole(fallen_back)
    });
}

#[test]
#[ignore = "needs dig"]
fn an_agent_that_has_not_joined_returns_servfail() {
    let program = require("dig");
    let agent = Agent::start("n1", &["--dns", "127.0.0.1:0", "--join", NOBODY]);
    let shown = dig(&program, &agent, "n1.node.rumord A");
    assert_eq!(shown.status(), "SERVFAIL");
    let targets = agent.get("/v1/sd/prometheus").unwrap();
    assert_eq!(targets.status, 503, "{}", targets.body);
    let ready = agent.get("/readyz?verbose").unwrap();
    assert!(
        ready.body.contains(&format!("[+]dns {}", agent.dns)),
        "{}",
        ready.body
    );
}

#[test]
#[ignore = "needs dnsmasq and dig"]
fn a_resolver_caches_the_empty_answer_only_for_a_service_with_addresses() {
    require("dig");
    let agent = Agent::start(
        "n1",
        &[
            "--dns",
            "127.0.0.1:0",
            "--dns-ttl",
            "10m",
            "--service",
            "web=80,db=81",
        ],
    );
    support::tools::clean(&agent.command_line("service disable db"));
    agent.wait_for_status("/v1/services?passing", 200);

    let (dir, address) = (support::Dir::new(), free());
    let (host, port) = address.split_once(':').unwrap();
    let line = format!(
        "--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces --listen-address={host} \
         --port={port} --server=/rumord/{}",
        agent.dns.replace(':', "#")
    );
    let _resolver = Program::start(
        &require("dnsmasq"),
        &Vec::from_iter(line.split(' ').map(String::from)),
        &dir,
    );
    let is_cached = |name: &str| {
        // A cached answer is not authoritative.
        let ask = || {
            poll("an answer", || {
                let output = Command::new("dig")
                    .args(["-r", &format!("@{host}"), "-p", port, name, "AAAA"])
                    .run();
                output
                    .status
                    .success()
                    .then(|| Shown(String::from_utf8_lossy(&output.stdout).into_owned()))
            })
        };
        assert!(ask().flags().contains(&"aa"));
        !ask().flags().contains(&"aa")
    };

    assert!(is_cached("web.service.rumord"));
    assert!(!is_cached("db.service.rumord"));
}
