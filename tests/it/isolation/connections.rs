//! Connections that wait take little memory, and last as long as their clients.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::crypto::ring::kx_group;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use support::{Agent, BOUND, Dir, cpu, namespace, poll, tools};

/// A connection that is kept alive.
struct Client<S>(BufReader<S>);

impl<S: Read + Write> Client<S> {
    fn new(stream: S) -> Self {
        Client(BufReader::with_capacity(256, stream))
    }

    fn send(&mut self, requests: &[(&str, &str)]) {
        let text = |(line, body): &(&str, &str)| {
            let length = body.len();
            format!(
                "{line} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
                 Content-Length: {length}\r\n\r\n{body}"
            )
        };
        let text: String = requests.iter().map(text).collect();
        self.0.get_mut().write_all(text.as_bytes()).unwrap();
    }

    /// Reads the head of a response, and returns it with its `Content-Length`.
    fn any_head(&mut self) -> (String, usize) {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(self.0.read_line(&mut head).unwrap() > 0, "{head:?}");
        }
        let mut lines = head.lines();
        let length = lines.find_map(|line| line.strip_prefix("Content-Length: "));
        let length = length.expect(&head).parse().unwrap();
        (head, length)
    }

    /// Reads the head of a success and returns its `Content-Length`.
    fn head(&mut self) -> usize {
        let (head, length) = self.any_head();
        assert!(head.starts_with("HTTP/1.1 200"), "{head}");
        length
    }

    fn text(&mut self, length: usize) -> String {
        let mut text = vec![0; length];
        self.0.read_exact(&mut text).unwrap();
        String::from_utf8(text).unwrap()
    }

    fn body(&mut self) -> String {
        let length = self.head();
        self.text(length)
    }

    /// The body of the response to `request`, which has been sent. An agent that gets too little processor time
    /// refuses the requests that have queued for three seconds, and tells their clients to ask again.
    fn body_when_served(&mut self, request: &str) -> String {
        poll("the agent serves the request", || {
            let (head, length) = self.any_head();
            let body = self.text(length);
            if head.starts_with("HTTP/1.1 503") && head.contains("Retry-After") {
                self.send(&[(request, "")]);
                return None;
            }
            assert!(head.starts_with("HTTP/1.1 200"), "{head}");
            Some(body)
        })
    }

    fn call(&mut self, line: &str, body: &str) -> String {
        self.send(&[(line, body)]);
        self.body()
    }

    /// The request line that blocks until the member table changes.
    fn watch(&mut self) -> String {
        let table = self.call("GET /v1/members", "");
        let table: serde_json::Value = serde_json::from_str(&table).unwrap();
        format!("GET /v1/members?index={}", table["index"])
    }
}

