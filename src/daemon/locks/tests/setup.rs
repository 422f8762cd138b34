//! Forming, changing and replacing a group.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{advance, timeout};

use super::client::{Client, claim};
use super::world::{World, names, pause};
use crate::daemon::locks::message::{Envelope, Request};
use crate::daemon::locks::{GroupState, LockError, Outcome, Role};
use crate::util::mutex::locked;

#[tokio::test(start_paused = true)]
async fn exactly_one_of_two_overlapping_inits_succeeds() {
    for seed in 0..10 {
        let world = World::new(seed, 5).await;
        let (left, right) = (world.gateway(0), world.gateway(4));
        let (first, second) = (names(0..3), names(2..5));
        let results = tokio::join!(left.init(&first, None, 0), right.init(&second, None, 0));
        assert_ne!(results.0.is_ok(), results.1.is_ok(), "{results:?}");
        let grant = Client::new(&world, 0, "a").acquire(1).await;
        assert_eq!(right.list().await.unwrap()[0].token, grant.token);
    }
}

#[tokio::test(start_paused = true)]
async fn two_groups_block_requests_and_agents_stay_with_their_own() {
    let world = World::new(0, 6).await;
    (0..6).for_each(|host| world.set_side(host, 1 + host as u64 / 3));
    world.gateway(0).init(&names(0..3), None, 0).await.unwrap();
    world.gateway(3).init(&names(3..6), None, 0).await.unwrap();
    (0..6).for_each(|host| world.set_side(host, 0));
    std::assert_matches!(world.gateway(0).list().await, Err(LockError::TwoGroups(..)));
    let (own, other) = (
        world.voter(0).advertisement(),
        world.voter(3).advertisement(),
    );
    for (group, to) in [(other.group, own.voter), (own.group, other.voter)] {
        let envelope = Envelope {
            group: group.unwrap(),
            to,
            via: None,
            is_probe: false,
            request: Request::Status,
        };
        assert_eq!(
            world.voter(0).handle(envelope).await.unwrap_err(),
            LockError::NotExecuted
        );
    }
    for host in 0..3 {
        world.kill(host).await;
    }
    std::assert_matches!(world.gateway(0).list().await, Err(LockError::Pinned { .. }));
    assert_eq!(world.gateway(3).list().await, Ok(Vec::new()));
}

