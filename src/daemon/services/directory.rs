//! Decodes and indexes the members' services once per change, rather than once per request.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use crate::member::{Metadata, ServiceSet, Tags};
use crate::node::{MemberView, Snapshot};

/// The decoded metadata of one member.
#[derive(Default)]
pub(super) struct Decoded {
    /// Held so that its address stays unique and can serve as the cache key.
    source: Option<Arc<Metadata>>,
    pub(super) tags: Tags,
    pub(super) services: ServiceSet,
}

/// The decoded metadata of a member table.
#[derive(Default)]
pub(crate) struct Directory {
    pub(super) keep_suspects: bool,
    /// In table order.
    pub(super) members: Vec<Arc<Decoded>>,
    /// The positions of member and instance, by lower-case service name.
    by_name: BTreeMap<String, Vec<(usize, usize)>>,
}

/// A snapshot with its directory. Read it through a [`Catalog`](super::catalog::Catalog).
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) snapshot: Arc<Snapshot>,
    pub(super) directory: Arc<Directory>,
}

/// Caches the view of the latest snapshot.
#[derive(Default)]
pub(crate) struct Views {
    keep_suspects: bool,
    latest: Mutex<Option<View>>,
}

impl Views {
    /// With `keep_suspects`, discovery treats suspect members as alive.
    pub(crate) fn new(keep_suspects: bool) -> Self {
        Views {
            keep_suspects,
            latest: Mutex::default(),
        }
    }

    /// Returns the view of `snapshot`, decoding only the members that have changed.
    pub(crate) fn of(&self, snapshot: Arc<Snapshot>) -> View {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let members = &snapshot.members;
        let directory = match &*latest {
            Some(view) if Arc::ptr_eq(&view.snapshot, &snapshot) => return view.clone(),
            Some(view) if view.directory.describes(members) => Arc::clone(&view.directory),
            Some(view) => Arc::new(view.directory.updated(members)),
            None => Arc::new(Directory {
                keep_suspects: self.keep_suspects,
                ..Directory::new(members)
            }),
        };
        latest
            .insert(View {
                snapshot,
                directory,
            })
            .clone()
    }
}

impl View {
    /// Every member with its tags and services.
    pub(crate) fn members(&self) -> impl Iterator<Item = (&MemberView, &Tags, &ServiceSet)> {
        let members = self.snapshot.members.iter().zip(&self.directory.members);
        members.map(|(member, decoded)| (member, &decoded.tags, &decoded.services))
    }
}

impl Directory {
    pub(crate) fn new(members: &[MemberView]) -> Self {
        Self::default().updated(members)
    }

    fn describes(&self, members: &[MemberView]) -> bool {
        let known = self.members.iter().map(|decoded| key(&decoded.source));
        known.eq(members.iter().map(|member| key(&member.metadata)))
    }

    fn updated(&self, members: &[MemberView]) -> Self {
        let known = self.members.iter();
        let known: HashMap<_, _> = known
            .map(|decoded| (key(&decoded.source), decoded))
            .collect();
        let decode =
            |member: &MemberView| match (known.get(&key(&member.metadata)), &member.metadata) {
                (Some(&decoded), _) => Arc::clone(decoded),
                (None, None) => Arc::default(),
                (None, Some(metadata)) => Arc::new(Decoded {
                    source: Some(Arc::clone(metadata)),
                    tags: metadata.user_tags(),
                    services: metadata.service_set(),
                }),
            };
        let members: Vec<_> = members.iter().map(decode).collect();
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for (member, decoded) in members.iter().enumerate() {
            for (position, instance) in decoded.services.instances().iter().enumerate() {
                let name = instance.name.to_ascii_lowercase();
                by_name.entry(name).or_default().push((member, position));
            }
        }
        Directory {
            keep_suspects: self.keep_suspects,
            members,
            by_name,
        }
    }

    pub(super) fn positions(&self, name: &str) -> &[(usize, usize)] {
        self.by_name
            .get(&name.to_ascii_lowercase())
            .map_or(&[], Vec::as_slice)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.by_name.keys().map(String::as_str)
    }
}

fn key(metadata: &Option<Arc<Metadata>>) -> Option<*const Metadata> {
    metadata.as_ref().map(Arc::as_ptr)
}
