//! Indexes the members and their services, and records when each topic last changed.
//!
//! A *topic* is a part of the catalog that a blocking query can wait for, such as one service. The directory has one
//! *row* per member. An update compares a few fields of the members that the snapshot has replaced, and reads only the
//! tags and instances that have changed.
//!
//! An *index* is a number that grows with every change. A blocking query waits until the index of its topic exceeds the
//! one that its client has. A *position* is a member's place in the table, which is sorted by name.

pub(super) mod postings;
mod row;
#[cfg(test)]
mod tests;
mod topic;
pub(super) mod versions;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::SystemTime;

use self::postings::Postings;
pub(super) use self::row::Row;
use self::row::{Availability, Difference};
pub(crate) use self::topic::Topic;
use crate::discovery::{MemberCondition, Tier};
use crate::member::{Distance, NameHash, Site, Status, Tags};
use crate::node::{Doubts, MemberView, ServiceCache};

/// The number of removed services and members whose index is remembered.
const REMOVED_SCOPES_MAX: usize = 1024;

/// The sorted positions of the members that run each service, by lower-case name.
pub(crate) type Providers = BTreeMap<String, Vec<usize>>;

/// The services of a member table.
#[derive(Clone, Default)]
pub(crate) struct Directory {
    /// Whether discovery treats suspect members as alive.
    keep_suspects: bool,
    /// Whether a service or a member that is missing here may exist all the same, as on a peer that is restarting.
    pub(super) is_partial: bool,
    /// Present once this node has begun to leave.
    pub(super) withdrawn: Option<Arc<Withdrawn>>,
    /// The members that were lost together with most of the cluster, and so may still be running.
    pub(super) doubts: Doubts,
    /// Whether this is the directory of a [`Withdrawn`] table.
    is_withdrawn: bool,
    /// The latest services of each member, which the node has already read from their metadata.
    cache: ServiceCache,
    /// This node's tags when its zone or region last changed. The rows' distances are measured from there.
    origin: Tags,
    /// Whether this node's own link is faulty. Lookups avoid the members that are *marked* for such a link, but a
    /// marked node ignores all marks, so that it keeps its local instances.
    ignores_marks: bool,
    /// In table order.
    pub(super) rows: Vec<Arc<Row>>,
    /// The position of each row.
    pub(super) positions: Arc<HashMap<NameHash, usize>>,
    pub(super) providers: Providers,
    /// Finds hosts by their address, health and other properties.
    pub(super) postings: Postings,
    /// Each topic's last change.
    indexes: HashMap<Topic, Change>,
    /// Stands in for the last change of each topic that is not in `indexes`. Its index is 0 before the first update.
    floor: Change,
    /// The index of the table at the last update.
    table_index: u64,
}

/// The rows of this node and of the peers that leave with it, as they were before its leave. Lookups fall back on their
/// instances if a service has no others.
pub(super) struct Withdrawn {
    pub(super) members: Vec<MemberView>,
    pub(super) directory: Directory,
}

/// When the directory saw a change. Both values increase with every change.
#[derive(Clone, Copy, Default)]
pub(super) struct Change {
    /// The index of the member table, or just above it if the directory has changed while that index stayed the same.
    index: u64,
    /// Tenths of a millisecond since the Unix epoch, from which `X-Consul-Index` is made.
    pub(super) time: u64,
}

impl Change {
    /// The following change, at the table's `index`. The clock may have been set back.
    fn next(self, index: u64, now: SystemTime) -> Self {
        let now = now
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        Change {
            index: index.max(self.index.saturating_add(1)),
            time: ((now.as_micros() / 100) as u64).max(self.time + 1),
        }
    }
}

impl Directory {
    pub(super) fn empty(keep_suspects: bool, cache: ServiceCache) -> Self {
        Directory {
            keep_suspects,
            cache,
            ..Self::default()
        }
    }

