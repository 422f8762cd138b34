//! The retry schedule and the limits of seeds.

use rand::SeedableRng;

use super::*;
use Concurrency::{Parallel, Sequential};

const MS: Duration = Duration::from_millis(1);

fn rng() -> Xoshiro256PlusPlus {
    Xoshiro256PlusPlus::seed_from_u64(1)
}

fn local(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

/// Starts an attempt at the next seed that is due.
fn take_due(seeds: &mut Seeds, now: Instant, concurrency: Concurrency) -> Option<SocketAddr> {
    let due = seeds.take_due(now, concurrency, &mut rng());
    due.map(|due| due.address)
}

#[test]
fn an_address_is_retried_for_ever_with_growing_pauses() {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
    let mut seeds = Seeds::new(Duration::from_millis(300));
    let address = "127.0.0.1:1".parse().expect("valid");
    let mut now = Instant::ORIGIN;
    seeds.add(address, now, Origin::Requested);

    let mut pauses = Vec::new();
    for _ in 0..200 {
        assert_eq!(take_due(&mut seeds, now, Parallel), Some(address));
        assert_eq!(
            take_due(&mut seeds, now, Parallel),
            None,
            "it is being asked"
        );
        seeds.retry(address, now, &mut rng);
        let due = seeds.next_due(Parallel).expect("never given up");
        pauses.push(due.since(now));
        now = due;
    }

    assert!(pauses[0] < Duration::from_millis(400));
    assert!(pauses[20] < Duration::from_secs(7));
    assert!(*pauses.last().expect("many") > Duration::from_secs(22));
}

/// hashicorp/consul#2868, grafana/agent#4465: a join list that named only the node itself.
#[test]
fn a_node_that_is_its_only_seed_is_alone() {
    let mut seeds = Seeds::new(Duration::from_millis(300));
    let own = "127.0.0.1:1".parse().expect("valid");
    seeds.add(own, Instant::ORIGIN, Origin::Requested);
    assert!(!seeds.lead_only_here());
    assert!(seeds.on_itself(own, true, Instant::ORIGIN, &mut rng()));
    assert!(seeds.lead_only_here());
    assert_eq!(seeds.next_due(Parallel), None);
}

#[test]
fn a_balancer_is_retried_until_it_has_led_to_members() {
    let mut seeds = Seeds::new(300 * MS);
    let now = Instant::ORIGIN;
    seeds.add(local(1), now, Origin::Listed);

    for answer in 1..=SELF_ANSWERS {
        assert!(!seeds.lead_only_here());
        assert_eq!(take_due(&mut seeds, now, Sequential), Some(local(1)));
        let is_conclusive = seeds.on_itself(local(1), false, now, &mut rng());
        assert_eq!(is_conclusive, answer == SELF_ANSWERS);
    }
    assert!(seeds.lead_only_here());
    let later = seeds.next_due(Parallel).unwrap();
    assert!(later > now);

    let contact = Contact {
        member: NameHash::MIN,
        address: local(2),
    };
    for admission in 1..=INDIRECT_ADMISSIONS {
        let due = seeds.next_due(Parallel).unwrap();
        assert_eq!(take_due(&mut seeds, due, Parallel), Some(local(1)));
        let is_first = seeds.on_admitted(local(1), contact, due, &mut rng());
        assert_eq!(is_first, admission == 1);
    }

    assert_eq!(seeds.next_due(Parallel), None);
    assert_eq!(seeds.due_recheck(later + RECHECK_MIN / 2), None);
    assert_eq!(seeds.due_recheck(later + 2 * RECHECK_MIN), Some(local(1)));
}

#[test]
fn withdrawn_seeds_and_used_members_are_dropped() {
    let mut seeds = Seeds::new(300 * MS);
    let now = Instant::ORIGIN;
    seeds.add(local(1), now, Origin::Listed);
    seeds.discover(local(2), now, Attempt::Forced);

    seeds.retain(&[]);
    assert_eq!(take_due(&mut seeds, now, Parallel), Some(local(2)));
    let contact = Contact {
        member: NameHash::MIN,
        address: local(2),
    };
    seeds.on_admitted(local(2), contact, now, &mut rng());
    assert!(seeds.addresses.is_empty());
}

/// Forged source addresses must not displace configured seeds.
#[test]
fn discovered_seeds_are_bounded_and_tried_once() {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
    let mut seeds = Seeds::new(Duration::from_millis(300));
    let now = Instant::ORIGIN;
    let given = ([127, 0, 0, 1], 1).into();
    seeds.add(given, now, Origin::Requested);
    assert_eq!(take_due(&mut seeds, now, Parallel), Some(given));
    let heard = |n: u16| SocketAddr::from(([127, 0, 0, 2], n));
    assert!(
        !seeds.discover(given, now, Attempt::Forced),
        "it is being asked"
    );
    seeds.retry(given, now, &mut rng);

    let discovered = (1..100)
        .filter(|&n| seeds.discover(heard(n), now, Attempt::Forced))
        .count();
    assert_eq!(discovered, DISCOVERED_MAX);

    for _ in 0..DISCOVERED_MAX {
        let tried = take_due(&mut seeds, now, Parallel).expect("heard addresses are due");
        seeds.retry(tried, now, &mut rng);
    }
    assert_eq!(
        seeds.addresses.len(),
        1,
        "only what was given is tried again"
    );
}

#[test]
fn the_number_of_addresses_is_bounded() {
    let mut seeds = Seeds::new(Duration::from_millis(300));
    for port in 1..=JOIN_ADDRESSES_MAX as u16 {
        assert!(seeds.add(
            ([127, 0, 0, 1], port).into(),
            Instant::ORIGIN,
            Origin::Requested
        ));
    }
    let further = ([127, 0, 0, 2], 1).into();
    assert!(!seeds.add(further, Instant::ORIGIN, Origin::Requested));

    // A name in DNS may have another address every day.
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
    let first = take_due(&mut seeds, Instant::ORIGIN, Parallel).expect("all are due");
    seeds.retry(first, Instant::ORIGIN, &mut rng);
    assert!(seeds.add(further, Instant::ORIGIN, Origin::Requested));
    assert_eq!(seeds.addresses.len(), JOIN_ADDRESSES_MAX);
    assert!(!seeds.addresses.contains_key(&first));
}

#[test]
fn a_discovered_seed_becomes_permanent_when_requested() {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
    let mut seeds = Seeds::new(Duration::from_millis(300));
    let address = local(1);
    let now = Instant::ORIGIN;

    assert!(seeds.discover(address, now, Attempt::Forced));
    assert_eq!(take_due(&mut seeds, now, Parallel), Some(address));
    assert!(seeds.add(address, now, Origin::Requested));
    seeds.retry(address, now, &mut rng);
    assert!(seeds.next_due(Parallel).is_some());
}

/// One table is enough to join, but a silent seed must not delay the others.
#[test]
fn a_silent_seed_does_not_delay_the_next() {
    let mut seeds = Seeds::new(300 * MS);
    let now = Instant::ORIGIN;
    for port in 1..=3 {
        seeds.add(local(port), now, Origin::Listed);
    }
    let first = take_due(&mut seeds, now, Sequential).expect("all are due");
    assert_eq!(take_due(&mut seeds, now + 299 * MS, Sequential), None);
    assert_eq!(seeds.next_due(Sequential), Some(now + 300 * MS));
    assert!(take_due(&mut seeds, now + 300 * MS, Sequential).is_some_and(|next| next != first));
    assert_eq!(take_due(&mut seeds, now + 301 * MS, Sequential), None);
    assert!(take_due(&mut seeds, now + 301 * MS, Parallel).is_some());
}

#[test]
fn a_refused_address_makes_room_for_the_next_at_once() {
    let mut seeds = Seeds::new(300 * MS);
    let now = Instant::ORIGIN;
    seeds.add(local(1), now, Origin::Listed);
    seeds.add(local(2), now, Origin::Listed);
    let first = take_due(&mut seeds, now, Sequential).expect("all are due");
    seeds.retry(first, now, &mut rng());
    assert!(take_due(&mut seeds, now, Sequential).is_some_and(|next| next != first));
}

/// Endless redirects must not be followed.
#[test]
fn redirects_are_bounded() {
    let mut seeds = Seeds::new(300 * MS);
    let now = Instant::ORIGIN;
    seeds.add(local(1), now, Origin::Listed);
    take_due(&mut seeds, now, Sequential);
    assert_eq!(
        seeds.redirect(local(1), vec![local(3), local(2)], now),
        Some(local(2))
    );
    assert_eq!(seeds.next_redirect(local(1), now), Some(local(3)));
    assert_eq!(seeds.next_redirect(local(1), now), None);

    let more = (0..1000).take_while(|_| seeds.redirect(local(1), vec![local(9)], now).is_some());
    assert_eq!(more.count() + 2, usize::from(REDIRECTS_MAX));

    seeds.retry(local(1), now, &mut rng());
    assert!(
        seeds.redirect(local(1), vec![local(9)], now).is_some(),
        "tried anew"
    );
}
