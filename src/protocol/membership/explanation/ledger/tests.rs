//! The contents and size limits of ledgers.

use super::*;
use crate::member::{Generation, Incarnation, NodeId, Status};
use crate::protocol::interface::effects::{ProbeWay, Refutation};

const MS: Duration = Duration::from_millis(1);

fn who(n: u64) -> NameHash {
    NameHash::from_wire(n.to_be_bytes())
}

fn at(ms: u32) -> Instant {
    Instant::ORIGIN + ms * MS
}

fn probe(sent_ms: u32, outcome: ProbeOutcome) -> ProbeNote {
    ProbeNote {
        sent_at: at(sent_ms),
        other: who(0),
        round_trip: 0,
        way: ProbeWay::Direct,
        outcome,
    }
}

fn claim(status: Status) -> StatusClaim {
    StatusClaim::alive(Generation(1), NodeId(1)).with_status(status)
}

fn accusation(by: u64, incarnation: u32, ms: u32) -> AccusationNote {
    let claim = StatusClaim {
        incarnation: Incarnation(incarnation),
        ..claim(Status::Suspect)
    };
    AccusationNote::of(Some(who(by)), claim, at(ms))
}

/// The approximate heap size of the ledgers.
fn bytes(ledgers: &Ledgers) -> usize {
    let history = |history: &SuspicionHistory| {
        size_of::<SuspicionHistory>()
            + history.phi.0.capacity() * size_of::<PhiNote>()
            + history.accusations.0.capacity() * size_of::<AccusationNote>()
            + history.refutations.0.capacity() * size_of::<RefutationNote>()
            + history.witnesses.capacity() * size_of::<WitnessNote>()
    };
    let ledger = |ledger: &Ledger| {
        size_of::<Ledger>()
            + ledger.probes.0.capacity() * size_of::<ProbeNote>()
            + ledger.history.as_deref().map_or(0, history)
    };
    ledgers.members.values().map(ledger).sum::<usize>()
        + ledgers.routine.0.capacity() * size_of::<Routine>()
        + ledgers.remote_verdict.capacity() * size_of::<RemoteVerdict>()
        + ledgers.verdicts.capacity() * size_of::<VerdictNote>()
}

/// All 16,384 members are suspected, accused and probed many times.
#[test]
fn ledger_memory_is_bounded() {
    let mut ledgers = Ledgers::default();
    for member in 0..16_384 {
        for n in 0..40 {
            let outcome = [ProbeOutcome::Acked, ProbeOutcome::Missed][n as usize % 2];
            ledgers.note_probe(who(member), probe(n, outcome), false);
            let times = (at(0), at(n));
            ledgers.note_witness(who(member), who(u64::from(n)), 0.02, times);
            ledgers.note_accusation(who(member), accusation(u64::from(n), n, n));
            let phi = PhiNote {
                at: at(n),
                phi: 1.0,
                own_misses: 0.5,
                witnessed: 0.5,
                late_phi: 0.0,
                heartbeat_phi: 0.1,
                witnesses: 1,
            };
            ledgers.note_phi(who(member), phi);
            let refutation = RefutationNote {
                how: Refutation::Answered,
                by: None,
                at: at(n),
                lifted: Status::Suspect,
                incarnation: Incarnation(n),
            };
            ledgers.note_refutation(who(member), refutation);
            ledgers.note_lateness(at(2000 * n), MS);
        }
        ledgers.note_remote_verdict(who(member), None, (claim(Status::Dead), false), at(0));
        let evidence = Evidence::new("own", MS);
        ledgers.note_verdict(who(member), claim(Status::Dead), evidence, at(0));
    }
    assert_eq!(ledgers.members.len(), LEDGERS_MAX);
    assert_eq!(
        (ledgers.verdicts.len(), ledgers.remote_verdict.len()),
        (VERDICTS_MAX, REMOTE_VERDICTS_MAX)
    );
    assert_eq!(ledgers.lateness().count(), LATENESSES_MAX);
    let last = who(16_383);
    assert_eq!(ledgers.probes(last).len(), PROBES_MAX);
    assert_eq!(ledgers.accusations(last).len(), ACCUSATIONS_MAX);
    assert!(bytes(&ledgers) < 64 * 16_384, "{}", bytes(&ledgers));
}

