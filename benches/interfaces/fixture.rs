//! Starts the agent `n1` with one dimension at a given size, and the others small.

use std::io::{self, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use rumord::Status;
use support::{Agent, BOUND, Dir, NOBODY, count, key_file, keygen, locks, poll};

use crate::members::Members;
use crate::script::{self, CLUSTER, Script};

/// The name and the usual size of each dimension.
pub const DIMENSIONS: [(&str, usize); 12] = [
    // Scripted members, with one instance each.
    ("members", 300),
    // The instances of 200 scripted members.
    ("instances", 5_000),
    // Scripted members that have left, beside 300 that run.
    ("departed", 10),
    // Real agents with a gossip key, for requests that scripted members do not answer.
    ("agents", 3),
    // The instances and the tags of the agent, and of the library's node.
    ("locals", 100),
    ("tags", 400),
    // The events in the agent's log, and in the smaller log of the library's node.
    ("events", 10_000),
    ("log", 1_000),
    // Deliveries that wait for webhooks, beside 1,000 parked ones.
    ("deliveries", 20_000),
    // Held locks, and requests that wait for one lock. The cost is that of all three voters.
    ("locks", 100),
    ("waiters", 40),
    // A new agent for each refusal.
    ("none", 0),
];

const INSTANCE_OWNERS: usize = 200;
/// The index of the first scripted member that has left.
const FIRST_DEPARTED: usize = 100;
const WEBHOOKS: usize = 20;
const PARKED: usize = 1_000;
/// Concurrent writes share their disk syncs.
const FILL_CONNECTIONS: usize = 32;

pub struct Fixture {
    pub dimension: &'static str,
    pub size: usize,
    /// The agents whose cost counts. Requests go to the first.
    pub agents: Vec<Agent>,
    /// The gossip address of another member, if there is one.
    pub peer: Option<String>,
    pub key: Option<String>,
    /// The members, connections and listeners that only have to exist.
    surroundings: Vec<Box<dyn Send>>,
    pub dir: Dir,
}

impl Fixture {
    pub fn new(dimension: &'static str, size: usize) -> Self {
        let mut fixture = Fixture {
            dimension,
            size,
            agents: Vec::new(),
            peer: None,
            key: None,
            surroundings: Vec::new(),
            dir: Dir::within(env!("CARGO_TARGET_TMPDIR")),
        };
        match dimension {
            "members" => fixture.start_among(size, 1, 10),
            "instances" => fixture.start_among(INSTANCE_OWNERS, size / INSTANCE_OWNERS, 0),
            "departed" => fixture.start_among(300 + size, 1, size),
            "agents" => {
                fixture.key = Some(keygen());
                fixture.start_cluster(size, "");
                let others = fixture.agents.split_off(1);
                fixture.surroundings.push(Box::new(others));
            }
            "locks" => fixture.start_voters(size, 0),
            "waiters" => fixture.start_voters(1, size),
            "deliveries" => fixture.start_with_deliveries(),
            // Without peers, the agent would not gossip its changes.
            "locals" | "tags" => fixture.start_among(3, 1, 0),
            _ => fixture.start(""),
        }

        let register = |name: &str| {
            let check = r#"{"TTL":"1h","Status":"passing"}"#;
            let body =
                format!(r#"{{"Name":"{name}","Port":80,"Tags":["canary"],"Check":{check}}}"#);
            request("PUT /v1/agent/service/register", &body)
        };
        fixture.fill(1, |_| register("web"));
        fixture.fill(fixture.size_of("locals"), |n| register(&format!("s{n}")));
        fixture.fill(fixture.size_of("events"), |_| event("fill"));
        fixture
    }

    /// The size, if `dimension` is the one that varies, or else 0.
    pub fn size_of(&self, dimension: &str) -> usize {
        if self.dimension == dimension {
            self.size
        } else {
            0
        }
    }

    /// Starts one more agent. Its ports are fixed, so that it keeps them when it restarts.
    fn start(&mut self, settings: &str) {
        let number = self.agents.len() + 1;
        let name = format!("n{number}");
        let mut text = format!(
            "cluster = {CLUSTER:?}\ndns = '127.0.0.1:{}'\n",
            12_000 + number
        );
        text += &format!("data_dir = {:?}\n", self.dir.path(&name));
        if let Some(peer) = &self.peer {
            text += &format!("join = {peer:?}\n");
        }
        if let Some(key) = &self.key {
            text += &format!(
                "key_file = {:?}\n",
                key_file(&self.dir, &format!("{name}.key"), &[key])
            );
        }
        let tags = (0..self.size_of("tags")).map(|n| format!("'tag{n}={n}',"));
        text += &format!("tags = [{}'zone=a']\n{settings}", String::from_iter(tags));

        let file = self.dir.write(&format!("{name}.toml"), &text);
        let http = format!("127.0.0.1:{}", 11_000 + number);
        let gossip = format!("127.0.0.1:{}", 10_000 + number);
        let flags = [
            "--config",
            &file,
            "--http",
            &http,
            "--bind",
            &gossip,
            "--log-level",
            "error",
        ];
        self.agents.push(Agent::start(&name, &flags));
    }

    fn start_among(&mut self, members: usize, instances_each: usize, departed: usize) {
        let mut records = Script::new(members, instances_each, 0).records;
        for update in records.iter_mut().skip(FIRST_DEPARTED).take(departed) {
            Arc::make_mut(&mut update.record).claim.status = Status::Left;
        }
        self.surroundings.push(Box::new(Members::start(records)));
        self.peer = Some(script::address(0).to_string());
        self.start("");
        self.await_alive(members - departed + 1);
    }

    fn start_cluster(&mut self, agents: usize, settings: &str) {
        for _ in 0..agents {
            self.start(settings);
            self.peer = self.agents.last().map(|agent| agent.gossip.clone());
        }
        self.await_alive(agents);
    }

    fn await_alive(&self, members: usize) {
        self.agents[0].wait_for_status("/readyz", 200);
        poll("all members", || {
            let table = self.agents[0].json("/v1/members?name=n1");
            (count(&table, "alive") == members as u64).then_some(())
        });
    }

    fn start_voters(&mut self, held: usize, waiters: usize) {
        self.start_cluster(3, "voter = 'on'");
        locks::voters(&self.agents[0], &["init", "n1", "n2", "n3"]);
        let acquire = |path: &str, holder: usize| {
            let body = format!(r#"{{"holder":"{holder:016}","ttl":"5m"}}"#);
            request(&format!("POST /v1/locks/{path}"), &body)
        };

        self.fill(held, |n| acquire(&format!("lock{n}"), n));
        for waiter in 0..waiters {
            let stream = self.send(&acquire("lock0?wait=5m", held + waiter));
            self.surroundings.push(Box::new(stream));
        }
    }

    /// The first deliveries fail at once and are parked. The others wait for a server that never answers.
    fn start_with_deliveries(&mut self) {
        let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = silent.local_addr().expect("it is bound");
        self.surroundings.push(Box::new(silent));
        let webhook = |name: &str, address: &str, event: &str| {
            format!(
                "[[webhook]]\nname = '{name}'\nurl = 'http://{address}/'\nkinds = 'user'\n\
                 names = '{event}'\nattempts = 1\ntimeout = '1h'\n"
            )
        };
        let waiting =
            (0..WEBHOOKS).map(|n| webhook(&format!("w{n}"), &address.to_string(), "fill"));
        self.start(&(webhook("refused", NOBODY, "park") + &String::from_iter(waiting)));

        self.fill(PARKED, |_| event("park"));
        poll("the deliveries to be parked", || {
            let outbox = self.agents[0].get("/v1/outbox?limit=1000")?;
            (outbox.body.matches("\"attempts\":1").count() == PARKED).then_some(())
        });
        self.fill(self.size / WEBHOOKS, |_| event("fill"));
    }

    /// Sends `count` requests that must succeed. They are pipelined, because an unoptimised client is slow.
    fn fill(&self, count: usize, request: impl Fn(usize) -> String) {
        thread::scope(|scope| {
            for first in 0..FILL_CONNECTIONS.min(count) {
                let numbers = (first..count).step_by(FILL_CONNECTIONS);
                let expected = numbers.len();
                let last = "GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
                let requests = String::from_iter(numbers.map(&request)) + last;

                let reader = self.send("");
                let mut writer = reader.try_clone().expect("clone the connection");
                scope.spawn(move || writer.write_all(requests.as_bytes()));
                scope.spawn(move || {
                    let responses = io::read_to_string(reader).expect("read the responses");
                    let succeeded = responses.matches("HTTP/1.1 2").count();
                    assert_eq!(succeeded, expected + 1, "{responses:.600}");
                });
            }
        });
    }

    fn send(&self, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.agents[0].http).expect("connect to the agent");
        stream
            .set_read_timeout(Some(BOUND))
            .expect("a valid timeout");
        stream
            .write_all(request.as_bytes())
            .expect("send the request");
        stream
    }
}

fn event(name: &str) -> String {
    request("POST /v1/events", &format!(r#"{{"name":"{name}"}}"#))
}

fn request(method_and_path: &str, body: &str) -> String {
    let headers = "Host: localhost\r\nContent-Type: application/json\r\nContent-Length:";
    format!(
        "{method_and_path} HTTP/1.1\r\n{headers} {}\r\n\r\n{body}",
        body.len()
    )
}
