//! Resource leaks after shutdown, and responsiveness during a flood.

use std::net::UdpSocket;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rumord::member::{Generation, NodeId};
use rumord::node::Node;
use support::{Agent, BOUND, Run, SetOnDrop, count, cpu, own_address, poll};
use tokio::runtime::Handle;
use tokio::time::timeout;

/// How often a node is started and stopped.
const TIMES: u64 = 20;
/// Members that do not answer.
const SILENT: u64 = 20;
/// Minimum responses and flood packets for a valid run.
const ANSWERS: usize = 150;
const FLOOD: f64 = 10_000.0;

/// hashicorp/memberlist#71, grafana/dskit PR#1047: tasks and sockets leaked after a stop. The test
/// runs in its own process, where nothing else opens files.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn stopped_peers_leave_nothing_behind() {
    let own = std::env::current_exe().unwrap();
    let output = Command::new(own)
        .args([
            "--exact",
            "library::resources::starts_and_stops",
            "--ignored",
            "--nocapture",
        ])
        .run();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && text.contains("1 passed"),
        "{text}"
    );
}

#[test]
#[ignore = "run by the test above in a process of its own"]
fn starts_and_stops() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        let first = node("first", &[]).await;
        let join = [first.snapshot().node.bound.to_string()];
        // Warm up one-time allocations.
        stop(node("n0", &join).await, 0).await;
        settle(&first, usize::MAX, usize::MAX).await;
        let (tasks, files) = (tasks(), files());
        for number in 1..=TIMES {
            let node = node(&format!("n{number}"), &join).await;
            stop(node, number).await;
            if number % 5 == 0 {
                let builder = Node::builder().name(format!("own-thread-{number}"));
                let node = builder.bind(own_address()).dedicated_thread(true).spawn();
                stop(node.await.unwrap(), number).await;
            }
        }
        settle(&first, tasks, files).await;
    });
}

async fn node(name: &str, join: &[String]) -> Node {
    let builder = Node::builder()
        .name(name)
        .identity(Generation(1_700_000_000), NodeId(1))
        .bind(own_address())
        .join(join)
        // Crashed nodes will never acknowledge the leave.
        .leave_timeout(Duration::from_millis(100));
    builder.spawn().await.unwrap()
}

/// Stops a node gracefully or by dropping its handle, sometimes during its join.
async fn stop(node: Node, number: u64) {
    let mut changes = node.changes();
    match number % 2 {
        0 => drop(node),
        _ => {
            let _ = node.leave().await.unwrap();
        }
    }
    let stopped = async { while changes.changed().await.is_ok() {} };
    timeout(BOUND, stopped).await.unwrap();
}

/// Waits until there are no more tasks and files than these.
async fn settle(first: &Node, most_tasks: usize, most_files: usize) {
    let began = Instant::now();
    while tasks() > most_tasks || files() > most_files {
        let held = (tasks(), files());
        let members = first.snapshot().members.len();
        assert!(
            began.elapsed() < BOUND,
            "{held:?} tasks and files instead of {most_tasks} and {most_files}, {members} members"
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn tasks() -> usize {
    Handle::current().metrics().num_alive_tasks()
}

fn files() -> usize {
    std::fs::read_dir("/proc/self/fd").unwrap().count()
}

/// hashicorp/consul#4011, #8504, canonical/microcloud#845: status calls hung while gossip was
/// heavy, or while dead members were being asked.
#[test]
#[ignore = "slow"]
fn slow_status_is_answered_during_a_flood_and_with_silent_members() {
    let _turn = cpu::heavy();
    let agent = Agent::start("n1", &[]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let join = [agent.gossip.clone()];
    let silent = runtime.block_on(async {
        let mut nodes = Vec::new();
        for n in 0..SILENT {
            nodes.push(node(&format!("silent{n}"), &join).await);
        }
        nodes
    });
    agent.wait_for("everybody", |table| count(table, "alive") == SILENT + 1);
    // Crash them: their sockets close without a leave.
    drop(silent);
    let over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| flood(&agent, &over));
        let _ending = SetOnDrop(&over);
        let mut answers = 0;
        poll("enough responses during the flood", || {
            for path in ["/v1/self", "/livez", "/v1/members"] {
                let answer = agent.get(path).unwrap();
                assert_eq!(answer.status, 200, "{path}");
                answers += 1;
            }
            let flooded = agent.metric("rumord_rejected_total", &[]) >= FLOOD;
            (flooded && answers >= ANSWERS).then_some(())
        });
    });
}

/// Sends garbage and frames with valid headers as fast as possible.
fn flood(agent: &Agent, over: &AtomicBool) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let frame = [b"rM\x01\x00".as_slice(), &[0; 4], &[1], &[0xff; 200]].concat();
    while !over.load(Ordering::Relaxed) {
        for payload in [&frame[..], &frame[..9], &[0xa5; 1200]] {
            // A full buffer counts as packet loss.
            let _ = socket.send_to(payload, &agent.gossip);
        }
    }
}
