//! Names outside the zone, with the real server and mock recursors.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::AsyncWriteExt;
use tokio::net::UdpSocket;

use super::aliases::{answers, with_instances};
use super::mock::{Mock, reply};
use super::serving::{Server, loopback, receive, send, start_on};
use super::{mock, *};
use crate::daemon::dns::server::responder::{Responder, Step};
use crate::daemon::dns::{Options, Policy, Served, Sockets, relay_untrusted};
use crate::telemetry::Metrics;
use crate::util::test_clock;

/// The usual members, and a service for each kind of name that the mock knows.
fn snapshot() -> Snapshot {
    with_instances(&[
        ("db", "db.example"),
        ("db", "db.example"),
        ("via", "db.service.rumord"),
        ("gone", "gone.example"),
        ("broken", "broken.example"),
        ("cycle", "cycle.example"),
        ("back", "back.example"),
        ("many", "many.example"),
        ("silent", "silent.example"),
        ("half", "silent.example"),
        ("half", "a.example"),
        ("empty", "empty.example"),
        ("named", "broken.example"),
        ("named", "n2.node.rumord"),
        ("outside", "broken.example"),
        ("outside", "db.example"),
        ("numbered", "broken.example"),
        ("numbered", "10.0.0.2"),
    ])
}

fn start_with(sockets: Sockets, recursors: &[SocketAddr]) -> Server {
    let options = Options {
        recursors: recursors.to_vec(),
        ..Options::default()
    };
    start_on(vec![sockets], snapshot(), "rumord", options)
}

async fn start(recursors: &[SocketAddr]) -> Server {
    start_with(loopback(), recursors)
}

impl Server {
    async fn ask(&self, name: &str, kind: Rtype) -> Response {
        self.by_datagram(&question(name, kind, None)).await
    }

    async fn by_stream(&self, name: &str) -> Response {
        let mut stream = self.connect().await;
        send(&mut stream, &question(name, Rtype::A, None)).await;
        // The response must outlast the end of the client's direction.
        stream.shutdown().await.unwrap();
        receive(&mut stream).await
    }

    fn sent(&self, outcome: &str) -> f64 {
        self.metric("rumord_dns_recursor_queries_total", outcome)
    }
}

/// A responder without sockets, so that clients can have any address. It forwards for 172.17/16.
fn responder(recursor: SocketAddr) -> Responder {
    let view = View::of(&snapshot());
    let served = Served {
        table: Arc::new(move || view.clone()),
        zone: "rumord".parse().unwrap(),
        policy: Policy::default(),
        metrics: Arc::new(Metrics::new()),
    };
    let options = Options {
        recursors: vec![recursor],
        may_forward: Box::new(|ip| ip.to_string().starts_with("172.17.")),
        ..Options::default()
    };
    Responder::new(served, options)
}

fn begin(responder: &Responder, client: &str, name: &str) -> Step {
    let client = Client::new(Transport::Udp, client.parse().unwrap(), None);
    responder.start(&question(name, Rtype::A, None), client)
}

async fn end(responder: &Responder, step: Step) -> Response {
    let bytes = match step {
        Step::Done(bytes) => bytes,
        Step::Deferred(deferred) => responder.finish(deferred.wait().await),
    };
    Response(Message::from_octets(bytes.unwrap()).unwrap())
}

#[tokio::test]
async fn an_outside_alias_gets_its_chain_and_addresses() {
    let mock = Mock::usual().await;
    let server = start(&[mock.address]).await;
    for (kind, ip) in [(Rtype::A, "192.0.2.1"), (Rtype::AAAA, "2001:db8::1")] {
        let response = server.ask("via.service.rumord", kind).await;
        let expected = [
            "via.service db.service",
            "db.service db.example.",
            "db.example. real.example.",
            &format!("real.example. {ip}"),
        ];
        assert_eq!(answers(&response), expected);
        assert!(response.0.header().aa() && response.0.header().ra());
        assert_eq!(response.texts().len(), 4, "all have the zone's TTL");
    }
    let alias = server.ask("db.service.rumord", Rtype::CNAME).await;
    assert_eq!(answers(&alias), ["db.service db.example."]);
    assert_eq!(mock.queries().len(), 2);
}

