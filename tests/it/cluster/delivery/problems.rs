//! Targets of the kind `problem`, on real agents. The tests mostly wait for the turns of the candidates.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, thread};

use rumord::NodeName;
use rustix::process::Signal;
use serde_json::Value;
use support::problems::await_problem;
use support::recipes::{blocks, install, relocate, shell};
use support::tools::{self, clean};
use support::{Agent, Cluster, Dir, Run, count, disk, poll_within};

use super::handlers::read_post;

/// The longest wait for a message. It covers the minute after a start, in which an agent sends no end.
const ARRIVAL: Duration = Duration::from_secs(180);
/// A duplicate from the last candidate would arrive within this time.
const LAST_TURN: Duration = Duration::from_secs(65);

/// Whose requests a [`Chat`] refuses.
#[derive(Clone, PartialEq)]
enum Refused {
    Nobody,
    Agent(String),
    All,
}

/// The receiver of a webhook.
struct Chat {
    url: String,
    messages: Receiver<Value>,
    refused: Arc<Mutex<Refused>>,
}

impl Chat {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (sender, messages) = channel();
        let chat = Chat {
            url: format!("http://{}/hook", listener.local_addr().unwrap()),
            messages,
            refused: Arc::new(Refused::Nobody.into()),
        };

        let refused = Arc::clone(&chat.refused);
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let Some(post) = read_post(&stream) else {
                    continue;
                };
                let body: Value = serde_json::from_str(&post.body).unwrap();
                let reporter = Refused::Agent(body["reporter"].as_str().unwrap().into());
                if [reporter, Refused::All].contains(&refused.lock().unwrap()) {
                    continue;
                }
                // The test may have killed the agent.
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
                if sender.send(body).is_err() {
                    return;
                }
            }
        });
        chat
    }

    fn refuse(&self, refused: Refused) {
        *self.refused.lock().unwrap() = refused;
    }

    /// The settings of a target. An agent on a busy machine may have problems of its own, which it leaves out.
    fn target(&self, after: &str) -> String {
        format!(
            "[[webhook]]\nname = 'ops'\nurl = '{}'\nkinds = 'problem'\nafter = '{after}'\n{NAMES}",
            self.url
        )
    }

    /// Expects a message with these changes, and no further one.
    #[track_caller]
    fn expect_one(&self, expected: &[&str]) -> Value {
        let message = self.expect(expected);
        self.expect_none();
        message
    }

    #[track_caller]
    fn expect(&self, expected: &[&str]) -> Value {
        let message = self.messages.recv_timeout(ARRIVAL).expect("a message");
        assert_eq!(changes(&message), expected, "{message}");
        message
    }

    #[track_caller]
    fn expect_none(&self) {
        assert_eq!(self.messages.recv_timeout(LAST_TURN).ok(), None);
    }
}

const NAMES: &str = "names = ['member-dead', 'member-unhealthy', 'restart-overdue', 'service-down', \
    'service-degraded', 'not-joined', 'isolated', 'store-failing', 'deliveries-failing']\n";

fn changes(message: &Value) -> Vec<String> {
    let describe = |problem: &Value| {
        let [state, key] = ["state", "key"].map(|field| problem[field].as_str().unwrap());
        format!("{state} {key}")
    };
    let mut changes = Vec::from_iter(message["problems"].as_array().unwrap().iter().map(describe));
    changes.sort();
    changes
}

fn cluster_with(settings: &str) -> Cluster {
    let dir = Dir::new();
    let config = dir.write("rumord.toml", settings);
    Cluster::within(dir, &["--config", &config]).persistent()
}

/// The indexes of `size` members, in the order in which they send.
fn sending_order(size: usize) -> Vec<usize> {
    let mut order = Vec::from_iter(0..size);
    order.sort_by_key(|&index| name(index).parse::<NodeName>().unwrap().hash());
    order
}

fn name(index: usize) -> String {
    format!("n{}", index + 1)
}

