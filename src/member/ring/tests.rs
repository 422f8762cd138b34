//! Property tests of the hash ring.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

fn name(text: &str) -> NodeName {
    text.parse().expect("a member name")
}

/// `count` members of a cluster with the number `salt`, spread over `zones`.
fn cluster(salt: u32, count: usize, zones: usize) -> Vec<RingMember> {
    (0..count)
        .map(|n| {
            let member = RingMember::new(name(&format!("m{salt}-{n}")));
            member.in_zone(format!("z{}", n % zones))
        })
        .collect()
}

fn keys(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|n| format!("key/{n}"))
}

/// Six standard deviations of how many of `keys` fall to a share `p`.
fn slack(keys: usize, p: f64) -> f64 {
    6.0 * (keys as f64 * p * (1.0 - p)).sqrt()
}

#[test]
fn is_owner_matches_the_first_owners_in_any_case() {
    let ring = Ring::new(cluster(0, 5, 2));
    let owns = |member, count| ring.is_owner(&name(member), "user/4711", count);
    assert!(owns("m0-0", 1) && owns("M0-1", 2));
    assert!(!owns("m0-0", 0) && !owns("m0-1", 1) && !owns("unknown", 9));
}

#[test]
fn owners_are_pinned() {
    let ring = Ring::new(cluster(0, 5, 2));
    let owners = ring.owners("user/4711", 5);
    let names: Vec<&str> = owners.iter().map(|name| name.as_str()).collect();
    assert_eq!(names, ["m0-0", "m0-1", "m0-4", "m0-3", "m0-2"]);
}

#[test]
fn keys_have_no_owner_without_weighted_members() {
    let idle = RingMember::new(name("a")).with_weight(0);
    for ring in [Ring::default(), Ring::new([idle])] {
        assert_eq!(ring.owner("k"), None);
        assert!(ring.owners("k", 3).is_empty());
    }
}

#[test]
fn a_name_counts_once_whatever_its_case() {
    let twice = ["web-1", "WEB-1"].map(|text| RingMember::new(name(text)));
    assert_eq!(Ring::new(twice).owners("k", 3).len(), 1);
}

#[test]
fn a_weight_is_a_number_or_the_default() {
    let known = [("0", 0), ("7", 7), ("1000000", WEIGHT_MAX)];
    for (text, weight) in known {
        assert_eq!(weight_of(Some(text)), weight);
    }
    for wrong in ["1000001", "-1", "much", ""] {
        assert_eq!(weight_of(Some(wrong)), WEIGHT_DEFAULT);
    }
    assert_eq!(weight_of(None), WEIGHT_DEFAULT);
}

#[test]
fn keys_follow_the_weights() {
    let weights = [("a", 1), ("b", 2), ("c", 5), ("d", 0)];
    let ring =
        Ring::new(weights.map(|(text, weight)| RingMember::new(name(text)).with_weight(weight)));
    let count = 40_000;
    let mut held: BTreeMap<&str, usize> = BTreeMap::new();
    for key in keys(count) {
        *held
            .entry(ring.owner(key).expect("owned").as_str())
            .or_default() += 1;
    }
    for (member, weight) in weights {
        let share = f64::from(weight) / 8.0;
        let off = held.get(member).copied().unwrap_or(0) as f64 - share * count as f64;
        assert!(off.abs() <= slack(count, share), "{member}: {held:?}");
    }
}

