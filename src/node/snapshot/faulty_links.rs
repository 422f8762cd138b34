//! The rule by which every lookup avoids the members that have marked their link as faulty.
//!
//! A marked instance still works, only badly. A lookup therefore avoids it only if others can take its place:
//! at least as many unmarked instances must have the same tags. The rule applies within the best
//! [tier](super::tier), and before a lookup is narrowed to nearby instances.
//!
//! A marked node ignores all marks, because every remote instance is behind its own bad link.

use std::collections::{BTreeMap, BTreeSet};

/// An instance that a lookup would offer if no link were faulty.
pub(crate) trait Contender {
    /// Whether its member is marked, and the member that asks is not.
    fn is_marked(&self) -> bool;

    /// A proxy sends nothing to an instance of weight 0, so that can replace no other.
    fn has_weight(&self) -> bool;

    fn tags(&self) -> BTreeSet<&str>;
}

/// Removes the marked `contenders` that the others can replace, and returns them.
pub(crate) fn avoid_faulty_links<T: Contender>(contenders: &mut Vec<T>) -> Vec<T> {
    if !contenders.iter().any(T::is_marked) {
        return Vec::new();
    }

    // For each set of tags, the unmarked instances less the marked ones.
    let mut surplus = BTreeMap::<_, isize>::new();
    for one in contenders.iter() {
        *surplus.entry(one.tags()).or_default() += match one.is_marked() {
            true => -1,
            false => one.has_weight().into(),
        };
    }

    let is_replaced = |one: &T| one.is_marked() && surplus[&one.tags()] >= 0;
    let mut verdicts = Vec::from_iter(contenders.iter().map(is_replaced)).into_iter();
    let avoided = contenders.extract_if(.., |_| verdicts.next() == Some(true));
    avoided.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A comma-separated list of tags, after `!` for a mark or `0` for the weight.
    impl Contender for &str {
        fn is_marked(&self) -> bool {
            self.starts_with('!')
        }

        fn has_weight(&self) -> bool {
            !self.starts_with('0')
        }

        fn tags(&self) -> BTreeSet<&str> {
            self.trim_start_matches(['!', '0']).split(',').collect()
        }
    }

    #[test]
    fn a_marked_instance_is_avoided_only_if_others_can_replace_it() {
        for (all, expected) in [
            ("a !a", "a"),
            ("!a", "!a"),
            ("!a a !a", "!a a !a"),
            ("!a a !a a", "a a"),
            ("!primary replica replica", "!primary replica replica"),
            ("!primary !replica replica", "!primary replica"),
            ("!a,b b,a", "b,a"),
            ("!a,b a", "!a,b a"),
            ("!a 0a", "!a 0a"),
        ] {
            let mut contenders = Vec::from_iter(all.split(' '));
            let count = contenders.len();
            let avoided = avoid_faulty_links(&mut contenders);
            assert_eq!(contenders.join(" "), expected);
            assert_eq!(contenders.len() + avoided.len(), count);
        }
    }
}
