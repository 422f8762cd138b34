//! Finds the tags under a prefix that differ from what a reader was last told.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::MemberView;
use crate::member::{Metadata, NodeName, Tags, tags};
use crate::sorted::outer_join;

/// The new value of one member's tag.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TagChange {
    /// The member that owns the tag.
    pub member: NodeName,
    /// The whole key, as the member set it.
    pub key: String,
    /// The value, or `None` if the tag or its member is gone.
    pub value: Option<String>,
}

/// A member and one of its keys.
type MemberKey = (NodeName, String);

/// One reader's state. It is bounded by the tags that exist and those that the reader believes in.
pub(in crate::node) struct TagTracker {
    prefix: String,
    /// The latest metadata of the present members.
    latest: BTreeMap<NodeName, Arc<Metadata>>,
    /// The reader's value of each tag for which that is not the latest.
    outdated: BTreeMap<MemberKey, Option<String>>,
    /// The tags to report before any others, so that busy ones cannot starve the rest.
    round: VecDeque<MemberKey>,
}

impl TagTracker {
    pub(in crate::node) fn new(prefix: String) -> Self {
        TagTracker {
            prefix,
            latest: BTreeMap::new(),
            outdated: BTreeMap::new(),
            round: VecDeque::new(),
        }
    }

    /// Catches up with `members`. If `replaced` is given, those at all other positions are as before.
    pub(in crate::node) fn update(
        &mut self,
        members: &[MemberView],
        replaced: Option<BTreeSet<usize>>,
    ) {
        if replaced.is_none() {
            let is_unlisted = |name: &&NodeName| super::position(members, name).is_err();
            for name in Vec::from_iter(self.latest.keys().filter(is_unlisted).cloned()) {
                self.replace(&name, None);
            }
        }
        for position in replaced.unwrap_or_else(|| (0..members.len()).collect()) {
            let member = &members[position];
            self.replace(
                &member.name,
                member.metadata.as_ref().filter(|_| member.is_present()),
            );
        }
    }

    fn replace(&mut self, member: &NodeName, new: Option<&Arc<Metadata>>) {
        if self.latest.get(member).map(Arc::as_ptr) == new.map(Arc::as_ptr) {
            return;
        }
        let old = match new {
            Some(new) => self.latest.insert(member.clone(), Arc::clone(new)),
            None => self.latest.remove(member),
        };
        let none = Tags::new();
        let [old, new] = [old.as_ref(), new].map(|it| it.map_or(&none, |it| &it.tags));
        for key in changed_keys(old, new).filter(|key| key.starts_with(&self.prefix)) {
            match self.outdated.entry((member.clone(), key.into())) {
                Entry::Vacant(told) => _ = told.insert(tags::get(old, key).map(Into::into)),
                Entry::Occupied(told) if told.get().as_deref() == tags::get(new, key) => {
                    told.remove();
                }
                Entry::Occupied(_) => {}
            }
        }
    }

    /// The next change, which then counts as told.
    pub(in crate::node) fn pop(&mut self) -> Option<TagChange> {
        loop {
            if self.round.is_empty() {
                self.round.extend(self.outdated.keys().cloned());
            }
            let next = self.round.pop_front()?;
            if self.outdated.remove(&next).is_some() {
                let (member, key) = next;
                let value = self
                    .latest
                    .get(&member)
                    .and_then(|it| it.tag(&key))
                    .map(Into::into);
                return Some(TagChange { member, key, value });
            }
        }
    }
}

/// The keys, as their owner set them, of the tags that differ.
fn changed_keys<'a>(old: &'a Tags, new: &'a Tags) -> impl Iterator<Item = &'a str> {
    outer_join(old, new, |one, other| one.0.cmp(other.0))
        .filter_map(|[old, new]| old.or(new).filter(|_| old != new))
        .filter_map(|(key, value)| Some(tags::unescape_entry(key, value)?.0))
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::member::Status;
    use crate::node::snapshot::tests::member;

    fn tagged(name: &str, status: Status, tags: &Tags) -> MemberView {
        let mut member = member(name, status);
        Arc::make_mut(member.metadata.as_mut().unwrap()).tags = tags::escape(tags);
        member
    }

    #[test]
    fn busy_tags_do_not_starve_the_others() {
        let mut tracker = TagTracker::new(String::new());
        let keys = ["1", "2", "3"].map(|value| {
            let tags = ["a", "b", "c"].map(|key| (key.into(), value.into()));
            tracker.update(&[tagged("n1", Status::Alive, &tags.into())], None);
            tracker.pop().unwrap().key
        });
        assert_eq!(keys, ["a", "b", "c"]);
    }

    /// Members with the index of their status and their tags. Some keys need escaping.
    fn table() -> impl Strategy<Value = BTreeMap<String, (usize, Tags)>> {
        btree_map(
            "n[123]",
            (0..4usize, btree_map("[ab][.:][xy]", "=?v?", 0..6)),
            0..3,
        )
    }

    proptest! {
        #[test]
        fn a_reader_at_any_pace_gets_only_news_and_ends_with_the_latest_state(
            steps in vec((table(), 0..5usize), 0..12),
            last in table(),
        ) {
            let (mut tracker, mut copy) = (TagTracker::new("a".into()), BTreeMap::new());
            for (table, reads) in steps.into_iter().chain([(last, usize::MAX)]) {
                let (mut members, mut expected) = (Vec::new(), BTreeMap::new());
                for (name, (status, mut tags)) in table {
                    let member = tagged(&name, Status::ALL[status], &tags);
                    tags.retain(|key, _| key.starts_with('a') && member.status.is_active());
                    for (key, value) in tags {
                        expected.insert((member.name.clone(), key), value);
                    }
                    members.push(member);
                }
                tracker.update(&members, None);
                for _ in 0..reads {
                    let Some(change) = tracker.pop() else {
                        prop_assert_eq!(&copy, &expected);
                        break;
                    };
                    let key = (change.member, change.key);
                    prop_assert_eq!(change.value.as_ref(), expected.get(&key));
                    prop_assert_ne!(&copy.remove(&key), &change.value);
                    copy.extend(change.value.map(|value| (key, value)));
                }
            }
        }
    }
}
