//! Patches that turn one version of a member's metadata into a later one.
//!
//! A patch edits the encoded metadata, so one format serves tags, health and registrations. It
//! accompanies an [`Announcement`](super::Announcement), whose digest verifies the result. A
//! receiver that ignores it or cannot use it fetches the metadata.

mod edits;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use bincode::{Decode, Encode};

use super::extension::EXTENSION_BYTES_MAX;
use super::{Carrier, DecodeError, Extension, List, MetadataDigest, codec};
use crate::member::{Attribute, Metadata, compress_definitions, expand_definitions};
use edits::Edits;

/// The maximum size of a patch. It fits into the smallest datagram beside any announcement.
const PATCH_BYTES_MAX: usize = 900;
/// The maximum number of versions from which a patch can start.
const STEPS_MAX: usize = 4;
/// The maximum size of an intermediate result. It exceeds all valid metadata in any layout.
const RESULT_BYTES_MAX: usize = 640 * 1024;

/// How the bytes that a patch edits differ from the metadata as it is sent. Each option costs the
/// receiver time, and is used only when it saves bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
struct Layout {
    /// The service definitions are taken out and follow uncompressed. A small change of them alters
    /// most of their compressed form.
    expanded: bool,
    /// The version 1 summary is left out, and the receiver derives it. One node check can alter all
    /// of its entries.
    derived: bool,
}

impl Layout {
    fn between(base: &Metadata, target: &Metadata) -> Self {
        let [Some(old), Some(new)] = [base, target].map(|it| it.attribute(Attribute::Services))
        else {
            return Layout::default();
        };
        let [before, after] = [base, target].map(|it| BTreeSet::from_iter(&it.services));
        let changed = before.symmetric_difference(&after);
        let names: BTreeSet<_> = changed.map(|service| &service.name).collect();
        Layout {
            expanded: old != new,
            derived: names.len() > 1 && target.clone().with_summary().as_ref() == Some(target),
        }
    }

    fn write(self, metadata: &Metadata) -> Option<Vec<u8>> {
        let (mut metadata, mut definitions) = (Cow::Borrowed(metadata), Vec::new());
        if self.derived {
            metadata.to_mut().services.clear();
        }
        if self.expanded {
            let compressed = metadata.to_mut().tags.remove(Attribute::Services.key())?;
            definitions = expand_definitions(&compressed)?;
        }
        let mut bytes = codec::metadata_bytes(&metadata);
        bytes.append(&mut definitions);
        Some(bytes)
    }

    /// Reads a later version of `base`.
    fn read(self, bytes: &[u8], base: &Metadata) -> Option<Metadata> {
        let (mut metadata, rest) = codec::split_metadata(bytes, (base.generation, base.node_id))?;
        if self.expanded {
            let key = Attribute::Services.key().into();
            metadata.tags.insert(key, compress_definitions(rest));
        } else if !rest.is_empty() {
            return None;
        }
        if self.derived {
            metadata.with_summary()
        } else {
            Some(metadata)
        }
    }
}

/// The edits from the version `base` to that of the next step, or else to the announced version.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
struct Step {
    base: u32,
    edits: Edits,
}

/// The latest changes of a member's metadata, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub(crate) struct Patch {
    layout: Layout,
    steps: List<Step, STEPS_MAX>,
}

impl Patch {
    /// The patch from `base` to `target`, or `None` if they differ too much.
    pub fn between(base: &Metadata, target: &Metadata) -> Option<Self> {
        let layout = Layout::between(base, target);
        let step = Step {
            base: base.version,
            edits: edits::diff(&layout.write(base)?, &layout.write(target)?)?,
        };
        let steps = vec![step].into();
        Some(Patch { layout, steps }).filter(Patch::fits)
    }

    /// Prepends the last steps of `earlier` that fit. It must end where this patch starts.
    pub fn after(mut self, earlier: &Patch) -> Self {
        for step in earlier.steps.iter().rev() {
            if earlier.layout != self.layout
                || self.steps.len() == STEPS_MAX
                || codec::encoded_bytes(&(&self, step)) > PATCH_BYTES_MAX
            {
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

    /// Patches `base`. Returns `None` unless the result has the `digest`.
    pub fn apply(&self, base: &Metadata, digest: MetadataDigest) -> Option<Metadata> {
        let mut steps = self.steps.iter().skip_while(|it| it.base != base.version);
        let bytes = steps.try_fold(self.layout.write(base)?, |bytes, step| {
            edits::apply(&bytes, &step.edits, RESULT_BYTES_MAX)
        })?;
        let metadata = self.layout.read(&bytes, base)?;
        (super::metadata_digest(&metadata) == digest).then_some(metadata)
    }

    fn fits(&self) -> bool {
        codec::encoded_bytes(self) <= PATCH_BYTES_MAX
    }
}

/// The data that accompanies an announcement.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub(crate) struct Attachment {
    /// In the broadcast tree: the number of its ring successors that the receiver must inform.
    pub span: Option<u32>,
    pub patch: Option<Arc<Patch>>,
}

/// Attachments, each with the index of its update in the same message.
pub(crate) type Attachments = List<(u8, Attachment), 128>;

impl Attachment {
    /// The maximum size of the extension without its entries.
    pub const LIST_BYTES: usize = 5;
    /// The maximum total size of the entries.
    pub const ENTRIES_BYTES_MAX: usize = EXTENSION_BYTES_MAX - 1;

    /// The size of this attachment in the extension, including its index.
    pub fn entry_bytes(&self) -> usize {
        1 + codec::encoded_bytes(self)
    }
}

impl Extension {
    /// The patches and tree positions of the announcements in the same message.
    pub const PATCHES: u16 = 19;

    pub(crate) fn patches(attachments: &Attachments) -> Self {
        let mut bytes = Vec::new();
        codec::encode_into(attachments, &mut bytes);
        Extension {
            tag: Self::PATCHES,
            bytes: bytes.into(),
        }
    }

    /// The attachments, if this extension carries any.
    pub(crate) fn as_patches(&self) -> Option<Result<Attachments, DecodeError>> {
        (self.tag == Self::PATCHES).then(|| {
            let attachments: Attachments = codec::decode(&self.bytes, Carrier::Datagram)?;
            let mut patches = attachments.iter().filter_map(|(_, it)| it.patch.as_deref());
            // A larger patch could not be forwarded.
            let fit = patches.all(Patch::fits);
            fit.then_some(attachments).ok_or(DecodeError::Malformed)
        })
    }
}
