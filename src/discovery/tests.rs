//! The truth table of [`decide`].

use std::num::NonZeroUsize;

use super::*;
use crate::member::Status;

/// An instance as a list of words, such as `suspect warning`. The default is a passing instance of an alive member in
/// this zone.
impl Candidate for &str {
    fn member_tier(&self) -> Option<Tier> {
        if has(self, "leaving") {
            return Some(Tier::Withdrawn);
        }

        let address = ([192, 0, 2, 1], 80).into();
        let mut doubt = Doubt::default();
        if has(self, "closed") {
            doubt.unreachable.insert(std::net::SocketAddr::ip(&address));
        }
        let status = Status::ALL
            .into_iter()
            .find(|status| has(self, status.as_str()));
        let state = MemberCondition {
            status: status.unwrap_or(Status::Alive),
            in_maintenance: has(self, "maintenance"),
            doubt: has(self, "doubt").then_some(&doubt),
            is_hidden: has(self, "hidden"),
        };
        state.tier((!has(self, "named")).then_some(address))
    }

    fn check_health(&self) -> Health {
        let named = self.split(' ').find_map(|word| word.parse().ok());
        named.unwrap_or(Health::Passing)
    }

    fn weight(&self) -> u16 {
        (!has(self, "weightless")).into()
    }

    fn distance(&self) -> Distance {
        match () {
            () if has(self, "remote") => Distance::Remote,
            () if has(self, "region") => Distance::SameRegion,
            () => Distance::SameZone,
        }
    }

    fn mark(&self) -> Option<MarkEffect> {
        let effects = [("marked", MarkEffect::Demote), ("omit", MarkEffect::Omit)];
        effects
            .into_iter()
            .find_map(|(word, effect)| has(self, word).then_some(effect))
    }

    fn tags(&self) -> BTreeSet<&str> {
        self.split(' ')
            .filter(|word| word.starts_with('#'))
            .collect()
    }

    fn meta(&self) -> Vec<&str> {
        self.split(' ').filter(|word| word.contains('=')).collect()
    }

    fn ip(&self) -> Option<IpAddr> {
        self.split(' ').find_map(|word| word.parse().ok())
    }

    fn lease(&self) -> Option<Lease<'_>> {
        Lease::among(self.split(' '))
    }
}

fn has(words: &str, word: &str) -> bool {
    words.split(' ').any(|other| other == word)
}

fn policy(words: &str) -> Policy {
    let minimum = words
        .split(' ')
        .find_map(|word| word.strip_prefix("nearby=")?.parse::<NonZeroUsize>().ok());
    Policy {
        keep_suspects: has(words, "keep-suspects"),
        only_passing: has(words, "only-passing"),
        accepts_hidden: has(words, "accepts-hidden"),
        nearby: minimum.map(|minimum| Nearby { minimum }),
    }
}

