//! Invalid DNS settings and ports in use.

use std::net::{TcpListener, UdpSocket};
use std::process::Output;

use support::{Run, binary};

fn fails(output: &Output, code: i32, words: &[&str]) {
    let stderr = support::tools::failed(output, code);
    for word in words {
        assert!(stderr.contains(word), "{word:?} in {stderr}");
    }
}

#[test]
fn wrong_addresses_and_zones_say_how_to_write_them() {
    let start = |arguments: &[&str], environment: &[(&str, &str)]| {
        let mut command = binary::command();
        command.args(["agent", "--name", "n1", "--bind", "127.0.0.1:0"]);
        command.args(["--http", "off"]).args(arguments);
        command.envs(environment.iter().copied()).run()
    };
    let output = start(&["--dns", "127.0.0.1:99999"], &[]);
    fails(&output, 2, &["--dns", "from 0 to 65535"]);
    let output = start(&["--dns-zone", "a..b"], &[]);
    fails(&output, 2, &["--dns-zone", "cluster.example.net."]);
    let output = start(&[], &[("RUMORD_DNS", "127.0.0.1:x")]);
    fails(&output, 78, &["RUMORD_DNS", "from 0 to 65535"]);
    let output = start(&[], &[("RUMORD_DNS_ZONE", ".")]);
    fails(&output, 78, &["RUMORD_DNS_ZONE", "rumord."]);
}

#[test]
fn a_taken_port_ends_the_agent_with_the_remedy() {
    let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
    let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
    for address in [tcp.local_addr(), udp.local_addr()] {
        let address = address.unwrap().to_string();
        let mut command = binary::command();
        command.args(["agent", "--name", "n1", "--bind", "127.0.0.1:0"]);
        command.args(["--http", "off", "--dns", &address]);
        let output = command.run();
        fails(&output, 1, &["cannot serve DNS", &address, "--dns"]);
    }
}
