//! Repairs corrupted copies of a member's metadata.
//!
//! Table fingerprints cover the metadata version but not its content, so anti-entropy cannot find a copy that was
//! damaged on its way. Only the member itself, the *owner*, knows the true content. It republishes that under a higher
//! version whenever it sees a wrong copy, and a member that sees two different copies sends both to the owner.

use crate::member::{Metadata, Record};
use crate::protocol::context::{Context, RunState};
use crate::protocol::gossip::{Disseminator, Pace};
use crate::wire;
use crate::wire::Announcement;

use super::local::replace_local;

/// Republishes the local metadata if `record` contains a wrong copy of it.
pub fn correct_record(cx: &mut Context, gossip: &mut Disseminator, record: &Record) {
    if record.name.hash() == cx.local.hash
        && record.claim.process() == cx.own_claim().process()
        && let (Some(own), Some(copy)) = (cx.own_metadata(), record.current_metadata())
        // An older copy is merely outdated, and gossip replaces it anyway.
        && copy.version >= own.version
        // Compare encodings, because the wire rounds durations.
        && wire::metadata_digest(copy) != wire::metadata_digest(own)
        // A copy with another address is handled as a name conflict.
        && copy.address == own.address
    {
        supersede(cx, gossip, copy.version);
    }
}

/// Republishes the local metadata if `announcement`, which has only a digest of large metadata, describes a wrong copy
/// of it.
pub fn correct_announcement(
    cx: &mut Context,
    gossip: &mut Disseminator,
    announcement: &Announcement,
) {
    if announcement.name.hash() == cx.local.hash
        && announcement.claim.process() == cx.own_claim().process()
        && let Some(own) = cx.own_metadata()
        && announcement.digest.version >= own.version
        && announcement.digest != cx.metadata_digest(cx.local.hash, own)
        && announcement.address == own.address
    {
        supersede(cx, gossip, announcement.digest.version);
    }
}

/// Publishes the local metadata as `version` + 1, which `replace_local` computes. Nothing can outrank `u32::MAX`.
fn supersede(cx: &mut Context, gossip: &mut Disseminator, version: u32) {
    if cx.run_state == RunState::Ready
        && let Some(own) = cx.own_metadata()
        && version < u32::MAX
    {
        let metadata = Metadata {
            version,
            ..(**own).clone()
        };
        cx.stats.metadata_conflicts += 1;
        let window_left = cx.window_left(cx.local.hash);
        replace_local(cx, gossip, metadata, window_left, Pace::Immediate)
            .expect("the local metadata is valid");
    }
}
