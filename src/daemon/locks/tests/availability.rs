//! Jobs with the default TTL keep running while one of three voters is faulty.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::client::{Client, request};
use super::world::{World, names, pause};
use crate::daemon::locks::lease::{Lease, TTL_DEFAULT};
use crate::daemon::locks::timing::Timing;
use crate::daemon::locks::{Claim, Command, GroupState, Outcome, Overview, Role};
use crate::util::mutex::locked;

/// Renews like `rumord lock` until `end`, and panics if its command would be stopped.
async fn job(world: Arc<World>, host: usize, end: Duration) {
    let (gateway, ttl) = (world.gateway(host), TTL_DEFAULT);
    let claim = Claim {
        ttl_ms: ttl.as_secs() * 1000,
        ..request(&format!("job-{host}"), 1)
    };
    let (mut lease, mut token) = (
        Lease {
            sent: world.now(),
            ttl,
        },
        None,
    );
    while world.now() < end {
        let (sent, renewal) = (world.now(), gateway.write(Command::Acquire(claim.clone())));
        match timeout(lease.terminate_at().saturating_sub(sent), renewal).await {
            Ok(Ok(Outcome::Granted(lock))) => {
                assert_eq!(*token.get_or_insert(lock.token), lock.token);
                lease.sent = sent;
                tokio::time::sleep(lease.renew_at().saturating_sub(world.now())).await;
            }
            Ok(Err(_)) => pause(250).await,
            other => panic!(
                "the job on n{host} is stopped at {:?}: {other:?}",
                world.now()
            ),
        }
    }
}

/// Runs jobs on the other hosts across a fault of the leader and of a follower. `check` gets the
/// faulty host, whether it led, and the view of the agent `n3`, which is not a voter.
async fn survive(fault: impl AsyncFn(&Arc<World>, usize), check: impl Fn(usize, bool, &Overview)) {
    for (seed, offset) in [(0, 0), (3, 1)] {
        let world = World::new(seed, 5).await;
        world.gateway(3).init(&names(0..3), None, 0).await.unwrap();
        let faulty = (world.leader(3).await + offset) % 3;
        let end = world.now() + Duration::from_secs(22);
        let jobs: JoinSet<()> = (0..4)
            .filter(|host| *host != faulty)
            .map(|host| job(Arc::clone(&world), host, end))
            .collect();
        // The worst moment is just before a renewal.
        pause(5900).await;
        fault(&world, faulty).await;
        jobs.join_all().await;
        let overview = world.gateway(3).overview().await;
        let leaders = overview.voters.iter().filter(|it| it.role == Role::Leader);
        assert_eq!((overview.state, leaders.count()), (GroupState::Ready, 1));
        check(faulty, offset == 0, &overview);
        world.heal();
        for host in 0..5 {
            world.kill(host).await;
        }
    }
}

fn assert_problem(overview: &Overview, host: usize, words: &str) {
    let voter = &overview.voters[host];
    assert!(
        voter.problem.as_ref().is_some_and(|it| it.contains(words)),
        "{overview:?}"
    );
    assert_ne!(voter.role, Role::Leader);
}

