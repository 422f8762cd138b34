//! The `--bind` and `--advertise` settings.

use std::net::{TcpStream, UdpSocket};
use std::time::Duration;

use rumord::internals::wire::{
    self, ClusterTag, Gossip, Message, PeriodPhase, Ping, ProbeSeq, Sender, Target,
};
use rumord::member::{Generation, NodeName, Version};
use serde_json::Value;
use support::netns::{Host, Lab, v4, v6};
use support::{Run, binary, member, poll};

use crate::cluster::{all_alive, nobody_dies};

fn own(host: &Host) -> Value {
    serde_json::from_str(&host.get("/v1/self").body).unwrap()
}

/// Runs an agent that must fail to start. Returns its exit code and stderr.
fn refusal(host: &Host, arguments: &[&str]) -> (Option<i32>, String) {
    let output = host.inside(|| {
        binary::command()
            .args(["agent", "--name", "n1", "--http", "off", "--insecure"])
            .args(arguments)
            .run()
    });
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code(), said)
}

/// grafana/loki#8634, grafana/mimir#4848, hashicorp/consul#725: startup failed if the only address
/// was public, carrier-grade or unique local. These hosts have no default route.
pub fn a_sole_address_of_any_kind_is_used() {
    let kinds = [
        ("100.64.1.5/10", "0.0.0.0:7480", "100.64.1.5:7480"),
        ("93.184.216.34/24", "0.0.0.0:7480", "93.184.216.34:7480"),
        ("fd12:3456::7/64", "[::]:7480", "[fd12:3456::7]:7480"),
        ("2001:db8::7/64", "[::]:7480", "[2001:db8::7]:7480"),
    ];
    let mut lab = Lab::without_addresses(kinds.len());
    for (host, (address, bind, advertised)) in lab.hosts.iter_mut().zip(kinds) {
        let duplicates = if address.contains("::") { "nodad" } else { "" };
        host.ip(&format!("addr add {address} dev eth0 {duplicates}\n"));
        host.start("n1", &["--bind", bind]);
        assert_eq!(own(host)["advertised"], advertised);
    }
}

pub fn without_any_address_the_error_names_the_option() {
    let lab = Lab::without_addresses(1);
    let host = &lab.hosts[0];
    host.ip("addr flush dev lo\n");
    let (code, said) = refusal(host, &["--bind", "0.0.0.0:7480"]);
    assert!(code == Some(1) || code == Some(78), "{code:?} {said}");
    assert!(said.contains("--advertise"), "{said}");
    assert!(!said.contains("panicked"), "{said}");
}

/// hashicorp/consul#9241, #15823: the wildcard address itself was advertised.
pub fn a_wildcard_is_never_advertised() {
    for (bind, expected) in [("0.0.0.0:7480", "10.77.0."), ("[::]:7480", "[fd77::")] {
        let mut lab = Lab::new(2);
        let first = if bind.starts_with('[') {
            "[fd77::1]:7480"
        } else {
            "10.77.0.1"
        };
        lab.hosts[0].start("n1", &["--bind", bind]);
        lab.hosts[1].start("n2", &["--bind", bind, "--join", first]);
        all_alive(&lab);
        for host in &lab.hosts {
            let table = host.table();
            for name in ["n1", "n2"] {
                let address = member(&table, name)["address"].as_str().unwrap_or("none");
                assert!(address.starts_with(expected), "{name} {address}");
            }
        }
    }
    let lab = Lab::new(1);
    let (code, said) = refusal(&lab.hosts[0], &["--advertise", "0.0.0.0:7480"]);
    assert_ne!(code, Some(0));
    assert!(said.contains("advertise"), "{said}");
}