fn restart(cluster: &Cluster, agents: &mut [Agent], index: usize) {
    agents[index].signal(Signal::TERM);
    agents[index].wait_for_end();
    cluster.restart(agents, index);
    agents[index].wait_for_status("/readyz", 200);
}

#[test]
#[ignore = "slow"]
fn slow_the_death_of_the_sender_and_its_service_is_one_message_and_so_is_their_return() {
    let chat = Chat::start();
    let cluster = cluster_with(&chat.target("20s"));
    let mut agents = cluster.start_many(5);
    let sender = sending_order(5)[0];
    clean(&agents[sender].command_line("service add web --port 80 --persist"));
    clean(&agents[sender].command_line("wait --converged"));

    agents[sender].kill();
    let dead = format!("member-dead/{}", name(sender));
    let message = chat.expect_one(&[&format!("open {dead}"), "open service-down/web"]);
    let text = message["text"].as_str().unwrap();
    assert!(
        text.starts_with("Critical: web has no healthy instance"),
        "{text}"
    );
    assert!(
        text.contains(&format!("`rumord explain {}`", name(sender))),
        "{text}"
    );

    cluster.restart(&mut agents, sender);
    chat.expect_one(&[&format!("ended {dead}"), "ended service-down/web"]);
}

#[test]
#[ignore = "slow"]
fn slow_the_end_of_a_problem_is_sent_although_all_candidates_have_died_since() {
    let chat = Chat::start();
    let mut agents = cluster_with(&chat.target("20s")).start_many(7);
    let [first, second, third, .., survivor, last] = sending_order(7)[..] else {
        unreachable!()
    };
    agents[last].kill();
    chat.expect(&[&format!("open member-dead/{}", name(last))]);

    let mut candidates = [first, second, third];
    candidates.sort_unstable();
    // The others can know of the delivery only once its record has spread.
    for index in candidates {
        let outbox = || {
            agents[index].json("/v1/outbox")["calls"]
                .as_array()
                .unwrap()
                .is_empty()
        };
        poll_within(ARRIVAL, "an empty outbox", || outbox().then_some(()));
        clean(&agents[index].command_line("wait --converged"));
    }
    candidates
        .into_iter()
        .for_each(|index| agents[index].kill());
    let deaths = candidates.map(|index| format!("open member-dead/{}", name(index)));
    chat.expect_one(&deaths.each_ref().map(String::as_str));

    clean(&agents[survivor].command(&["forget", "--force", &name(last)]));
    let message = chat.expect_one(&[&format!("ended member-dead/{}", name(last))]);
    assert!(
        message["text"]
            .as_str()
            .unwrap()
            .contains("no longer listed")
    );
}

#[test]
#[ignore = "slow"]
fn slow_another_candidate_sends_what_the_first_cannot() {
    let chat = Chat::start();
    let mut agents = cluster_with(&chat.target("5s")).start_many(4);
    let [first, second, _, last] = sending_order(4)[..] else {
        unreachable!()
    };
    chat.refuse(Refused::Agent(name(first)));
    agents[last].kill();

    await_problem(&agents[first], "deliveries-failing", "retried");
    let failed_at = Instant::now();
    let message = chat.expect(&[&format!("open member-dead/{}", name(last))]);
    assert_eq!(message["reporter"], name(second));
    assert!(failed_at.elapsed() < Duration::from_secs(60));

    chat.refuse(Refused::Nobody);
    chat.expect_none();
    let is_empty = || agents[first].json("/v1/outbox")["calls"] == Value::Array(Vec::new());
    poll_within(ARRIVAL, "an empty outbox", || is_empty().then_some(()));
}

