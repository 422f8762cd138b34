//! Applies the patches that accompany announcements.
//!
//! An *announcement* is a record with only a digest of metadata that is too large for a datagram. Its *attachment* may
//! hold a patch from the previous version, which saves fetching the whole. A patch is *faulty* if its result is invalid
//! or does not match the digest.

use crate::member::Record;
use crate::protocol::context::Context;
use crate::protocol::interface::effects::Event;
use crate::protocol::stats::Rejection;
use crate::time::TokenBucket;
use crate::wire::{Announcement, Attachment, Attachments, Extension, Gossip, RecordUpdate};

/// The faulty patches tried per second. Finding the fault can take milliseconds, so a peer could otherwise keep this
/// node busy. Beyond this rate, all patches are ignored, and the metadata is fetched.
pub const FAULTY_PATCHES_PER_SECOND: u32 = 10;

/// The attachments in a message. Malformed ones are counted, and leave plain announcements.
pub fn attachments(cx: &mut Context, message: &Gossip) -> Attachments {
    let decoded = message.extensions.iter().find_map(Extension::as_patches);
    if let Some(Err(_)) = decoded {
        cx.reject(Rejection::Malformed);
    }
    decoded.and_then(Result::ok).unwrap_or_default()
}

/// Builds announced metadata from the version in the table.
#[derive(Clone, Debug)]
pub struct Patcher {
    fault_budget: TokenBucket,
}

impl Patcher {
    /// Creates a patcher with a full budget.
    pub fn new() -> Self {
        let rate = FAULTY_PATCHES_PER_SECOND;
        Patcher {
            fault_budget: TokenBucket::new(rate, rate),
        }
    }

    /// The announced record, if it is new and the attached patch produces it. A faulty patch is
    /// counted and removed, so that it is not forwarded.
    pub fn apply(
        &mut self,
        cx: &mut Context,
        announced: &Announcement,
        attachment: &mut Attachment,
    ) -> Option<RecordUpdate> {
        let member = announced.name.hash();
        let patch = attachment.patch.as_ref()?;
        let base = cx.metadata_of(member, announced.claim.process())?;
        let is_own_record = member == cx.local.hash;
        let is_up_to_date = base.version >= announced.digest.version;
        if is_own_record
            || is_up_to_date
            || !patch.applies_to(base.version)
            || !self.fault_budget.wait(cx.now).is_zero()
        {
            return None;
        }

        let patched = patch
            .apply(base, announced.digest)
            .filter(|metadata| metadata.check().is_ok());
        let Some(metadata) = patched else {
            attachment.patch = None;
            self.fault_budget.take(cx.now, 1);
            cx.reject(Rejection::Metadata);
            return None;
        };

        // `patch.apply` has verified the digest, so it is cached instead of being computed again.
        cx.keep_digest(member, announced.claim.process(), announced.digest);
        cx.emit(Event::MetadataPatched);
        let record = Record {
            name: announced.name.clone(),
            claim: announced.claim,
            metadata: Some(metadata.into()),
        };
        Some(RecordUpdate {
            record: record.into(),
            version: announced.version,
            age: announced.age,
            // The member's remaining maintenance time stays as this node knows it.
            window_left: cx.window_left(member),
        })
    }
}
