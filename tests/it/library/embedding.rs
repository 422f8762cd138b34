//! The embedding API: subscriptions, and clean shutdown.

use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rumord::member::{ServiceInstance, Status, Tags};
use rumord::node::{Logged, Node, Notice, Selection, Stopped, Subscription, TestNetwork};
use rumord::protocol::EventKind;
use support::{Run, usage};
use tokio::runtime::{Handle, Runtime};

use super::fixtures::{builder, cluster, gossip_address, soon};

/// How often a pair of nodes is started and stopped.
const ROUNDS: u16 = 12;

async fn node(name: &str, join: &[&Node]) -> Node {
    let addresses = join.iter().copied().map(gossip_address);
    builder(name).join(addresses).spawn().await.unwrap()
}

/// Runs an ignored test in its own process, because it measures process-wide resources.
fn alone(test: &str) -> String {
    let program = std::env::current_exe().unwrap();
    let output = Command::new(program)
        .args(["--exact", test, "--ignored", "--nocapture"])
        .run();
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}\n{error}");
    assert!(said.contains("1 passed"), "{said}");
    said
}

/// Open files, sockets among them.
fn files() -> usize {
    let open = std::fs::read_dir("/proc/self/fd").unwrap();
    open.count()
}

/// Waits until no task is left. The runtime counts a finished task until its worker reaps it.
async fn all_tasks_end() {
    let metrics = Handle::current().metrics();
    let ended = async {
        while metrics.num_alive_tasks() > 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    soon("no task is left", ended).await;
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
fn starting_and_stopping_leaves_nothing_behind() {
    alone("library::embedding::the_rounds");
}

#[test]
#[ignore = "counts its whole process: the other test runs it"]
fn the_rounds() {
    let runtime = Runtime::new().unwrap();
    runtime.block_on(async {
        let (own, mut before) = (usage::open_sockets(), None);
        for round in 0..ROUNDS {
            let first = node("n1", &[]).await;
            let second = node("n2", &[&first]).await;
            soon("both members alive", first.wait_for(2)).await.unwrap();
            let mut subscription = second.subscribe();
            match round % 3 {
                0 => {
                    soon("the node leaves", second.leave()).await.unwrap();
                    soon("the node stops", first.stop()).await;
                }
                1 => {
                    soon("the node stops", second.stop()).await;
                    soon("the node stops", first.stop()).await;
                }
                _ => {
                    let (mut one, mut other) = (first.changes(), second.changes());
                    drop((first, second));
                    let gone = async {
                        while one.changed().await.is_ok() {}
                        while other.changed().await.is_ok() {}
                    };
                    soon("they stop with their handles", gone).await;
                }
            }
            soon("the stream ends", async {
                while subscription.next().await.is_some() {}
            })
            .await;
            all_tasks_end().await;
            assert_eq!(
                usage::open_sockets(),
                own,
                "round {round}: a socket is left"
            );
            let open = files();
            assert_eq!(
                *before.get_or_insert(open),
                open,
                "round {round}: a file is left"
            );
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_program_publishes_metadata_and_finds_peers() {
    let network = TestNetwork::new(1);
    let first = network
        .node("n1")
        .tag("zone", "a")
        .service("web", 8080)
        .spawn()
        .await
        .unwrap();
    let second = network.node("n2").join(["n1"]).spawn().await.unwrap();
    soon("both members alive", second.wait_for(2))
        .await
        .unwrap();
    let told = |it: &rumord::node::MemberView| it.metadata.is_some();
    let described = second.wait_until(|snapshot| snapshot.member("n1").is_some_and(told));
    soon("the peer's metadata", described).await.unwrap();
    let in_a = second.alive_with_tag("zone", "a");
    assert_eq!(in_a.len(), 1);
    let web = in_a[0].service_address("web").unwrap();
    assert_eq!(web.port(), 8080);
    assert_eq!(second.member("N1").map(|it| it.status), Some(Status::Alive));
    assert_eq!(second.members().len(), 2);
    let db = ServiceInstance::new("db", 5432);
    second.register_instance(db).await.unwrap();
    second
        .set_tags(Tags::from([("zone".into(), "b".into())]))
        .await
        .unwrap();
    let offers = Selection::all().with_service("db").with_tag("zone", "b");
    let seen = first.wait_until(|snapshot| snapshot.alive(&offers).count() == 1);
    soon("the change on n1", seen).await.unwrap();
    let ring = first.ring(&offers);
    assert_eq!(ring.owner("any").map(|it| it.as_str()), Some("n2"));
    second.deregister_instance("db").await.unwrap();
    let seen = first.wait_until(|snapshot| snapshot.alive(&offers).count() == 0);
    soon("the change on n1", seen).await.unwrap();
    let agreed = soon("they agree", first.wait_converged()).await.unwrap();
    assert_eq!(agreed.agreement.agree, 2);
    assert_eq!(first.agreement().laggards.len(), 0);
}

/// The next transition of `kind`, skipping others.
async fn transition(subscription: &mut Subscription, kind: EventKind) -> String {
    let found = async {
        while let Some(notice) = subscription.next().await {
            if let Notice::Event(entry) = notice
                && let Logged::Member(event) = &entry.what
                && event.kind == kind
            {
                return event.member.to_string();
            }
        }
        panic!("the node has stopped");
    };
    soon(kind.as_str(), found).await
}

/// Without storage, a run that crashed in the same second would share this one's generation.
#[tokio::test]
async fn a_node_without_storage_sends_events_after_its_first_second() {
    let node = node("n1", &[]).await;
    soon("the node is ready", node.wait_for(1)).await.unwrap();
    let sent = node.send_event("early", "").await.unwrap();
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap().as_secs();
    assert!(sent.generation.0 < now, "{sent:?}");
}

#[tokio::test(start_paused = true)]
async fn a_subscription_yields_the_table_transitions_and_events() {
    let network = TestNetwork::new(1);
    let [first] = cluster(&network, ["n1"]).await;
    let mut subscription = first.subscribe();
    let table = soon("the table", subscription.next()).await;
    let Some(Notice::Table(snapshot)) = table else {
        panic!("not the table first: {table:?}");
    };
    assert_eq!(snapshot.members.len(), 1);
    let second = network.node("n2").join(["n1"]).spawn().await.unwrap();
    assert_eq!(
        transition(&mut subscription, EventKind::MemberUp).await,
        "n2"
    );
    soon("the node is ready", second.wait_for(2)).await.unwrap();
    second.send_event("deploy", "v1").await.unwrap();
    let told = async {
        loop {
            if let Some(Notice::Event(entry)) = subscription.next().await
                && let Logged::User(event) = &entry.what
            {
                return (event.name.as_str().to_owned(), event.payload.clone());
            }
        }
    };
    assert_eq!(
        soon("the event", told).await,
        ("deploy".to_owned(), b"v1".to_vec())
    );
    let cursor = subscription.cursor();
    second.leave().await.unwrap();
    assert_eq!(
        transition(&mut subscription, EventKind::MemberLeft).await,
        "n2"
    );
    // Resuming from the cursor yields the table and then the same events.
    let mut again = first.subscribe_after(cursor);
    std::assert_matches!(again.next().await, Some(Notice::Table(_)));
    assert_eq!(transition(&mut again, EventKind::MemberLeft).await, "n2");
    first.stop().await;
    let ended = async { while subscription.next().await.is_some() {} };
    soon("the end", ended).await;
}

/// memberlist#23, #237: listing members from a change callback deadlocked.
#[tokio::test(start_paused = true)]
async fn subscribers_can_call_back_into_the_node() {
    let network = TestNetwork::new(1);
    let [first] = cluster(&network, ["n1"]).await;
    let mut subscription = first.subscribe();
    let asking = first.clone();
    let asked = tokio::spawn(async move {
        while let Some(notice) = subscription.next().await {
            if let Notice::Event(entry) = notice
                && matches!(&entry.what, Logged::Member(event) if event.kind == EventKind::MemberUp)
            {
                asking.set_tags(Tags::new()).await.unwrap();
                return asking.members().len();
            }
        }
        0
    });
    let _second = network.node("n2").join(["n1"]).spawn().await.unwrap();
    assert_eq!(soon("the subscriber's calls", asked).await.unwrap(), 2);
}

#[tokio::test]
async fn a_stopped_node_says_so_and_shows_its_last_table() {
    let only = node("n1", &[]).await;
    let handle = only.clone();
    only.stop().await;
    only.stop().await;
    std::assert_matches!(handle.wait_for(2).await, Err(Stopped));
    std::assert_matches!(handle.wait_converged().await, Err(Stopped));
    assert!(handle.send_event("x", "").await.is_err());
    assert!(handle.set_tags(Tags::new()).await.is_err());
    assert_eq!(handle.leave().await, Err(Stopped));
    assert_eq!(handle.members().len(), 1);
    handle.report_failed(&"n2".parse().unwrap());
}

/// Dropping a pending future loses only its result.
#[tokio::test]
async fn commands_can_be_cancelled() {
    let only = node("n1", &[]).await;
    for _ in 0..100 {
        tokio::select! {
            biased;
            outcome = only.set_tags(Tags::new()) => drop(outcome),
            () = tokio::task::yield_now() => {}
        }
        tokio::select! {
            biased;
            outcome = only.wait_for(2) => panic!("alone: {outcome:?}"),
            () = tokio::task::yield_now() => {}
        }
    }
    let tags = Tags::from([("k".into(), "v".into())]);
    only.set_tags(tags).await.unwrap();
    assert_eq!(only.alive_with_tag("k", "v").len(), 1);
}

/// A failure report triggers a probe and appears in the explanation, but raises no suspicion.
#[tokio::test(start_paused = true)]
async fn reports_are_hints() {
    let [first, second] = cluster(&TestNetwork::new(1), ["n1", "n2"]).await;
    let peer = second.snapshot().local.clone();
    for _ in 0..1000 {
        first.report_failed(&peer);
        first.report_ok(&peer);
    }
    let noted = async {
        loop {
            let explained = first.explain(&peer);
            if let Some(traffic) = explained.and_then(|it| it.what.traffic)
                && (traffic.answered, traffic.failed) == (1000, 1000)
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    soon("the reports show", noted).await;
    assert_eq!(first.member("n2").map(|it| it.status), Some(Status::Alive));
}
