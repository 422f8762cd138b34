//! The rules: how a sample differs from the truth, and for how long it may.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use super::Limits;
use super::exception::Exception;
use super::report::{Kind, Lapse};
use super::sample::{Answer, Entry, Failure, Instance, Interface, Lookup, Problem, Sample};
use super::truth::{Phase, Truth};

/// How long a lapse may last.
#[derive(Clone, Copy, PartialEq)]
pub enum Allowed {
    Never,
    Briefly,
    /// Its time does not count at present, but it must end before the cluster can settle.
    ForNow,
}

impl Allowed {
    fn briefly_unless(is_expected: bool) -> Self {
        if is_expected {
            Allowed::ForNow
        } else {
            Allowed::Briefly
        }
    }
}

/// The accumulated observations of one member.
#[derive(Default)]
pub struct Seen {
    /// The instances that the member has offered since they came up.
    pub instances: BTreeSet<Instance>,
    /// The owner of each key in the latest sample. It is empty if the member named none.
    pub owners: Vec<String>,
    /// The last successful answer for each service to the proxy on the member's host.
    pub proxied: BTreeMap<String, BTreeSet<Instance>>,
    pub events: BTreeSet<String>,
}

/// Collects the lapses that the clients of one member see.
pub struct Rules<'a> {
    pub truth: &'a Truth,
    pub exceptions: &'a [Exception],
    pub limits: Limits,
    pub viewer: &'a str,
    /// Whether the sample began after the latest step. Only then must the member keep to its answers.
    pub is_current: bool,
    pub lapses: BTreeMap<Lapse, Allowed>,
}

