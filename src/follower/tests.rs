//! Follower tests against mock agents.

use std::net::SocketAddr;

use support::BOUND;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::*;
use crate::util::test_clock;

/// A mock agent.
struct MockAgent {
    listener: TcpListener,
    address: SocketAddr,
}

impl MockAgent {
    async fn new() -> Self {
        test_clock::pace();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
        let address = listener.local_addr().expect("bound");
        MockAgent { listener, address }
    }

    /// The next connection.
    async fn accept(&self) -> TcpStream {
        let accepted = timeout(BOUND, self.listener.accept()).await;
        accepted
            .expect("the follower connects")
            .expect("a connection")
            .0
    }

    /// Closes every further connection. Releasing the port would send the follower to its next owner.
    fn fail(self) {
        tokio::spawn(async move { while self.listener.accept().await.is_ok() {} });
    }
}

/// Reads one request and returns its first line.
async fn read_request(stream: &mut TcpStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.expect("a request"));
    }
    let text = String::from_utf8_lossy(&head).into_owned();
    text.lines().next().unwrap_or_default().to_owned()
}

/// Answers with a table in which `n2` has this status.
async fn respond(stream: &mut TcpStream, index: u64, status: &str, isolated: bool) {
    let member = |name: &str, status: &str, isolated: bool| {
        format!(
            r#"{{"name": "{name}", "address": "127.0.0.1:1", "status": "{status}",
                "generation": 1, "tags": {{}}, "services": [], "maintenance": null,
                "isolated_verdict": {isolated}}}"#
        )
    };
    let body = format!(
        r#"{{"cluster": "c", "local": "n1", "index": {index}, "fingerprint": "0",
            "members": [{}, {}]}}"#,
        member("n1", "alive", false),
        member("n2", status, isolated)
    );
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
    let answer = format!("{head}{body}");
    stream.write_all(answer.as_bytes()).await.expect("it reads");
}

async fn shows(follower: &Follower, status: Status) -> Arc<View> {
    let shown = |view: &View| view.member("n2").is_some_and(|it| it.status == status);
    let seen = timeout(BOUND, follower.wait_until(shown)).await;
    seen.expect("in time").expect("it runs")
}

#[tokio::test]
async fn changes_arrive_over_the_same_connection() {
    let agent = MockAgent::new().await;
    let follower = Follower::start([agent.address.to_string()]).expect("an address");
    assert!(!follower.is_current() && follower.view().members.is_empty());
    let mut stream = agent.accept().await;
    assert!(read_request(&mut stream).await.contains("index=0&"));
    respond(&mut stream, 7, "alive", false).await;
    assert_eq!(shows(&follower, Status::Alive).await.index, 7);
    assert!(follower.is_current());
    assert!(read_request(&mut stream).await.contains("index=7&"));
    // A long poll that expires without a change wakes no subscriber.
    let mut changes = follower.changes();
    changes.borrow_and_update();
    respond(&mut stream, 7, "alive", false).await;
    read_request(&mut stream).await;
    assert!(!changes.has_changed().expect("it runs"));
    respond(&mut stream, 8, "suspect", false).await;
    shows(&follower, Status::Suspect).await;
}

#[tokio::test]
async fn failover_keeps_the_last_table() {
    let (first, second) = (MockAgent::new().await, MockAgent::new().await);
    let agents = [first.address.to_string(), second.address.to_string()];
    let follower = Follower::start(agents).expect("addresses");
    let mut stream = first.accept().await;
    read_request(&mut stream).await;
    respond(&mut stream, 7, "alive", false).await;
    shows(&follower, Status::Alive).await;
    first.fail();
    drop(stream);
    let mut stream = second.accept().await;
    assert!(
        read_request(&mut stream).await.contains("index=0&"),
        "its own count"
    );
    assert_eq!(follower.view().index, 7);
    assert!(!follower.is_current());
    respond(&mut stream, 3, "dead", false).await;
    let view = shows(&follower, Status::Dead).await;
    assert_eq!(view.source, second.address.to_string());
}

/// An isolated agent reports every other member as dead.
#[tokio::test]
async fn an_isolated_agent_is_believed_only_when_no_other_answers() {
    let (isolated, healthy) = (MockAgent::new().await, MockAgent::new().await);
    let agents = [isolated.address.to_string(), healthy.address.to_string()];
    let follower = Follower::start(agents).expect("addresses");
    let mut stream = isolated.accept().await;
    read_request(&mut stream).await;
    respond(&mut stream, 7, "dead", true).await;
    let mut other = healthy.accept().await;
    read_request(&mut other).await;
    assert!(follower.view().members.is_empty());
    respond(&mut other, 3, "alive", false).await;
    shows(&follower, Status::Alive).await;
    healthy.fail();
    drop((other, stream));
    let mut stream = isolated.accept().await;
    read_request(&mut stream).await;
    respond(&mut stream, 8, "dead", true).await;
    let mut stream = isolated.accept().await;
    assert_eq!(
        follower.view().member("n2").map(|it| it.status),
        Some(Status::Alive)
    );
    read_request(&mut stream).await;
    respond(&mut stream, 8, "dead", true).await;
    shows(&follower, Status::Dead).await;
    assert!(!follower.is_current(), "other agents are tried");
}

#[tokio::test]
async fn a_silent_agent_causes_failover() {
    let (silent, healthy) = (MockAgent::new().await, MockAgent::new().await);
    let agents = [silent.address.to_string(), healthy.address.to_string()];
    let follower = Follower::start(agents).expect("addresses");
    let mut held = silent.accept().await;
    read_request(&mut held).await;
    // The long poll has expired, and the follower waits a little longer.
    tokio::time::advance(Duration::from_secs(14)).await;
    let mut stream = healthy.accept().await;
    read_request(&mut stream).await;
    respond(&mut stream, 1, "alive", false).await;
    shows(&follower, Status::Alive).await;
}

#[tokio::test]
async fn the_task_ends_with_the_last_handle_and_invalid_input_is_refused() {
    let agent = MockAgent::new().await;
    let follower = Follower::start([agent.address.to_string()]).expect("an address");
    let clone = follower.clone();
    let mut changes = follower.changes();
    drop(follower);
    assert!(!clone.0.task.is_finished());
    drop(clone);
    let ended = async { while changes.changed().await.is_ok() {} };
    timeout(BOUND, ended).await.expect("it ends");
    let nobody = Follower::start([""; 0]).expect_err("nobody");
    assert_eq!(nobody, FollowError::NoAgent);
    let many = Follower::start(vec!["n1:1"; AGENTS_MAX + 1]).expect_err("too many");
    assert_eq!(many, FollowError::TooManyAgents(AGENTS_MAX + 1));
}

#[test]
fn a_program_without_a_runtime_gets_an_error() {
    let refused = Follower::start(["n1:1"]).expect_err("no runtime");
    assert_eq!(refused, FollowError::NoRuntime);
}
