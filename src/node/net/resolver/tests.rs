use std::sync::RwLock;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use tokio::task::JoinSet;

use super::*;

fn address(host: u8, port: u16) -> Answer {
    Ok(vec![([192, 0, 2, host], port).into()])
}

async fn until(done: impl Fn() -> bool) {
    let polling = async {
        while !done() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(60), polling).await.unwrap();
}

#[tokio::test]
async fn a_silent_name_server_takes_a_fixed_number_of_threads() {
    static SILENCE: RwLock<()> = RwLock::new(());
    static CALLERS: AtomicUsize = AtomicUsize::new(0);
    static LOOKUPS: AtomicUsize = AtomicUsize::new(0);
    static RESOLVER: Resolver = Resolver::using(|_| {
        LOOKUPS.fetch_add(1, SeqCst);
        drop(SILENCE.read());
        address(1, 0)
    });
    let resolve = |host: String| async move { RESOLVER.resolve(&host, 80, Stale::Accept).await };
    assert_eq!(resolve("known".into()).await, address(1, 80));

    let silence = SILENCE.write();
    let mut callers = JoinSet::new();
    for caller in 0..300 {
        callers.spawn(async move {
            CALLERS.fetch_add(1, SeqCst);
            resolve(format!("host-{}", caller % 100)).await
        });
    }
    until(|| CALLERS.load(SeqCst) == 300 && LOOKUPS.load(SeqCst) == 1 + THREADS_MAX).await;
    assert_eq!(resolve("known".into()).await, address(1, 80));
    assert_eq!(resolve("192.0.2.9".into()).await, address(9, 80));
    let local = resolve("localhost".into()).await.unwrap();
    assert!(local.contains(&(Ipv4Addr::LOCALHOST, 80).into()));
    assert_eq!(RESOLVER.state().threads, THREADS_MAX);

    drop(silence);
    let answers = callers.join_all().await;
    assert!(answers.iter().all(|answer| *answer == address(1, 80)));
    until(|| RESOLVER.state().threads == 0).await;
    assert_eq!(LOOKUPS.load(SeqCst), 1 + 100 + 2, "one lookup per name");
}

#[test]
fn only_a_quick_failure_discards_the_previous_addresses() {
    let mut name = Name::default();
    name.settle(address(1, 0), Duration::ZERO);
    name.settle(Err("timed out".into()), 10 * PATIENCE);
    assert_eq!(name.recent(), address(1, 0).ok());
    name.settle(Err("no such name".into()), Duration::ZERO);
    assert_eq!(name.recent(), None);
}

#[tokio::test]
async fn the_oldest_name_makes_room() {
    static RESOLVER: Resolver = Resolver::using(|_| address(1, 0));
    for number in 0..=NAMES_MAX {
        let host = format!("host-{number}");
        RESOLVER.resolve(&host, 80, Stale::Refuse).await.unwrap();
    }
    let names = &RESOLVER.state().names;
    assert_eq!(names.len(), NAMES_MAX);
    assert!(!names.contains_key("host-0"));
}
