//! Disconnected waiters and unreachable voters, with real agents.

use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use rustix::process::Signal;
use serde_json::{Value, json};
use support::BOUND;
use support::locks::{Api, await_role};
use support::stream::read_until_closed;

use super::{start_group, start_voters};

const LOCK: &str = "/v1/locks/nightly-backup";

fn claim(holder: &str) -> Value {
    json!({"holder": format!("{holder:-<16}"), "ttl": "5m", "value": holder})
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_waiter_gets_the_current_value_and_then_the_lock_unless_it_disconnects() {
    let (_slot, _, agents) = start_group();
    let api = Api::new(&agents[3].http);
    let (_, first) = api.send("POST", LOCK, &claim("first"));

    let mut gone = TcpStream::connect(&agents[3].http).unwrap();
    gone.set_read_timeout(Some(BOUND)).unwrap();
    let body = claim("gone").to_string();
    let request = format!(
        "POST {LOCK}?wait=10m HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    gone.write_all(request.as_bytes()).unwrap();
    // That request has time to reach the queue while these give up.
    for query in ["", "?wait=500ms"] {
        let (status, body) = api.send("POST", &format!("{LOCK}{query}"), &claim("next"));
        assert_eq!((status, &body["lock"]["value"]), (409, &json!("first")));
    }
    // The agent closes its side once it has ended the wait.
    gone.shutdown(Shutdown::Write).unwrap();
    read_until_closed(gone).unwrap();

    thread::scope(|scope| {
        let waiter = scope.spawn(|| api.send("POST", &format!("{LOCK}?wait=1m"), &claim("next")));
        let release = format!("{LOCK}?holder={:-<16}&token={}", "first", first["token"]);
        api.send("DELETE", &release, &Value::Null);
        let (status, lock) = waiter.join().unwrap();
        assert_eq!((status, &lock["value"]), (200, &json!("next")), "{lock}");
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn readers_tie_up_few_descriptors_while_a_follower_is_unreachable() {
    let (_slot, _, agents) = start_voters();
    let leader = &agents[await_role(&agents[0], "leader")];
    let follower = agents.iter().find(|it| it.pid() != leader.pid()).unwrap();
    let open = || {
        fs::read_dir(format!("/proc/{}/fd", leader.pid()))
            .unwrap()
            .count()
    };
    let (before, is_exceeded) = (open(), AtomicBool::new(false));
    follower.signal(Signal::STOP);
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let api = Api::new(&leader.http);
                for _ in 0..25 {
                    api.get(LOCK);
                    is_exceeded.fetch_or(open() > before + 64, Ordering::Relaxed);
                }
            });
        }
    });
    follower.signal(Signal::CONT);
    assert!(!is_exceeded.into_inner());
}