/// hashicorp/consul#3843: the port that others see is not the bound one, as with containers.
pub fn an_advertised_port_may_differ_from_the_bound_one() {
    let mut lab = Lab::new(3);
    // Admit only forwarded traffic and replies to the bound port.
    lab.hosts[0].nft(
        "table ip mapping {\n\
         chain to_agent { type nat hook prerouting priority -100; policy accept;\n\
         udp dport 17480 redirect to :7480\ntcp dport 17480 redirect to :7480\n}\n\
         chain arriving { type filter hook input priority 0; policy accept;\n\
         ct status dnat accept\n\
         meta l4proto { udp, tcp } th dport 7480 ct state new drop\n}\n}\n",
    );
    let public = format!("{}:17480", v4(1));
    lab.hosts[0].start("n1", &["--advertise", &public]);
    for number in [2, 3] {
        let name = format!("n{number}");
        lab.hosts[number - 1].start(&name, &["--join", &public]);
    }
    all_alive(&lab);
    for host in &lab.hosts {
        assert_eq!(member(&host.table(), "n1")["address"], public.as_str());
    }
    nobody_dies(&lab);
    // It must also work when this node is the joiner.
    let second = v4(2).to_string();
    lab.hosts[0].kill();
    lab.hosts[0].start("n1", &["--advertise", &public, "--join", &second]);
    all_alive(&lab);
    nobody_dies(&lab);
}

pub fn bind_and_advertise_accept_every_usual_spelling() {
    let mut lab = Lab::new(1);
    lab.add_segment("eth1");
    let host = &mut lab.hosts[0];
    host.ip("addr add 192.168.7.5/24 dev eth1\nroute add default via 10.77.0.254\n");
    for (flags, advertised) in [
        ("--advertise eth1", "192.168.7.5:7480"),
        ("--advertise eth1:99", "192.168.7.5:99"),
        ("--advertise 192.168.7.0/24", "192.168.7.5:7480"),
        ("--advertise 192.168.7.5", "192.168.7.5:7480"),
        ("--advertise 192.168.7.5 --bind :7600", "192.168.7.5:7600"),
        ("--advertise fd77::1", "[fd77::1]:7480"),
        ("--advertise fd77::/64", "[fd77::1]:7480"),
        ("--advertise eth0 --bind ::", "[fd77::1]:7480"),
        ("--advertise :17480", "10.77.0.1:17480"),
        ("--bind 0.0.0.0", "10.77.0.1:7480"),
        ("--bind :7480", "10.77.0.1:7480"),
        ("--bind eth1", "192.168.7.5:7480"),
        ("--bind fd77::1", "[fd77::1]:7480"),
        ("--bind localhost:7600", "127.0.0.1:7600"),
        ("--bind [10.77.0.1]:7480", "10.77.0.1:7480"),
    ] {
        host.start("n1", &flags.split(' ').collect::<Vec<_>>());
        assert_eq!(own(host)["advertised"], advertised, "{flags}");
        host.kill();
    }
    let (code, stderr) = refusal(host, &["--advertise", "192.168.8.0/24"]);
    assert_eq!(code, Some(1), "{stderr}");
    assert!(stderr.contains("192.168.7.5 (eth1)"), "{stderr}");
}

/// The floating address is on the second network, and the default route on the first.
pub fn a_floating_join_address_is_not_advertised() {
    for (floating, join, advertised) in [
        ("192.168.7.100/32", "192.168.7.100", "192.168.7.1:7480"),
        ("192.168.7.100/24", "192.168.7.100", "192.168.7.1:7480"),
        ("fd78::100/128 nodad", "fd78::100", "[fd78::1]:7480"),
    ] {
        let mut lab = with_two_networks();
        lab.hosts[0].ip(&format!("addr add {floating} dev eth1\n"));

        lab.hosts[0].start("n1", &["--join", join]);
        assert_eq!(own(&lab.hosts[0])["advertised"], advertised, "{floating}");

        lab.hosts[1].start("n2", &["--join", join]);
        all_alive(&lab);
        assert_eq!(member(&lab.hosts[1].table(), "n1")["address"], advertised);
    }
}

pub fn a_seed_that_lists_itself_advertises_that_network() {
    let mut lab = with_two_networks();
    lab.add_segment("eth2");
    let host = &mut lab.hosts[0];
    host.ip("addr add 192.168.8.1/24 dev eth0\naddr add 192.168.9.1/32 dev eth2\n");

    for address in [
        "192.168.7.1:7480",
        "192.168.8.1:7480",
        "192.168.9.1:7480",
        "[fd78::1]:7480",
    ] {
        host.start("n1", &["--join", address]);
        assert_eq!(own(host)["advertised"], address);
        host.kill();
    }
}

