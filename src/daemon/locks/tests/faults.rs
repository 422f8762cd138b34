//! Clients compete for locks under seeded faults. `LOCK_SEEDS=FIRST..END` selects other seeds.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use super::client::Client;
use super::world::{World, pause};
use crate::util::mutex::locked;

const LENGTH: Duration = Duration::from_secs(120);
/// A prime, so that every stride visits all kinds of fault.
const KINDS: u64 = 13;

async fn inject(world: &Arc<World>, voters: usize, kind: u64) {
    let host = match world.random(2) {
        0 => world.leader(voters).await,
        _ => world.random(voters as u64) as usize,
    };
    let length = world.random(9000);
    match kind {
        0 => world.set_side(host, 1),
        1 => (0..=voters).for_each(|host| world.set_side(host, world.random(2))),
        2 => locked(&world.hosts)[host].is_paused = true,
        3 => *locked(&world.loss) = 25,
        4 => {
            world.kill(host).await;
            pause(length).await;
            return world.start(host).await;
        }
        5 => {
            for host in 0..voters {
                world.restart(host).await;
            }
            return;
        }
        6 => {
            world.sql(host, "PRAGMA query_only = ON");
            pause(length).await;
            return world.restart(host).await;
        }
        7 => world.hang_disk(host),
        8 => world.block_inbound(host),
        9 | 10 => {
            let links = if kind == 9 {
                &world.blocked
            } else {
                &world.cut
            };
            let pick = || world.random(voters as u64 + 1) as usize;
            let pairs = (0..voters).flat_map(|_| [(pick(), host), (pick(), pick())]);
            locked(links).extend(pairs.filter(|(from, to)| from != to));
        }
        _ => {
            match kind {
                11 => world.corrupt(host).await,
                _ => world.wipe(host).await,
            }
            pause(length).await;
            let name = format!("n{host}");
            for _ in 0..10 {
                if world.gateway(voters).replace(&name, &name).await.is_ok() {
                    return;
                }
            }
            panic!("{name} cannot be replaced");
        }
    }
    pause(length).await;
    *locked(&world.loss) = 1;
    world.heal();
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn run(seed: u64) -> Arc<World> {
    let voters = if seed % 3 == 2 { 5 } else { 3 };
    let world = World::with_group(seed, voters).await;
    let mut clients = JoinSet::new();
    for (host, name) in (0..=voters).cycle().zip(["a", "a", "a", "b", "b"]) {
        clients.spawn(Client::new(&world, host, name).compete(LENGTH));
    }
    let (mut kind, stride) = (world.random(KINDS), 1 + world.random(KINDS - 1));
    while world.now() < LENGTH {
        pause(world.random(5000)).await;
        kind = (kind + stride) % KINDS;
        inject(&world, voters, kind).await;
    }
    clients.join_all().await;
    Client::new(&world, voters, "a").acquire(0).await;
    for host in 0..=voters {
        assert_eq!(world.voter(host).check(), Ok(()), "seed {seed}");
        world.kill(host).await;
    }
    world
}

#[test]
#[ignore = "slow"]
fn slow_one_seed_gives_one_history() {
    let trace = |seed| format!("{:?}", run(seed).history);
    let [first, second] = [0, 0].map(trace);
    assert!(first.contains("Granted") && first == second);
}

#[test]
#[ignore = "slow, and needs tests/checkers"]
fn slow_histories_are_linearizable_and_leases_never_overlap() {
    let seeds = std::env::var("LOCK_SEEDS").unwrap_or("0..3".into());
    let (first, end) = seeds.split_once("..").unwrap();
    let (mut leases, mut expiries, mut snapshots) = (0, 0, 0);
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        println!("seed {seed}");
        let world = run(seed);
        assert_eq!(world.check(), Ok(()), "{:?}", world.history);
        leases += locked(&world.tenures).len();
        expiries += locked(&world.expiries).len();
        snapshots += *locked(&world.snapshots_sent);
    }
    println!("{leases} leases, {expiries} expiries, {snapshots} snapshots sent");
    assert!(leases > 10 && expiries > 0 && snapshots > 0);
}
