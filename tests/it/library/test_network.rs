//! The in-memory network.

use std::time::Duration;

use rumord::node::StartError;
use rumord::{Query, Status, TestNetwork};
use tokio::time::{Instant, sleep, timeout};

use super::fixtures::{cluster, soon};

const PHASE: Duration = Duration::from_secs(20);

/// The logs and counters of five nodes after every kind of fault. The runtime has no IO driver.
fn history(seed: u64) -> [String; 5] {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let network = TestNetwork::new(seed);
        network.set_loss(0.05);
        let nodes = cluster(&network, ["n1", "n2", "n3", "n4", "n5"]).await;
        sleep(PHASE).await;
        network.crash(&nodes[4]).await;
        network.partition(&["n1", "n2"], &["n3", "n4"]);
        nodes[0].send_event("deploy", vec![0; 5000]).await.unwrap();
        sleep(PHASE).await;
        network.heal();
        nodes[3].stop().await;
        sleep(2 * PHASE).await;
        nodes.map(|it| {
            format!(
                "{:?} {:?}",
                it.events().read(0, 1000).entries,
                it.snapshot().node
            )
        })
    })
}

#[test]
#[ignore = "slow"]
fn slow_a_seed_decides_the_whole_run() {
    support::cpu::background();
    let runs = [1, 2, 3].map(history);
    assert!(runs.iter().all(|logs| logs[2].contains("deploy")));
    assert!(runs[0] != runs[1]);
    assert!(runs == [1, 2, 3].map(history));
}

#[tokio::test(start_paused = true)]
async fn an_exit_is_noticed_before_a_crash_and_hosts_can_restart() {
    let network = TestNetwork::new(1);
    let nodes = cluster(&network, ["n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8"]).await;
    let [first, _, exits, crashes, ..] = &nodes;
    std::assert_matches!(
        network.node("n3").spawn().await,
        Err(StartError::Bind { .. })
    );
    sleep(PHASE).await;
    network.crash(crashes).await;
    exits.stop().await;
    let suspicion = first.wait_until(|it| it.count(Status::Suspect) > 0);
    timeout(Duration::from_millis(200), suspicion)
        .await
        .unwrap()
        .unwrap();
    let statuses = || ["n3", "n4"].map(|name| first.member(name).unwrap().status);
    assert_eq!(statuses(), [Status::Suspect, Status::Alive]);
    sleep(Duration::from_secs(10)).await;
    assert_eq!(statuses(), [Status::Dead; 2]);
    let _again = network.node("n4").join(["n1"]).spawn().await.unwrap();
    soon("the restarted host", first.wait_for(7)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn packets_are_delayed_and_lost() {
    let (network, delay) = (TestNetwork::new(1), Duration::from_millis(40));
    network.set_delay(delay..=delay);
    let [first, _second] = cluster(&network, ["n1", "n2"]).await;
    sleep(PHASE).await;
    let start = Instant::now();
    first.query(Query::new("any")).await.unwrap().all().await;
    assert!((2 * delay..3 * delay).contains(&start.elapsed()));
    network.set_loss(1.0);
    let silent = first.wait_until(|it| it.count(Status::Alive) == 1);
    soon("a suspicion", silent).await.unwrap();
}