/// A cloud host has a `/32` of its own, which DHCP may add after the floating address.
pub fn a_floating_address_gives_way_to_the_source_of_the_default_route() {
    let mut lab = Lab::new(1);
    lab.add_segment("eth1");
    let host = &mut lab.hosts[0];
    host.ip(
        "addr add 192.168.7.100/32 dev eth1\naddr add 192.168.7.1/32 dev eth1\n\
         route add default via 192.168.7.254 dev eth1 onlink src 192.168.7.1\n",
    );

    for join in ["192.168.7.1", "192.168.7.100"] {
        host.start("n1", &["--join", join]);
        assert_eq!(own(host)["advertised"], "192.168.7.1:7480", "{join}");
        host.kill();
    }
}

/// The kernel gives an autoconfigured address a limited lifetime.
pub fn a_listed_address_gives_way_only_to_a_static_one() {
    let mut lab = Lab::new(1);
    lab.add_segment("eth1");
    let host = &mut lab.hosts[0];
    host.ip("addr add fd78::100/128 dev eth1 nodad\n");

    for (other, advertised) in [
        (
            "fd78::a8bb:ccff:fedd:eeff/64 valid_lft 3600 preferred_lft 3600",
            "[fd78::100]:7480",
        ),
        ("fd78::1/64", "[fd78::1]:7480"),
    ] {
        host.ip(&format!("addr add {other} dev eth1 nodad\n"));
        host.start("n1", &["--join", "fd78::100"]);
        assert_eq!(own(host)["advertised"], advertised, "{other}");
        host.kill();
    }
}

fn with_two_networks() -> Lab {
    let lab = Lab::new(2);
    lab.add_segment("eth1");
    for (host, number) in lab.hosts.iter().zip(1..) {
        host.ip(&format!(
            "addr add 192.168.7.{number}/24 dev eth1\naddr add fd78::{number}/64 dev eth1 nodad\n\
             route add default via 10.77.0.254\n"
        ));
    }
    lab
}

pub fn an_explicit_wildcard_listens_on_its_own_family_only() {
    let mut lab = Lab::new(1);
    let host = &mut lab.hosts[0];
    for (bind, expected) in [
        ("0.0.0.0", [true, false]),
        ("::", [false, true]),
        (":7480", [true, true]),
    ] {
        host.start("n1", &["--bind", bind]);
        let connects = |ip| host.inside(move || TcpStream::connect((ip, 7480)).is_ok());
        assert_eq!([v4(1), v6(1)].map(connects), expected, "{bind}");
        host.kill();
    }
}

/// A connected socket, like a stateful firewall, accepts replies only from the address it used.
pub fn replies_leave_from_the_address_that_was_contacted() {
    let mut lab = Lab::new(2);
    lab.hosts[0].ip("addr add 10.77.0.101/24 dev eth0\naddr add fd77::65/64 dev eth0 nodad\n");
    let member = "probe".parse::<NodeName>().unwrap().hash();
    let generation = Generation(1);
    let ping = Message::Ping(Ping {
        sender: Sender {
            member,
            generation,
            version: Version(1),
        },
        seq: ProbeSeq(1),
        target: Target { member, generation },
        period: PeriodPhase {
            period: 0,
            phase: 0,
        },
        gossip: Gossip::default(),
    });
    let ping = wire::encode(ClusterTag::of("lab"), &ping);
    for (bind, ip) in [":7480", ":7480", "0.0.0.0", "::"]
        .into_iter()
        .zip([v4, v6, v4, v6])
    {
        lab.hosts[0].start("n1", &["--bind", bind, "--advertise", &ip(101).to_string()]);
        let socket = lab.hosts[1].inside(|| UdpSocket::bind((ip(2), 0)).unwrap());
        socket
            .set_read_timeout(Some(Duration::from_secs(1)))
            .unwrap();
        for contacted in [ip(101), ip(1)] {
            socket.connect((contacted, 7480)).unwrap();
            let bytes = poll(
                &format!("a reply from {contacted} with --bind {bind}"),
                || {
                    socket
                        .send(&ping)
                        .and_then(|_| socket.recv(&mut [0; 1500]))
                        .ok()
                },
            );
            assert!(bytes <= ping.len(), "the reply is larger than the request");
        }
        lab.hosts[0].kill();
    }
}