fn connect(agent: &Agent) -> TcpStream {
    let stream = TcpStream::connect(&agent.http).unwrap();
    stream.set_read_timeout(Some(BOUND)).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

#[test]
fn pipelined_requests_are_answered_in_order_on_every_connection() {
    let agent = Agent::start("n1", &[]);
    let mut clients = Vec::from_iter((0..140).map(|_| Client::new(connect(&agent))));
    for (number, client) in clients.iter_mut().enumerate() {
        let tags = format!(r#"{{"n":"{number}"}}"#);
        let brief = format!("{}&wait=1ms", client.watch());
        let padded = format!("{tags:2000}");
        client.send(&[
            (&brief, ""),
            ("PUT /v1/self/tags", &padded),
            ("HEAD /v1/members", ""),
            ("GET /livez", ""),
        ]);
        assert!(client.body().contains("\"members\""));
        assert_eq!(client.body(), tags);
        assert!(client.head() > 0);
        assert_eq!(client.body(), "ok\n");
    }
}

/// Returns the memory of each of `count` watchers, after a change has woken them all at once.
fn kib_per_watcher<S: Read + Write>(agent: &Agent, count: u64, connect: impl Fn() -> S) -> u64 {
    let mut writer = Client::new(connect());
    writer.call("PUT /v1/self/tags", r#"{"v":"0"}"#);
    let (watch, before) = (writer.watch(), agent.peak_kib());
    let block = |_| {
        let mut client = Client::new(connect());
        client.send(&[(&watch, "")]);
        client
    };
    let mut watchers = Vec::from_iter((0..count).map(block));
    Client::new(connect()).call("PUT /v1/self/tags", r#"{"v":"1"}"#);
    for watcher in &mut watchers {
        assert!(watcher.body_when_served(&watch).contains(r#""v":"1""#));
    }
    let each = (agent.peak_kib() - before) / count;
    println!("a watcher takes {each} KiB");
    each
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_watcher_takes_a_few_kilobytes() {
    let _turn = cpu::heavy();
    let agent = Agent::start("n1", &[]);
    assert!(kib_per_watcher(&agent, 4096, || connect(&agent)) < 24);
}

/// An agent with TLS, and a function that prepares a connection to it.
fn start_with_tls() -> (
    Agent,
    impl Fn(&Agent) -> StreamOwned<ClientConnection, TcpStream>,
) {
    let (dir, own) = (Dir::new(), ["localhost".to_owned()]);
    // Signatures and key exchanges default to P-384, with which 800 handshakes can take longer than
    // the agent's timeout for one.
    let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
    let own = CertificateParams::new(own)
        .unwrap()
        .self_signed(&pair)
        .unwrap();
    let certificate = dir.write("server.crt", &own.pem());
    let key = dir.secret("server.key", &pair.serialize_pem());
    let agent = Agent::start("n1", &["--tls-cert", &certificate, "--tls-key", &key]);
    let mut roots = RootCertStore::empty();
    roots.add(own.der().clone()).unwrap();
    let mut provider = Arc::unwrap_or_clone(crate::tls_provider());
    provider.kx_groups = vec![kx_group::X25519];
    let config = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let config = Arc::new(config.with_no_client_auth());
    (agent, move |agent: &Agent| {
        let tls = ClientConnection::new(Arc::clone(&config), "localhost".try_into().unwrap());
        StreamOwned::new(tls.unwrap(), connect(agent))
    })
}

#[test]
#[ignore = "slow"]
fn slow_tls_adds_only_its_own_state_to_a_watcher() {
    let _turn = cpu::heavy();
    let (agent, connect) = start_with_tls();
    assert!(kib_per_watcher(&agent, 1024, || connect(&agent)) < 34);
}

#[test]
#[ignore = "slow"]
fn slow_tls_connections_that_open_together_stay_open_for_their_first_request() {
    let _turn = cpu::exclusive();
    let (agent, connect) = start_with_tls();
    let mut streams = Vec::from_iter((0..800).map(|_| connect(&agent)));
    for stream in &mut streams {
        stream.conn.write_tls(&mut stream.sock).unwrap();
    }
    for stream in &mut streams {
        stream.conn.complete_io(&mut stream.sock).unwrap();
    }
    for stream in streams {
        assert_eq!(Client::new(stream).call("GET /livez", ""), "ok\n");
    }
}

#[test]
#[ignore = "slow, and needs nft and namespaces"]
fn slow_streams_of_vanished_clients_end_and_those_of_quiet_ones_stay() {
    namespace::isolate(|| {
        tools::require("nft");
        let agent = Agent::start("n1", &[]);
        let open = || {
            let mut stream = connect(&agent);
            let request = "GET /v1/events HTTP/1.0\r\nAccept: text/event-stream\r\n\r\n";
            stream.write_all(request.as_bytes()).unwrap();
            let mut status = [0; 12];
            stream.read_exact(&mut status).unwrap();
            status.ends_with(b"200").then_some(stream)
        };
        let mut streams = Vec::from_iter(std::iter::from_fn(open).take(1000));
        let quiet = streams.pop().unwrap();
        assert_eq!(streams.len(), 63);
        let ports = streams
            .iter()
            .map(|it| it.local_addr().unwrap().port().to_string());
        let ports = Vec::from_iter(ports).join(",");
        let rules = format!(
            "table inet vanish {{ chain input {{ type filter hook input priority 0; \
             tcp dport {{ {ports} }} drop; }}; }}\n"
        );
        tools::clean(&tools::run("nft", &["-f", "-"], &rules));
        agent
            .post("/v1/events", r#"{"name": "unacknowledged"}"#)
            .unwrap();
        // Keep the new ones open, so that each needs the place of a vanished one.
        let _new = Vec::from_iter(streams.iter().map(|_| poll("a free stream", open)));
        agent.post("/v1/events", r#"{"name": "late"}"#).unwrap();
        let mut lines = BufReader::new(quiet).lines().map(Result::unwrap);
        assert!(lines.any(|line| line.contains("late")));
    });
}
