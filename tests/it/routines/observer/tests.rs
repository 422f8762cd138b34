//! The observer catches each kind of fault in invented samples, and accepts the nearest correct case.

use std::collections::BTreeSet;
use std::time::Duration;

use super::report::Kind;
use super::sample::{Entry, Failure, Instance, Interface, Lookup, Problem, Sample};
use super::{Exception, Limits, Observer, Phase, Step};
use crate::routines::virtual_time::VirtualTime;

const SECOND: Duration = Duration::from_secs(1);
const BRIEF: u32 = 2;
const TOLERANCE: u32 = 5;

/// The members `a` and `b`, which both offer `web`. The only key belongs to `b`.
struct Scene<'a> {
    observer: Observer,
    time: &'a VirtualTime,
}

impl Scene<'_> {
    fn start(&self, member: &str) {
        for step in [
            Step::Install,
            Step::Register("web", 80),
            Step::Enter(Phase::Running),
        ] {
            self.observer.record(member, step);
        }
    }

    fn enter(&self, member: &str, phase: Phase) {
        self.observer.record(member, Step::Enter(phase));
    }

    fn show(&self, member: &str, sample: Sample) {
        self.observer.observe(member, |_| sample);
    }

    fn show_proxy(&self, member: &str, offered: &[&str]) {
        let offered = offered.iter().map(|host| Instance::new(host, "web", 80));
        self.observer
            .observe_proxy(member, "web", offered.collect());
    }

    fn show_for(&self, seconds: u32, member: &str, sample: impl Fn() -> Sample) {
        self.show(member, sample());
        for _ in 0..seconds {
            self.time.sleep(SECOND);
            self.show(member, sample());
        }
    }

    fn settles_with(&self, sample: impl Fn() -> Sample) -> bool {
        self.observer.settle(|_| {
            for member in self.observer.running() {
                self.show_for(1, &member, &sample);
            }
        })
    }
}

/// Asserts that the `correct` steps cause no fault, and that the `wrong` ones then cause this one.
#[track_caller]
fn assert_caught(kind: Kind, correct: impl FnOnce(&Scene), wrong: impl FnOnce(&Scene)) {
    let faults = VirtualTime::run(|time| {
        let observer = Observer::new(Limits {
            brief: BRIEF * SECOND,
            pause_tolerance: TOLERANCE * SECOND,
            overload: Duration::ZERO,
        });
        let scene = Scene { observer, time };
        let faults =
            || BTreeSet::from_iter(scene.observer.report().faults.keys().map(|it| it.kind));
        scene.start("a");
        scene.start("b");
        assert!(scene.settles_with(healthy));
        correct(&scene);
        let before = faults();
        wrong(&scene);
        [before, faults()]
    });
    assert_eq!(faults, [BTreeSet::new(), BTreeSet::from([kind])]);
}

fn answers(offered: &[&str], owner: &str) -> Sample {
    let offered = offered.iter().map(|it| Instance::new(it, "web", 80));
    Sample {
        lookups: vec![(Lookup::new(Interface::Dns, "web"), Ok(offered.collect()))],
        owners: Ok(vec![owner.into()]),
        log: Vec::new(),
        problems: Vec::new(),
    }
}

fn healthy() -> Sample {
    answers(&["a", "b"], "b")
}

fn failing(failure: Failure) -> Sample {
    let lookups = vec![(Lookup::new(Interface::Dns, "web"), Err(failure))];
    Sample {
        lookups,
        ..healthy()
    }
}

fn logging(entry: Entry) -> Sample {
    Sample {
        log: vec![entry],
        ..healthy()
    }
}

fn receiving(event: &str) -> Sample {
    logging(Entry::Event { name: event.into() })
}

#[test]
fn an_instance_that_was_offered_once_may_not_be_omitted() {
    let correct = |it: &Scene| {
        it.start("c");
        it.show("a", healthy());
        it.show("a", answers(&["a", "b", "c"], "b"));
    };
    assert_caught(Kind::Omitted, correct, |it| it.show("a", healthy()));
}

#[test]
fn a_new_member_may_not_omit_the_instance_of_a_restarting_one() {
    let correct = |it: &Scene| {
        it.enter("a", Phase::Restarting);
        it.start("c");
    };
    assert_caught(Kind::Omitted, correct, |it| {
        it.show("c", answers(&["b", "c"], "b"))
    });
}

#[test]
fn a_joint_restart_excuses_no_empty_answer() {
    let offering = |members| {
        move |it: &Scene| {
            let _excuse =
                ["a", "b"].map(|member| it.observer.excuse(Exception::JointRestart(member)));
            it.show("a", answers(members, "b"));
        }
    };
    assert_caught(Kind::Denied, offering(&["a"][..]), offering(&[]));
}

#[test]
fn a_new_instance_must_be_offered_soon() {
    let correct = |it: &Scene| {
        it.start("c");
        it.show_for(BRIEF, "a", healthy);
    };
    assert_caught(Kind::NotYetOffered, correct, |it| {
        it.show_for(1, "a", healthy)
    });
}

#[test]
fn a_withdrawn_instance_may_be_offered_only_briefly() {
    for step in [
        Step::Withdraw("web", 80),
        Step::Enter(Phase::Leaving),
        Step::Enter(Phase::Crashed),
        Step::MoveTo("another"),
    ] {
        let correct = |it: &Scene| {
            it.observer.record("a", step);
            it.show_for(BRIEF, "b", healthy);
        };
        assert_caught(Kind::StillOffered, correct, |it| {
            it.show_for(1, "b", healthy)
        });
    }
}

