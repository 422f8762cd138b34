//! Faulty voters, and waiters, with real agents.

use std::io::Write;
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use rustix::process::Signal;
use serde_json::{Value, json};
use support::locks::{Api, await_role, voters};
use support::{Agent, poll};

use super::start_group;

const LOCK: &str = "/v1/locks/nightly-backup";

fn claim(holder: &str) -> Value {
    json!({"holder": format!("{holder:-<16}"), "ttl": "5m", "value": holder})
}

fn await_doctor(agent: &Agent, expected: &str) {
    poll(expected, || {
        let output = agent.command(&["doctor"]);
        String::from_utf8_lossy(&output.stdout)
            .contains(expected)
            .then_some(())
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_waiter_gets_the_current_value_and_then_the_lock() {
    let (_, agents) = start_group();
    let api = Api::new(&agents[3].http);
    let (_, first) = api.send("POST", LOCK, &claim("first"));
    for query in ["", "?wait=200ms"] {
        let (status, body) = api.send("POST", &format!("{LOCK}{query}"), &claim("second"));
        assert_eq!((status, &body["lock"]["value"]), (409, &json!("first")));
    }
    thread::scope(|scope| {
        let waiter = scope.spawn(|| api.send("POST", &format!("{LOCK}?wait=1m"), &claim("second")));
        let release = format!("{LOCK}?holder={:-<16}&token={}", "first", first["token"]);
        api.send("DELETE", &release, &Value::Null);
        let (status, lock) = waiter.join().unwrap();
        assert_eq!((status, &lock["value"]), (200, &json!("second")));
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn a_disconnected_waiter_gets_no_lock_and_frees_its_place() {
    let (_, agents) = start_group();
    let api = Api::new(&agents[3].http);
    let (_, first) = api.send("POST", LOCK, &claim("first"));

    let mut waiter = TcpStream::connect(&agents[3].http).unwrap();
    let body = claim("gone").to_string();
    let request = format!(
        "POST {LOCK}?wait=10m HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    waiter.write_all(request.as_bytes()).unwrap();
    // The waiter has reached the queue by the time that this later request gives up.
    let (status, _) = api.send("POST", &format!("{LOCK}?wait=500ms"), &claim("next"));
    assert_eq!(status, 409);
    drop(waiter);

    let release = format!("{LOCK}?holder={:-<16}&token={}", "first", first["token"]);
    api.send("DELETE", &release, &Value::Null);
    let (status, lock) = api.send("POST", &format!("{LOCK}?wait=20s"), &claim("next"));
    assert_eq!((status, &lock["value"]), (200, &json!("next")), "{lock}");
}

#[test]
fn one_changed_bit_makes_a_voter_a_replaceable_spare() {
    let (cluster, mut agents) = start_group();
    let api = Api::new(&agents[3].http);
    let (_, lock) = api.send("POST", LOCK, &claim("first"));
    let index = await_role(&agents[3], "follower");
    let name = format!("n{}", index + 1);
    let find = |bytes: &[u8]| bytes.windows(7).position(|window| window == b"nightly");
    let file = cluster.dir.path(&format!("{name}/locks.db"));
    poll("the entry", || find(&fs::read(format!("{file}-wal")).ok()?));
    agents[index].kill();
    // Closing the last connection moves the WAL into the file.
    let db = rusqlite::Connection::open(&file).unwrap();
    db.execute_batch("VACUUM").unwrap();
    drop(db);
    let mut bytes = fs::read(&file).unwrap();
    let position = find(&bytes).unwrap();
    bytes[position] ^= 1;
    fs::write(&file, bytes).unwrap();

    cluster.restart(&mut agents, index);
    assert_eq!(await_role(&agents[3], "spare"), index);
    voters(&agents[3], &["replace", &name, &name]);
    agents[(index + 1) % 3].kill();
    assert_eq!(api.get(LOCK)["token"], lock["token"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn readers_tie_up_few_descriptors_while_a_follower_is_unreachable() {
    let (_, agents) = start_group();
    let leader = &agents[await_role(&agents[3], "leader")];
    let follower = &agents[await_role(&agents[3], "follower")];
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
                for _ in 0..100 {
                    api.get(LOCK);
                    is_exceeded.fetch_or(open() > before + 64, Ordering::Relaxed);
                }
            });
        }
    });
    follower.signal(Signal::CONT);
    assert!(!is_exceeded.into_inner());
}

#[test]
fn the_loss_of_all_voters_data_is_reported() {
    let (cluster, mut agents) = start_group();
    agents[..3].iter_mut().for_each(Agent::kill);
    for index in 0..3 {
        fs::remove_dir_all(cluster.dir.path(&format!("n{}", index + 1))).unwrap();
        cluster.restart(&mut agents, index);
    }
    poll("the gauge", || {
        (agents[0].metric("rumord_lock_group_missing", &[]) == 1.0).then_some(())
    });
    await_doctor(&agents[3], "no running voter has the data");
}
