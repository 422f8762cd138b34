//! A sample of one member's answers to its clients.

use std::collections::BTreeSet;
use std::fmt;

use rumord::Ring;
use serde_json::Value;

/// The number of keys whose owners are compared. Every member of a routine owns some of them.
const KEYS: usize = 32;

/// The lookups for one sample, in addition to the ring and the event log.
pub struct Questions {
    pub services: BTreeSet<String>,
    pub wants_problems: bool,
}

/// One member's answers to the observer's questions.
pub struct Sample {
    pub lookups: Vec<(Lookup, Answer<BTreeSet<Instance>>)>,
    /// The owner of each key.
    pub owners: Answer<Vec<String>>,
    /// The log entries since the previous sample.
    pub log: Vec<Entry>,
    /// This is empty unless the questions ask for problems.
    pub problems: Vec<Problem>,
}

pub type Answer<T> = Result<T, Failure>;

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Failure {
    /// The member answered with an error, such as 503 or SERVFAIL.
    Error,
    /// The member did not answer.
    Silence,
}

/// A request for the healthy instances of a service.
pub struct Lookup {
    pub interface: Interface,
    pub service: String,
}

#[derive(Clone, Copy)]
pub enum Interface {
    Http,
    Dns,
    Library,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instance {
    pub member: String,
    pub service: String,
    pub port: u16,
}

/// An entry of a member's event log.
pub enum Entry {
    Event { name: String },
    Gap { origin: String },
    Death { member: String },
}

/// A problem that a member lists.
pub struct Problem {
    pub title: String,
    /// The members concerned.
    pub members: Vec<String>,
}

/// The owner of each key. An empty ring is an error.
pub fn owners(ring: &Ring) -> Answer<Vec<String>> {
    let owner = |key| Some(ring.owner(format!("key-{key}"))?.to_string());
    Option::from_iter((0..KEYS).map(owner)).ok_or(Failure::Error)
}

impl Lookup {
    pub fn new(interface: Interface, service: &str) -> Self {
        let service = service.into();
        Lookup { interface, service }
    }
}

impl Instance {
    pub fn new(member: &str, service: &str, port: u16) -> Self {
        Instance {
            member: member.into(),
            service: service.into(),
            port,
        }
    }

    /// The instances in a `body` from `/v1/services`.
    pub fn all_in(body: &Value) -> BTreeSet<Self> {
        let instance = |entry: &Value| {
            let port = entry["port"].as_u64().unwrap().try_into().unwrap();
            let text = |field: &str| entry[field].as_str().unwrap();
            Instance::new(text("member"), text("service"), port)
        };
        body["instances"]
            .as_array()
            .unwrap()
            .iter()
            .map(instance)
            .collect()
    }
}

impl fmt::Display for Lookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let interface = match self.interface {
            Interface::Http => "HTTP lookup",
            Interface::Dns => "DNS lookup",
            Interface::Library => "lookup",
        };
        write!(f, "{interface} of {}", self.service)
    }
}

impl fmt::Display for Instance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.member, self.port)
    }
}
