//! Leader election among embedded nodes, with agents as voters.

use std::fs;
use std::time::Duration;

use rumord::daemon::EmbeddedAgent;
use rumord::daemon::election::{Election, ElectionError};
use rumord::node::{Builder, Node};
use support::{Agent, BOUND, Cluster};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::start_voters;
use crate::examples::leader::{ELECTION, schedule};

const TTL_MIN: Duration = Duration::from_secs(5);
const TTL_DEFAULT: Duration = Duration::from_secs(15);
const TTL_MAX: Duration = Duration::from_secs(300);

fn member(name: &str, cluster: &Cluster, seed: &Agent) -> Builder {
    let key = fs::read_to_string(cluster.dir.path("keys")).unwrap();
    let builder = Node::builder().name(name).join([&seed.gossip]);
    builder
        .key(key.trim().parse().unwrap())
        .dedicated_thread(true)
}

async fn bounded<T>(work: impl Future<Output = T>) -> T {
    timeout(BOUND, work).await.expect("finish in time")
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_succeed_each_other_and_are_observed() {
    let (_slot, cluster, agents) = start_voters();
    let data = cluster.dir.path("web-1");
    let opened = EmbeddedAgent::open(member("web-1", &cluster, &agents[0]), &data);
    let (one, two) = (
        opened.await.unwrap(),
        member("web-2", &cluster, &agents[0]).spawn().await.unwrap(),
    );
    // No lease expires within the test, so every change of leader needs a release.
    let elections = [one.election("Web"), Election::new(&two, "web")];
    let [first, second] = elections.map(|it| it.unwrap().with_ttl(TTL_MAX).unwrap());
    let mut leaders = second.observe();
    assert_eq!(bounded(leaders.next()).await, Ok(None));

    let term = bounded(first.campaign("a")).await.unwrap();
    let leader = bounded(leaders.next()).await.unwrap().unwrap();
    assert_eq!(
        (&*leader.member, &*leader.value, leader.token),
        ("web-1", "a", term.token())
    );
    assert!(fs::exists(format!("{data}/locks.group")).unwrap());

    let withdrawn = timeout(Duration::from_millis(300), second.campaign("withdrawn"));
    assert!(withdrawn.await.is_err());
    term.resign().await.unwrap();
    let term = bounded(second.campaign("b")).await.unwrap();
    assert!(term.is_held() && term.token() > leader.token);
    let current = bounded(async {
        loop {
            match first.leader().await {
                Err(ElectionError::Unavailable(_)) => {}
                result => return result.unwrap().unwrap(),
            }
        }
    })
    .await;
    assert_eq!((&*current.value, current.token), ("b", term.token()));

    drop(term);
    while bounded(leaders.next()).await.unwrap().is_some() {}

    let term = bounded(second.campaign("b")).await.unwrap();
    two.stop().await;
    bounded(term.lost()).await;
    assert!(!term.is_held());
    assert_eq!(leaders.next().await, Err(ElectionError::Stopped));
    assert_eq!(
        second.campaign("b").await.err(),
        Some(ElectionError::Stopped)
    );
}

#[tokio::test]
async fn a_term_lasts_while_it_is_renewed() {
    let (_slot, cluster, agents) = start_voters();
    let node = member("web", &cluster, &agents[0]).spawn().await.unwrap();
    let election = Election::new(&node, "web").unwrap();
    let term = bounded(election.campaign("")).await.unwrap();
    let first_lease = TTL_DEFAULT * 8 / 10;
    assert!(timeout(first_lease, term.lost()).await.is_err() && term.is_held());
}

#[tokio::test]
async fn a_term_ends_on_a_blocked_runtime_and_without_voters() {
    let (_slot, cluster, mut agents) = start_voters();
    let node = member("web", &cluster, &agents[0]).spawn().await.unwrap();
    let election = Election::new(&node, "web").unwrap();
    let election = election.with_ttl(TTL_MIN).unwrap();
    let term = bounded(election.campaign("")).await.unwrap();
    std::thread::sleep(TTL_MIN * 8 / 10);
    assert!(!term.is_held());
    // The voters would still accept a renewal, but the lease must run out.
    let next = bounded(election.campaign("")).await.unwrap();
    assert!(next.token() > term.token() && !term.is_held());

    agents[..2].iter_mut().for_each(Agent::kill);
    let ((), refused) = tokio::join!(bounded(next.lost()), election.leader());
    assert!(!next.is_held());
    assert!(
        matches!(refused, Err(ElectionError::Unavailable(_))),
        "{refused:?}"
    );
}

#[tokio::test]
async fn invalid_names_values_and_ttls_are_refused() {
    let node = Node::builder().name("web").spawn().await.unwrap();
    let election = Election::new(&node, "web").unwrap();
    for error in [
        Election::new(&node, "a/b").err(),
        election.clone().with_ttl(Duration::from_secs(4)).err(),
        election.clone().with_ttl(Duration::MAX).err(),
        election.campaign("two\nlines").await.err(),
    ] {
        assert!(
            matches!(error, Some(ElectionError::Invalid(_))),
            "{error:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_hands_its_scheduler_over() {
    let (_slot, cluster, agents) = start_voters();
    let (log, mut jobs) = mpsc::unbounded_channel();
    let [(stop_a, a_stops), (stop_b, b_stops)] = [(); 2].map(|()| oneshot::channel::<()>());
    let instance = async |index: usize, stop: oneshot::Receiver<()>| {
        let name = format!("web-{index}");
        let node = member(&name, &cluster, &agents[0]).spawn().await.unwrap();
        let election = Election::new(&node, ELECTION).unwrap();
        let election = election.with_ttl(TTL_MAX).unwrap();
        let run_job = async |token| log.send((index, token)).unwrap();
        schedule(&election, &name, run_job, async { drop(stop.await) }).await
    };
    let operator = async {
        let mut stops = [Some(stop_a), Some(stop_b)];
        let (leader, token) = jobs.recv().await.unwrap();
        assert_eq!(jobs.recv().await, Some((leader, token)));
        drop(stops[leader].take());
        while let Some(job) = jobs.recv().await {
            if job != (leader, token) {
                return assert!(job.0 != leader && job.1 > token, "{job:?}");
            }
        }
    };
    let all = async { tokio::join!(instance(0, a_stops), instance(1, b_stops), operator) };
    assert_eq!(bounded(all).await, (Ok(()), Ok(()), ()));
}
