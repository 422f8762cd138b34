//! Converts each member's metadata to and from its wire form, and caches the expensive parts: the compressed
//! service definitions, and the digest by which large metadata is announced.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::member::{Compression, Metadata, NameHash, Record};
use crate::protocol::context::{Context, ProcessKey};
use crate::wire;
use crate::wire::{MetadataDigest, RecordUpdate, packing};

/// One entry per member that has instances or large metadata.
#[derive(Clone, Default)]
pub struct PackingCache(RefCell<BTreeMap<NameHash, Cached>>);

#[derive(Clone, Default)]
struct Cached {
    digest: Option<(ProcessKey, MetadataDigest)>,
    compression: Compression,
}

impl PackingCache {
    pub fn drop(&mut self, member: NameHash) {
        self.0.get_mut().remove(&member);
    }
}

/// Omits the content. `Node::state_hash` hashes the `Debug` output, and a cache must not affect it.
impl fmt::Debug for PackingCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PackingCache").finish_non_exhaustive()
    }
}

impl Context {
    /// Runs `work` with the cached compression of the definitions of `member`.
    pub fn with_compression<T>(
        &self,
        member: NameHash,
        work: impl FnOnce(&mut Compression) -> T,
    ) -> T {
        let mut cache = self.packing.0.borrow_mut();
        if let Some(cached) = cache.get_mut(&member) {
            return work(&mut cached.compression);
        }
        let mut cached = Cached::default();
        let result = work(&mut cached.compression);
        // A member without service definitions has nothing to cache.
        if !cached.compression.is_empty() {
            cache.insert(member, cached);
        }
        result
    }

    /// The digest that announces `metadata`.
    pub fn metadata_digest(&self, member: NameHash, metadata: &Arc<Metadata>) -> MetadataDigest {
        let process = (metadata.generation, metadata.node_id);
        let cached = self
            .packing
            .0
            .borrow()
            .get(&member)
            .and_then(|cached| cached.digest);
        if let Some((_, digest)) =
            cached.filter(|(owner, digest)| (*owner, digest.version) == (process, metadata.version))
        {
            return digest;
        }
        let (packed, _) =
            self.with_compression(member, |compression| packing::pack(metadata, compression));
        let digest = wire::metadata_digest(&packed);
        self.keep_digest(member, process, digest);
        digest
    }

    /// Caches the digest of the metadata of `process`. The caller must have computed or verified it.
    pub fn keep_digest(&self, member: NameHash, process: ProcessKey, digest: MetadataDigest) {
        self.packing
            .0
            .borrow_mut()
            .entry(member)
            .or_default()
            .digest = Some((process, digest));
    }

    /// `update` in wire form. Metadata that is too large for one record is replaced by a short stand-in, its
    /// *excerpt*. The second result is then the whole content, which peers fetch in parts. Otherwise it is empty.
    pub fn pack(&self, update: RecordUpdate) -> (RecordUpdate, Vec<u8>) {
        let Some(metadata) = update.record.current_metadata() else {
            return (update, Vec::new());
        };
        let member = update.record.name.hash();
        let (packed, content) =
            self.with_compression(member, |compression| packing::pack(metadata, compression));
        (with_metadata(update, packed), content)
    }

    /// Decompresses a received record for the table. Outdated metadata is left as it is, because the merge will
    /// discard it. This may create a cache entry, so call [`discard_unlisted`](Self::discard_unlisted) after the
    /// merge.
    pub fn unpack(&self, update: RecordUpdate) -> RecordUpdate {
        let member = update.record.name.hash();
        let process = update.record.claim.process();
        let held = self.metadata_of(member, process).map(|held| held.version);
        let Some(metadata) = update
            .record
            .current_metadata()
            .filter(|metadata| Some(metadata.version) >= held)
        else {
            return update;
        };
        let expanded =
            self.with_compression(member, |compression| packing::expand(metadata, compression));
        with_metadata(update, expanded)
    }

    /// Drops the cache entry of `member` if it is not in the table, as after a rejected record.
    pub fn discard_unlisted(&mut self, member: NameHash) {
        if self.table.get(member).is_none() {
            self.packing.drop(member);
        }
    }
}

/// `update` with `metadata` in place of its own. A shared record is copied only if that changes it.
pub fn with_metadata(mut update: RecordUpdate, metadata: Arc<Metadata>) -> RecordUpdate {
    if update
        .record
        .metadata
        .as_ref()
        .is_none_or(|current| !Arc::ptr_eq(current, &metadata))
    {
        Arc::<Record>::make_mut(&mut update.record).metadata = Some(metadata);
    }
    update
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::context::testing::{context, member};

    #[test]
    fn digests_are_cached_per_process_and_version() {
        let cx = context(0, 2);
        let own = cx.own_metadata().unwrap();
        let kept = MetadataDigest {
            hash: 7,
            ..wire::metadata_digest(own)
        };
        let changes: [fn(&mut Metadata); 2] = [|it| it.version += 1, |it| it.generation.0 += 1];
        for change in changes {
            cx.keep_digest(member(0), (own.generation, own.node_id), kept);
            assert_eq!(cx.metadata_digest(member(0), own), kept);
            let mut other = Arc::clone(own);
            change(Arc::make_mut(&mut other));
            assert_eq!(
                cx.metadata_digest(member(0), &other),
                wire::metadata_digest(&other)
            );
        }
    }
}