#[test]
#[ignore = "takes a quarter of an hour"]
fn a_receiver_that_was_down_for_ten_minutes_gets_one_to_three_messages() {
    let chat = Chat::start();
    chat.refuse(Refused::All);
    let mut agents = cluster_with(&chat.target("5s")).start_many(5);
    agents[4].kill();
    thread::sleep(Duration::from_mins(10));

    chat.refuse(Refused::Nobody);
    let outbox_is_empty =
        |agent: &Agent| agent.json("/v1/outbox")["calls"] == Value::Array(Vec::new());
    poll_within(Duration::from_mins(7), "empty outboxes", || {
        agents[..4].iter().all(outbox_is_empty).then_some(())
    });
    let messages = Vec::from_iter(chat.messages.try_iter().map(|message| changes(&message)));
    assert!((1..=3).contains(&messages.len()), "{messages:?}");
    assert!(
        messages
            .iter()
            .all(|changes| changes == &["open member-dead/n5"]),
        "{messages:?}"
    );
}

#[test]
#[ignore = "slow"]
fn slow_joins_and_restarts_neither_repeat_an_open_problem_nor_lose_its_end() {
    let chat = Chat::start();
    let cluster = cluster_with(&chat.target("20s"));
    let mut agents = cluster.start_many(1);
    clean(&agents[0].command_line("service add web --port 80 --check-ttl 1h --persist"));
    chat.expect(&["open service-down/web"]);

    // Only its data directory can tell the first agent what it has sent.
    let is_empty = || agents[0].json("/v1/outbox")["calls"] == Value::Array(Vec::new());
    poll_within(ARRIVAL, "an empty outbox", || is_empty().then_some(()));
    restart(&cluster, &mut agents, 0);
    chat.expect_none();

    for index in 1..5 {
        agents.push(cluster.launch(index, &["--join", &agents[0].gossip]));
    }
    support::all_alive(&agents);
    for index in 0..5 {
        restart(&cluster, &mut agents, index);
    }
    chat.expect_none();
    chat.expect_none();

    clean(&agents[0].command_line("service report service:web passing"));
    chat.expect_one(&["ended service-down/web"]);
}

#[test]
#[ignore = "slow"]
fn slow_a_rolling_restart_a_deployment_and_a_short_outage_send_nothing() {
    let chat = Chat::start();
    let cluster = cluster_with(&chat.target("1m"));
    let mut agents = cluster.start_many(4);
    for agent in &agents {
        clean(&agent.command_line("service add web --port 80 --persist"));
    }

    for index in 0..4 {
        restart(&cluster, &mut agents, index);
        for step in ["disable web", "add web --port 81 --persist", "enable web"] {
            clean(&agents[index].command_line(&format!("service {step}")));
        }
    }
    agents[3].kill();
    await_problem(&agents[0], "member-dead", "n4");
    cluster.restart(&mut agents, 3);

    chat.expect_none();
    chat.expect_none();
}

#[test]
#[ignore = "slow"]
fn slow_a_service_stays_down_although_the_restarted_agents_know_nothing_of_it() {
    let chat = Chat::start();
    let cluster = cluster_with(&chat.target("20s"));
    let mut agents = cluster.start_many(3);
    clean(&agents[2].command_line("service add db --port 80 --persist"));
    clean(&agents[2].command_line("wait --converged"));
    agents[2].kill();
    chat.expect_one(&["open member-dead/n3", "open service-down/db"]);

    for index in 0..2 {
        restart(&cluster, &mut agents, index);
    }
    chat.expect_none();
    chat.expect_none();

    cluster.restart(&mut agents, 2);
    chat.expect(&["ended member-dead/n3", "ended service-down/db"]);
}

#[test]
#[ignore = "slow"]
fn slow_tags_select_a_service_by_any_of_its_failing_hosts() {
    let chat = Chat::start();
    let cluster = cluster_with(&(chat.target("0s") + "tags = { dc = 'b' }"));
    let agents: [Agent; 3] = cluster.start();
    clean(&agents[2].command_line("tags set dc=b"));
    clean(&agents[1].command_line("service add web --port 80"));
    for (index, service) in [(0, "web"), (0, "db"), (2, "web")] {
        clean(
            &agents[index].command_line(&format!("service add {service} --port 80 --check-ttl 1h")),
        );
    }
    chat.expect_one(&["open service-degraded/web"]);

    clean(&agents[2].command_line("tags set dc=a"));
    chat.expect_none();
}