#[tokio::test]
async fn only_a_failed_aaaa_lookup_of_a_name_with_ipv4_addresses_is_no_error() {
    for (failing, working, code) in [
        (Rtype::AAAA, Rtype::A, Some(Rcode::REFUSED)),
        (Rtype::AAAA, Rtype::A, None),
        (Rtype::A, Rtype::AAAA, Some(Rcode::SERVFAIL)),
    ] {
        let mock = Mock::start(
            move |query, transport| match query.qtype() == Some(failing) {
                true => Vec::from_iter(code.map(|code| reply(query, code, &[]))),
                false => mock::usual(query, transport),
            },
        )
        .await;
        let server = start(&[mock.address]).await;

        let bare = server.ask("db.service.rumord", failing).await;
        if failing == Rtype::AAAA {
            assert_eq!(bare.code(), OptRcode::NOERROR);
            assert_eq!(answers(&bare), ["db.service db.example."]);
        } else {
            assert_eq!(bare.code(), OptRcode::SERVFAIL);
        }
        assert_eq!(
            answers(&server.ask("db.service.rumord", working).await).len(),
            3
        );

        for name in ["empty.service.rumord", "broken.service.rumord"] {
            assert_eq!(server.ask(name, failing).await.code(), OptRcode::SERVFAIL);
        }
    }
}

#[tokio::test]
async fn an_alias_without_addresses_stays_bare() {
    let mock = Mock::usual().await;
    let server = start(&[mock.address]).await;
    for name in ["gone", "empty", "cycle"] {
        let response = server
            .ask(&format!("{name}.service.rumord"), Rtype::A)
            .await;
        assert_eq!(
            answers(&response),
            [format!("{name}.service {name}.example.")]
        );
    }
}

#[tokio::test]
async fn failed_recursors_fail_only_recursive_queries_for_addresses() {
    let mock = Mock::usual().await;
    let server = start(&[mock.address]).await;
    let broken = "broken.service.rumord";
    for response in [
        server.ask(broken, Rtype::A).await,
        server.ask(broken, Rtype::AAAA).await,
        server.by_stream(broken).await,
        server.ask("silent.service.rumord", Rtype::A).await,
    ] {
        assert_eq!(
            (response.code(), response.counts()),
            (OptRcode::SERVFAIL, [0; 3])
        );
    }
    assert_eq!(server.count("forward-failed"), 4.0);
    let mut iterative = question(broken, Rtype::A, None);
    domain::base::Header::for_message_slice_mut(&mut iterative).set_rd(false);
    for response in [
        server.by_datagram(&iterative).await,
        server.ask(broken, Rtype::CNAME).await,
        server.ask(broken, Rtype::SRV).await,
    ] {
        assert_eq!(
            (response.code(), response.counts()),
            (OptRcode::NOERROR, [1, 0, 0])
        );
    }
}

#[tokio::test]
async fn an_instance_that_needs_no_recursor_is_answered_when_they_fail() {
    let mock = Mock::usual().await;
    let server = start(&[mock.address]).await;
    // The alias is chosen at random.
    for name in ["named.service.rumord", "numbered.service.rumord"].repeat(32) {
        let found = answers(&server.ask(name, Rtype::A).await);
        assert!(found.last().unwrap().ends_with(" 10.0.0.2"), "{found:?}");
        assert_eq!(
            server.ask(name, Rtype::AAAA).await.code(),
            OptRcode::NOERROR
        );
    }
    assert!(!mock.queries().is_empty());
}