    /// Catches up with `members`, whose table has `index`. If `replaced` is given, only the members at those positions
    /// may differ. Otherwise any may, and members may have been added or removed. Returns the topics that changed.
    pub(super) fn update(
        &mut self,
        members: &[MemberView],
        replaced: Option<BTreeSet<usize>>,
        index: u64,
    ) -> BTreeSet<Topic> {
        let mut changed = BTreeSet::new();
        let has_new_origin = match &replaced {
            Some(positions) => self.update_origin(positions.iter().map(|&at| &members[at])),
            None => self.update_origin(members.iter()),
        };

        // This node's site and mark affect every row.
        let replaced = if has_new_origin { None } else { replaced };
        let names = self.rows.iter().map(|row| &row.name);
        if replaced.is_none() && !names.eq(members.iter().map(|member| &member.name)) {
            self.realign(members, &mut changed);
        }

        for position in replaced.unwrap_or_else(|| (0..members.len()).collect()) {
            let member = &members[position];
            let old = &self.rows[position];
            let availability = self.availability(member);
            if has_new_origin || !old.describes(member, &availability) {
                let (new, keys) = Row::new(
                    member,
                    availability,
                    self.distance(member),
                    Some(old),
                    &self.cache,
                );
                let new = Arc::new(new);
                let old = std::mem::replace(&mut self.rows[position], Arc::clone(&new));
                self.unlist_provider(position, &old, Some((&new, &keys)), &mut changed);
                self.list_provider(position, &new, Some((&old, &keys)), &mut changed);
                self.postings.replace(&old, &new, &keys);
            }
        }

        self.record(&changed, index);
        changed
    }

    /// Records whether the node knows enough to say that something does not exist. Returns whether that is as before. A
    /// change turns empty results into errors or back, so it counts as a change of every topic.
    pub(super) fn set_authority(&mut self, may_deny: bool, index: u64) -> bool {
        let was_partial = std::mem::replace(&mut self.is_partial, !may_deny);
        let is_same = was_partial == self.is_partial;
        if !is_same {
            self.floor = self.last_change(Topic::All).next(index, SystemTime::now());
            self.indexes.clear();
        }
        is_same
    }

    /// Sets the `members` of the [`Withdrawn`] table.
    pub(super) fn set_withdrawn(&mut self, members: Vec<MemberView>) {
        let mut directory = match &self.withdrawn {
            Some(earlier) => earlier.directory.clone(),
            None => Directory {
                is_withdrawn: true,
                ..Directory::default()
            },
        };
        directory.update(&members, None, 0);
        self.withdrawn = Some(Arc::new(Withdrawn { members, directory }));
    }

