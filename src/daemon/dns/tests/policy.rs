//! The limit on addresses, and the caching of empty answers.

use std::num::NonZeroU16;
use std::time::Duration;

use super::*;
use crate::daemon::dns::Policy;

fn ask_with(
    policy: Policy,
    snapshot: &Snapshot,
    (name, kind): (&str, Rtype),
    seed: u64,
) -> Response {
    let zone: Zone = "rumord".parse().expect("a zone");
    let cx = Context {
        policy,
        ..Context::new(&zone, TCP)
    };
    let view = View::of(snapshot);
    let answer = answer(&question(name, kind, None), cx, Catalog::of(&view), seed);
    Response(Message::from_octets(answer.bytes.expect("it answers")).expect("a message"))
}

#[test]
fn a_limit_leaves_random_addresses_and_all_other_records() {
    let policy = Policy {
        addresses_max: NonZeroU16::new(1),
        ..Policy::default()
    };
    let snapshot = offering();
    let texts =
        |kind, seed| ask_with(policy, &snapshot, ("web.service.rumord.", kind), seed).texts();

    let answers = BTreeSet::from_iter((0..32).map(|seed| texts(Rtype::A, seed)));
    assert_eq!(Vec::from_iter(answers), [["10.0.0.1"], ["10.0.0.2"]]);
    assert_eq!(texts(Rtype::SRV, 1).len(), 3);
}

#[test]
fn an_empty_answer_is_cached_only_if_the_name_has_addresses() {
    let policy = Policy {
        ttl: Duration::from_secs(30),
        ..Policy::default()
    };
    let cached_for = |snapshot: &Snapshot, name, kind| {
        let response = ask_with(policy, snapshot, (name, kind), 1);
        let section = response.0.authority().expect("readable");
        let soa = section.limit_to_in::<Soa<_>>().next().expect(name);
        let soa = soa.expect("readable");
        assert_eq!(soa.ttl(), soa.data().minimum());
        soa.ttl().as_secs()
    };
    let mut snapshot = offering();
    let web = "web.service.rumord.";

    snapshot.members[2].status = Status::Dead;
    assert_eq!(cached_for(&snapshot, web, Rtype::AAAA), 30);
    assert_eq!(cached_for(&snapshot, web, Rtype::HTTPS), 30);
    assert_eq!(cached_for(&snapshot, "n3.node.rumord.", Rtype::A), 30);
    assert_eq!(cached_for(&snapshot, "other.service.rumord.", Rtype::A), 0);

    for member in [0, 1, 3] {
        snapshot.members[member].status = Status::Dead;
    }
    for kind in [Rtype::A, Rtype::AAAA, Rtype::SRV] {
        assert_eq!(cached_for(&snapshot, web, kind), 0, "{kind}");
    }
}