#[tokio::test]
async fn a_retry_gets_another_outside_name_than_the_one_that_has_failed() {
    let mock = Mock::usual().await;
    let server = start(&[mock.address]).await;
    let mut failures = 0;
    for _ in 0..64 {
        let response = server.ask("outside.service.rumord", Rtype::A).await;
        failures += usize::from(response.code() == OptRcode::SERVFAIL);
    }
    // The name is tried again every ten seconds. A blind choice would fail half of the queries.
    assert!(failures < 8, "{failures}");
}

#[tokio::test]
async fn a_recursor_cannot_supply_the_records_of_a_member() {
    let mock = Mock::usual().await;
    let server = start(&[mock.address]).await;
    let response = server.ask("back.service.rumord", Rtype::A).await;
    let expected = ["back.service back.example.", "back.example. 192.0.2.1"];
    assert_eq!(answers(&response), expected);
}

#[tokio::test]
async fn srv_targets_get_the_addresses_that_arrive_soon() {
    let mock = Mock::usual().await;
    let server = start(&[mock.address]).await;
    for (service, target) in [("db", "db.example"), ("half", "a.example")] {
        let response = server
            .ask(&format!("{service}.service.rumord"), Rtype::SRV)
            .await;
        let expected = ["192.0.2.1", "2001:db8::1"].map(|ip| (target.into(), ip.into()));
        assert_eq!(response.addresses(), expected.into());
        assert_eq!(response.counts(), [2, 0, 2]);
    }
    assert_eq!(
        server.sent("timeout"),
        0.0,
        "the silent target is still pending"
    );
}

#[tokio::test]
async fn only_permitted_clients_are_forwarded_but_all_get_complete_aliases() {
    let mock = Mock::usual().await;
    let responder = responder(mock.address);
    for (client, is_permitted) in [
        ("127.0.0.9", true),
        ("::1", true),
        ("::ffff:127.0.0.1", true),
        ("::ffff:172.17.0.2", true),
        ("172.18.0.2", false),
        ("10.0.0.2", false),
    ] {
        let before = mock.queries().len();
        // The catalog names this host, but that does not permit a direct query.
        let response = end(&responder, begin(&responder, client, "db.example")).await;
        assert_eq!(
            response.code() != OptRcode::REFUSED,
            is_permitted,
            "{client}"
        );
        assert_eq!(mock.queries().len() - before, usize::from(is_permitted));
        let response = end(&responder, begin(&responder, client, "db.service.rumord")).await;
        assert_eq!(response.counts()[0], 3, "{client}");
        assert_eq!(response.0.header().ra(), is_permitted, "{client}");
    }
}

#[tokio::test]
async fn without_recursors_nothing_is_forwarded_or_offered() {
    let server = start(&[]).await;
    let refused = server.ask("a.example", Rtype::A).await;
    assert_eq!(refused.code(), OptRcode::REFUSED);
    let bare = server.ask("db.service.rumord", Rtype::A).await;
    assert_eq!(answers(&bare), ["db.service db.example."]);
    assert!(!refused.0.header().ra() && !bare.0.header().ra());
}

#[tokio::test]
async fn a_forwarded_response_has_the_clients_id_case_and_edns() {
    let mock = Mock::start(|query, transport| {
        let mut replies = mock::usual(query, transport);
        replies[0][13].make_ascii_lowercase();
        replies
    })
    .await;
    let server = start(&[mock.address]).await;
    for edns in [None, Some((0, 4096))] {
        let response = server
            .by_datagram(&question("A.example", Rtype::A, edns))
            .await;
        assert_eq!(answers(&response), ["a.example. 192.0.2.1"]);
        assert_eq!(response.records()[0].ttl().as_secs(), 60);
        let (header, asked) = (response.0.header(), response.0.sole_question().unwrap());
        assert_eq!(
            (header.id(), header.aa(), header.ra()),
            (0x1234, false, true)
        );
        assert_eq!(asked.qname().to_string(), "A.example");
        let size = |message: &mock::Query| message.opt().map(|opt| opt.udp_payload_size());
        let sizes = [&response.0, &mock.queries().pop().unwrap()].map(size);
        assert_eq!(sizes, [edns.and(Some(1232)); 2]);
        assert_eq!(response.counts(), [1, 0, u16::from(edns.is_some())]);
    }
    assert!(
        mock.queries()
            .iter()
            .any(|query| query.header().id() != 0x1234)
    );
    assert_eq!(
        (server.count("forwarded"), server.sent("answered")),
        (2.0, 2.0)
    );
}

