//! Ordering, skipping and the limits of the sequencer.

use super::super::tests::{event, numbers, series};
use super::*;

const NOW: Instant = Instant::ORIGIN;

fn offer(sequencer: &mut Sequencer, generation: u64, sequence: u64) -> Result<Vec<u64>, Offered> {
    match sequencer.offer(&event(generation, sequence), NOW) {
        Offered::New(released) => Ok(numbers(&released)),
        other => Err(other),
    }
}

#[test]
fn early_events_wait_for_their_predecessors() {
    let mut it = Sequencer::new();
    assert_eq!(offer(&mut it, 1, 2), Ok(vec![]));
    assert_eq!(offer(&mut it, 1, 3), Ok(vec![]));
    assert_eq!(offer(&mut it, 1, 3), Err(Offered::Duplicate));
    assert_eq!(offer(&mut it, 1, 1), Ok(vec![1, 2, 3]));
    assert_eq!((it.head(series(1)), it.stored(series(1))), (3, 0));
    it.confirm(series(1), 2);
    assert_eq!(it.stored(series(1)), 2);
    it.confirm(series(1), 9);
    assert_eq!(it.stored(series(1)), 3, "no more than was delivered");
}

#[test]
fn a_late_copy_of_a_renumbered_event_is_not_buffered_again() {
    let mut it = Sequencer::new();
    assert_eq!(offer(&mut it, 1, 3), Ok(vec![]));
    it.note_renumbering(series(1));
    assert_eq!(offer(&mut it, 1, 3), Err(Offered::Refused));
    assert_eq!(offer(&mut it, 1, 1), Ok(vec![1]));
    assert_eq!(offer(&mut it, 1, 2), Ok(vec![2]));
}

#[test]
fn events_beyond_the_window_are_refused() {
    let mut it = Sequencer::new();
    assert_eq!(offer(&mut it, 1, u64::MAX), Err(Offered::Refused));
    assert_eq!(offer(&mut it, 1, WINDOW + 1), Err(Offered::Refused));
    assert!(it.is_empty());
    assert_eq!(offer(&mut it, 1, WINDOW), Ok(vec![]));
}

#[test]
fn a_gap_is_not_acknowledged_before_the_events_that_precede_it() {
    let mut it = Sequencer::new();
    for sequence in [1, 5, 6] {
        offer(&mut it, 1, sequence).expect("new");
    }
    let skipped = it.skip_to(series(1), 4, NOW).expect("ahead");
    assert_eq!(
        (skipped.gap, numbers(&skipped.released)),
        (2..=4, vec![5, 6])
    );
    assert_eq!(it.skip_to(series(1), 8, NOW).expect("ahead").gap, 7..=8);
    assert!(it.skip_to(series(1), 8, NOW).is_none());
    it.confirm(series(1), 1);
    assert_eq!(it.stored(series(1)), 1);
    it.confirm(series(1), 6);
    assert_eq!(it.stored(series(1)), 8);
}

#[test]
fn the_horizon_is_four_series_or_a_week() {
    let mut it = Sequencer::new();
    let day = HISTORY_GENERATIONS / 7;
    for n in 1..=20 {
        it.skip_to(series(n * day), 1, NOW);
    }
    let oldest = |horizon| {
        it.heads(horizon, |_| true)
            .next()
            .map(|head| head.generation.0 / day)
    };
    assert_eq!(
        (oldest(Horizon::V1), oldest(Horizon::Full)),
        (Some(17), Some(12))
    );
    assert!(it.is_obsolete(series(15 * day + 1), Horizon::V1));
    assert!(!it.is_obsolete(series(15 * day + 1), Horizon::Full));
    assert_eq!(it.link(series(2 * day)), Some(series(day).event(1)));
}

#[test]
fn eviction_spares_the_newest_series_of_a_quiet_origin() {
    let mut it = Sequencer::new();
    let quiet = Series::new(NameHash::from_wire([7; 8]), Generation(0));
    it.skip_to(quiet, 1, NOW);
    for generation in 1..=SERIES_MAX as u64 + 10 {
        it.skip_to(series(generation), 1, NOW);
    }
    assert!(it.marks().count() <= SERIES_MAX);
    assert!(it.is_obsolete(series(1), Horizon::Full));
    assert_eq!(it.head(quiet), 1);
}

proptest::proptest! {
    /// Events are released once, in order, and as soon as nothing before them is missing.
    #[test]
    fn any_arrival_order_is_released_in_order(
        arrivals in proptest::collection::vec((1..7u64, 1..=3u64), 1..120),
    ) {
        let (mut it, mut arrived, mut released) = (Sequencer::new(), BTreeSet::new(), Vec::new());
        for (generation, sequence) in arrivals {
            if sequence == 1 && generation > 1 {
                it.expect(series(generation - 1), 3);
            }
            let new = arrived.insert((generation, sequence));
            match it.offer(&event(generation, sequence), NOW) {
                Offered::New(ready) if new => {
                    released.extend(ready.iter().map(|it| (it.generation.0, it.sequence)));
                }
                other => assert!(!new && other == Offered::Duplicate),
            }
            let all = (1..).flat_map(|generation| (1..=3).map(move |n| (generation, n)));
            assert_eq!(released, all.take_while(|it| arrived.contains(it)).collect::<Vec<_>>());
            assert_eq!(it.buffered(), arrived.len() - released.len());
        }
    }
}

#[test]
fn departed_origins_do_not_displace_the_head_of_an_old_member() {
    let mut sequencer = Sequencer::new();
    let series = |n: u64| Series::new(NameHash::from_wire(n.to_be_bytes()), Generation(n));
    for n in 1..=2 * SERIES_MAX as u64 {
        sequencer.skip_to(series(n), 1, Instant::ORIGIN);
        sequencer.make_room(|it| it == series(1).origin);
    }
    assert_eq!([1, 2].map(|n| sequencer.head(series(n))), [1, 0]);
}
