//! The rules for grants, expiry and reads.

use std::time::Duration;

use tokio::task::JoinSet;

use super::client::{Client, claim};
use super::history::{Answer, Call};
use super::world::{World, pause};
use crate::daemon::locks::lease::TTL_MIN;
use crate::daemon::locks::{LOCKS_MAX, Outcome};

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn slow_a_new_leader_grants_within_five_seconds_and_gives_leases_a_full_ttl() {
    for seed in 0..10 {
        let world = World::with_group(seed, 3).await;
        let client = Client::new(&world, 3, "a");
        client.acquire(1).await;
        pause(4000).await;
        world.kill(world.leader(3).await).await;
        let killed = world.now();
        Client::new(&world, 3, "b").acquire(1).await;
        assert!(world.now() - killed < Duration::from_secs(5), "seed {seed}");
        client.acquire(2).await;
        assert!(world.now() - killed > TTL_MIN + Duration::from_secs(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_needs_an_election_and_keeps_every_lock() {
    let world = World::with_group(0, 3).await;
    let client = Client::new(&world, 3, "a");
    let grant = client.acquire(1).await;
    for host in 0..3 {
        world.restart(host).await;
    }
    pause(600).await;
    assert!((0..3).all(|host| !world.voter(host).status().unwrap().leads));
    world.leader(3).await;
    assert_eq!(client.read().await, Answer::Saw(Some(grant)));
}

#[tokio::test(start_paused = true)]
async fn a_leader_serves_nothing_from_the_moment_it_is_cut_off() {
    for call in [Call::Read, Call::Acquire { holder: 1 }] {
        let world = World::with_group(0, 3).await;
        let leader = world.leader(3).await;
        let client = Client::new(&world, leader, "a");
        client.acquire(1).await;
        world.set_side(leader, 1);
        assert_eq!(client.call(call).await, Answer::Unknown);
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocking_read_ignores_renewals_and_outlasts_an_election() {
    let world = World::with_group(0, 3).await;
    let (client, gateway) = (Client::new(&world, 3, "a"), world.gateway(3));
    let token = client.acquire(1).await.token;
    let reader =
        tokio::spawn(async move { gateway.read("a", token, Duration::from_secs(60)).await });
    for round in 0..12 {
        pause(1000).await;
        assert_eq!(client.acquire(1).await.token, token);
        if round == 3 {
            world.kill(world.leader(3).await).await;
        }
    }
    assert!(!reader.is_finished());
    client.call(Call::Release { holder: 1, token }).await;
    pause(100).await;
    assert!(reader.is_finished());
    assert_eq!(reader.await.unwrap(), Ok(None));
}

#[tokio::test(start_paused = true)]
async fn concurrent_grants_are_batched_limited_and_expired() {
    let world = World::with_group(0, 3).await;
    let mut requests = JoinSet::new();
    for number in 0..=LOCKS_MAX {
        let gateway = world.gateway(3);
        requests.spawn(async move { gateway.write(claim(&number.to_string(), 1)).await.unwrap() });
    }
    let outcomes = requests.join_all().await;
    assert_eq!(
        outcomes.iter().filter(|it| **it == Outcome::Full).count(),
        1
    );
    assert_eq!(world.gateway(3).list().await.unwrap().len(), LOCKS_MAX);
    assert!(world.voter(0).status().unwrap().applied < Some(100));
    pause(8000).await;
    assert_eq!(world.gateway(3).list().await, Ok(Vec::new()));
}