#[tokio::test]
async fn the_zone_known_addresses_and_transfers_are_never_forwarded() {
    let mock = Mock::usual().await;
    let server = start(&[mock.address]).await;
    for (name, kind, code) in [
        ("nobody.service.rumord", Rtype::A, OptRcode::NXDOMAIN),
        ("2.0.0.10.in-addr.arpa", Rtype::PTR, OptRcode::NOERROR),
        ("example", Rtype::AXFR, OptRcode::REFUSED),
    ] {
        assert_eq!(server.ask(name, kind).await.code(), code, "{name}");
    }
    assert!(mock.queries().is_empty());
    server.ask("9.2.0.192.in-addr.arpa", Rtype::PTR).await;
    assert_eq!(server.count("forwarded"), 1.0);
}

#[tokio::test]
async fn an_unready_node_still_forwards() {
    let mock = Mock::usual().await;
    let server = start(&[mock.address]).await;
    let mut joining = snapshot();
    joining.node.readiness = Readiness::Joining;
    *server.snapshot.lock().unwrap() = Arc::new(joining);
    for (name, kind, code) in [
        ("seed.example", Rtype::A, OptRcode::NOERROR),
        ("9.2.0.192.in-addr.arpa", Rtype::PTR, OptRcode::NOERROR),
        ("db.service.rumord", Rtype::A, OptRcode::SERVFAIL),
    ] {
        assert_eq!(server.ask(name, kind).await.code(), code, "{name}");
    }
}

#[tokio::test]
async fn large_responses_are_fetched_over_tcp_and_cut_to_the_clients_size() {
    let mock = Mock::usual().await;
    let server = start(&[mock.address]).await;
    for (name, count) in [("many.example", 100), ("many.service.rumord", 101)] {
        for (edns, size) in [(None, 512), (Some((0, 700)), 700), (Some((0, 4096)), 4096)] {
            let response = server.by_datagram(&question(name, Rtype::A, edns)).await;
            let found = answers(&response).len();
            assert!(response.0.as_slice().len() <= size && found > 10, "{name}");
            assert_eq!(response.0.header().tc(), size < 4096, "{name} {size}");
            assert_eq!(found == count, size == 4096, "{name} {size}");
            assert_eq!(response.0.opt().is_some(), edns.is_some());
        }
        assert_eq!(answers(&server.by_stream(name).await).len(), count);
    }
}

#[tokio::test]
async fn a_recursor_without_tcp_still_gives_part_of_a_large_response() {
    let mock = Mock::start(|query, transport| match transport {
        Transport::Udp => mock::usual(query, transport),
        Transport::Tcp => Vec::new(),
    })
    .await;
    let server = start(&[mock.address]).await;
    let part = server.ask("many.example", Rtype::A).await;
    assert!(part.0.header().tc() && answers(&part).len() > 10);
    assert_eq!(
        server.by_stream("many.example").await.code(),
        OptRcode::SERVFAIL
    );
    assert!(answers(&server.by_stream("many.service.rumord").await).len() > 10);
}

