//! Completes metadata of which a record holds only an [excerpt](crate::wire::packing).
//!
//! Metadata that exceeds the limits of a record is cut down to an *excerpt*. The whole content is then fetched over
//! TCP, in parts, from a *holder*: a member that has it.

use std::collections::BTreeMap;

use crate::protocol::context::{Context, with_metadata};
use crate::protocol::interface::effects::ExchangeId;
use crate::protocol::stats::Rejection;
use crate::wire;
use crate::wire::{Announcement, RecordUpdate, packing};

/// Turns a record that holds an excerpt into an *announcement*, which names the metadata by its digest and makes this
/// node fetch it. The holder is the member itself. Returns `None` if the record holds no excerpt, or if the member's
/// wire version is incompatible.
pub fn announce_excerpt(update: &RecordUpdate) -> Option<Announcement> {
    let record = &update.record;
    let excerpt = record
        .current_metadata()
        .filter(|metadata| packing::is_excerpt(metadata) && metadata.wire.is_compatible())?;
    Some(Announcement {
        name: record.name.clone(),
        claim: record.claim,
        version: update.version,
        age: update.age,
        address: excerpt.address,
        digest: wire::metadata_digest(excerpt),
        holder: record.name.hash(),
    })
}

/// The content that each running fetch has received so far.
#[derive(Clone, Debug, Default)]
pub struct Parts(BTreeMap<ExchangeId, Vec<u8>>);

impl Parts {
    /// Appends a part that has arrived on `exchange`.
    pub fn add(&mut self, cx: &mut Context, exchange: ExchangeId, part: &[u8]) {
        // A fetch that has ended without completing leaves its parts behind.
        self.0
            .retain(|&exchange, _| cx.exchange_purpose(exchange).is_some());
        let content = self.0.entry(exchange).or_default();
        if content.len() + part.len() > packing::CONTENT_BYTES_MAX {
            return cx.reject(Rejection::Limit);
        }
        content.extend_from_slice(part);
    }

    /// The whole record that a fetch has obtained, or `None` if another holder must be asked.
    pub fn complete(
        &mut self,
        cx: &mut Context,
        exchange: ExchangeId,
        update: &RecordUpdate,
    ) -> Option<RecordUpdate> {
        complete(cx, update, self.0.remove(&exchange))
    }
}

/// `update` with its whole metadata, given the `content` that came with it.
pub(super) fn complete(
    cx: &mut Context,
    update: &RecordUpdate,
    content: Option<Vec<u8>>,
) -> Option<RecordUpdate> {
    let Some(excerpt) = update
        .record
        .current_metadata()
        .filter(|metadata| packing::is_excerpt(metadata))
    else {
        return Some(update.clone());
    };
    let Some(content) = content else {
        // The holder has only the excerpt. That is accepted for a dead or departed member, because the whole metadata
        // may no longer exist anywhere.
        return (!update.record.claim.status.is_active()).then(|| update.clone());
    };
    let whole = packing::complete(excerpt, &content);
    if whole.is_none() {
        cx.reject(Rejection::Metadata);
    }
    Some(with_metadata(update.clone(), whole?.into()))
}
