//! What the handle of a stopped node reports.

use std::sync::Arc;
use std::time::Duration;

use rumord::internals::node::{Observer, StopCause};
use rumord::protocol::Event;
use rumord::{Node, Readiness, Selection, TestNetwork};
use tokio::time::timeout;

use crate::library::fixtures::{cluster, soon};

struct Faulty;

impl Observer for Faulty {
    fn event(&self, event: &Event) {
        assert!(!matches!(event, Event::Examined(_)), "a bug");
    }
}

fn assert_stopped(node: &Node, cause: StopCause) {
    assert_eq!(node.stop_cause(), Some(cause));
    assert_eq!(node.snapshot().node.readiness, Readiness::Leaving);
    let ring = node.ring(&Selection::all());
    assert!(ring.members().all(|it| it.name != node.snapshot().local));
}

#[tokio::test]
async fn a_panic_is_reported_and_releases_the_keys() {
    for has_thread in [false, true] {
        let builder = Node::builder().name("n1").bind(support::own_address());
        let builder = builder
            .dedicated_thread(has_thread)
            .observer(Arc::new(Faulty));
        let node = builder.spawn().await.unwrap();
        let mut rings = node.follow_ring(&Selection::all());
        assert!(soon("the keys", rings.next()).await.unwrap().gained("key"));
        assert_eq!(node.stop_cause(), None);

        assert!(soon("the panic", node.examine()).await.is_err());
        soon("the stop", node.stopped()).await;
        assert_stopped(&node, StopCause::Panicked("a bug".into()));
        assert!(rings.next().await.unwrap().lost("key"));
        assert!(rings.next().await.is_none() && node.wait_ready().await.is_err());
    }
}

#[test]
fn every_other_end_has_its_cause() {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    let [left, stopped, running] = runtime.block_on(async {
        let nodes = cluster(&TestNetwork::new(1), ["n1", "n2", "n3"]).await;
        nodes[0].leave().await.unwrap();
        nodes[1].stop().await;
        nodes
    });
    drop(runtime);
    assert_stopped(&left, StopCause::Departed);
    assert_stopped(&stopped, StopCause::Requested);
    assert_stopped(&running, StopCause::RuntimeEnded);
}

#[tokio::test(start_paused = true)]
async fn a_leave_after_an_event_takes_milliseconds() {
    let [origin, _peers @ ..] = cluster(&TestNetwork::new(1), ["n1", "n2", "n3"]).await;
    origin.send_event("deploy", "v1").await.unwrap();
    timeout(Duration::from_millis(50), origin.leave())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(origin.backlog().not_handed_over(), 0);
}

#[tokio::test(start_paused = true)]
async fn services_can_change_during_an_announced_restart_but_not_during_a_leave() {
    for leaves in [false, true] {
        let network = TestNetwork::new(1);
        let [node, _peer] = cluster(&network, ["n1", "n2"]).await;
        network.partition(&["n1"], &["n2"]);
        let departure = async {
            match leaves {
                true => node.leave().await,
                false => node.announce_restart().await,
            }
        };
        assert!(
            timeout(Duration::from_millis(100), departure)
                .await
                .is_err()
        );
        assert_eq!(node.deregister_instance("web").await.is_err(), leaves);
    }
}