#[tokio::test]
async fn mismatched_and_malformed_replies_are_ignored() {
    let mock = Mock::start(|query, transport| {
        let changes: [fn(&mut Vec<u8>); 7] = [
            |bytes| bytes[0] ^= 1,
            |bytes| bytes[2] &= 0x7f,
            |bytes| bytes[2] |= 0x20,
            |bytes| bytes[13] = b'b',
            |bytes| bytes[24] = 28,
            |bytes| bytes[7] = 2,
            |bytes| bytes.truncate(5),
        ];
        let forged = changes.map(|change| {
            let mut bytes = reply(query, Rcode::NOERROR, &["a.example 192.0.2.66".into()]);
            change(&mut bytes);
            bytes
        });
        [forged.into(), mock::usual(query, transport)].concat()
    })
    .await;
    let server = start(&[mock.address]).await;
    let response = server.ask("a.example", Rtype::A).await;
    assert_eq!(answers(&response), ["a.example. 192.0.2.1"]);
}

#[tokio::test]
async fn a_reply_from_another_address_is_ignored() {
    let real = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let other = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let server = start(&[real.local_addr().unwrap()]).await;
    let recursor = async {
        let mut buffer = [0; 512];
        let (length, from) = real.recv_from(&mut buffer).await.unwrap();
        let query = Message::from_octets(buffer[..length].to_vec()).unwrap();
        for (socket, code) in [(&other, Rcode::NOERROR), (&real, Rcode::NXDOMAIN)] {
            socket
                .send_to(&reply(&query, code, &[]), from)
                .await
                .unwrap();
        }
    };
    let (response, ()) = tokio::join!(server.ask("a.example", Rtype::A), recursor);
    assert_eq!(response.code(), OptRcode::NXDOMAIN);
}

#[tokio::test]
async fn errors_pass_to_the_next_recursor_but_nxdomain_is_final() {
    // A socket that is connected elsewhere reserves a port that appears closed.
    let closed = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    closed.connect(closed.local_addr().unwrap()).await.unwrap();
    let refusing = Mock::start(|query, _| {
        let mut header = reply(query, Rcode::REFUSED, &[])[..12].to_vec();
        header[5] = 0;
        vec![header]
    })
    .await;
    let (first, last) = (Mock::usual().await, Mock::usual().await);
    let closed_port = closed.local_addr().unwrap();
    let server = start(&[closed_port, refusing.address, first.address, last.address]).await;
    for (name, code, asked_last) in [
        ("a.example", OptRcode::NOERROR, 0),
        ("gone.example", OptRcode::NXDOMAIN, 0),
        ("broken.example", OptRcode::SERVFAIL, 1),
        ("broken.example", OptRcode::SERVFAIL, 2),
    ] {
        assert_eq!(server.ask(name, Rtype::A).await.code(), code, "{name}");
        assert_eq!(last.queries().len(), asked_last, "{name}");
    }
    assert_eq!(
        (server.sent("timeout"), server.count("forward-failed")),
        (0.0, 2.0)
    );
}

#[tokio::test]
async fn a_recursor_that_ignores_one_name_still_decides_the_others() {
    let is_resent = AtomicBool::new(false);
    // It ignores `silent.example`, and answers other names only when they are sent again.
    let private = Mock::start(move |query, transport| {
        let replies = mock::usual(query, transport);
        match !replies.is_empty() && is_resent.swap(true, Ordering::Relaxed) {
            true => replies,
            false => Vec::new(),
        }
    })
    .await;
    let public = Mock::start(|query, _| vec![reply(query, Rcode::NXDOMAIN, &[])]).await;
    let server = start(&[private.address, public.address]).await;
    for (name, code) in [
        ("silent.example", OptRcode::NXDOMAIN),
        ("a.example", OptRcode::NOERROR),
    ] {
        assert_eq!(server.ask(name, Rtype::A).await.code(), code, "{name}");
    }
}