/// Each row has a policy, the candidates, and their verdicts.
const TRUTH_TABLE: &str = "
                   | alive, warning, critical                | Offered, Offered, Unhealthy
    only-passing   | alive, warning                          | Offered, Unhealthy
                   | maintenance, dead, left                 | Unhealthy, Unhealthy, Unhealthy

                   | _lock:a@10, _lock:a@9                   | Offered, Superseded
                   | _lock:a@1, _lock:a@2 critical           | Superseded, Unhealthy
                   | _lock:a@1, _lock:a@2 suspect            | Superseded, Offered
                   | _lock:a@1, _lock:a@2 dead               | Offered, Unhealthy
                   | _lock:a@1, _lock:a@1                    | Offered, Offered
                   | _lock:a@1, _lock:b@2, alive             | Offered, Offered, Offered

                   | warning, suspect                        | Offered, Outranked
                   | critical, suspect                       | Unhealthy, Offered
    only-passing   | warning, suspect                        | Unhealthy, Offered
    keep-suspects  | alive, suspect                          | Offered, Offered

                   | alive, leaving                          | Offered, Outranked
                   | leaving, suspect                        | Offered, Outranked

                   | suspect, dead doubt                     | Offered, Outranked
                   | critical, dead doubt, suspect doubt     | Unhealthy, LastResort, LastResort
                   | dead doubt closed, dead doubt named     | Unhealthy, LastResort
                   | suspect doubt closed                    | Unhealthy
                   | dead doubt maintenance                  | Unhealthy
                   | dead doubt critical                     | Unhealthy

                   | dead hidden, dead doubt closed hidden   | OutOfSight, OutOfSight
    accepts-hidden | dead hidden, dead doubt closed hidden   | LastResort, LastResort
    accepts-hidden | dead hidden, dead doubt hidden          | Outranked, LastResort
    accepts-hidden | dead hidden maintenance                 | Unhealthy

                   | marked, alive                           | Offered, Offered
                   | marked, suspect                         | Offered, Outranked
                   | omit, marked                            | Offered, Offered
                   | omit, alive                             | FaultyLink, Offered
                   | omit                                    | Offered
                   | omit, omit, alive                       | Offered, Offered, Offered
                   | omit, omit, alive, alive                | FaultyLink, FaultyLink, Offered, Offered
                   | omit, suspect                           | Offered, Outranked
                   | omit, warning                           | Offered, Offered
                   | omit, weightless                        | Offered, Offered
                   | omit #primary, omit #replica, #replica  | Offered, FaultyLink, Offered
                   | omit #a #b, #b #a                       | FaultyLink, Offered
                   | omit #a #b, #a                          | Offered, Offered
                   | omit shard=1, shard=1                   | FaultyLink, Offered
                   | omit shard=1, shard=2                   | Offered, Offered
                   | omit 10.0.0.1, 10.0.0.2                 | FaultyLink, Offered
                   | omit 10.0.0.1, fd00::2, 127.0.0.1       | Offered, Offered, Offered

    nearby=1       | remote, region, alive                   | Distant, Distant, Offered
    nearby=2       | remote, region, alive                   | Distant, Offered, Offered
    nearby=3       | remote, region, alive                   | Offered, Offered, Offered
    nearby=1       | remote, weightless                      | Offered, Offered
    nearby=1       | remote, suspect                         | Offered, Outranked
    nearby=1       | remote, marked                          | Offered, Offered
    nearby=1       | remote, marked, alive                   | Distant, Offered, Offered
    nearby=1       | remote marked, marked                   | Distant, Offered
    nearby=1       | remote, omit                            | Offered, FaultyLink
    nearby=1       | remote dead doubt, dead doubt           | Distant, LastResort
";

#[test]
fn every_row_of_the_truth_table_holds() {
    for row in TRUTH_TABLE.lines().filter(|row| !row.is_empty()) {
        let [words, candidates, expected] = Vec::from_iter(row.split('|').map(str::trim))[..]
        else {
            panic!("expected three columns: {row}");
        };
        let mut decision = decide(candidates.split(", "), Knowledge::Complete, policy(words));

        let is_ordered = decision
            .verdicts
            .is_sorted_by_key(|(one, _)| one.is_marked());
        assert!(is_ordered, "{row}");

        // Each candidate is a part of the row, so its address gives its column.
        decision.verdicts.sort_by_key(|(one, _)| one.as_ptr());
        let verdicts = decision.verdicts.iter().map(|(_, verdict)| match verdict {
            Verdict::Withheld(reason) => format!("{reason:?}"),
            verdict => format!("{verdict:?}"),
        });
        assert_eq!(Vec::from_iter(verdicts).join(", "), expected, "{row}");
    }
}

#[test]
fn only_a_node_that_knows_its_cluster_may_give_an_empty_answer() {
    let may_be_empty = |knowledge| decide(["dead"], knowledge, Policy::default()).may_be_empty;
    assert!(may_be_empty(Knowledge::Complete));
    assert!(!may_be_empty(Knowledge::Partial));
}
