//! Converts members to JSON.
//!
//! *Attributes* are data that rumord itself keeps in a member's tags, under reserved keys. JSON lists them apart from
//! the operator's tags. Their main reader is a `Follower`, which copies the table over HTTP without being a member.

use std::borrow::Cow;

use super::format::{thousandths, timestamp};
use crate::api;
use crate::member::compress_definitions;
use crate::member::{Attribute, Metadata, NodeName};
use crate::node::{MemberView, ServiceCache};

impl<'a> api::Member<'a> {
    pub(crate) fn new(member: &'a MemberView) -> Self {
        Self::cached(member, None)
    }

    /// Like [`new`](Self::new), but takes the compressed service definitions from `cache` if it has them.
    pub(crate) fn cached(member: &'a MemberView, cache: Option<&ServiceCache>) -> Self {
        let metadata = member.metadata.as_deref();
        let definitions = compressed_definitions(member, cache);

        api::Member {
            name: member.name.as_str().into(),
            full_name: full_name(member).map(Cow::from),
            address: member.address,
            status: member.status.as_str().into(),
            local: member.local,
            generation: member.generation.0,
            version: member.version.0,
            incarnation: member.incarnation.0,
            phi: thousandths(member.phi),
            rtt_ms: member
                .rtt
                .map(|rtt| thousandths(rtt.as_secs_f64() * 1000.0)),
            since: timestamp(member.since),
            tags: api::UserTags::of(metadata),
            services: api::Service::summary(metadata),
            // The full name and the ephemeral retention have fields of their own, and the definitions follow below.
            attributes: [
                Attribute::Health,
                Attribute::Voter,
                Attribute::Unreachable,
                Attribute::LinkFault,
                Attribute::LockGroup,
            ]
            .into_iter()
            // A follower needs this attribute only to leave the agent itself out of its hash ring.
            .filter(|&attribute| attribute != Attribute::Unreachable || member.local)
            .filter_map(|attribute| {
                Some((
                    attribute.key().into(),
                    metadata?.attribute(attribute)?.into(),
                ))
            })
            .chain(definitions.map(|text| (Attribute::Services.key().into(), text)))
            .collect(),
            maintenance: api::Maintenance::new(member),
            ephemeral_s: metadata
                .and_then(Metadata::ephemeral_retention)
                .map(|retention| retention.as_secs()),
            wire_version: metadata.map(|metadata| metadata.wire.max),
            isolated_verdict: member.isolated_verdict,
            // A `stored` member is known only from this node's store on disk. It is listed as dead although the failure
            // detector has not judged it, and `rule` says so.
            rule: member.stored.then_some("stored".into()),
        }
    }
}

/// The member's service definitions in compressed form, from which a `Follower` decodes its instances.
fn compressed_definitions<'a>(
    member: &'a MemberView,
    cache: Option<&ServiceCache>,
) -> Option<Cow<'a, str>> {
    let metadata = member.metadata.as_ref()?;
    let attribute = metadata.attribute(Attribute::Services)?;
    let compressed = match cache.and_then(|cache| cache.get(&member.name, metadata)) {
        Some(index) => index.compressed().map(Into::into),
        None => compress_definitions(attribute),
    };
    // An attribute that is not in text form, such as one that is compressed already, is passed on as it is.
    Some(compressed.map_or(attribute.into(), Cow::Owned))
}

impl<'a> api::UserTags<'a> {
    pub(crate) fn of(metadata: Option<&'a Metadata>) -> Self {
        metadata.map_or_else(Self::default, |metadata| {
            Self(Cow::Borrowed(&metadata.tags))
        })
    }
}

impl<'a> api::Maintenance<'a> {
    /// The member's active maintenance window, if any.
    pub(crate) fn new(member: &'a MemberView) -> Option<Self> {
        // A member that only the store remembers has the end of its window, but no metadata with a reason.
        let reason = if member.stored {
            ""
        } else {
            &member.metadata.as_deref()?.maintenance.as_ref()?.reason
        };
        Some(api::Maintenance {
            until: timestamp(member.maintenance_until?),
            reason: Cow::from(reason),
        })
    }
}

impl<'a> api::Service<'a> {
    /// One usable instance of each of a member's services.
    pub(crate) fn summary(metadata: Option<&'a Metadata>) -> Vec<Self> {
        match metadata.map(Metadata::service_summary).unwrap_or_default() {
            Cow::Borrowed(services) => Vec::from_iter(services.iter().map(|service| Self {
                name: service.name.as_str().into(),
                port: service.port,
                tags: Cow::Borrowed(&service.tags),
            })),
            Cow::Owned(services) => Vec::from_iter(services.into_iter().map(|service| Self {
                name: service.name.to_string().into(),
                port: service.port,
                tags: Cow::Owned(service.tags),
            })),
        }
    }
}

/// The original name of a member whose name was shortened. A value that does not shorten to the
/// member's name is ignored, so that one member cannot be displayed as another.
pub(crate) fn full_name(member: &MemberView) -> Option<&str> {
    let full = member.metadata.as_deref()?.attribute(Attribute::FullName)?;
    (NodeName::shorten(full).ok()?.hash() == member.name.hash()).then_some(full)
}
