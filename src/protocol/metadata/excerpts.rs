//! Completes metadata of which a record holds only an [excerpt](crate::wire::packing).

use std::collections::BTreeMap;

use crate::protocol::context::{Context, with_metadata};
use crate::protocol::interface::effects::ExchangeId;
use crate::protocol::stats::Rejection;
use crate::wire;
use crate::wire::{Announcement, RecordUpdate, packing};

/// The announcement that a record amounts to, if it holds an excerpt. Its holder is the owner.
///
/// Nothing is fetched for an incompatible member, because an announcement would list it as alive.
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
        // The holder has only the excerpt. Nobody may have more of a member that is gone.
        return (!update.record.claim.status.is_active()).then(|| update.clone());
    };
    let whole = packing::complete(excerpt, &content);
    if whole.is_none() {
        cx.reject(Rejection::Metadata);
    }
    Some(with_metadata(update.clone(), whole?.into()))
}