    /// Records this node's site and its own mark, if it is among `members`. Returns whether either has changed.
    fn update_origin<'a>(&mut self, mut members: impl Iterator<Item = &'a MemberView>) -> bool {
        let Some(own) = members.find(|member| member.local) else {
            return false;
        };

        let has_moved = own.site() != Site::of(&self.origin);
        if has_moved {
            self.origin = own
                .metadata
                .as_ref()
                .map(|metadata| metadata.user_tags())
                .unwrap_or_default();
        }

        let is_marked = own.link_fault().is_some();
        let was_marked = std::mem::replace(&mut self.ignores_marks, is_marked);
        has_moved || is_marked != was_marked
    }

    fn distance(&self, member: &MemberView) -> Distance {
        Site::of(&self.origin).distance(member.site())
    }

    fn availability(&self, member: &MemberView) -> Availability {
        let status = match member.status {
            Status::Suspect if self.keep_suspects => Status::Alive,
            status => status,
        };
        let doubt = self.doubts.get(&member.name);
        let state = MemberCondition {
            status,
            doubt,
            ..member.state()
        };

        Availability {
            status,
            isolated_verdict: member.isolated_verdict,
            tier: match state.best_tier() {
                Some(_) if self.is_withdrawn => Some(Tier::Withdrawn),
                tier => tier,
            },
            doubt: doubt.cloned(),
            link_fault: member.link_fault().map(str::to_owned),
            mark: if self.ignores_marks {
                None
            } else {
                member.link_mark().map(|mark| mark.effect)
            },
        }
    }

    /// Adds and removes rows so that they have the names of `members`. Both are sorted by name.
    fn realign(&mut self, members: &[MemberView], changed: &mut BTreeSet<Topic>) {
        // By new position: the member's existing row, or `None` if the member is new.
        let mut kept = vec![None; members.len()];
        // By old position: the row's new position. The entries of removed rows are never read.
        let mut moved = vec![0; self.rows.len()];
        let mut next = 0;
        for (from, row) in std::mem::take(&mut self.rows).into_iter().enumerate() {
            match (next..members.len()).find(|&to| members[to].name >= row.name) {
                Some(to) if members[to].name == row.name => {
                    moved[from] = to;
                    kept[to] = Some(row);
                    next = to + 1;
                }
                _ => {
                    self.unlist_provider(from, &row, None, changed);
                    self.postings.remove(&row);
                    Arc::make_mut(&mut self.positions).remove(&row.name.hash());
                }
            }
        }

        let positions = Arc::make_mut(&mut self.positions).values_mut();
        for position in self.providers.values_mut().flatten().chain(positions) {
            *position = moved[*position];
        }

        for (position, (member, row)) in members.iter().zip(kept).enumerate() {
            let row = row.unwrap_or_else(|| {
                let (row, _) = Row::new(
                    member,
                    self.availability(member),
                    self.distance(member),
                    None,
                    &self.cache,
                );
                self.list_provider(position, &row, None, changed);
                self.postings.insert(&row);
                Arc::make_mut(&mut self.positions).insert(row.name.hash(), position);
                Arc::new(row)
            });
            self.rows.push(row);
        }
    }

    /// Lists the member at `position` under the services that it has gained, and adds the affected topics to `changed`.
    /// `old` is `None` for a new member.
    fn list_provider(
        &mut self,
        position: usize,
        new: &Row,
        old: Option<Difference<'_>>,
        changed: &mut BTreeSet<Topic>,
    ) {
        for instance in new.compare(old, changed) {
            let providers = self
                .providers
                .entry(instance.name().to_ascii_lowercase())
                .or_default();
            if let Err(at) = providers.binary_search(&position) {
                providers.insert(at, position);
            }
        }
    }

    /// Removes the member at `position` from the services that it has lost, and adds the affected topics to `changed`.
    /// `new` is `None` for a removed member.
    fn unlist_provider(
        &mut self,
        position: usize,
        old: &Row,
        new: Option<Difference<'_>>,
        changed: &mut BTreeSet<Topic>,
    ) {
        for instance in old.compare(new, changed) {
            let name = instance.name().to_ascii_lowercase();
            // The member stays listed if the instance was only redefined, or the service has another one there.
            if new.is_none_or(|(new, _)| !new.services.has_service(&name))
                && let Some(providers) = self.providers.get_mut(&name)
            {
                providers.retain(|&other| other != position);
                if providers.is_empty() {
                    self.providers.remove(&name);
                }
            }
        }
    }

    /// Notes that the `changed` topics have changed at the table's `index`.
    fn record(&mut self, changed: &BTreeSet<Topic>, index: u64) {
        // The catalog can change while the table's index stays the same, as when a maintenance window ends. The change
        // must still get a higher index than any that clients have.
        let is_same_index = std::mem::replace(&mut self.table_index, index) == index;
        let index = index.saturating_add(is_same_index.into());
        let change = self.last_change(Topic::All).next(index, SystemTime::now());
        // The topics of removed services and members stay in `indexes`. Once there are too many, the map is emptied,
        // and all topics count as changed now. So they do at the first update.
        let limit = self.rows.len() + self.providers.len() + REMOVED_SCOPES_MAX;
        if self.floor.index == 0 || self.indexes.len() > limit {
            self.indexes.clear();
            self.floor = change;
        } else {
            self.indexes
                .extend(changed.iter().map(|&topic| (topic, change)));
        }
    }

    /// An index since which `topic` has not changed. It increases with every change of the topic.
    pub(super) fn index(&self, topic: Topic) -> u64 {
        self.last_change(topic).index
    }

    pub(super) fn last_change(&self, topic: Topic) -> Change {
        self.indexes.get(&topic).copied().unwrap_or(self.floor)
    }
}
