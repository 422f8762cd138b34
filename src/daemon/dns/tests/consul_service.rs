//! `consul.service.consul`.

use super::aliases::with_instances;
use super::serving::start_on;
use super::*;
use crate::daemon::dns::{Options, Sockets};
use crate::daemon::os::listen::Endpoint;

/// Asks the agent n1, whose address is 10.0.0.1. `route` is the query's source and destination.
fn ask_agent(
    snapshot: &Snapshot,
    (http, route): (&str, &str),
    name: &str,
    kind: Rtype,
) -> Response {
    let zone: Zone = name.rsplit('.').next().unwrap().parse().unwrap();
    let http: Vec<_> = http
        .split_whitespace()
        .map(|it| it.parse().unwrap())
        .collect();
    let (from, to) = route.split_once(' ').unwrap();
    let client = Client::new(Transport::Udp, from.parse().unwrap(), to.parse().ok());
    let cx = Context {
        http: &http,
        ..Context::new(&zone, client)
    };
    let view = View::of(snapshot);
    let bytes = answer(&question(name, kind, None), cx, Catalog::of(&view), 1).bytes;
    Response(Message::from_octets(bytes.unwrap()).unwrap())
}

const HOST: &str = "127.0.0.1 127.0.0.1";
const CONTAINER: &str = "172.17.0.2 172.17.0.1";
const WILDCARD: (&str, &str) = ("0.0.0.0:8500", CONTAINER);

#[test]
fn the_address_is_one_at_which_the_client_reaches_http() {
    for (http, route, expected) in [
        ("0.0.0.0:1", CONTAINER, "172.17.0.1"),
        (
            "[::]:1",
            "::ffff:172.17.0.2 ::ffff:172.17.0.1",
            "172.17.0.1",
        ),
        ("10.0.0.1:1 172.17.0.1:1", CONTAINER, "172.17.0.1"),
        ("127.0.0.1:1 10.0.0.1:1", CONTAINER, "10.0.0.1"),
        ("127.0.0.1:1", CONTAINER, ""),
        ("127.0.0.1:1", "172.17.0.1 172.17.0.1", "127.0.0.1"),
        ("127.0.0.1:1 [::1]:1", HOST, "127.0.0.1 ::1"),
        ("127.0.0.1:1 [::1]:2", HOST, "127.0.0.1"),
        // The client may be dnsmasq, which passes the answer on to a container.
        ("[::]:1", HOST, "10.0.0.1"),
        ("127.0.0.1:1 172.17.0.1:1", HOST, "172.17.0.1"),
        ("[::]:1", "fd00::2 fd00::1", "10.0.0.1 fd00::1"),
        ("0.0.0.0:1", "fd00::2 fd00::1", "10.0.0.1"),
        ("[::]:1", "fe80::2 fe80::1", "10.0.0.1"),
        ("", HOST, ""),
    ] {
        let found = [Rtype::A, Rtype::AAAA].map(|kind| {
            let response = ask_agent(&offering(), (http, route), "consul.service.consul", kind);
            assert_eq!(response.code() == OptRcode::NXDOMAIN, expected.is_empty());
            response.texts()
        });
        assert_eq!(found.concat().join(" "), expected, "{http} for {route}");
    }
}

#[test]
fn srv_names_the_http_port_in_every_spelling() {
    let (short, long) = ("consul.service.consul", "consul.service.default.consul");
    for (name, target) in [
        ("Consul.service", short),
        ("consul.nearby", short),
        ("consul.service.default", long),
        ("_consul._tcp.service", short),
        ("_consul._tcp.nearby.default", long),
        ("_consul._tcp.default", long),
    ] {
        let response = ask_agent(&offering(), WILDCARD, &format!("{name}.consul"), Rtype::SRV);
        assert_eq!(response.texts(), [format!("1 1 8500 {target}")], "{name}");
        let glue = (target.into(), "172.17.0.1".into());
        let lower = |(name, ip): (String, String)| (name.to_lowercase(), ip);
        assert_eq!(
            Vec::from_iter(response.addresses().into_iter().map(lower)),
            [glue]
        );
    }
}

#[test]
fn similar_names_and_other_zones_do_not_name_the_agent() {
    for (name, code) in [
        ("consul.service.rumord", OptRcode::NXDOMAIN),
        ("consul.service.other.consul", OptRcode::NXDOMAIN),
        ("tag.consul.service.consul", OptRcode::NXDOMAIN),
        ("consul.node.consul", OptRcode::NXDOMAIN),
        ("_consul._tcp.service.consul", OptRcode::NOERROR),
    ] {
        let response = ask_agent(&offering(), WILDCARD, name, Rtype::A);
        assert_eq!((response.code(), response.counts()[0]), (code, 0), "{name}");
    }
}

#[test]
fn a_registered_service_keeps_the_name_even_while_unhealthy() {
    let mut snapshot = with_instances(&[("consul", "192.0.2.7")]);
    let ask =
        |snapshot: &Snapshot| ask_agent(snapshot, WILDCARD, "consul.service.consul", Rtype::A);
    assert_eq!(ask(&snapshot).texts(), ["192.0.2.7"]);
    snapshot.members[0].maintenance_until = Some(std::time::SystemTime::UNIX_EPOCH);
    assert_eq!(ask(&snapshot).counts(), [0, 1, 0]);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_wildcard_listener_knows_the_queried_address() {
    let sockets = Sockets::bind(Endpoint::among("0.0.0.0:0".parse().unwrap(), &[])).unwrap();
    let http = ["127.0.0.2:1", "127.0.0.3:1"].map(|it| it.parse().unwrap());
    let options = Options {
        http: tokio::sync::watch::channel(http.into()).1,
        ..Options::default()
    };
    let mut server = start_on(vec![sockets], offering(), "consul", options);
    server.address.set_ip([127, 0, 0, 3].into());
    let query = question("consul.service.consul", Rtype::A, None);
    assert_eq!(server.by_datagram(&query).await.texts(), ["127.0.0.3"]);
    let mut stream = server.connect().await;
    serving::send(&mut stream, &query).await;
    assert_eq!(serving::receive(&mut stream).await.texts(), ["127.0.0.3"]);
}
