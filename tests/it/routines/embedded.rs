//! The routines of embedded nodes, on a `TestNetwork` with default settings.

mod replicas;
mod sampler;

use std::time::Duration;

use super::observer::Exception::{IncompleteView, NoWitness};
use replicas::{Replicas, routine};

const FIVE: [&str; 5] = ["a1", "a2", "a3", "a4", "a5"];
/// The time that an orchestrator takes to react to a ready replica.
const MOMENT: Duration = Duration::from_millis(100);

/// Starts replicas, and lets them work for a while.
fn deploy(replicas: &mut Replicas, names: &[&str]) {
    replicas.start(names);
    replicas.settle();
    replicas.publish(names[0]);
    replicas.idle(Duration::from_secs(3));
    replicas.settle();
}

#[test]
fn first_deployment() {
    for count in [1, 3] {
        routine(|replicas| deploy(replicas, &FIVE[..count]));
    }
}

#[test]
#[ignore = "slow"]
fn slow_rolling_update_with_new_names() {
    for count in [1, 2, 5] {
        routine(|replicas| {
            deploy(replicas, &FIVE[..count]);
            for (old, new) in FIVE[..count].iter().zip(["b1", "b2", "b3", "b4", "b5"]) {
                replicas.start(&[new]);
                replicas.idle(MOMENT);
                replicas.remove(&[old]);
            }
        });
    }
}

#[test]
#[ignore = "slow"]
fn slow_rolling_update_with_the_same_names_at_new_addresses() {
    for count in [2, 5] {
        routine(|replicas| {
            deploy(replicas, &FIVE[..count]);
            for name in &FIVE[..count] {
                replicas.stop(&[name]);
                replicas.start(&[name]);
                replicas.idle(MOMENT);
            }
        });
    }
}

#[test]
fn replacement_of_two_replicas_by_one_that_has_just_joined() {
    routine(|replicas| {
        deploy(replicas, &["a1", "a2"]);
        replicas.start(&["b1"]);
        replicas.idle(MOMENT);
        replicas.remove(&["a1", "a2"]);
    });
}

#[test]
#[ignore = "slow"]
fn slow_return_of_two_silent_replicas_at_new_addresses() {
    routine(|replicas| {
        deploy(replicas, &FIVE);
        replicas.switch_off(&["a4", "a5"]);
        // The seeds admit them only once their former addresses have failed to answer.
        let _waiting = ["a4", "a5"].map(|name| replicas.excuse(IncompleteView(name)));
        replicas.start(&["a4", "a5"]);
    });
}

#[test]
#[ignore = "slow"]
fn slow_scaling_to_one_and_back() {
    routine(|replicas| {
        deploy(replicas, &FIVE);
        let _alone = replicas.excuse(NoWitness("a1"));
        replicas.remove(&FIVE[1..]);
        replicas.settle();
        deploy(replicas, &FIVE[1..]);
    });
}

#[test]
fn scaling_to_zero_and_back() {
    routine(|replicas| {
        deploy(replicas, &FIVE);
        replicas.remove(&FIVE);
        deploy(replicas, &FIVE);
    });
}

#[test]
fn crash_loop() {
    routine(|replicas| {
        deploy(replicas, &FIVE[..3]);
        for backoff in [0, 1, 2, 4, 8] {
            replicas.stop(&["a3"]);
            replicas.publish("a1");
            replicas.idle(MOMENT + Duration::from_secs(backoff));
            replicas.start_in_place(&["a3"]);
            replicas.idle(MOMENT);
        }
    });
}