#[tokio::test]
async fn a_waiting_query_delays_no_other_on_its_connection_or_socket() {
    let mock = Mock::usual().await;
    let server = start(&[mock.address]).await;
    let names = [
        "silent.example",
        "silent.service.rumord",
        "a.example",
        "n2.node.rumord",
    ];
    let (mut stream, socket) = (server.connect().await, server.client().await);
    for name in names {
        let bytes = question(name, Rtype::A, None);
        send(&mut stream, &bytes).await;
        socket.send(&bytes).await.unwrap();
    }
    for is_silent in [false, false, true, true] {
        let mut buffer = vec![0; 512];
        socket.recv(&mut buffer).await.unwrap();
        for message in [
            Message::from_octets(buffer).unwrap(),
            receive(&mut stream).await.0,
        ] {
            let name = message.sole_question().unwrap().qname().to_string();
            assert_eq!(name.starts_with("silent"), is_silent, "{name}");
        }
    }
}

#[tokio::test]
async fn a_forwarding_loop_ends_after_a_few_queries() {
    let run = async |agents: u32| {
        let mut sockets = Vec::new();
        for _ in 0..agents {
            sockets.push(loopback());
        }
        // Each agent forwards to all others, and then to itself.
        let mut addresses: Vec<_> = sockets.iter().map(|it| it.address).collect();
        let start = |sockets| {
            addresses.rotate_left(1);
            start_with(sockets, &addresses)
        };
        let servers: Vec<_> = sockets.into_iter().map(start).collect();
        let response = servers[0].ask("a.example", Rtype::A).await;
        assert_eq!(response.code(), OptRcode::SERVFAIL);
        let attempts = |server: &Server| server.sent("timeout") + server.sent("failed");
        assert!(
            servers
                .iter()
                .all(|server| attempts(server) <= f64::from(agents))
        );
        assert_eq!(servers[0].sent("busy"), 0.0);
    };
    tokio::join!(run(1), run(2), run(3));
}

#[tokio::test]
async fn a_flood_of_silent_names_is_bounded_and_gives_way() {
    let mock = Mock::usual().await;
    let responder = responder(mock.address);
    let begin = |name: &str| begin(&responder, "::1", name);
    let is_waiting = |step: &Step| matches!(step, Step::Deferred(_));
    let _frozen = test_clock::freeze();

    let same: Vec<_> = (0..300).map(|_| begin("silent.service.rumord")).collect();
    assert_eq!(same.iter().filter(|step| is_waiting(step)).count(), 256);

    let mut flood = Vec::new();
    let refused = loop {
        let step = begin(&format!("silent.{}.example", flood.len()));
        if !is_waiting(&step) {
            break step;
        }
        flood.push(step);
        assert!(flood.len() <= 256);
        // A burst would fill the mock's receive buffer, and the next query would be lost.
        mock.wait_for(1 + flood.len()).await;
    };
    assert!(flood.len() >= 16);
    assert_eq!(end(&responder, refused).await.code(), OptRcode::SERVFAIL);

    // The host names of instances have a budget of their own.
    let alias = end(&responder, begin("db.service.rumord")).await;
    assert_eq!(alias.counts()[0], 3);

    assert!(!is_waiting(&begin("a.example")));
    tokio::time::advance(std::time::Duration::from_millis(500)).await;
    assert_eq!(end(&responder, begin("a.example")).await.counts()[0], 1);
}

#[test]
fn any_change_of_one_byte_is_rejected_or_relayed_within_the_limit() {
    for name in ["db.example", "many.example"] {
        let query = Message::from_octets(question(name, Rtype::A, Some((0, 512)))).unwrap();
        let bytes = mock::usual(&query, Transport::Tcp).remove(0);
        assert!(relay_untrusted(&bytes).is_some());
        for position in 0..bytes.len().min(150) {
            for value in [0, 1, 41, 0x83, 0xc0, 0xff] {
                let mut changed = bytes.clone();
                changed[position] = value;
                if let Some(relayed) = relay_untrusted(&changed) {
                    let cut = relayed[2] & 2 != 0;
                    assert!(relayed.len() <= 512 && (cut || relayed[6..10] == changed[6..10]));
                }
            }
        }
    }
}