/// The figures of the module's documentation; run with `--nocapture` to see them.
#[test]
#[expect(clippy::disallowed_types, reason = "prints the cost of a lookup")]
#[ignore = "slow"]
fn slow_a_hundred_members_share_evenly() {
    let ring = Ring::new(cluster(0, 100, 1));
    let mut held: BTreeMap<&NodeName, usize> = BTreeMap::new();
    let began = std::time::Instant::now();
    for key in keys(100_000) {
        *held.entry(ring.owner(key).expect("owned")).or_default() += 1;
    }
    let each = began.elapsed() / 100_000 / 100;
    let (most, least) = (held.values().max(), held.values().min());
    println!("of 1,000 keys each: most {most:?}, least {least:?}, {each:?} for each member asked");
    let fullest = most.copied().unwrap_or(usize::MAX);
    assert!(fullest < 1_150 && held.len() == 100, "{held:?}");
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 48,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// The order of members does not matter.
    #[test]
    fn owners_are_the_same_everywhere(
        salt in any::<u32>(), count in 1_usize..30, zones in 1_usize..5, turn in 0_usize..30,
    ) {
        let members = cluster(salt, count, zones);
        let mut turned = members.clone();
        turned.rotate_left(turn % count);
        turned.reverse();
        let (one, other) = (Ring::new(members), Ring::new(turned));
        for key in keys(50) {
            prop_assert_eq!(one.owners(&key, 4), other.owners(&key, 4));
            prop_assert_eq!(one.owner(&key), one.owners(&key, 1).first().copied());
        }
    }

    /// Replicas are distinct members in as many zones as there are, and no zone has two more than
    /// another that could have taken one.
    #[test]
    fn replicas_are_spread_over_zones(
        salt in any::<u32>(), count in 1_usize..30, zones in 1_usize..6, wanted in 1_usize..8,
    ) {
        let members = cluster(salt, count, zones);
        let zone_of: BTreeMap<&NodeName, Option<&str>> =
            members.iter().map(|it| (&it.name, it.zone.as_deref())).collect();
        let ring = Ring::new(members.clone());
        for key in keys(40) {
            let owners = ring.owners(&key, wanted);
            prop_assert_eq!(owners.len(), wanted.min(count));
            let distinct: BTreeSet<_> = owners.iter().collect();
            prop_assert_eq!(distinct.len(), owners.len());
            let used: BTreeSet<_> = owners.iter().map(|owner| zone_of[*owner]).collect();
            prop_assert_eq!(used.len(), owners.len().min(zones.min(count)));
        }
    }

    /// A set of replicas changes by one member at most, and only where that member comes or goes.
    #[test]
    fn replicas_move_as_little_as_owners(
        salt in any::<u32>(), count in 2_usize..24, zones in 1_usize..4, wanted in 1_usize..5,
        gone in any::<prop::sample::Index>(),
    ) {
        let members = cluster(salt, count, zones);
        let gone = gone.get(&members).name.clone();
        let before = Ring::new(members.clone());
        let after = Ring::new(members.into_iter().filter(|it| it.name != gone));
        for key in keys(60) {
            let old = before.owners(&key, wanted);
            let new = after.owners(&key, wanted);
            if old.contains(&&gone) {
                let lost = old.iter().filter(|owner| !new.contains(owner)).count();
                prop_assert_eq!(lost, 1, "{:?} became {:?}", old, new);
            } else {
                prop_assert_eq!(old, new);
            }
        }
    }
}

proptest! {
    // Each case has thousands of keys.
    #![proptest_config(ProptestConfig {
        cases: 12,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// A joining member takes its share from all others and no other key moves. Leaving reverses
    /// it.
    #[test]
    fn only_the_newcomers_share_moves(salt in any::<u32>(), count in 1_usize..24) {
        let all = cluster(salt, count + 1, 1);
        let (before, after) = (Ring::new(all[..count].to_vec()), Ring::new(all.clone()));
        let (newcomer, total) = (&all[count].name, 4_000);
        let mut moved = 0;
        for key in keys(total) {
            let (from, to) = (before.owner(&key), after.owner(&key));
            if from != to {
                prop_assert_eq!(to, Some(newcomer));
                moved += 1;
            }
        }
        let share = 1.0 / (count + 1) as f64;
        let most = share * total as f64 + slack(total, share);
        prop_assert!((moved as f64) <= most, "{} of {}", moved, total);
        prop_assert!(moved as f64 <= (share + 0.1) * total as f64);
    }

    /// No member is left empty, and none is overfull.
    #[test]
    fn keys_are_spread_evenly(salt in any::<u32>(), count in 2_usize..24) {
        let ring = Ring::new(cluster(salt, count, 1));
        let total = 4_000;
        let mut held: BTreeMap<&NodeName, usize> = BTreeMap::new();
        for key in keys(total) {
            if let Some(owner) = ring.owner(key) {
                *held.entry(owner).or_default() += 1;
            }
        }
        let share = 1.0 / count as f64;
        for member in ring.members() {
            let off = held.get(&member.name).copied().unwrap_or(0) as f64 - share * total as f64;
            prop_assert!(off.abs() <= slack(total, share), "{:?}", held);
        }
    }
}