impl Rules<'_> {
    pub fn check_lookups(&mut self, sample: &Sample, seen: &mut Seen) {
        for (lookup, answer) in &sample.lookups {
            let correct = self.truth.answer(self.viewer, &lookup.service);
            let only_instance = correct.first().filter(|_| correct.len() == 1);
            let subject = only_instance.map_or(self.viewer, |it| &it.member);
            if !correct.is_empty() || !self.withdraws(&lookup.service) {
                self.check_failure(lookup, subject, answer);
            }

            if let Ok(offered) = answer {
                self.check_instances(lookup, offered, &correct, seen);
                self.check_proxy_lag(lookup, offered, seen);
                if self.is_current {
                    seen.instances.extend(offered & &correct);
                }
            }
        }
        self.check_failure("ring", self.viewer, &sample.owners);
        seen.owners = sample.owners.clone().unwrap_or_default();
    }

    /// Whether the viewer is leaving with an instance of `service`. It must then give no empty answer.
    fn withdraws(&self, service: &str) -> bool {
        let viewer = &self.truth.members[self.viewer];
        viewer.phase == Phase::Leaving && viewer.instances.iter().any(|own| own.service == service)
    }

    /// A proxy must lose no running instance, and the leave of its own agent must not take its last one.
    pub fn check_proxy_update(&mut self, held: &BTreeSet<Instance>, offered: &BTreeSet<Instance>) {
        let kind = if offered.is_empty() {
            Kind::Denied
        } else {
            Kind::Omitted
        };
        for lost in held.difference(offered) {
            let is_running = self.truth.established.contains(lost)
                && self.truth.answer(self.viewer, &lost.service).contains(lost);
            if is_running || (offered.is_empty() && self.withdraws(&lost.service)) {
                let text = format!("the proxy for {} loses {lost}", lost.service);
                self.note(kind, &lost.member, Allowed::Never, text);
            }
        }
    }

    /// A blocking query must soon deliver what a plain one has `offered`.
    fn check_proxy_lag(&mut self, lookup: &Lookup, offered: &BTreeSet<Instance>, seen: &Seen) {
        if !matches!(lookup.interface, Interface::Http) {
            return;
        }

        let held = seen
            .proxied
            .get(&lookup.service)
            .cloned()
            .unwrap_or_default();
        for instance in held.symmetric_difference(offered) {
            let (kind, verb) = match held.contains(instance) {
                true => (Kind::StillOffered, "still has"),
                false => (Kind::NotYetOffered, "lacks"),
            };
            let text = format!("the proxy for {} {verb} {instance}", lookup.service);
            self.note(kind, &instance.member, Allowed::Briefly, text);
        }
    }

    fn check_failure<T>(&mut self, question: impl Display, subject: &str, answer: &Answer<T>) {
        let viewer = &self.truth.members[self.viewer];
        let allowed = match answer {
            Ok(_) => return,
            Err(Failure::Silence) if viewer.phase != Phase::Running => return,
            Err(Failure::Error) if viewer.is_steady => Allowed::Never,
            Err(_) => Allowed::Briefly,
        };
        let text = format!("the {question} fails");
        self.note(Kind::Errors, subject, allowed, text);
    }

    fn check_instances(
        &mut self,
        lookup: &Lookup,
        offered: &BTreeSet<Instance>,
        correct: &BTreeSet<Instance>,
        seen: &Seen,
    ) {
        for missing in correct.difference(offered) {
            let member = &missing.member;
            if self.truth.established.contains(missing) || seen.instances.contains(missing) {
                let (kind, text) = if offered.is_empty() {
                    (Kind::Denied, format!("the {lookup} is empty"))
                } else {
                    (Kind::Omitted, format!("the {lookup} omits {missing}"))
                };
                self.note(kind, member, Allowed::Never, text);
            } else {
                let is_starting = self.truth.members[member].phase == Phase::Starting;
                let text = format!("the {lookup} does not offer {missing} yet");
                self.note(
                    Kind::NotYetOffered,
                    member,
                    Allowed::briefly_unless(is_starting),
                    text,
                );
            }
        }
        for extra in offered.difference(correct) {
            let member = &extra.member;
            // Discovery falls back on a suspect member, or on a leaver's own instance, if there is no other instance.
            let is_withdrawn =
                member == self.viewer && correct.is_empty() && self.withdraws(&lookup.service);
            let is_fallback =
                is_withdrawn || (offered.is_disjoint(correct) && self.may_be_paused(member));
            let is_unnoticed =
                self.truth.members[member].has_crashed_within(self.detection_delay());
            let allowed = Allowed::briefly_unless(is_fallback || is_unnoticed);
            let text = format!("the {lookup} still offers {extra}");
            self.note(Kind::StillOffered, member, allowed, text);
        }
    }

    pub fn check_log(&mut self, log: &[Entry], seen: &mut Seen) {
        let receiver = &self.truth.members[self.viewer];
        for entry in log {
            let (kind, text) = match entry {
                Entry::Event { name } => {
                    if !seen.events.insert(name.clone()) {
                        (Kind::RepeatedEvent, format!("{name} arrives again"))
                    } else if receiver.older_events.contains(name) {
                        (Kind::OldEvent, format!("{name} is older than this member"))
                    } else {
                        continue;
                    }
                }
                Entry::Gap { origin } => (Kind::LostEvent, format!("events of {origin} are lost")),
                Entry::Death { member: name } => {
                    let member = &self.truth.members[name];
                    if !member.is_up() || member.crashed.is_some() {
                        continue;
                    }
                    (Kind::FalseDeath, format!("{name} is declared dead"))
                }
            };
            self.note(kind, self.viewer, Allowed::Never, text);
        }
        for event in receiver.owed_events.difference(&seen.events) {
            let text = format!("{event} has not arrived");
            self.note(Kind::LostEvent, self.viewer, Allowed::ForNow, text);
        }
    }

    /// A member owns a key if it names itself as the owner. Each key needs exactly one owner in the
    /// viewer's cluster.
    pub fn check_owners(&mut self, seen: &BTreeMap<String, Seen>) {
        let members = &self.truth.members;
        let cluster = &members[self.viewer].cluster;
        let peers = Vec::from_iter(seen.iter().filter(|it| members[it.0].cluster == *cluster));
        for (key, named) in seen[self.viewer].owners.iter().enumerate() {
            let owners = peers
                .iter()
                .filter(|(name, it)| it.owners.get(key) == Some(name));
            let owners = Vec::from_iter(owners.map(|it| it.0));
            let is_reserved = self
                .exceptions
                .iter()
                .any(|exception| exception.reserves_keys_of(named));
            if owners.is_empty() && !is_reserved {
                let is_kept =
                    members[named].phase == Phase::Restarting || self.may_be_paused(named);
                let text = format!("keys of {named} have no owner");
                self.note(Kind::NoOwner, named, Allowed::briefly_unless(is_kept), text);
            } else if named == self.viewer {
                for rival in owners.into_iter().filter(|&it| it != named) {
                    let text = format!("its keys are also owned by {rival}");
                    self.note(Kind::TwoOwners, rival, Allowed::Briefly, text);
                }
            }
        }
    }

    /// A problem may remain only if all the members that it concerns are really off.
    pub fn check_problems(&mut self, problems: &[Problem]) {
        let members = &self.truth.members;
        let is_off = |name| {
            members
                .get(name)
                .is_some_and(|it| it.phase == Phase::Crashed)
        };
        for problem in problems {
            if problem.members.is_empty() || !problem.members.iter().all(is_off) {
                let text = format!("a problem remains: {}", problem.title);
                self.note(Kind::Problem, self.viewer, Allowed::ForNow, text);
            }
        }
    }

    /// Whether the member crashed so recently that its peers must still allow for a pause.
    fn may_be_paused(&self, member: &str) -> bool {
        self.truth.members[member]
            .has_crashed_within(self.detection_delay() + self.limits.pause_tolerance)
    }

    fn detection_delay(&self) -> Duration {
        let delay = |it: &Exception| it.detection_delay(self.viewer, self.limits.pause_tolerance);
        self.limits.overload + self.exceptions.iter().map(delay).sum::<Duration>()
    }

    fn note(&mut self, kind: Kind, subject: &str, allowed: Allowed, text: String) {
        let is_excused = self
            .exceptions
            .iter()
            .any(|it| it.covers(kind, self.viewer, subject));
        let text = format!("on {}, {text}", self.viewer);
        let allowed = if is_excused { Allowed::ForNow } else { allowed };
        self.lapses.insert(Lapse { kind, text }, allowed);
    }
}
