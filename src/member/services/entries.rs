//! Splits a member's [encoded services](super::encoding) into one entry per instance, so that one can be replaced
//! without decoding the others.

use std::cmp::Ordering;

use super::compare_folded;
use super::compression::MARK;
use super::encoding::{Reader, Texts, consumed};
use crate::member::{Attribute, SharedTags};

/// One encoded instance, or the node checks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Entry<'a> {
    /// The encoded fields that do not change with health. For an instance, the first is its ID.
    pub(crate) definition: &'a str,
    /// The states of its checks.
    pub(crate) states: &'a str,
}

impl<'a> Entry<'a> {
    /// The ID of an instance.
    pub(crate) fn id(self) -> &'a str {
        Texts(self.definition).next().unwrap_or_default()
    }

    /// The order of instances.
    pub(crate) fn order(self, other: Self) -> Ordering {
        compare_folded(self.id(), other.id())
    }
}

/// All entries of one member's services.
pub(crate) struct Entries<'a> {
    /// Sorted by ID.
    pub(crate) instances: Vec<Entry<'a>>,
    pub(crate) node_checks: Entry<'a>,
}

impl<'a> Entries<'a> {
    /// The keys of the attributes that hold the entries.
    pub(crate) const KEYS: [&'static str; 2] = [Attribute::Services.key(), Attribute::Health.key()];

    /// Returns `None` if the attributes in `tags` are absent, compressed or malformed.
    pub(crate) fn read(tags: &'a SharedTags) -> Option<Self> {
        let [definitions, states] = Self::KEYS.map(|key| tags.get(key));
        let (mut reader, count) = Reader::open(definitions?, states?)?;
        // The spare slot lets a caller add an instance without a reallocation.
        let mut instances = Vec::with_capacity(count + 1);
        for _ in 0..count {
            let start = reader.fields.0;
            let states = reader.instance()?.checks.states;
            instances.push(Entry {
                definition: consumed(start, reader.fields.0),
                states,
            });
        }
        // All that follows the instances belongs to the node checks, which apply to the whole member.
        let node_checks = Entry {
            definition: reader.fields.0,
            states: reader.states,
        };
        Some(Entries {
            instances,
            node_checks,
        })
    }

    /// The position of the instance `id`, ignoring case, or the one that it would get.
    pub(crate) fn position(&self, id: &str) -> Result<usize, usize> {
        self.instances
            .binary_search_by(|other| compare_folded(other.id(), id))
    }

    fn all(&self) -> impl Iterator<Item = &Entry<'a>> {
        self.instances.iter().chain([&self.node_checks])
    }

    /// The key and value of the attribute that holds the definitions.
    pub(crate) fn write_definitions(&self) -> (String, String) {
        let mut text = format!("{MARK}{}:", self.instances.len());
        text.reserve_exact(self.all().map(|entry| entry.definition.len()).sum());
        text.extend(self.all().map(|entry| entry.definition));
        (Attribute::Services.key().into(), text)
    }

    /// The key and value of the attribute that holds the states.
    pub(crate) fn write_states(&self) -> (String, String) {
        let text = self.all().map(|entry| entry.states).collect();
        (Attribute::Health.key().into(), text)
    }
}
