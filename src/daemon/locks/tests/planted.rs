//! Each scenario passes as it is, and fails its check when the test plants a known bug in it.

use super::client::Client;
use super::history::{Answer, Call};
use super::world::{World, pause};
use crate::daemon::locks::Command;
use crate::util::mutex::locked;

const NOT_LINEARIZABLE: [(bool, Result<(), &str>); 2] =
    [(false, Ok(())), (true, Err("not linearizable"))];

#[tokio::test(start_paused = true)]
#[ignore = "needs tests/checkers"]
async fn local_reads_are_caught() {
    for (planted, expected) in NOT_LINEARIZABLE {
        let world = World::with_group(1, 3).await;
        let deposed = world.leader(3).await;
        let reader = Client::new(&world, deposed, "a");
        assert_eq!(reader.read().await, Answer::Saw(None));
        world.set_side(deposed, 1);
        Client::new(&world, 3, "a").acquire(1).await;
        if !planted {
            assert_eq!(reader.read().await, Answer::Unknown);
        } else if world.voter(deposed).status().unwrap().locks == 0 {
            world
                .history
                .record("a", world.history.now(), Call::Read, Answer::Saw(None));
        }
        assert_eq!(world.check(), expected);
    }
}

/// etcd-io/etcd#15247: a stalled leader revoked leases that had been renewed.
#[tokio::test(start_paused = true)]
#[ignore = "needs tests/checkers"]
async fn unconditional_expiry_is_caught() {
    for (planted, expected) in NOT_LINEARIZABLE {
        let world = World::with_group(2, 3).await;
        let client = Client::new(&world, 3, "a");
        let stale = client.acquire(1).await.revision;
        let current = client.acquire(1).await.revision;
        client.call(Call::Expire { revision: stale }).await;
        if planted {
            // The stale expiry removes the current revision, with no further call in the history.
            locked(&world.expiries).insert(current);
            world
                .gateway(3)
                .write(Command::Expire {
                    name: "a".into(),
                    revision: current,
                })
                .await
                .unwrap();
        }
        client.call(Call::Acquire { holder: 2 }).await;
        assert_eq!(world.check(), expected);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs tests/checkers"]
async fn counting_the_ttl_from_receipt_is_caught() {
    for (planted, expected) in [(false, Ok(())), (true, Err("leases overlap"))] {
        let world = World::with_group(3, 3).await;
        let (client, sent) = (Client::new(&world, 3, "a"), world.now());
        let token = client.acquire(1).await.token;
        pause(2000).await;
        client
            .believe(token, if planted { world.now() } else { sent })
            .unwrap();
        client
            .believe(client.acquire(2).await.token, world.now())
            .unwrap();
        assert_eq!(world.check(), expected);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "needs tests/checkers"]
async fn reusing_a_wiped_voters_id_is_caught() {
    for (planted, expected) in NOT_LINEARIZABLE {
        let world = World::with_group(4, 3).await;
        let leader = world.leader(3).await;
        let (wiped, behind) = ((leader + 1) % 3, (leader + 2) % 3);
        let client = Client::new(&world, 3, "a");
        world.set_side(behind, 1);
        client.acquire(1).await;
        world.kill(leader).await;
        if planted {
            pause(100).await;
            world.sql(
                wiped,
                "DELETE FROM log; DELETE FROM state WHERE key NOT IN ('voter', 'group')",
            );
            world.restart(wiped).await;
        } else {
            world.wipe(wiped).await;
        }
        world.set_side(behind, 0);
        pause(10_000).await;
        client.call(Call::Acquire { holder: 2 }).await;
        assert_eq!(world.check(), expected);
    }
}
