//! Hosts that have found their link to be faulty.

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use support::netns::{Host, Lab, v4};
use support::tools::{clean, require};
use support::{Dir, Process, poll, poll_within};

use crate::cluster::all_alive;

/// A link test takes up to 40 s, and a busy machine postpones or aborts it. This leaves time for several.
pub const DIAGNOSIS_BOUND: Duration = Duration::from_secs(300);

/// Waits until `observer` knows that the member `name` has marked its link.
pub fn await_mark(observer: &Host, name: &str) {
    let path = format!("/v1/members/{name}/explain");
    poll_within(DIAGNOSIS_BOUND, "the mark", || {
        let explanation = observer.get(&path).json();
        explanation["link_fault"].is_string().then_some(())
    });
}

pub fn haproxy_uses_a_marked_backend_while_the_other_restarts() {
    const FRONT: &str = "127.0.0.1:8000";
    let mut lab = Lab::new(3);
    let seed = v4(1).to_string();
    lab.hosts[0].start("n1", &["--dns", "127.0.0.1:8600"]);
    for (host, name) in lab.hosts[1..].iter_mut().zip(["n2", "n3"]) {
        host.start(name, &["--join", &seed]);
        clean(&host.client(&["service", "add", "web", "--port", "80"]));
    }
    all_alive(&lab);
    let (proxy, marked) = (&lab.hosts[0], &lab.hosts[2]);

    marked.filter("iif eth0 numgen random mod 100 < 40 drop");
    await_mark(proxy, "n3");
    marked.clear_filter();
    poll("both instances, and the mark", || {
        let listing = proxy.get("/v1/services?service=web&passing").json();
        (listing["instances"][1]["link_fault"] == "loss").then_some(())
    });

    // The server on n2 is down, and no check has noticed that yet.
    let backend = marked.inside(|| TcpListener::bind((v4(3), 80)).unwrap());
    backend.set_nonblocking(true).unwrap();
    let dir = Dir::new();
    let settings = format!(
        "global
            maxconn 100
        resolvers rumord
            nameserver local 127.0.0.1:8600
        listen web
            bind {FRONT}
            timeout connect 2s
            timeout client 60s
            timeout server 60s
            option redispatch 1
            server-template w 4 _web._tcp.service.rumord resolvers rumord init-addr none\n"
    );
    let mut command = Command::new(require("haproxy"));
    command.args(["-db", "-f", &dir.write("haproxy.cfg", &settings)]);
    let _haproxy = proxy.inside(|| Process::spawn(&mut command));

    // HAProxy closes a call at once if it finds no server.
    let reaches_backend = || {
        let Ok(mut call) = proxy.inside(|| TcpStream::connect(FRONT)) else {
            return false;
        };
        call.set_nonblocking(true).unwrap();
        poll("the end of the call", || match backend.accept() {
            Ok(_) => Some(true),
            Err(_) => call.read(&mut [0]).is_ok().then_some(false),
        })
    };
    poll("a first call", || reaches_backend().then_some(()));
    assert!((0..20).all(|_| reaches_backend()));
}
