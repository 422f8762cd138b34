use super::*;
use crate::protocol::context::testing::{context, identity, member};

fn reply_from(index: u8, coordinate: PackedCoordinate) -> CoordinateExchange {
    CoordinateExchange {
        sender: member(index),
        coordinate,
        is_request: false,
    }
}

fn at(x: f64) -> PackedCoordinate {
    PackedCoordinate::new(&Coordinate::new([x, 0.0, 0.0, 0.0], 0.0, 0.1).unwrap())
}

#[test]
fn absurd_coordinates_and_unknown_senders_are_not_stored() {
    let mut cx = context(0, 2);
    let mut locator = Locator::new(&cx);
    locator.start_refresh(&mut cx);
    let from = identity(1).address;
    // A huge exponent, an excessive error and a negative height.
    for field in 0..3 {
        let mut absurd = at(0.01);
        absurd.0[field] = 255;
        locator.on_exchange(&mut cx, from, &reply_from(1, absurd));
    }
    for sender in [0, 7] {
        locator.on_exchange(&mut cx, from, &reply_from(sender, at(0.01)));
    }
    assert_eq!(cx.stats.rejected.get(Rejection::Malformed), 3);
    let stored = [0, 1, 7].map(|index| locator.known.by_hash(member(index)));
    assert_eq!(stored, [Some(Coordinate::INITIAL), None, None]);
}

#[test]
fn members_sort_nearest_first_and_unknown_last() {
    let mut cx = context(0, 5);
    let mut locator = Locator::new(&cx);
    locator.start_refresh(&mut cx);
    for (index, x) in [(2, 0.08), (3, 0.1), (4, 0.1)] {
        locator.on_exchange(&mut cx, identity(index).address, &reply_from(index, at(x)));
    }
    let mut names = [0, 1, 2, 3, 4].map(|index| identity(index).name);
    locator
        .known
        .sort_nearest(&identity(4).name, &mut names, |name| name);
    assert_eq!(names, [4, 3, 2, 0, 1].map(|index| identity(index).name));
}

#[test]
fn a_silent_member_delays_only_the_first_refresh() {
    let mut cx = context(0, 2);
    let mut locator = Locator::new(&cx);
    for requests in [3, 0] {
        locator.start_refresh(&mut cx);
        while cx.next_timer().is_some() {
            locator.on_timer(&mut cx);
        }
        let effects = cx.take_effects();
        assert_eq!(effects.outbox.transmits.len(), requests);
        assert_eq!(effects.outbox.events, [Event::CoordinatesRefreshed]);
    }
}

#[test]
fn a_reset_ends_the_refresh() {
    let mut cx = context(0, 2);
    let mut locator = Locator::new(&cx);
    locator.start_refresh(&mut cx);
    locator.reset(&mut cx);
    assert_eq!(cx.take_events(), [Event::CoordinatesRefreshed]);
}

#[test]
fn the_filter_hides_one_outlier_but_follows_a_change() {
    let mut filter = MedianFilter::default();
    let filtered = [1, 9, 1, 1, 5, 5]
        .map(|seconds| filter.add(Duration::from_secs(seconds), Duration::from_secs(1)));
    assert_eq!(filtered, [1.0, 1.0, 1.0, 1.0, 1.0, 5.0]);
    let first = MedianFilter::default().add(Duration::from_secs(1), Duration::from_millis(1));
    assert!(first < 0.004);
}
