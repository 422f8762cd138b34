//! Ordering, skipping and the limits of the sequencer.

use super::*;
use crate::protocol::events::tests::{event, numbers, series};

const NOW: Instant = Instant::ORIGIN;

fn offer(sequencer: &mut Sequencer, generation: u64, sequence: u64) -> Result<Vec<u64>, Offered> {
    match sequencer.offer(&event(generation, sequence), NOW) {
        Offered::New(released) => Ok(numbers(&released)),
        other => Err(other),
    }
}

#[test]
fn early_events_wait_for_their_predecessors() {
    let mut sequencer = Sequencer::new();
    assert_eq!(offer(&mut sequencer, 1, 2), Ok(vec![]));
    assert_eq!(offer(&mut sequencer, 1, 3), Ok(vec![]));
    assert_eq!(offer(&mut sequencer, 1, 3), Err(Offered::Duplicate));
    assert_eq!(offer(&mut sequencer, 1, 1), Ok(vec![1, 2, 3]));
    assert_eq!(
        (sequencer.head(series(1)), sequencer.stored(series(1))),
        (3, 0)
    );
    sequencer.confirm(series(1), 2);
    assert_eq!(sequencer.stored(series(1)), 2);
    sequencer.confirm(series(1), 9);
    assert_eq!(sequencer.stored(series(1)), 3, "no more than was delivered");
}

#[test]
fn a_late_copy_of_a_renumbered_event_is_not_buffered_again() {
    let mut sequencer = Sequencer::new();
    assert_eq!(offer(&mut sequencer, 1, 3), Ok(vec![]));
    sequencer.note_renumbering(series(1));
    assert_eq!(offer(&mut sequencer, 1, 3), Err(Offered::Refused));
    assert_eq!(offer(&mut sequencer, 1, 1), Ok(vec![1]));
    assert_eq!(offer(&mut sequencer, 1, 2), Ok(vec![2]));
}

#[test]
fn events_beyond_the_window_are_refused() {
    let mut sequencer = Sequencer::new();
    assert_eq!(offer(&mut sequencer, 1, u64::MAX), Err(Offered::Refused));
    assert_eq!(offer(&mut sequencer, 1, WINDOW + 1), Err(Offered::Refused));
    assert!(sequencer.is_empty());
    assert_eq!(offer(&mut sequencer, 1, WINDOW), Ok(vec![]));
}

#[test]
fn a_gap_is_not_acknowledged_before_the_events_that_precede_it() {
    let mut sequencer = Sequencer::new();
    for sequence in [1, 5, 6] {
        offer(&mut sequencer, 1, sequence).expect("new");
    }
    let skipped = sequencer.skip_to(series(1), 4, NOW).expect("ahead");
    assert_eq!(
        (skipped.gap, numbers(&skipped.released)),
        (2..=4, vec![5, 6])
    );
    assert_eq!(
        sequencer.skip_to(series(1), 8, NOW).expect("ahead").gap,
        7..=8
    );
    assert!(sequencer.skip_to(series(1), 8, NOW).is_none());
    sequencer.confirm(series(1), 1);
    assert_eq!(sequencer.stored(series(1)), 1);
    sequencer.confirm(series(1), 6);
    assert_eq!(sequencer.stored(series(1)), 8);
}

#[test]
fn the_horizon_is_four_series_or_a_week() {
    let mut sequencer = Sequencer::new();
    let day = HISTORY_GENERATIONS / 7;
    for n in 1..=20 {
        sequencer.skip_to(series(n * day), 1, NOW);
    }
    let oldest = |horizon| {
        sequencer
            .heads(horizon, |_| true)
            .next()
            .map(|head| head.generation.0 / day)
    };
    assert_eq!(
        (oldest(Horizon::Narrow), oldest(Horizon::Full)),
        (Some(17), Some(12))
    );
    assert!(sequencer.is_obsolete(series(10 * day + 1)));
    assert!(!sequencer.is_obsolete(series(15 * day + 1)));
    assert_eq!(sequencer.link(series(2 * day)), Some(series(day).event(1)));
}

#[test]
fn eviction_spares_the_newest_series_of_a_quiet_origin() {
    let mut sequencer = Sequencer::new();
    let quiet = Series::new(NameHash::from_wire([7; 8]), Generation(0));
    sequencer.skip_to(quiet, 1, NOW);
    for generation in 1..=SERIES_MAX as u64 + 10 {
        sequencer.skip_to(series(generation), 1, NOW);
    }
    assert!(sequencer.marks().count() <= SERIES_MAX);
    assert!(sequencer.is_obsolete(series(1)));
    assert_eq!(sequencer.head(quiet), 1);
}

proptest::proptest! {
    /// Events are released once, in order, and as soon as nothing before them is missing.
    #[test]
    fn any_arrival_order_is_released_in_order(
        arrivals in proptest::collection::vec((1..7u64, 1..=3u64), 1..120),
    ) {
        let mut sequencer = Sequencer::new();
        let mut arrived = BTreeSet::new();
        let mut released = Vec::new();
        for (generation, sequence) in arrivals {
            if sequence == 1 && generation > 1 {
                sequencer.expect(series(generation - 1), 3);
            }
            let is_new = arrived.insert((generation, sequence));
            match sequencer.offer(&event(generation, sequence), NOW) {
                Offered::New(ready) if is_new => {
                    released.extend(ready.iter().map(|event| (event.generation.0, event.sequence)));
                }
                other => assert!(!is_new && other == Offered::Duplicate),
            }
            let all = (1..).flat_map(|generation| (1..=3).map(move |n| (generation, n)));
            assert_eq!(released, all.take_while(|id| arrived.contains(id)).collect::<Vec<_>>());
            assert_eq!(sequencer.buffered(), arrived.len() - released.len());
        }
    }
}

#[test]
fn departed_origins_do_not_displace_the_head_of_an_old_member() {
    let mut sequencer = Sequencer::new();
    let series = |n: u64| Series::new(NameHash::from_wire(n.to_be_bytes()), Generation(n));
    for n in 1..=2 * SERIES_MAX as u64 {
        sequencer.skip_to(series(n), 1, Instant::ORIGIN);
        sequencer.make_room(|origin| origin == series(1).origin);
    }
    assert_eq!([1, 2].map(|n| sequencer.head(series(n))), [1, 0]);
}