#[test]
fn a_late_answer_replaces_the_miss_and_routine_is_shown_with_the_rest() {
    use ProbeOutcome::{Acked, Late, Missed};
    let mut ledgers = Ledgers::default();
    let member = who(1);
    for n in 0..3 {
        ledgers.note_probe(member, probe(n, Acked), false);
        ledgers.note_probe(who(2), probe(n, Acked), false);
    }
    assert!(ledgers.get(member).is_none(), "routine needs no ledger");
    ledgers.note_probe(member, probe(5, Missed), false);
    ledgers.note_probe(member, probe(4, Missed), false);
    ledgers.note_probe(member, probe(5, Late), true);
    ledgers.note_probe(member, probe(6, Acked), false);
    let ends: Vec<_> = ledgers
        .probes(member)
        .iter()
        .map(|it| (it.sent_at, it.outcome))
        .collect();
    let expected = [
        (0, Acked),
        (1, Acked),
        (2, Acked),
        (4, Missed),
        (5, Late),
        (6, Acked),
    ];
    assert_eq!(ends, expected.map(|(ms, outcome)| (at(ms), outcome)));
    assert_eq!(ledgers.last_probe(member), Some(&probe(6, Acked)));
    assert_eq!(ledgers.last_probe(who(2)), Some(&probe(2, Acked)));
}

#[test]
fn many_senders_of_one_accusation_leave_room_for_the_next() {
    let mut ledgers = Ledgers::default();
    let member = who(1);
    ledgers.note_accusation(member, accusation(2, 0, 1));
    assert!(
        ledgers.get(member).is_none(),
        "hearsay alone opens no ledger"
    );
    ledgers.note_remote_verdict(member, Some(who(2)), (claim(Status::Suspect), false), at(1));
    assert_eq!(ledgers.accusations(member), [accusation(2, 0, 1)]);
    ledgers.note_probe(member, probe(2, ProbeOutcome::Missed), false);
    for sender in 3..30 {
        ledgers.note_accusation(member, accusation(sender, 0, sender as u32));
    }
    ledgers.note_accusation(member, accusation(3, 1, 40));
    let incoming = ledgers.accusations(member);
    let incoming: Vec<_> = incoming
        .iter()
        .map(|note| (note.at, note.incarnation.0))
        .collect();
    assert_eq!(
        incoming,
        [(at(1), 0), (at(3), 0), (at(4), 0), (at(5), 0), (at(40), 1)]
    );
}

#[test]
fn changes_are_reported_once_and_witnesses_belong_to_one_suspicion() {
    let mut ledgers = Ledgers::default();
    ledgers.note_probe(who(1), probe(0, ProbeOutcome::Acked), false);
    ledgers.note_remote_verdict(who(2), None, (claim(Status::Left), false), at(0));
    let changed = |ledgers: &Ledgers, since| {
        let mut members: Vec<_> = ledgers.changed_since(since).collect();
        members.sort();
        members
    };
    let mut both = vec![who(1), who(2)];
    both.sort();
    assert_eq!(changed(&ledgers, 0), both);
    let seen = ledgers.revision();
    assert_eq!(changed(&ledgers, seen), []);
    ledgers.note_witness(who(3), who(4), 0.02, (at(7), at(8)));
    ledgers.note_witness(who(3), who(4), 0.05, (at(7), at(9)));
    assert_eq!(changed(&ledgers, seen), [who(3)]);
    let history = ledgers
        .get(who(3))
        .and_then(|held| held.history.as_deref())
        .expect("begun");
    let [witness] = history.witnesses(at(7)) else {
        panic!("one witness: {history:?}");
    };
    assert_eq!((witness.answers, witness.miss_rate), (2, 0.05));
    assert!(history.witnesses(at(6)).is_empty());
}

#[test]
fn stalls_within_a_second_are_summed() {
    let mut ledgers = Ledgers::default();
    for ms in [0, 300, 900, 1000, 2500] {
        ledgers.note_lateness(at(ms), 30 * MS);
    }
    let held: Vec<_> = ledgers.lateness().collect();
    assert_eq!(
        held,
        [(at(0), 90 * MS), (at(1000), 30 * MS), (at(2500), 30 * MS)]
    );
}
