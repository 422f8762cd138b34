//! Patches that turn one version of a member's metadata into a later one.
//!
//! A patch names the entries that have changed: tags, service instances and their health. It accompanies an
//! [`Announcement`](crate::wire::Announcement), which carries only a digest of metadata that is too large for a
//! datagram. A receiver that ignores it or cannot use it fetches the metadata.

mod edit;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bincode::{Decode, Encode};

use super::EXTENSION_BYTES_MAX;
use crate::member::Metadata;
use crate::wire::{Carrier, DecodeError, Extension, List, MetadataDigest, codec};
use edit::Edits;

/// The maximum size of a patch. It fits into the smallest datagram beside any announcement.
const PATCH_BYTES_MAX: usize = 900;
/// The maximum number of versions from which a patch can start. The older steps serve receivers that have missed a
/// patch.
const STEPS_MAX: usize = 4;

/// The edits from the version `base` to that of the next step, or else to the announced version.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
struct Step {
    base: u32,
    edits: Edits,
}

/// The latest changes of a member's metadata, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct Patch {
    steps: List<Step, STEPS_MAX>,
    /// A CRC of the patched metadata and of the announced digest, which ties the two together. The digest alone is a
    /// costly check: it covers the compressed metadata, so the receiver would have to compress after every patch.
    checksum: [u8; 4],
}

impl Patch {
    /// The patch from `base` to `target`, which has `digest`. `None` if they differ too much.
    pub fn between(base: &Metadata, target: &Metadata, digest: MetadataDigest) -> Option<Self> {
        let step = Step {
            base: base.version,
            edits: Edits::between(base, target)?,
        };
        let patch = Patch {
            steps: vec![step].into(),
            checksum: checksum(target, digest),
        };
        Some(patch).filter(Patch::fits)
    }

    /// Prepends up to `count` of the last steps of `earlier`, which must end where this patch starts.
    pub fn after(mut self, earlier: &Patch, count: usize) -> Self {
        for step in earlier
            .steps
            .iter()
            .rev()
            .take(count.min(STEPS_MAX - self.steps.len()))
        {
            let bytes_with_step = codec::encoded_bytes(&(&self, step));
            if bytes_with_step > PATCH_BYTES_MAX {
                break;
            }
            self.steps.put_first(step.clone());
        }
        self
    }

    /// Whether the patch can start from `version`.
    pub fn applies_to(&self, version: u32) -> bool {
        self.steps.iter().any(|step| step.base == version)
    }

    /// Applies the steps from the version of `base` on. Returns `None` unless the checksum confirms that the result is
    /// the metadata that has `digest`, so that a faulty patch does not leave this node with wrong metadata.
    pub fn apply(&self, base: &Metadata, digest: MetadataDigest) -> Option<Metadata> {
        let mut metadata = Metadata {
            version: digest.version,
            ..base.clone()
        };
        for step in self
            .steps
            .iter()
            .skip_while(|step| step.base != base.version)
        {
            step.edits.apply(&mut metadata)?;
        }
        (checksum(&metadata, digest) == self.checksum).then_some(metadata)
    }

    fn fits(&self) -> bool {
        codec::encoded_bytes(self) <= PATCH_BYTES_MAX
    }
}

fn checksum(metadata: &Metadata, digest: MetadataDigest) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&crate::wire::encodings::metadata_bytes(metadata));
    hasher.update(&digest.bytes.to_be_bytes());
    hasher.update(&digest.hash.to_be_bytes());
    hasher.finalize().to_be_bytes()
}

/// The members to which the receiver must forward an announcement: its subtree of the broadcast tree.
///
/// The members form a ring, and each receiver divides its span among a few members within it. In a cluster with zones,
/// the tree branches to other zones and within each zone separately.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub(crate) enum Span {
    /// The announcement travels outside the broadcast tree.
    #[default]
    None,
    /// This many of its successors on the ring of all members.
    Ring(u32),
    /// This many of its successors in its zone.
    Neighbours(u32),
    /// Its whole zone, and this many of the zones that follow.
    Zones(u32),
}

/// The data that accompanies an announcement.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub(crate) struct Attachment {
    pub span: Span,
    pub patch: Option<Arc<Patch>>,
}

/// Attachments, each with the index of its update in the same message.
pub(crate) type Attachments = List<(u8, Attachment), 128>;

impl Attachment {
    /// The maximum size of the extension without its entries: its tag (1 byte), length (3) and entry count (1).
    pub const LIST_BYTES: usize = 5;
    /// The maximum total size of the entries. One byte is left for their count.
    pub const ENTRIES_BYTES_MAX: usize = EXTENSION_BYTES_MAX - 1;

    /// The size of this attachment in the extension, including its index.
    pub fn entry_bytes(&self) -> usize {
        1 + codec::encoded_bytes(self)
    }
}

impl Extension {
    /// The patches and tree positions of the announcements in the same message.
    pub const KEYED_PATCHES: u16 = 27;

    pub(crate) fn patches(attachments: &Attachments) -> Self {
        let mut bytes = Vec::new();
        codec::encode_into(attachments, &mut bytes);
        Extension {
            tag: Self::KEYED_PATCHES,
            bytes: bytes.into(),
        }
    }

    /// The attachments, if this extension carries any.
    pub(crate) fn as_patches(&self) -> Option<Result<Attachments, DecodeError>> {
        (self.tag == Self::KEYED_PATCHES).then(|| {
            let attachments: Attachments = codec::decode(&self.bytes, Carrier::Datagram)?;
            let mut patches = attachments
                .iter()
                .filter_map(|(_, attachment)| attachment.patch.as_deref());
            // A larger patch could not be forwarded.
            let fit = patches.all(Patch::fits);
            fit.then_some(attachments).ok_or(DecodeError::Malformed)
        })
    }
}