#[tokio::test(start_paused = true)]
async fn init_can_be_repeated_after_a_crash_at_any_step() {
    for crash in (0..).step_by(6).map(Duration::from_millis) {
        let world = World::new(0, 3).await;
        let finished = timeout(crash, world.gateway(0).init(&names(0..3), None, 0))
            .await
            .is_ok();
        for host in 0..3 {
            world.restart(host).await;
        }
        world.gateway(1).init(&names(0..3), None, 0).await.unwrap();
        Client::new(&world, 2, "a").acquire(1).await;
        if finished {
            break;
        }
        for host in 0..3 {
            world.kill(host).await;
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow, and needs tests/checkers"]
async fn slow_replace_can_be_repeated_after_a_crash_at_any_step() {
    // An offset of 0 replaces the leader.
    for (crash, offset) in (0..180)
        .step_by(5)
        .flat_map(|crash| [(crash, 0), (crash, 1)])
    {
        let world = World::with_group(0, 3).await;
        let (gateway, client) = (world.gateway(3), Client::new(&world, 3, "a"));
        let old = (world.leader(3).await + offset) % 3;
        let name = format!("n{old}");
        client.acquire(1).await;
        let _ = timeout(Duration::from_millis(crash), gateway.replace(&name, "n3")).await;
        for host in 0..4 {
            world.restart(host).await;
        }
        world.leader(3).await;
        assert_eq!(
            gateway.replace(&name, "n3").await,
            Ok(()),
            "{crash} {offset}"
        );
        let overview = gateway.overview().await;
        assert!(
            !overview.changing && overview.voters[old].role == Role::Spare,
            "{overview:?}"
        );
        // The new voter is now needed for a majority.
        world.kill(old).await;
        world.kill((old + 1) % 3).await;
        client.acquire(1).await;
        assert_eq!(world.check(), Ok(()));
        world.kill((old + 2) % 3).await;
        world.kill(3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_replacements_change_nothing() {
    let gateway = World::with_group(0, 3).await.gateway(0);
    for (old, new) in [
        ("n0", "n1"),
        ("n9", "n3"),
        ("n0", "n9"),
        ("typo", "n1"),
        ("n3", "n1"),
    ] {
        std::assert_matches!(gateway.replace(old, new).await, Err(LockError::Refused(_)));
    }
    assert_eq!(
        gateway
            .leader_status()
            .await
            .unwrap()
            .membership
            .names
            .len(),
        3
    );
}

#[tokio::test(start_paused = true)]
async fn a_lost_majority_grants_nothing_until_a_new_group_has_waited_out_its_leases() {
    let world = World::with_group(0, 3).await;
    let (gateway, client) = (world.gateway(3), Client::new(&world, 3, "a"));
    let token = client.acquire(1).await.token;
    let (old, voters) = (world.voter(0).advertisement().group, names(0..3));
    world.wipe(1).await;
    world.wipe(2).await;
    pause(30_000).await;
    assert_eq!(
        gateway.write(claim("b", 2)).await,
        Err(LockError::NotExecuted)
    );
    assert_eq!(
        gateway.replace("n1", "n1").await,
        Err(LockError::NotExecuted)
    );
    assert!(
        gateway.init(&names(1..4), old, 0).await.is_err(),
        "an old voter is running"
    );
    world.wipe(0).await;
    assert!(
        world.gateway(1).init(&voters, None, 0).await.is_err(),
        "n0 has a pin"
    );
    for host in 0..3 {
        world.wipe(host).await;
    }
    world
        .gateway(0)
        .init(&voters, old, token + 1000)
        .await
        .unwrap();
    // Most of the wait is skipped, because heartbeats are costly to simulate.
    pause(5000).await;
    advance(Duration::from_secs(280)).await;
    pause(10_000).await;
    assert_eq!(gateway.overview().await.state, GroupState::Recovering);
    assert_eq!(
        gateway.write(claim("a", 2)).await,
        Err(LockError::Recovering)
    );
    assert_eq!(gateway.list().await, Err(LockError::Recovering));
    assert!(client.acquire(2).await.token > token + 1000);
}

#[tokio::test(start_paused = true)]
async fn a_second_recovery_needs_only_the_id_of_the_latest_group() {
    let world = World::with_group(0, 3).await;
    world.gateway(3).list().await.unwrap();
    // n3 stays idle during the first recovery, so it still remembers the first group.
    for operator in [0, 3] {
        let lost = world.voter(0).advertisement().group.unwrap();
        for host in 0..3 {
            world.wipe(host).await;
        }
        let problem = world.gateway(0).overview().await.problem;
        assert_eq!(problem, Some(LockError::DataLost(lost).to_string()));
        let (gateway, voters) = (world.gateway(operator), names(0..3));
        let typo = "0123456789abcdef".parse().ok();
        assert!(gateway.init(&voters, typo, 0).await.is_err());
        for _ in 0..2 {
            gateway.init(&voters, Some(lost), 0).await.unwrap();
        }
    }
    for host in 0..4 {
        assert_eq!(world.gateway(host).list().await, Err(LockError::Recovering));
    }
}

#[tokio::test(start_paused = true)]
async fn init_can_be_repeated_although_a_member_shows_another_group() {
    let world = World::with_group(0, 3).await;
    locked(&world.hosts)[3].shown_group = "0123456789abcdef".parse().ok();
    assert_eq!(world.gateway(0).init(&names(0..3), None, 0).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_group_grows_to_five_and_shrinks_to_three_with_its_locks() {
    let world = World::new(0, 6).await;
    let (gateway, client) = (world.gateway(5), Client::new(&world, 5, "a"));
    gateway.init(&names(0..3), None, 0).await.unwrap();
    let token = client.acquire(1).await.token;
    for _ in 0..2 {
        gateway.set_voters(&names(0..5)).await.unwrap();
    }
    world.kill(0).await;
    world.kill(1).await;
    assert_eq!(client.acquire(1).await.token, token);
    gateway.set_voters(&names(2..5)).await.unwrap();
    world.kill(2).await;
    assert_eq!(client.acquire(1).await.token, token);
}

#[tokio::test(start_paused = true)]
async fn a_change_that_removes_the_leader_returns_with_a_new_one() {
    for seed in 0..4 {
        let world = World::with_group(seed, 3).await;
        let (gateway, old) = (world.gateway(3), world.leader(3).await);
        gateway
            .set_voters(&names((0..4).filter(|host| *host != old)))
            .await
            .unwrap();
        let overview = gateway.overview().await;
        assert!(
            overview.voters.iter().any(|it| it.role == Role::Leader),
            "{overview:?}"
        );
        assert_eq!(overview.voters[old].role, Role::Spare);
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_knows_no_group_mentions_replacing_one() {
    let overview = World::new(0, 3).await.gateway(0).overview().await;
    assert_eq!(overview.state, GroupState::NoGroup);
    assert!(
        overview
            .problem
            .unwrap()
            .contains("if locks were used before, add --replaces")
    );
}

/// Four clients write without a pause while the leader is replaced. Returns the longest write.
async fn replace_the_leader_under_load(world: &Arc<World>) -> Duration {
    let old = format!("n{}", world.leader(3).await);
    let is_replaced = Cell::new(false);
    let write = async |host: usize| {
        let (gateway, mut longest) = (world.gateway(host), Duration::ZERO);
        while !is_replaced.get() {
            let began = world.now();
            let outcome = gateway.write(claim(&format!("lock{host}"), 1)).await;
            std::assert_matches!(outcome, Ok(Outcome::Granted(_)));
            longest = longest.max(world.now() - began);
        }
        longest
    };
    let replace = async {
        world.gateway(3).replace(&old, "n3").await.unwrap();
        pause(500).await;
        is_replaced.set(true);
    };
    let (a, b, c, d, ()) = tokio::join!(write(0), write(1), write(2), write(3), replace);
    a.max(b).max(c).max(d)
}

#[tokio::test(start_paused = true)]
async fn replacing_the_leader_fails_no_write_and_waits_for_no_election_timeout() {
    for seed in 0..6 {
        let world = World::with_group(seed, 3).await;
        let longest = replace_the_leader_under_load(&world).await;
        assert!(longest < Duration::from_millis(750), "{seed}: {longest:?}");
        for host in 0..4 {
            world.kill(host).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_leader_is_replaced_although_the_others_ignore_the_transfer() {
    let world = World::with_group(0, 3).await;
    *locked(&world.ignores_transfers) = true;
    let (gateway, old) = (world.gateway(3), world.leader(3).await);

    gateway.replace(&format!("n{old}"), "n3").await.unwrap();
    assert_eq!(gateway.overview().await.voters[old].role, Role::Spare);
    Client::new(&world, 3, "a").acquire(1).await;
}