#[tokio::test(start_paused = true)]
async fn a_voter_without_inbound_connections_loses_office() {
    survive(
        async |world, host| world.block_inbound(host),
        |host, _, overview| assert_eq!(overview.voters[host].role, Role::Unreachable),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn agents_that_cannot_reach_the_leader_are_relayed() {
    survive(
        async |world, host| locked(&world.blocked).extend([(3, host), ((host + 1) % 3, host)]),
        |host, led, overview| assert_eq!(overview.voters[host].role == Role::Leader, led),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_copied_database_is_reported() {
    survive(
        async |world, host| world.copy_disk(host, 4).await,
        |host, _, overview| assert_problem(overview, host, "and n4 have the same voter id"),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_hanging_disk_is_reported() {
    survive(
        async |world, host| world.hang_disk(host),
        |host, _, overview| assert_problem(overview, host, "hangs"),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_distant_voter_is_reported_and_loses_office() {
    survive(
        async |world, host| locked(&world.hosts)[host].delay = 140,
        |host, _, overview| assert_problem(overview, host, "latency"),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_with_a_corrupted_row_becomes_a_spare() {
    let fault = async |world: &Arc<World>, host| {
        Client::new(world, 3, "a").acquire(1).await;
        pause(50).await;
        world.corrupt(host).await;
    };
    survive(fault, |host, _, overview| {
        let rows = overview
            .voters
            .iter()
            .filter(|it| it.name == format!("n{host}"));
        assert!(rows.map(|it| it.role).eq([Role::Unreachable, Role::Spare]));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_flapping_follower_causes_no_election_and_delays_no_expiry() {
    let world = World::with_group(0, 3).await;
    let (leader, gateway) = (world.leader(3).await, world.gateway(3));
    let term = || world.voter(leader).status().unwrap().term;
    let (before, claim) = (
        term(),
        Claim {
            ttl_ms: 30_000,
            ..request("a", 1)
        },
    );
    gateway.write(Command::Acquire(claim)).await.unwrap();
    for _ in 0..2 {
        world.set_side((leader + 1) % 3, 1);
        pause(10_000).await;
        world.heal();
        pause(7000).await;
    }
    assert_eq!((term(), gateway.list().await), (before, Ok(Vec::new())));
}

#[tokio::test(start_paused = true)]
async fn a_round_trip_of_280_ms_is_named_on_a_lan_and_works_on_a_wan() {
    let world = World::with_group(0, 3).await;
    locked(&world.hosts)
        .iter_mut()
        .for_each(|host| host.delay = 70);
    pause(5000).await;
    let overview = world.gateway(3).overview().await;
    (0..3).for_each(|host| assert_problem(&overview, host, "wan profile"));

    *locked(&world.timing) = Timing::WAN;
    for host in 0..3 {
        world.restart(host).await;
    }
    let leader = world.leader(3).await;
    let job = tokio::spawn(job(
        Arc::clone(&world),
        3,
        world.now() + Duration::from_secs(25),
    ));
    pause(5900).await;
    let overview = world.gateway(3).overview().await;
    assert!(
        overview.voters.iter().all(|it| it.problem.is_none()),
        "{overview:?}"
    );
    world.kill(leader).await;
    job.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn status_requests_do_not_keep_an_unreachable_leader_in_office() {
    let fault = async |world: &Arc<World>, host: usize| {
        locked(&world.blocked).extend([1, 2].map(|offset| ((host + offset) % 3, host)));
        for _ in 0..15 {
            world.gateway(3).overview().await;
            pause(500).await;
        }
    };
    survive(fault, |host, _, overview| {
        assert_ne!(overview.voters[host].role, Role::Leader)
    })
    .await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn slow_a_voter_with_a_slow_disk_is_reported_and_loses_office() {
    for milliseconds in [700, 1400, 2100] {
        survive(
            async |world, host| world.slow_disk(host, milliseconds),
            |host, _, overview| assert_problem(overview, host, "disk"),
        )
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn equally_slow_disks_keep_their_leader_and_are_reported_until_they_recover() {
    let world = World::with_group(0, 3).await;
    let leader = world.leader(3).await;
    let term = || world.voter(leader).status().unwrap().term;
    let before = term();
    (0..3).for_each(|host| world.slow_disk(host, 550 + 50 * u64::from(host == leader)));
    job(Arc::clone(&world), 3, world.now() + Duration::from_secs(30)).await;
    assert_problem(
        &world.gateway(3).overview().await,
        (leader + 1) % 3,
        "the disk is slow",
    );
    world.heal();
    pause(4000).await;
    let overview = world.gateway(3).overview().await;
    assert!(
        overview.voters.iter().all(|it| it.problem.is_none()),
        "{overview:?}"
    );
    assert_eq!(term(), before);
}
