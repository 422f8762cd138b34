//! Member data that travels as tags with reserved keys.
//!
//! Tags are the one place for new data that works in a cluster of mixed releases. An older release cannot read a new
//! field in a member's record, and does not forward the extensions of a message. But it stores and forwards all tags
//! unchanged, even those that it does not know.

use std::time::Duration;

use crate::member::{Metadata, TagMap};

/// A tag that rumord itself maintains. Replacing a node's tags leaves its attributes unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum Attribute {
    /// The original name of a member whose name was [shortened](crate::member::NodeName::shorten).
    FullName,
    /// The definitions of the member's instances and checks; see [`Metadata::service_set`].
    Services,
    /// The states of those checks.
    Health,
    /// The voter id of a member that runs with `--voter`, and its *lock group*: the set of voters that grants locks.
    Voter,
    /// The seconds after its death or leave at which an ephemeral member is forgotten.
    Ephemeral,
    /// Present while no probe reaches the member's address, so that it stays dead for its peers.
    Unreachable,
    /// The fault that the member has found in its own network link: `loss` or `outages`. Lookups list its
    /// instances last. If the value ends in `,omit`, lookups leave out an instance that another member's can replace.
    LinkFault,
    /// The lock group that the member has used, whose leases may still run.
    LockGroup,
    /// The member's handlers and webhooks that receive alerts, and the problems that have been sent to them.
    Alerts,
}

impl Attribute {
    pub(crate) const ALL: [Attribute; 9] = [
        Attribute::FullName,
        Attribute::Services,
        Attribute::Health,
        Attribute::Voter,
        Attribute::Ephemeral,
        Attribute::Unreachable,
        Attribute::LinkFault,
        Attribute::LockGroup,
        Attribute::Alerts,
    ];

    /// The tag key that carries the attribute.
    #[must_use]
    pub const fn key(self) -> &'static str {
        match self {
            Attribute::FullName => "_rumord.name",
            Attribute::Services => "_rumord.services",
            Attribute::Health => "_rumord.health",
            Attribute::Voter => "_rumord.voter",
            Attribute::Ephemeral => "_rumord.ephemeral",
            Attribute::Unreachable => "_rumord.unreachable",
            Attribute::LinkFault => "_rumord.link",
            Attribute::LockGroup => "_rumord.group",
            Attribute::Alerts => "_rumord.alerts",
        }
    }

    /// Whether `key` belongs to an attribute.
    #[must_use]
    pub fn is_reserved(key: &str) -> bool {
        key.starts_with('_') && Self::ALL.iter().any(|attribute| attribute.key() == key)
    }

    /// Whether `key` is exempt from the limits on tags. The set of exempt attributes is part of the wire format and
    /// cannot grow: a release that does not know an attribute counts it as a tag, and rejects a member that exceeds a
    /// limit. Every attribute that is added must therefore be listed as `counted`.
    pub(super) fn is_exempt_from_tag_limits(key: &str) -> bool {
        let counted = [
            Attribute::Unreachable,
            Attribute::LinkFault,
            Attribute::LockGroup,
            Attribute::Alerts,
        ]
        .map(Attribute::key);
        Self::is_reserved(key) && !counted.contains(&key)
    }
}

/// The value of [`Attribute::LinkFault`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LinkMark<'a> {
    pub(crate) fault: &'a str,
    pub(crate) effect: MarkEffect,
}

/// The treatment of a marked member's instances, which that member chooses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MarkEffect {
    /// They come last.
    Demote,
    /// They are left out if others can replace them, and otherwise come last.
    Omit,
}

impl<'a> LinkMark<'a> {
    const OMIT: &'static str = ",omit";

    pub(crate) fn of(tags: &'a impl TagMap) -> Option<Self> {
        Some(Self::parse(tags.value(Attribute::LinkFault.key())?))
    }

    pub(crate) fn parse(value: &'a str) -> Self {
        let (fault, effect) = match value.strip_suffix(Self::OMIT) {
            Some(fault) => (fault, MarkEffect::Omit),
            None => (value, MarkEffect::Demote),
        };
        LinkMark { fault, effect }
    }

    pub(crate) fn value(self) -> String {
        match self.effect {
            MarkEffect::Demote => self.fault.into(),
            MarkEffect::Omit => [self.fault, Self::OMIT].concat(),
        }
    }
}

impl Metadata {
    /// The value of `attribute`, if the member has set it.
    #[must_use]
    #[doc(hidden)]
    pub fn attribute(&self, attribute: Attribute) -> Option<&str> {
        self.tags.value(attribute.key())
    }

    /// The time after its death or leave at which the member is forgotten, if it is ephemeral.
    #[must_use]
    pub fn ephemeral_retention(&self) -> Option<Duration> {
        let seconds = self.attribute(Attribute::Ephemeral)?.parse().ok()?;
        Some(Duration::from_secs(seconds))
    }

    /// Whether the member has marked its link as [faulty](Attribute::LinkFault).
    pub(crate) fn has_faulty_link(&self) -> bool {
        self.attribute(Attribute::LinkFault).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{Generation, NodeId, Tags, WireRange};

    fn with_every_attribute() -> Metadata {
        let attributes = Attribute::ALL.map(|attribute| (attribute.key().into(), "set".into()));
        Metadata {
            generation: Generation(1),
            node_id: NodeId(1),
            version: 0,
            address: ([127, 0, 0, 1], 7480).into(),
            tags: Tags::from(attributes).into(),
            services: Vec::new(),
            wire: WireRange::CURRENT,
            maintenance: None,
        }
    }

    #[test]
    fn attribute_keys_need_no_escaping() {
        assert_eq!(with_every_attribute().check(), Ok(()));
    }

    #[test]
    fn replacing_tags_neither_removes_nor_overwrites_an_attribute() {
        let mut metadata = with_every_attribute();
        assert!(!metadata.replace_tags(&Tags::new()));
        let tags = Tags::from([
            ("zone".into(), "a".into()),
            (Attribute::FullName.key().into(), "other".into()),
        ]);
        assert!(metadata.replace_tags(&tags));
        assert_eq!(metadata.attribute(Attribute::FullName), Some("set"));
        assert_eq!(metadata.tags["zone"], "a");
    }
}
