//! Chooses the *relays*: the members that this node asks to ping a suspect on its behalf.

use crate::member::{NameHash, Site};
use crate::util::sorted::SortedMap;

/// A possible relay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Candidate<'a> {
    pub member: NameHash,
    /// Whether it was already asked during this suspicion.
    pub asked: bool,
    /// Whether it regularly probes the suspect, and so can report a recent ack.
    pub observer: bool,
    pub(super) site: Site<'a>,
}

/// Chooses the `wanted` best candidates: unasked ones first, then observers, then in the given
/// order, which should be random. Zones alternate, so that loss between two zones is not blamed on
/// the suspect.
#[must_use]
pub fn choose(mut candidates: Vec<Candidate<'_>>, wanted: usize) -> Vec<NameHash> {
    candidates.sort_by_key(|candidate| (candidate.asked, !candidate.observer));

    // Number the candidates within each zone. Sorting by that number takes the first of every zone, then the second,
    // and so on. The sort is stable, so the order above decides ties.
    let mut turns = SortedMap::<(bool, Site<'_>), usize>::new();
    let mut ranked: Vec<(bool, usize, NameHash)> = candidates
        .iter()
        .map(|candidate| {
            let turn =
                turns.get_or_insert_with((candidate.asked, candidate.site), Default::default);
            *turn += 1;
            (candidate.asked, *turn, candidate.member)
        })
        .collect();

    ranked.sort_by_key(|&(asked, turn, _)| (asked, turn));
    ranked.truncate(wanted);
    ranked.into_iter().map(|(_, _, member)| member).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Tags;

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    fn candidate(n: u64, asked: bool, observer: bool, tags: Option<&Tags>) -> Candidate<'_> {
        Candidate {
            member: who(n),
            asked,
            observer,
            site: tags.map(Site::of).unwrap_or_default(),
        }
    }

    #[test]
    fn observers_not_asked_yet_come_first_and_the_rest_as_given() {
        let all = vec![
            candidate(1, false, false, None),
            candidate(2, true, true, None),
            candidate(3, false, true, None),
            candidate(4, false, false, None),
        ];
        assert_eq!(choose(all.clone(), 9), [3, 1, 4, 2].map(who));
        assert_eq!(choose(all, 2), [3, 1].map(who));
    }

    #[test]
    fn zones_take_turns() {
        let [a, b] = ["a", "b"].map(|zone| Tags::from([("zone".into(), zone.into())]));
        let all = vec![
            candidate(1, false, true, Some(&a)),
            candidate(2, false, true, Some(&a)),
            candidate(3, false, false, Some(&a)),
            candidate(4, false, false, Some(&b)),
            candidate(5, true, false, Some(&b)),
        ];
        assert_eq!(choose(all, 3), [1, 4, 2].map(who));
    }
}
