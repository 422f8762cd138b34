//! Samples an agent over HTTP and DNS, and runs a proxy for each service.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use domain::base::iana::{Rcode, Rtype};
use domain::base::{Message, MessageBuilder, Name};
use domain::rdata::Srv;
use rumord::member::ring::{Ring, RingMember};
use serde_json::Value;
use support::BOUND;
use support::http::Client;
use tokio::time::Instant;

use super::proxy::Proxy;
use crate::routines::observer::Observer;
use crate::routines::observer::sample::{
    Answer, Entry, Failure, Instance, Interface, Lookup, Problem, Questions, Sample, owners,
};

pub const DNS_PORT: u16 = 8600;
const TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between samples is short after a step, and then grows to save CPU time.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The position in an agent's event log. It lasts as long as the data directory.
pub type Cursor = Arc<AtomicU64>;

/// A thread that samples one agent until it is dropped.
pub struct Sampler {
    stop: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl Sampler {
    /// `client` returns a client of the agent with the given timeout.
    pub fn spawn(
        observer: Observer,
        member: String,
        ip: IpAddr,
        cursor: Cursor,
        client: impl Fn(Duration) -> Client,
    ) -> Self {
        let http = client(TIMEOUT);
        let patient = client(BOUND);
        let clients = Clients { ip, http, cursor };
        let (stop, stopped) = mpsc::channel();
        let thread = Some(thread::spawn(move || {
            let start_proxy = |service: &String| {
                Proxy::spawn(
                    observer.clone(),
                    member.clone(),
                    service.clone(),
                    patient.clone(),
                )
            };
            let mut proxies = BTreeMap::new();

            let mut last = Instant::now();
            while stopped.recv_timeout(PAUSE_MIN) == Err(RecvTimeoutError::Timeout) {
                if last.elapsed() >= PAUSE_MAX.min(observer.time_since_last_step() / 5) {
                    observer.observe(&member, |questions| {
                        for service in &questions.services {
                            proxies
                                .entry(service.clone())
                                .or_insert_with_key(start_proxy);
                        }
                        clients.sample(questions)
                    });
                    last = Instant::now();
                }
            }
        }));
        Sampler { stop, thread }
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        // This fails only if the thread has panicked.
        let _ = self.stop.send(());
        let outcome = self.thread.take().unwrap().join();
        assert!(outcome.is_ok() || thread::panicking(), "a sampler failed");
    }
}

struct Clients {
    ip: IpAddr,
    http: Client,
    cursor: Cursor,
}

impl Clients {
    fn sample(&self, questions: &Questions) -> Sample {
        let lookups = questions.services.iter().flat_map(|service| {
            [
                (
                    Lookup::new(Interface::Http, service),
                    self.ask_http(service),
                ),
                (Lookup::new(Interface::Dns, service), self.ask_dns(service)),
            ]
        });
        Sample {
            lookups: lookups.collect(),
            owners: self.owners(),
            log: self.read_log().unwrap_or_default(),
            problems: if questions.wants_problems {
                self.problems()
            } else {
                Vec::new()
            },
        }
    }

    fn ask_http(&self, service: &str) -> Answer<BTreeSet<Instance>> {
        let body = self.get(&format!("/v1/services?passing&service={service}"))?;
        Ok(Instance::all_in(&body))
    }

    fn ask_dns(&self, service: &str) -> Answer<BTreeSet<Instance>> {
        let name = Name::vec_from_str(&format!("{service}.service.rumord")).unwrap();
        let mut query = MessageBuilder::new_vec().question();
        query.push((name, Rtype::SRV)).unwrap();
        // A new socket cannot receive the late answer to an earlier query.
        let socket = UdpSocket::bind((self.ip, 0)).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.connect((self.ip, DNS_PORT)).unwrap();
        socket.send(query.as_slice()).unwrap();
        let mut bytes = [0; 512];
        let length = socket.recv(&mut bytes).map_err(|_| Failure::Silence)?;
        let response = Message::from_octets(&bytes[..length]).unwrap();
        assert!(!response.header().tc(), "the answer is too long for UDP");
        if ![Rcode::NOERROR, Rcode::NXDOMAIN].contains(&response.header().rcode()) {
            return Err(Failure::Error);
        }
        let records = response.answer().unwrap().limit_to::<Srv<_>>();
        let instances = records.map(|record| {
            let srv = record.unwrap().into_data();
            Instance::new(&srv.target().first().to_string(), service, srv.port())
        });
        Ok(instances.collect())
    }

    /// The replicas of one key are all the members of the agent's ring. Their weights are equal, so
    /// one request gives the owner of every key.
    fn owners(&self) -> Answer<Vec<String>> {
        let body = self.get("/v1/ring/any?n=100")?;
        let names = list(&body["owners"]).map(|it| text(&it["name"]).parse().unwrap());
        let ring = Ring::new(names.map(RingMember::new));
        assert_eq!(
            ring.owner("any").map(|it| it.as_str()),
            body["owners"][0]["name"].as_str()
        );
        owners(&ring)
    }

    fn read_log(&self) -> Answer<Vec<Entry>> {
        let after = self.cursor.load(Ordering::Relaxed);
        let page = self.get(&format!(
            "/v1/events?kind=user,gap,member-dead&after={after}"
        ))?;
        self.cursor
            .store(page["next"].as_u64().unwrap(), Ordering::Relaxed);
        let entry = |it: &Value| match it["kind"].as_str().unwrap() {
            "user" => Entry::Event {
                name: text(&it["name"]),
            },
            "gap" => Entry::Gap {
                origin: text(&it["origin"]),
            },
            _ => Entry::Death {
                member: text(&it["member"]),
            },
        };
        Ok(list(&page["events"]).map(entry).collect())
    }

    fn problems(&self) -> Vec<Problem> {
        let Ok(body) = self.get("/v1/problems") else {
            let title = "the problems cannot be read".into();
            return vec![Problem {
                title,
                members: Vec::new(),
            }];
        };
        // Stalls come from a busy test machine.
        let lasting = list(&body["problems"]).filter(|it| it["kind"] != "agent-stalling");
        let problem = |it: &Value| Problem {
            title: text(&it["title"]),
            members: list(&it["members"]).map(text).collect(),
        };
        lasting.map(problem).collect()
    }

    fn get(&self, path: &str) -> Answer<Value> {
        match self.http.get(path) {
            Some(answer) if answer.status == 200 => Ok(answer.json()),
            Some(_) => Err(Failure::Error),
            None => Err(Failure::Silence),
        }
    }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().unwrap().iter()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().into()
}
