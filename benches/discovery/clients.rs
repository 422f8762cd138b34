//! HTTP and DNS clients of one agent.

use std::io::Read;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use domain::base::iana::{Rcode, Rtype};
use domain::base::{Message, MessageBuilder, Name};
use domain::rdata::A;
use serde::de::IgnoredAny;
use support::{BOUND, http, poll};

/// The ports of agent 0. Other agents add their index.
pub const HTTP_PORT: usize = 11_000;
pub const DNS_PORT: usize = 12_000;

/// The longest wait of a blocking query.
pub const WAIT_MAX: Duration = Duration::from_secs(300);

/// The loopback address with this port.
pub fn address(port: usize) -> String {
    format!("127.0.0.1:{port}")
}

/// An HTTP client that keeps its connection open.
pub struct Http {
    client: ureq::Agent,
    origin: String,
    /// The body of the latest response.
    body: Vec<u8>,
    /// The `X-Consul-Index` of the latest response.
    consul_index: u64,
}

impl Http {
    pub fn new(agent: usize) -> Self {
        let config = http::config()
            .http_status_as_error(true)
            .timeout_global(None)
            .timeout_recv_response(Some(WAIT_MAX + BOUND));
        Http {
            client: config.build().into(),
            origin: format!("http://{}", address(HTTP_PORT + agent)),
            body: Vec::new(),
            consul_index: 0,
        }
    }

    /// Returns the body of a successful response.
    pub fn get(&mut self, path: &str) -> Option<&[u8]> {
        let response = self
            .client
            .get(format!("{}{path}", self.origin))
            .call()
            .ok()?;

        let index = response.headers().get("X-Consul-Index");
        self.consul_index = index
            .and_then(|header| header.to_str().ok()?.parse().ok())
            .unwrap_or(0);

        self.body.clear();
        response
            .into_body()
            .into_reader()
            .read_to_end(&mut self.body)
            .ok()?;
        Some(&self.body)
    }

    /// Like `get`, but blocks for up to `wait` while the previous response is current. `path` must
    /// have a query string.
    pub fn get_next(&mut self, path: &str, wait: Duration) -> Option<&[u8]> {
        self.get(&format!(
            "{path}&index={}&wait={}s",
            self.consul_index,
            wait.as_secs()
        ))
    }

    /// The length of the JSON list at `path`.
    pub fn count(&mut self, path: &str) -> Option<usize> {
        let list: Vec<IgnoredAny> = serde_json::from_slice(self.get(path)?).ok()?;
        Some(list.len())
    }

    /// Sends a request that must succeed.
    pub fn put(&mut self, path: &str, body: &str) {
        self.client
            .put(format!("{}{path}", self.origin))
            .send(body)
            .expect(path);
    }

    /// Waits until `path` returns a JSON list of this length.
    pub fn await_list(&mut self, path: &str, length: usize) {
        poll(path, || (self.count(path)? == length).then_some(()));
    }
}

/// Repeats an A query for one service, without EDNS.
pub struct Dns {
    socket: UdpSocket,
    query: Vec<u8>,
}

impl Dns {
    pub fn new(agent: usize, service: &str) -> Self {
        Self::for_name(agent, &format!("{service}.service.consul"))
    }

    /// Like `new`, for a whole name.
    pub fn for_name(agent: usize, name: &str) -> Self {
        let socket = UdpSocket::bind(address(0)).expect("a free port");
        socket
            .connect(address(DNS_PORT + agent))
            .expect("loopback is up");
        socket
            .set_read_timeout(Some(BOUND))
            .expect("a valid timeout");

        let name = Name::vec_from_str(name).expect("a valid name");
        let mut query = MessageBuilder::new_vec().question();
        query.push((name, Rtype::A)).expect("the question fits");
        Dns {
            socket,
            query: query.finish(),
        }
    }

    /// Sends the query and counts the answer's records.
    pub fn answers(&self) -> u16 {
        self.try_answers().expect("the query does not fail")
    }

    /// Like `answers`, but `None` for SERVFAIL.
    pub fn try_answers(&self) -> Option<u16> {
        self.send_query(|message| {
            (message.header().rcode() != Rcode::SERVFAIL).then(|| message.header_counts().ancount())
        })
    }

    /// Sends the query and returns the answer's addresses.
    #[cfg_attr(not(target_os = "linux"), expect(dead_code))]
    pub fn addresses(&self) -> Vec<Ipv4Addr> {
        self.send_query(|message| {
            let records = message.answer().expect("an answer section").limit_to::<A>();
            records
                .flatten()
                .map(|record| record.data().addr())
                .collect()
        })
    }

    fn send_query<T>(&self, read: impl FnOnce(&Message<[u8]>) -> T) -> T {
        let mut buffer = [0; 512];
        self.socket.send(&self.query).expect("the query is sent");
        let length = self.socket.recv(&mut buffer).expect("the agent answers");
        read(Message::from_slice(&buffer[..length]).expect("a DNS message"))
    }
}
