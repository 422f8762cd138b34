//! Discovery clients, each of which reports the hosts that it would call.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::{self, File};
use std::net::{Ipv4Addr, UdpSocket};
use std::pin::Pin;
use std::process::Command;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use domain::base::iana::{Rcode, Rtype};
use domain::base::{Message, MessageBuilder, Name};
use domain::rdata::A;
use rumord::follower::{AgentClient, Follower};
use rumord::node::{Endpoint, Endpoints};
use rumord::{FollowedService, Selection};
use serde_json::{Value, json};
use support::tools::require;
use support::{BOUND, Dir, Process, binary, http};
use tower::discover::{Change, Discover};

use super::SERVICES;
use super::site::{DNS, HTTP, Site};

const PROXY: &str = "127.0.0.1:8000";

/// Host numbers, or `None` for an error.
type Hosts = Option<BTreeSet<usize>>;
type Lookup = Box<dyn FnMut() -> Hosts>;

pub struct Client {
    name: &'static str,
    /// The position in [`SERVICES`].
    pub service: usize,
    /// Whether it follows one agent, and keeps that agent's last answer.
    pub outlasts_agent: bool,
    pub latest: Hosts,
    lookup: Lookup,
}

impl Client {
    pub fn ask(&mut self) {
        let hosts = (self.lookup)();
        if hosts != self.latest {
            self.latest = hosts;
            println!("{self}");
        }
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} has {:?} for {}",
            self.name, self.latest, SERVICES[self.service]
        )
    }
}

/// Starts the clients of the first member. Call this on its host.
pub fn start(site: &Site) -> Vec<Client> {
    let _runtime = site.runtime.enter();
    let mut proxy = None;
    let mut clients = Vec::new();

    for (position, service) in SERVICES.into_iter().enumerate() {
        let selection = Selection::all().with_service(service);
        let mut add = |name, outlasts_agent, lookup| {
            clients.push(Client {
                name,
                service: position,
                outlasts_agent,
                latest: None,
                lookup,
            });
        };

        if let Some(node) = &site.node {
            add(
                "Node::follow_service",
                false,
                followed(node.follow_service(&selection)),
            );
            add(
                "Node::endpoints",
                false,
                balanced(node.endpoints(selection, host_of), ()),
            );
            continue;
        }

        add("DNS", false, Box::new(|| resolve(service)));
        add(
            "health/service",
            false,
            Box::new(|| ask_consul(service, "")),
        );
        add(
            "health/service?passing",
            false,
            Box::new(|| ask_consul(service, "?passing")),
        );
        add(
            "services?passing",
            false,
            Box::new(|| ask_natively(service, "passing")),
        );
        add(
            "services?nearby",
            false,
            Box::new(|| ask_natively(service, "nearby")),
        );
        add("service watch", true, watched(service));
        add(
            "Traefik",
            true,
            proxied(Rc::clone(proxy.get_or_insert_with(start_traefik)), service),
        );

        let agent = AgentClient::new(HTTP).unwrap();
        let follower = Follower::start([HTTP]).unwrap();
        add(
            "AgentClient",
            true,
            followed(agent.follow_service(&selection)),
        );
        add(
            "Follower::endpoints",
            false,
            balanced(follower.endpoints(selection, host_of), follower),
        );
    }
    clients
}

fn number(ip: &str) -> Option<usize> {
    Some(ip.parse::<Ipv4Addr>().ok()?.octets()[3].into())
}

fn host_of(endpoint: &Endpoint) -> Option<usize> {
    number(&endpoint.address.ip().to_string())
}

fn followed(service: FollowedService) -> Lookup {
    Box::new(move || {
        service
            .instances()
            .iter()
            .map(|found| number(&found.member_ip.to_string()))
            .collect()
    })
}

