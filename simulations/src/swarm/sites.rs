//! Divides a cluster into sites of unequal size, and impairs the links between them.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::seq::SliceRandom;
use rand::{Rng, RngExt};

use super::fault::{Slot, slot_of};
use super::run::{Action, Run};
use super::script::{Damage, LinkFault, Script, Step, Trial};
use crate::net::rules::{Effect, Hosts, Rule, TransportFilter};
use crate::rng::{Consumer, fork};

/// The share of runs with sites.
const SHARE: f64 = 0.35;
/// The longest fault, which outlasts twice the shortest dead retention.
const LENGTH_MAX: Duration = Duration::from_secs(160);

/// Adds two or three sites to some scripts. Their links fail among the other faults, and once more alone.
pub(super) fn append(script: &mut Script) {
    let rng = &mut fork(script.seed.rotate_left(32), Consumer::Scenario);
    if script.nodes < 4 || !rng.random_bool(SHARE) {
        return append_zone_tags(script, rng);
    }
    let mut rest = Vec::from_iter(0..script.nodes);
    rest.shuffle(rng);
    let mut named = vec![rest[0]];
    for _ in 0..rng.random_range(1..=2) {
        let site = rest.split_off(rest.len() - rng.random_range(1..=rest.len() / 2));
        named.push(site[0]);
        script.sites.push(BTreeSet::from_iter(site));
    }
    script.has_zone_tags = rng.random();
    for _ in 0..rng.random_range(0..3) {
        let at = script.ends.mul_f64(rng.random());
        script.add(at, Step::ImpairLinks(draw_fault(&mut named, rng)));
    }
    let mut fault = draw_fault(&mut named, rng);
    // Few cuts would otherwise last until the sites have forgotten each other.
    if 2 * script.config.dead_retention < LENGTH_MAX && rng.random_bool(0.3) {
        (fault.damage, fault.other, fault.length) = (Damage::Lose(1.0), None, LENGTH_MAX);
    }
    script.trials.push(Trial::ImpairLinks(fault));
}

/// Gives some scripts without sites one zone per member, and others zones that are incomplete and change.
fn append_zone_tags(script: &mut Script, rng: &mut impl Rng) {
    match rng.random_range(0..10) {
        0 => {
            script.sites = (1..script.nodes).map(|it| BTreeSet::from([it])).collect();
            script.has_zone_tags = true;
        }
        1..=3 => {
            for slot in Vec::from_iter(script.started()).repeat(3) {
                // Most changes come early, so that the faults meet them.
                let at = script.ends.mul_f64(libm::pow(rng.random(), 2.0));
                let zone = rng.random_bool(0.8).then(|| rng.random_range(0..3));
                script.add(at, Step::SetZone(slot, zone));
            }
        }
        _ => {}
    }
}

fn draw_fault(sites: &mut [Slot], rng: &mut impl Rng) -> LinkFault {
    sites.shuffle(rng);
    LinkFault {
        damage: match rng.random_range(0..6) {
            0 => Damage::Delay(Duration::from_millis(rng.random_range(5..=100))),
            1 | 2 => Damage::Lose(rng.random_range(0.2..0.95)),
            _ => Damage::Lose(1.0),
        },
        site: sites[0],
        other: rng.random_bool(0.3).then_some(sites[1]),
        // Half of the faults last less than 20 s.
        length: LENGTH_MAX.mul_f64(libm::pow(rng.random(), 3.0)),
    }
}

impl Run<'_> {
    /// Starts `fault` between the addresses that the sites have had so far, and plans its end.
    pub(super) fn impair_links(&mut self, fault: LinkFault) {
        let site = self.script.site_of(fault.site);
        let other = fault.other.map(|it| self.script.site_of(it));
        let near = self.hosts(|it| it == site);
        let far = self.hosts(|it| it != site && other.is_none_or(|other| it == other));
        match fault.damage {
            Damage::Lose(share) => {
                let rules = [(&near, &far), (&far, &near)].map(|(from, to)| {
                    self.world.add_rule(Rule {
                        from: from.clone(),
                        to: to.clone(),
                        carried: TransportFilter::Everything,
                        effect: Effect::Lose(share),
                    })
                });
                self.lift_later(rules.to_vec(), fault.length);
                self.coverage
                    .count("sites", if share < 1.0 { "lossy" } else { "cut" });
            }
            Damage::Delay(delay) => {
                let id = self.planned;
                self.world
                    .network
                    .topology
                    .detours
                    .insert(id, ([near, far], delay));
                self.plan_at(self.world.now() + fault.length, Action::EndDetour(id));
                self.coverage.count("sites", "slow");
            }
        }
    }

    fn hosts(&self, is_wanted_site: impl Fn(usize) -> bool) -> Hosts {
        let is_wanted =
            |name: &str| slot_of(name).is_some_and(|it| is_wanted_site(self.script.site_of(it)));
        let processes = self
            .world
            .processes()
            .filter(|it| is_wanted(it.name.as_str()));
        processes.map(|it| it.address).collect()
    }
}
