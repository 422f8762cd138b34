//! Watchdog pings and the status line.

use std::sync::Arc;
use std::time::Duration;

use super::Supervisor;
use crate::member::Status;
use crate::node::{Node, Readiness, Snapshot};

/// Minimum interval between status updates.
const STATUS_PAUSE: Duration = Duration::from_secs(1);

/// Pings the watchdog until the node stops. Each ping needs the caller's runtime and a reply from
/// the protocol's thread, so the manager restarts an agent in which either hangs.
pub(crate) async fn watch(supervisor: Arc<Supervisor>, node: Node) {
    let Some(ping_interval) = supervisor.ping_interval else {
        return;
    };
    // `turn` is an empty request to the protocol's thread.
    while node.turn().await.is_ok() {
        supervisor.alive();
        tokio::time::sleep(ping_interval).await;
    }
}

/// Updates the status line and retries queued notifications until the node stops.
pub(crate) async fn report(supervisor: Arc<Supervisor>, node: Node) {
    if supervisor.socket.is_none() {
        return;
    }
    let mut changes = node.changes();
    let mut shown = String::new();
    loop {
        supervisor.flush();
        let line = supervisor.with_problem(status(&node.snapshot()));
        if line != shown && supervisor.status(&line) {
            shown = line;
        }
        tokio::time::sleep(STATUS_PAUSE).await;
        // The wait has a timeout, because readiness can change while the member table does not.
        let changed = tokio::time::timeout(STATUS_PAUSE, changes.changed());
        if let Ok(Err(_stopped)) = changed.await {
            return;
        }
    }
}

/// Formats the status line.
fn status(snapshot: &Snapshot) -> String {
    let state = match snapshot.node.readiness {
        Readiness::Ready => "ready",
        Readiness::Joining => "joining",
        Readiness::ClockAhead => "join refused (clock skew)",
        Readiness::Conflict => "join refused (name in use)",
        Readiness::Leaving => "leaving the cluster",
    };
    let counts = Status::ALL.map(|status| {
        let count = snapshot.count(status);
        format!("{count} {}", status.as_str())
    });
    let name = &snapshot.local;
    format!("{state} as {name}; {}", counts.join(", "))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    use std::sync::Mutex;

    use support::BOUND;

    use super::*;
    use crate::daemon::http::tests::snapshot;
    use crate::member::Tags;
    use crate::node::{Expected, Observer};
    use crate::protocol::{Event, MetadataChange};

    const PAUSE: Duration = Duration::from_millis(10);
    /// Only a hung protocol loop stays silent for this long.
    const SILENCE: Duration = Duration::from_secs(3);

    /// Blocks the protocol task while the test holds the lock.
    struct Held(Arc<Mutex<()>>);

    impl Observer for Held {
        fn event(&self, _: &Event) {
            drop(self.0.lock().expect("no panic"));
        }
    }

    /// Returns a manager socket and a supervisor that pings it every `PAUSE`.
    fn manager(test: &str) -> (UnixDatagram, Arc<Supervisor>) {
        let name = format!("rumord-watchdog-{test}-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(name).expect("a name");
        let manager = UnixDatagram::bind_addr(&address).expect("a fresh name");
        let socket = UnixDatagram::unbound().expect("a socket");
        let supervisor = Supervisor {
            socket: Some((socket, address)),
            ping_interval: Some(PAUSE),
            unsent: Mutex::default(),
            failed: false.into(),
            problem: Mutex::default(),
        };
        (manager, Arc::new(supervisor))
    }

    fn hears(manager: &UnixDatagram, within: Duration) -> bool {
        manager.set_read_timeout(Some(within)).expect("a length");
        let mut buffer = [0; 64];
        let told = manager.recv(&mut buffer);
        told.is_ok_and(|bytes| &buffer[..bytes] == b"WATCHDOG=1")
    }

    /// Only the protocol's thread is blocked; the runtime keeps running.
    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn hung_protocol_loop_stops_the_pings() {
        let lock = Arc::new(Mutex::new(()));
        let builder = Node::builder().name("n1").dedicated_thread(true);
        let node = builder.observer(Arc::new(Held(Arc::clone(&lock)))).spawn();
        let node = node.await.expect("it starts");
        let (manager, supervisor) = manager("protocol");
        tokio::spawn(watch(supervisor, node.clone()));
        for _ in 0..3 {
            assert!(hears(&manager, BOUND), "it turns");
        }
        let (hold, release) = (Arc::clone(&lock), std::sync::mpsc::channel::<()>());
        let (release, released) = release;
        let (held, is_held) = std::sync::mpsc::channel();
        let holder = std::thread::spawn(move || {
            let _lock = hold.lock().expect("no panic");
            held.send(()).expect("it waits");
            let _ = released.recv();
        });
        is_held.recv().expect("it is held");
        let change = MetadataChange::Tags(Tags::from([("a".into(), "1".into())]));
        let changing = node.clone();
        tokio::spawn(async move { changing.describe(change, Expected::Any).await });
        let told = (0..1000).take_while(|_| hears(&manager, SILENCE)).count();
        assert!(told < 1000, "it hangs");
        drop(release);
        holder.join().expect("no panic");
        assert!(hears(&manager, BOUND), "it turns again");
    }

    /// The protocol's thread keeps running, so peers cannot notice this hang.
    #[tokio::test]
    async fn blocked_runtime_stops_the_pings() {
        let builder = Node::builder().name("n1").dedicated_thread(true);
        let (manager, supervisor) = manager("runtime");
        tokio::spawn(watch(supervisor, builder.spawn().await.unwrap()));
        let listener = manager.try_clone().unwrap();
        let heard = tokio::task::spawn_blocking(move || hears(&listener, BOUND));
        assert!(heard.await.unwrap());
        let queued = (0..1000).take_while(|_| hears(&manager, 50 * PAUSE));
        assert!(queued.count() < 1000);
    }

    #[test]
    fn status_line_shows_readiness_and_member_counts() {
        let mut snapshot = snapshot();
        assert_eq!(
            status(&snapshot),
            "ready as n1; 2 alive, 0 suspect, 1 dead, 0 left"
        );
        snapshot.node.readiness = Readiness::Joining;
        assert!(status(&snapshot).starts_with("joining as n1; "));
    }
}