/// The lookup keeps the `source` of the endpoints alive.
fn balanced(
    mut endpoints: Endpoints<impl FnMut(&Endpoint) -> Option<usize> + Unpin + 'static>,
    source: impl Sized + 'static,
) -> Lookup {
    let mut hosts = BTreeMap::new();
    Box::new(move || {
        let _source = &source;
        let mut context = Context::from_waker(Waker::noop());
        while let Poll::Ready(change) = Pin::new(&mut endpoints).poll_discover(&mut context) {
            match change?.ok()? {
                Change::Insert(key, host) => hosts.insert(key, host),
                Change::Remove(key) => hosts.remove(&key),
            };
        }
        hosts.values().copied().collect()
    })
}

fn resolve(service: &str) -> Hosts {
    let mut query = MessageBuilder::new_vec().question();
    let name = Name::vec_from_str(&format!("{service}.service.rumord")).unwrap();
    query.push((name, Rtype::A)).unwrap();

    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(BOUND)).unwrap();
    socket.send_to(query.as_slice(), DNS).unwrap();

    let mut bytes = [0; 512];
    let length = socket.recv(&mut bytes).unwrap();
    let response = Message::from_octets(&bytes[..length])
        .ok()
        .filter(|response| response.header().rcode() == Rcode::NOERROR)?;
    let records = response.answer().unwrap().limit_to::<A>();
    records
        .map(|record| number(&record.ok()?.data().to_string()))
        .collect()
}

/// Drops the entries with a check that does not pass, as consul-template does.
fn ask_consul(service: &str, query: &str) -> Hosts {
    let entries = http::Client::new(HTTP).json(&format!("/v1/health/service/{service}{query}"))?;
    let passes = |entry: &&Value| {
        entry["Checks"]
            .as_array()
            .unwrap()
            .iter()
            .all(|check| check["Status"] == "passing")
    };
    entries
        .as_array()?
        .iter()
        .filter(passes)
        .map(|entry| number(entry["Node"]["Address"].as_str()?))
        .collect()
}

fn ask_natively(service: &str, flag: &str) -> Hosts {
    listed(&http::Client::new(HTTP).json(&format!("/v1/services?service={service}&{flag}"))?)
}

fn listed(list: &Value) -> Hosts {
    list["instances"]
        .as_array()?
        .iter()
        .map(|instance| number(instance["address"].as_str()?))
        .collect()
}

fn watched(service: &str) -> Lookup {
    let dir = Dir::new();
    let mut command = binary::command();
    command.args(["service", "watch", service, "--http", HTTP]);
    let watch = Process::spawn(command.stdout(File::create(dir.path("lists")).unwrap()));

    Box::new(move || {
        let _watch = &watch;
        let lists = fs::read_to_string(dir.path("lists")).unwrap();
        let last = lists
            .split_inclusive('\n')
            .rfind(|line| line.ends_with('\n'))?;
        listed(&serde_json::from_str(last).unwrap())
    })
}

fn start_traefik() -> Rc<(Process, Dir)> {
    let catalog = json!({
        "endpoint": {"address": HTTP},
        "watch": true,
        "defaultRule": "PathPrefix(`/{{ .Name }}`)",
    });
    let settings = json!({
        "global": {"checkNewVersion": false, "sendAnonymousUsage": false},
        "entryPoints": {"web": {"address": PROXY}},
        "providers": {"providersThrottleDuration": "100ms", "consulCatalog": catalog},
    });

    let dir = Dir::new();
    let mut command = Command::new(require("traefik"));
    command.args([
        "--configfile",
        &dir.write("traefik.yml", &settings.to_string()),
    ]);
    Rc::new((Process::spawn(command.env_clear()), dir))
}

/// Sends enough requests to reach every backend in turn.
fn proxied(proxy: Rc<(Process, Dir)>, service: &'static str) -> Lookup {
    let client = http::Client::new(PROXY);
    Box::new(move || {
        let _proxy = &proxy;
        let answers: Vec<_> = (0..9)
            .map(|_| client.get(&format!("/{service}")))
            .collect::<Option<_>>()?;
        match answers.iter().all(|answer| answer.status == 404) {
            true => Some(BTreeSet::new()),
            false => answers.iter().map(|answer| number(&answer.body)).collect(),
        }
    })
}