#[test]
fn the_lack_of_a_witness_only_delays_a_withdrawal() {
    let offer = |it: &Scene| {
        let _excuse = it.observer.excuse(Exception::NoWitness("b"));
        it.show_for(BRIEF + 2, "b", healthy);
    };
    let correct = |it: &Scene| {
        it.enter("a", Phase::Crashed);
        offer(it);
    };
    assert_caught(Kind::StillOffered, correct, offer);
}

#[test]
fn errors_are_allowed_only_at_the_start() {
    let correct = |it: &Scene| {
        it.start("c");
        it.show_for(BRIEF, "c", || failing(Failure::Error));
        assert!(it.settles_with(|| answers(&["a", "b", "c"], "b")));
    };
    assert_caught(Kind::Errors, correct, |it| {
        it.show("c", failing(Failure::Error))
    });
}

#[test]
fn a_departing_member_may_be_silent_but_may_not_keep_refusing() {
    for phase in [Phase::Leaving, Phase::Restarting] {
        let correct = |it: &Scene| {
            it.enter("a", phase);
            it.show_for(BRIEF + 1, "a", || failing(Failure::Silence));
        };
        let wrong = |it: &Scene| it.show_for(BRIEF + 1, "a", || failing(Failure::Error));
        assert_caught(Kind::Errors, correct, wrong);
    }
}

#[test]
fn an_exception_covers_one_member_until_it_is_dropped() {
    let fail = |it: &Scene| it.show_for(BRIEF + 1, "a", || failing(Failure::Silence));
    let excusing = |member| {
        move |it: &Scene| {
            let _excuse = it.observer.excuse(Exception::IncompleteView(member));
            fail(it);
        }
    };
    assert_caught(Kind::Errors, excusing("a"), excusing("b"));
}

#[test]
fn a_key_may_have_two_owners_only_briefly() {
    let claim = |seconds| move |it: &Scene| it.show_for(seconds, "a", || answers(&["a", "b"], "a"));
    assert_caught(Kind::TwoOwners, claim(BRIEF), claim(1));
}

#[test]
fn only_a_crashed_owner_keeps_its_keys_and_only_for_the_pause_tolerance() {
    let orphaned = || answers(&["a"], "b");
    for (phase, seconds) in [(Phase::Stopped, BRIEF), (Phase::Crashed, TOLERANCE + 1)] {
        let correct = |it: &Scene| {
            it.enter("b", phase);
            it.show_for(seconds, "a", orphaned);
        };
        assert_caught(Kind::NoOwner, correct, |it| {
            it.show_for(BRIEF, "a", orphaned)
        });
    }
}

#[test]
fn an_event_must_reach_every_member() {
    let correct = |it: &Scene| it.show("a", receiving(&it.observer.record_event("a")));
    assert_caught(Kind::LostEvent, correct, |it| {
        assert!(!it.settles_with(healthy))
    });
    let gap = Entry::Gap { origin: "a".into() };
    assert_caught(Kind::LostEvent, correct, |it| it.show("b", logging(gap)));
}

#[test]
fn an_event_may_not_be_repeated_even_after_a_reboot() {
    let correct = |it: &Scene| {
        it.show("a", receiving(&it.observer.record_event("b")));
        it.enter("a", Phase::Stopped);
        it.enter("a", Phase::Running);
    };
    assert_caught(Kind::RepeatedEvent, correct, |it| {
        it.show("a", receiving("event-1"))
    });
}

#[test]
fn an_event_may_not_be_older_than_its_receiver() {
    let correct = |it: &Scene| {
        it.observer.record_event("a");
        it.start("c");
        it.show("c", receiving(&it.observer.record_event("a")));
    };
    assert_caught(Kind::OldEvent, correct, |it| {
        it.show("c", receiving("event-1"))
    });
}

#[test]
fn a_running_member_may_not_be_declared_dead() {
    let declare = |it: &Scene| it.show("b", logging(Entry::Death { member: "a".into() }));
    let correct = |it: &Scene| {
        it.enter("a", Phase::Crashed);
        declare(it);
        it.enter("a", Phase::Running);
        assert!(it.settles_with(healthy));
    };
    assert_caught(Kind::FalseDeath, correct, declare);
}

#[test]
fn a_problem_may_remain_only_for_a_host_that_is_off() {
    let settles_if = |it: &Scene, phase| {
        it.enter("a", phase);
        it.settles_with(|| Sample {
            problems: vec![Problem {
                title: "a is dead".into(),
                members: vec!["a".into()],
            }],
            ..answers(&["b"], "b")
        })
    };
    assert_caught(
        Kind::Problem,
        |it| assert!(settles_if(it, Phase::Crashed)),
        |it| assert!(!settles_if(it, Phase::Stopped)),
    );
}

#[test]
fn a_leave_may_empty_the_proxies_of_other_hosts_but_not_its_own() {
    let correct = |scene: &Scene| {
        scene.observer.record("b", Step::Withdraw("web", 80));
        scene.show_proxy("a", &["a"]);
        scene.show_proxy("b", &["a"]);
        scene.enter("a", Phase::Leaving);
        scene.show_proxy("b", &[]);
    };
    assert_caught(Kind::Denied, correct, |scene| scene.show_proxy("a", &[]));
}

#[test]
fn a_proxy_may_lag_behind_lookups_only_briefly() {
    let over_http = || {
        let mut sample = healthy();
        sample.lookups[0].0.interface = Interface::Http;
        sample
    };
    let correct = |scene: &Scene| {
        scene.show_proxy("a", &["a"]);
        scene.show_for(BRIEF - 1, "a", over_http);
    };
    assert_caught(Kind::NotYetOffered, correct, |scene| {
        scene.show_for(2, "a", over_http)
    });
}
