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
use rumord::{FollowedService, Node, Selection};
use serde_json::{Value, json};
use support::netns::v4;
use support::tools::require;
use support::{Answer, BOUND, Dir, Process, binary, http};
use tower::discover::{Change, Discover};

use super::site::{HTTP, SHARED_ROUTE, Site};
use super::{Expected, SERVICES};

const PROXY: &str = "127.0.0.1:8000";

/// Host numbers, or `None` for an error.
type Hosts = Option<BTreeSet<usize>>;
type Lookup = Box<dyn FnMut() -> Hosts>;

pub struct Client {
    name: &'static str,
    /// One of the [`SERVICES`], or the [`SHARED_ROUTE`].
    service: &'static str,
    when_hidden: WhenHidden,
    /// Whether it follows one agent, and keeps that agent's last answer.
    pub outlasts_agent: bool,
    pub latest: Hosts,
    lookup: Lookup,
}

/// A client's result if its member is isolated, and reaches no instance.
#[derive(Clone, Copy)]
enum WhenHidden {
    /// The lookup fails, or the proxy's request does.
    Fails,
    KeepsAll,
    /// The client keeps the last list before the lookups failed.
    KeepsSome,
}

/// The backends of one client.
#[derive(Default)]
pub struct Wanted {
    pub hosts: BTreeSet<usize>,
    pub is_hidden: bool,
}

impl Client {
    fn new(name: &'static str, service: &'static str, lookup: Lookup) -> Self {
        Client {
            name,
            service,
            when_hidden: WhenHidden::Fails,
            outlasts_agent: false,
            latest: None,
            lookup,
        }
    }

    fn when_hidden(self, when_hidden: WhenHidden) -> Self {
        Client {
            when_hidden,
            ..self
        }
    }

    fn outlasting_agent(self) -> Self {
        Client {
            outlasts_agent: true,
            ..self
        }
    }

    pub fn ask(&mut self) {
        let hosts = (self.lookup)();
        if hosts != self.latest {
            self.latest = hosts;
            println!("{self}");
        }
    }

    pub fn wanted(&self, expected: [Expected; 2]) -> Wanted {
        let mut wanted = Wanted::default();
        for (service, expected) in SERVICES.into_iter().zip(expected) {
            if [service, SHARED_ROUTE].contains(&self.service) {
                let (Expected::Offered(hosts) | Expected::Hidden(hosts)) = expected;
                wanted.hosts.extend(hosts);
                wanted.is_hidden |= matches!(expected, Expected::Hidden(_));
            }
        }
        wanted
    }

    pub fn has(&self, expected: [Expected; 2]) -> bool {
        let wanted = self.wanted(expected);
        let latest = self.latest.as_ref();
        match self.when_hidden {
            WhenHidden::Fails if wanted.is_hidden => latest.is_none(),
            WhenHidden::KeepsSome if wanted.is_hidden => {
                latest.is_some_and(|hosts| hosts.is_subset(&wanted.hosts))
            }
            _ => latest == Some(&wanted.hosts),
        }
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} has {:?} for {}",
            self.name, self.latest, self.service
        )
    }
}

/// Starts the clients of the first member. Call this on its host.
pub fn start(site: &Site) -> Vec<Client> {
    let _runtime = site.runtime.enter();
    if let Some(node) = &site.node {
        return SERVICES
            .into_iter()
            .flat_map(|service| of_node(node, service))
            .collect();
    }

    let mut clients = Vec::from_iter(SERVICES.into_iter().flat_map(of_agent));
    let proxy = start_traefik();
    for route in SERVICES.into_iter().chain([SHARED_ROUTE]) {
        let lookup = proxied(Rc::clone(&proxy), route);
        clients.push(Client::new("Traefik", route, lookup).outlasting_agent());
    }
    clients
}

fn of_node(node: &Node, service: &'static str) -> [Client; 2] {
    let selection = Selection::all().with_service(service);
    let list = followed(node.follow_service(&selection));
    let endpoints = balanced(node.endpoints(selection, host_of), ());
    [
        ("Node::follow_service", list),
        ("Node::endpoints", endpoints),
    ]
    .map(|(name, lookup)| Client::new(name, service, lookup).when_hidden(WhenHidden::KeepsAll))
}

fn of_agent(service: &'static str) -> [Client; 8] {
    let client = |name, lookup| Client::new(name, service, lookup);
    let consul = |query| -> Lookup { Box::new(move || ask_consul(service, query)) };
    let native = |flag| -> Lookup { Box::new(move || ask_natively(service, flag)) };

    let selection = Selection::all().with_service(service);
    let list = followed(AgentClient::new(HTTP).unwrap().follow_service(&selection));
    let follower = Follower::start([HTTP]).unwrap();
    let endpoints = balanced(follower.endpoints(selection, host_of), follower);

    [
        client("DNS", Box::new(|| resolve(service))),
        client("health/service", consul("")).when_hidden(WhenHidden::KeepsAll),
        client("health/service?passing", consul("?passing")),
        client("services?passing", native("passing")),
        client("services?nearby", native("nearby")),
        client("service watch", watched(service))
            .when_hidden(WhenHidden::KeepsSome)
            .outlasting_agent(),
        client("AgentClient", list)
            .when_hidden(WhenHidden::KeepsAll)
            .outlasting_agent(),
        client("Follower::endpoints", endpoints).when_hidden(WhenHidden::KeepsAll),
    ]
}

pub fn number(ip: &str) -> Option<usize> {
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

pub fn resolve(service: &str) -> Hosts {
    let mut query = MessageBuilder::new_vec().question();
    let name = Name::vec_from_str(&format!("{service}.service.rumord")).unwrap();
    query.push((name, Rtype::A)).unwrap();

    let socket = UdpSocket::bind((v4(1), 0)).unwrap();
    socket.set_read_timeout(Some(BOUND)).unwrap();
    socket.send_to(query.as_slice(), (v4(1), 53)).unwrap();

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
        "serversTransport": {"forwardingTimeouts": {"dialTimeout": "1s", "responseHeaderTimeout": "2s"}},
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
        let is_no_failure = |answer: &Answer| matches!(answer.status, 200 | 404);
        let answers: Vec<_> = (0..9)
            .map(|_| client.get(&format!("/{service}")).filter(is_no_failure))
            .collect::<Option<_>>()?;
        match answers.iter().all(|answer| answer.status == 404) {
            true => Some(BTreeSet::new()),
            false => answers.iter().map(|answer| number(&answer.body)).collect(),
        }
    })
}
