//! Divides a cluster into sites of unequal size, and plans faults of the links between them.
//!
//! A *site* is a group of members, such as a data centre. Nodes know of it only from zone tags.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::seq::SliceRandom;
use rand::{Rng, RngExt};

use super::fault::Slot;
use super::script::{Impairment, LinkFault, Script, Step, Trial};
use crate::rng::{Consumer, fork};

/// The share of runs with sites.
const SHARE: f64 = 0.35;
/// The longest fault, which outlasts twice the shortest dead retention.
const LENGTH_MAX: Duration = Duration::from_secs(160);
/// The share of trials that become a cut of [`LENGTH_MAX`], where the retention is short enough.
const LONG_CUT_SHARE: f64 = 0.3;
/// The share of faults that strike only the links between two sites, and not all links of one.
const ONE_PAIR_SHARE: f64 = 0.3;
/// The share of zone changes that set the tag. The others remove it.
const SET_ZONE_SHARE: f64 = 0.8;
/// Rotating the run's seed by this many bits gives the sites their own random stream.
const SEED_ROTATION: u32 = 32;

/// Adds two or three sites to some scripts. Their links fail during the other faults, and again
/// in a trial of their own.
pub(crate) fn append(script: &mut Script) {
    let rng = &mut fork(script.seed.rotate_left(SEED_ROTATION), Consumer::Scenario);
    if script.nodes < 4 || !rng.random_bool(SHARE) {
        return append_zone_tags(script, rng);
    }

    // Each new site takes up to half of the remaining nodes, and the rest form the last site. A fault
    // names a site by one of its members.
    let mut rest = Vec::from_iter(0..script.nodes);
    rest.shuffle(rng);
    let mut representatives = vec![rest[0]];
    for _ in 0..rng.random_range(1..=2) {
        let site = rest.split_off(rest.len() - rng.random_range(1..=rest.len() / 2));
        representatives.push(site[0]);
        script.sites.push(BTreeSet::from_iter(site));
    }
    script.has_zone_tags = rng.random();

    for _ in 0..rng.random_range(0..3) {
        let at = script.ends.mul_f64(rng.random());
        script.add(at, Step::ImpairLinks(draw_fault(&mut representatives, rng)));
    }

    let mut fault = draw_fault(&mut representatives, rng);
    // Few cuts would otherwise last until the sites have forgotten each other.
    if 2 * script.config.dead_retention < LENGTH_MAX && rng.random_bool(LONG_CUT_SHARE) {
        fault.impairment = Impairment::Lose(1.0);
        fault.other = None;
        fault.length = LENGTH_MAX;
    }
    script.trials.push(Trial::ImpairLinks(fault));
}

/// Adds zone tags to some scripts without sites: either one zone per member, or zones that change
/// and that some members lack.
fn append_zone_tags(script: &mut Script, rng: &mut impl Rng) {
    match rng.random_range(0..10) {
        0 => {
            script.sites = (1..script.nodes)
                .map(|slot| BTreeSet::from([slot]))
                .collect();
            script.has_zone_tags = true;
        }
        1..=3 => {
            for slot in Vec::from_iter(script.started()).repeat(3) {
                // Most changes come early, so that the faults meet them.
                let at = script.ends.mul_f64(libm::pow(rng.random(), 2.0));
                let zone = rng
                    .random_bool(SET_ZONE_SHARE)
                    .then(|| rng.random_range(0..3));
                script.add(at, Step::SetZone(slot, zone));
            }
        }
        _ => {}
    }
}

/// Draws a fault of the links between `sites`, each of which is given by one of its members.
fn draw_fault(sites: &mut [Slot], rng: &mut impl Rng) -> LinkFault {
    sites.shuffle(rng);
    LinkFault {
        impairment: match rng.random_range(0..6) {
            0 => Impairment::Delay(Duration::from_millis(rng.random_range(5..=100))),
            1 | 2 => Impairment::Lose(rng.random_range(0.2..0.95)),
            _ => Impairment::Lose(1.0),
        },
        site: sites[0],
        other: rng.random_bool(ONE_PAIR_SHARE).then_some(sites[1]),
        // Half of the faults last less than 20 s.
        length: LENGTH_MAX.mul_f64(libm::pow(rng.random(), 3.0)),
    }
}