#[test]
#[ignore = "slow"]
fn slow_an_agent_sends_that_its_disk_is_full() {
    let chat = Chat::start();
    let dir = disk::faulty();
    let config = dir.write("rumord.toml", &chat.target("0s"));
    let agent = disk::start_on(&dir, &["--config", &config]);

    dir.write("full", "");
    agent.post("/v1/events", r#"{"name":"deploy"}"#);
    chat.expect(&["open store-failing/n1"]);
    fs::remove_file(dir.path("full")).unwrap();
    chat.expect(&["ended store-failing/n1"]);
}

/// Accepts mail, and passes on the text of each.
fn mail_server() -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (sender, mails) = channel();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // A client may close the connection after its last command.
            let reply = |code: u32| drop(write!(&stream, "{code} ok\r\n"));
            reply(220);
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            while let Some(command) = lines.next() {
                if command == "DATA" {
                    reply(354);
                    let text = Vec::from_iter(lines.by_ref().take_while(|line| line != "."));
                    let _ = sender.send(text.join("\n"));
                }
                reply(250);
            }
        }
    });
    (address, mails)
}

#[test]
#[ignore = "slow, and needs curl and jq"]
fn slow_the_recipe_works_as_printed() {
    for program in ["curl", "jq"] {
        tools::require(program);
    }
    let chat = Chat::start();
    let (mail_address, mails) = mail_server();
    let dir = Dir::new();
    let redeploy = install(&dir, "redeploy", "#!/bin/sh\necho \"$@\" >>\"$0.log\"\n");

    let [webhook, mail, repair] = &blocks("alerts", "toml")[..] else {
        panic!("the page has three targets");
    };
    let webhook = relocate(webhook, "https://chat.example.net/hooks/KEY", &chat.url);
    let settings = [
        relocate(&webhook, "5m", "20s") + NAMES,
        relocate(
            mail,
            "localhost:25",
            &format!("{mail_address} --noproxy '*'"),
        ) + NAMES,
        relocate(repair, "/usr/local/bin/redeploy", &redeploy),
    ];
    let mut agents = cluster_with(&settings.concat()).start_many(4);
    let run = |script: &str| {
        clean(
            &shell(&dir, script)
                .env("RUMORD_HTTP", &agents[0].http)
                .run(),
        )
    };

    let [add, remove] = &blocks("alerts", "sh")[..] else {
        panic!("the page has two scripts");
    };
    run(add);
    chat.expect_one(&["open service-down/alert-test"]);
    let mail = mails.recv_timeout(ARRIVAL).unwrap();
    assert!(
        mail.contains("\n\nCritical: alert-test has no healthy instance"),
        "{mail}"
    );

    run(remove);
    chat.expect(&["ended service-down/alert-test"]);
    let mail = mails.recv_timeout(ARRIVAL).unwrap();
    assert!(mail.contains("Ended: service-down/alert-test"), "{mail}");

    agents[3].signal(Signal::TERM);
    agents[0].wait_for("a death", |table| count(table, "dead") == 1);
    agents[3].wait_for_end();
    chat.expect_one(&["open member-dead/n4"]);
    assert_eq!(
        fs::read_to_string(format!("{redeploy}.log")).unwrap(),
        "alert-test\n"
    );
}

#[test]
#[ignore = "slow"]
fn slow_a_reload_adds_and_removes_a_target() {
    let chat = Chat::start();
    let dir = Dir::new();
    let config = dir.write("rumord.toml", "# No target");
    let agent = Agent::start("n1", &["--config", &config]);
    clean(&agent.command_line("service add web --port 80 --check-ttl 1h"));

    dir.write("rumord.toml", &chat.target("0s"));
    clean(&agent.command_line("reload"));
    chat.expect(&["open service-down/web"]);

    dir.write("rumord.toml", "# No target");
    clean(&agent.command_line("reload"));
    clean(&agent.command_line("service add db --port 81 --check-ttl 1h"));
    chat.expect_none();
}
