//! The blocking acquire.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;

use super::client::{Client, claim, request};
use super::history::Call;
use super::world::{BLOCKED_MAX, World, pause};
use crate::daemon::locks::{Claim, Command, Lock, Outcome};
use crate::util::mutex::locked;

/// Waits in requests of `round` seconds, and releases the lock as soon as it is granted.
fn waiter(world: &Arc<World>, holder: u64, round: u64) -> JoinHandle<Lock> {
    let gateway = world.gateway(holder as usize % 4);
    tokio::spawn(async move {
        loop {
            let outcome = gateway.acquire(request("a", holder), Duration::from_secs(round));
            if let Outcome::Granted(lock) = outcome.await.unwrap() {
                let (name, holder, token) = ("a".into(), holder.to_string(), lock.token);
                gateway
                    .write(Command::Release {
                        name,
                        holder,
                        token,
                    })
                    .await
                    .unwrap();
                return lock;
            }
        }
    })
}

/// Takes the lock for five minutes as holder 0, and returns the call that releases it.
async fn occupy(world: &Arc<World>) -> Call {
    let claim = Claim {
        ttl_ms: 300_000,
        ..request("a", 0)
    };
    match world
        .gateway(3)
        .acquire(claim, Duration::from_secs(1))
        .await
    {
        Ok(Outcome::Granted(Lock { token, .. })) => Call::Release { holder: 0, token },
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn slow_two_hundred_waiters_are_served_in_order_with_two_commands_each() {
    let world = World::with_group(0, 3).await;
    let release = occupy(&world).await;
    let mut waiters = Vec::new();
    for holder in 1..=200 {
        waiters.push(waiter(
            &world,
            holder,
            if holder % 10 == 0 { 1 } else { 600 },
        ));
        pause(70).await;
    }
    Client::new(&world, 3, "a").call(release).await;
    let mut tokens = Vec::new();
    for waiter in waiters {
        tokens.push(waiter.await.unwrap().token);
    }
    // Every replicated command uses up one token.
    assert!(
        tokens.windows(2).all(|pair| pair[1] == pair[0] + 2),
        "{tokens:?}"
    );
}

/// The numbers of Raft requests and of reads that are sent in ten seconds.
async fn traffic(world: &World) -> (u64, u64) {
    *locked(&world.raft_requests) = 0;
    *locked(&world.reads) = 0;
    pause(10_000).await;
    (*locked(&world.raft_requests), *locked(&world.reads))
}

#[tokio::test(start_paused = true)]
async fn waiters_neither_poll_nor_keep_the_followers_busy() {
    const WAITERS: u64 = 100;
    // A request is repeated every five seconds, or at the end of a shorter wait.
    for (round, requests) in [(600, 2), (1, 10)] {
        let world = World::with_group(0, 3).await;
        occupy(&world).await;
        let (idle, _) = traffic(&world).await;
        for holder in 1..=WAITERS {
            waiter(&world, holder, round);
            pause(53).await;
        }

        let (raft, reads) = traffic(&world).await;
        assert!(raft < 2 * idle);
        assert!(reads <= requests * WAITERS);
    }
}

#[tokio::test(start_paused = true)]
async fn a_waiter_beyond_the_limit_polls_and_keeps_its_place() {
    let world = World::with_group(0, 3).await;
    let release = occupy(&world).await;
    for _ in 0..BLOCKED_MAX {
        let gateway = world.gateway(3);
        tokio::spawn(async move { gateway.read("b", 0, Duration::from_secs(600)).await });
    }
    pause(200).await;
    let first = waiter(&world, 1, 600);
    pause(200).await;
    let second = waiter(&world, 2, 600);

    *locked(&world.reads) = 0;
    pause(3000).await;
    assert!(*locked(&world.reads) >= 10);
    Client::new(&world, 3, "a").call(release).await;
    assert!(first.await.unwrap().token < second.await.unwrap().token);
}

#[tokio::test(start_paused = true)]
async fn a_waiter_is_not_woken_by_time_or_by_other_locks() {
    let world = World::with_group(0, 3).await;
    occupy(&world).await;
    // On the leader's host, the voter handles the request in the waiter's own task.
    let gateway = world.gateway(world.leader(3).await);
    let other = world.gateway(3);
    tokio::spawn(async move {
        for _ in 0..50 {
            other.write(claim("b", 2)).await.unwrap();
            pause(50).await;
        }
    });

    let mut wakes = 0;
    let mut waiting = pin!(gateway.acquire(request("a", 1), Duration::from_secs(4)));
    let counted = poll_fn(|context| {
        wakes += 1;
        waiting.as_mut().poll(context)
    });
    std::assert_matches!(counted.await, Ok(Outcome::Held(_)));
    assert!(wakes < 20);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_answers_no_read_from_an_earlier_confirmation() {
    let world = World::with_group(0, 3).await;
    occupy(&world).await;
    let leader = world.leader(3).await;
    let gateway = world.gateway(leader);
    let lock = gateway.read("a", 0, Duration::ZERO).await.unwrap().unwrap();

    world.set_side(leader, 1);
    let read = gateway.read("a", lock.token, Duration::from_millis(100));
    assert!(read.await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_with_the_current_lock_unless_the_caller_holds_it() {
    let world = World::with_group(0, 3).await;
    occupy(&world).await;
    let (gateway, began, wait) = (world.gateway(3), world.now(), Duration::from_secs(7));
    let outcome = gateway.acquire(request("a", 1), wait).await;
    std::assert_matches!(outcome, Ok(Outcome::Held(lock)) if lock.value == "0");
    let outcome = gateway.acquire(request("a", 0), wait).await;
    std::assert_matches!(outcome, Ok(Outcome::Granted(_)));
    assert_eq!((world.now() - began).as_secs(), 7);
}

#[tokio::test(start_paused = true)]
async fn a_vanished_waiter_gets_no_grant_and_a_newcomer_does_not_overtake() {
    let world = World::with_group(0, 3).await;
    let (release, client) = (occupy(&world).await, Client::new(&world, 3, "a"));
    let vanished = waiter(&world, 1, 600);
    pause(200).await;
    let gateway = world.gateway(3);
    let next = async move {
        gateway
            .acquire(request("a", 2), Duration::from_secs(60))
            .await
    };
    let next = tokio::spawn(next);
    pause(200).await;
    vanished.abort();
    client.call(release).await;
    pause(500).await;
    let newcomer = world.gateway(3).write(claim("a", 3)).await;
    std::assert_matches!(newcomer, Ok(Outcome::Held(lock)) if lock.value == "2");
    std::assert_matches!(next.await.unwrap(), Ok(Outcome::Granted(_)));
}

#[tokio::test(start_paused = true)]
async fn a_wait_outlasts_an_election() {
    let world = World::with_group(0, 3).await;
    let (release, waiter) = (occupy(&world).await, waiter(&world, 3, 600));
    pause(200).await;
    world.kill(world.leader(3).await).await;
    world.leader(3).await;
    Client::new(&world, 3, "a").call(release).await;
    assert_eq!(waiter.await.unwrap().value, "3");
}

/// How long an acquisition with `wait` takes behind five waiters that have vanished from `host`.
async fn delay_behind_vanished(world: &Arc<World>, host: usize, wait: Duration) -> Duration {
    let release = occupy(world).await;
    for holder in 1..=5 {
        let vanished = waiter(world, 4 * holder + host as u64, 600);
        pause(150).await;
        vanished.abort();
    }
    Client::new(world, 3, "a").call(release).await;
    let began = world.now();
    let outcome = world.gateway(3).acquire(request("a", 99), wait).await;
    assert!(matches!(outcome, Ok(Outcome::Granted(_))), "{outcome:?}");
    world.now() - began
}

#[tokio::test(start_paused = true)]
async fn vanished_waiters_delay_the_next_one_within_the_documented_bounds() {
    // Only the leader's own host cancels its requests in the simulation.
    for (offset, bound) in [(0, 2000), (1, 7000)] {
        let world = World::with_group(0, 3).await;
        let host = world.leader(3).await + offset;
        let delay = delay_behind_vanished(&world, host, Duration::from_secs(30)).await;
        assert!(delay < Duration::from_millis(bound), "{delay:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn vanished_waiters_prolong_a_short_wait_by_only_a_second() {
    let world = World::with_group(0, 3).await;
    let delay = delay_behind_vanished(&world, 3, Duration::from_millis(100)).await;
    assert!(delay < Duration::from_millis(1400), "{delay:?}");
}
