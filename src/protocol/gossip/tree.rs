//! Broadcasts routine changes of large metadata with two copies per member instead of four or more.
//!
//! Such a change travels as an *announcement*: a digest of the new metadata, usually with a patch. The member that has
//! changed splits the *ring*, all members in the order of their name hashes, into segments. It sends the announcement
//! to the first member of each, with a *span* that tells that member how many successors to inform in the same way. A
//! member forwards once it has the metadata, so children that need to fetch it can ask their parent.
//!
//! A lost datagram or a dead member leaves a hole. Every member therefore repeats its recent changes
//! to the member opposite on the ring, which is in another branch. A member that
//! learns of a change outside the tree pushes it like any other update, and that fills the hole.
//!
//! At a loss rate p, about N p² of N members lose both copies. They wait until a probe carries the change.
//!
//! [`branches`] chooses the receivers, and keeps most copies within their zone. [`Repeats`] chooses
//! the time of a repeat.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::payload::Payload;
use super::queue::{Form, Urgency};
use super::repeats::Repeats;
use super::{Disseminator, branches};
use crate::member::NameHash;
use crate::protocol::context::{Context, ProcessKey, Timer};
use crate::time::{Instant, TokenBucket};
use crate::wire::{Announcement, Attachment, MetadataDigest, Patch, Span};

/// The maximum number of changes sent before the byte budget is checked again.
const BATCH_MAX: usize = 16;
/// The time for which a broadcast and its patch are kept. It is a generous bound on the time that a change needs to
/// spread.
const RETENTION: Duration = Duration::from_secs(10);

/// This node's part in a broadcast.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Role {
    /// The announcement has arrived only outside the tree.
    Bystander,
    /// This node must inform the members of the span, once it has the metadata itself.
    Fetching(Span),
    /// This node has the metadata, and informs the span as soon as the byte budget allows.
    Forwarding(Span),
    /// This node has informed its span.
    Done,
}

/// The latest announced version of one member's metadata.
#[derive(Clone, Debug)]
struct Broadcast {
    /// The generation and node id of the member. Versions are comparable only within one process.
    process: ProcessKey,
    digest: MetadataDigest,
    patch: Option<Arc<Patch>>,
    role: Role,
    since: Instant,
}

/// The recent broadcasts. Each collection has at most one entry per member.
#[derive(Clone, Debug)]
pub struct Tree {
    /// Separate from the budget of pushes, so that neither can delay the other.
    budget: TokenBucket,
    broadcasts: BTreeMap<NameHash, Broadcast>,
    /// The members whose broadcast is in the role [`Role::Forwarding`], oldest first.
    forwards: VecDeque<NameHash>,
    repeats: Repeats,
}

impl Tree {
    pub fn new(cx: &Context) -> Self {
        Tree {
            budget: TokenBucket::new(cx.config.push_rate, cx.config.push_burst),
            broadcasts: BTreeMap::new(),
            forwards: VecDeque::new(),
            repeats: Repeats::default(),
        }
    }

    /// The patch that leads to the announced version.
    pub fn patch(&self, announcement: &Announcement) -> Option<Arc<Patch>> {
        let broadcast = self.broadcasts.get(&announcement.name.hash())?;
        let announced = (announcement.claim.process(), announcement.digest);
        if (broadcast.process, broadcast.digest) != announced {
            return None;
        }
        broadcast.patch.clone()
    }

    /// The number of changes that remain to be forwarded or repeated.
    pub fn len(&self) -> usize {
        self.forwards.len() + self.repeats.len()
    }

    fn next_due(&self, cx: &Context) -> Option<Instant> {
        if !self.forwards.is_empty() {
            return Some(cx.now);
        }
        self.repeats.next_due(cx)
    }
}

impl Disseminator {
    /// Records the span and the patch that arrived with an announcement. Call this before merging it.
    pub fn on_attachment(
        &mut self,
        cx: &Context,
        announced: &Announcement,
        attachment: Attachment,
    ) {
        let member = announced.name.hash();
        let process = announced.claim.process();

        // The tree carries only changes, so this node takes no part unless it has an earlier version.
        let Some(held) = cx.metadata_of(member, process) else {
            return;
        };
        if member == cx.local.hash {
            return;
        }

        let digest = announced.digest;
        let known = self.tree.broadcasts.get(&member);
        let is_outdated =
            |known: &Broadcast| (known.process, known.digest.version) < (process, digest.version);
        // A version that is newer than both the table's and the tracked one starts a new broadcast.
        if held.version < digest.version && known.is_none_or(is_outdated) {
            self.begin_broadcast(cx, member, process, digest);
        }
        self.join_broadcast(cx, member, digest, attachment);
    }

    /// Sends the local metadata, which has this `digest`, to all members.
    pub(super) fn broadcast(
        &mut self,
        cx: &Context,
        digest: MetadataDigest,
        patch: Option<Arc<Patch>>,
    ) {
        let span = branches::everybody(cx);
        self.begin_broadcast(cx, cx.local.hash, cx.own_claim().process(), digest);
        self.join_broadcast(cx, cx.local.hash, digest, Attachment { span, patch });
    }

    fn begin_broadcast(
        &mut self,
        cx: &Context,
        member: NameHash,
        process: ProcessKey,
        digest: MetadataDigest,
    ) {
        let broadcast = Broadcast {
            process,
            digest,
            patch: None,
            role: Role::Bystander,
            since: cx.now,
        };
        self.tree.broadcasts.insert(member, broadcast);
    }

    /// Accepts one position in the tree per version, so a replayed datagram causes no traffic.
    fn join_broadcast(
        &mut self,
        cx: &Context,
        member: NameHash,
        digest: MetadataDigest,
        attachment: Attachment,
    ) {
        let broadcast = self.tree.broadcasts.get_mut(&member);
        let Some(broadcast) = broadcast.filter(|broadcast| broadcast.digest == digest) else {
            return;
        };

        broadcast.patch = broadcast.patch.take().or(attachment.patch);
        if broadcast.role == Role::Bystander && attachment.span != Span::None {
            broadcast.role = Role::Fetching(attachment.span);
            self.continue_broadcast(cx, member);
        }
    }

    /// Call this when metadata of `member` was announced or merged. Returns whether the tree
    /// spreads its latest version; otherwise the caller must publish it.
    pub fn continue_broadcast(&mut self, cx: &Context, member: NameHash) -> bool {
        let Some(broadcast) = self.tree.broadcasts.get_mut(&member) else {
            return false;
        };
        let Some(held) = cx.metadata_of(member, broadcast.process) else {
            return false;
        };

        // The change has arrived and been applied, but not through the tree, so this node is in a hole.
        let is_patched = broadcast.patch.is_some() && held.version == broadcast.digest.version;
        if broadcast.role == Role::Bystander && is_patched {
            self.tree.repeats.on_missed(cx, member);
        }

        // The latest version is one that is still to be fetched, if there is any, or else the one in the table. The
        // tree spreads it only if this node has a span for exactly that version.
        let to_fetch = cx.announced.wanted(member);
        let latest = to_fetch.map_or(held.version, |(_, digest)| digest.version);
        if broadcast.role == Role::Bystander || latest != broadcast.digest.version {
            return false;
        }

        // Recent changes are sent to any peer whose table differs. This one must not be, until it is repeated: a copy
        // that overtook the tree would make its receiver push the change.
        self.queue.forget_recent(member);

        if let Role::Fetching(span) = broadcast.role
            && held.version == latest
        {
            broadcast.role = Role::Forwarding(span);
            if !self.tree.forwards.contains(&member) {
                self.tree.forwards.push_back(member);
            }
        }
        true
    }

    /// Drops old broadcasts.
    pub fn expire_broadcasts(&mut self, cx: &Context) {
        let broadcasts = &mut self.tree.broadcasts;
        broadcasts.retain(|_, broadcast| cx.now.since(broadcast.since) < RETENTION);
    }

    /// Sends whatever is due, and sets the timer for the rest.
    pub fn run_broadcasts(&mut self, cx: &mut Context) {
        loop {
            // The coalescer holds back a burst of this node's own changes, and releases them as one broadcast.
            let release = self.coalescer.next_release(cx);
            let Some(due) = release.into_iter().chain(self.tree.next_due(cx)).min() else {
                return;
            };

            let wait = due.since(cx.now).max(self.tree.budget.wait(cx.now));
            if !wait.is_zero() {
                return cx.timers.set(Timer::Broadcast, cx.now, wait);
            }

            if release.is_some_and(|at| at <= cx.now) {
                self.release_local(cx);
            }
            if self.tree.forwards.is_empty() {
                self.repeat(cx);
            } else {
                self.forward(cx);
            }
        }
    }

    /// Sends the next waiting changes to their children in the tree, batched by child.
    fn forward(&mut self, cx: &mut Context) {
        let mut batches = BTreeMap::<_, Vec<_>>::new();
        let count = self.tree.forwards.len().min(BATCH_MAX);
        for member in self.tree.forwards.drain(..count).collect::<Vec<_>>() {
            if let Some(broadcast) = self.tree.broadcasts.get_mut(&member)
                && let Role::Forwarding(span) = broadcast.role
            {
                broadcast.role = Role::Done;
                let Some(children) = branches::children(cx, member, span) else {
                    // This node does not know the zones of the span, so the change is pushed like any other.
                    self.publish(cx, member, Form::Record, Urgency::Normal);
                    continue;
                };

                for (child, span) in children {
                    batches.entry(child).or_default().push((member, span));
                }
                self.tree.repeats.on_forwarded(cx, member);
            }
        }

        for (child, batch) in batches {
            self.send_batch(cx, child, &batch);
        }
    }

    /// Repeats the changes that have had time to pass through the tree.
    fn repeat(&mut self, cx: &mut Context) {
        let due = self.tree.repeats.take_due(cx, BATCH_MAX);
        let batch = Vec::from_iter(due.into_iter().map(|member| (member, Span::None)));

        // The tree has finished, so these changes may be offered to peers whose table differs.
        for &(member, _) in &batch {
            self.queue.note_recent(member);
        }

        // Under packet loss, more peers get the repeat.
        let is_lossy = !cx.loss.is_low();
        for peer in branches::repeat_peers(cx, is_lossy) {
            self.send_batch(cx, peer, &batch);
        }

        // The receivers in other zones are chosen per change, because they exclude the zone of the changed member.
        let mut remote = BTreeMap::<_, Vec<_>>::new();
        for (member, span) in batch {
            for peer in branches::remote_repeat_peers(cx, member, is_lossy).unwrap_or_default() {
                remote.entry(peer).or_default().push((member, span));
            }
        }
        for (peer, batch) in remote {
            self.send_batch(cx, peer, &batch);
        }
    }

    /// Sends the records of some members, with their spans, in as few datagrams as possible.
    fn send_batch(&mut self, cx: &mut Context, peer: NameHash, batch: &[(NameHash, Span)]) {
        // A silent node has yielded its name to another process, and must not gossip.
        if cx.is_silent() {
            return;
        }
        let Some(to) = cx.address_of(peer) else {
            return;
        };

        let mut batch = batch.iter().peekable();
        while let Some(&(member, span)) = batch.next() {
            let mut payload = Payload::new(cx.datagram_budget());
            let mut put = |member, span| self.put(cx, &mut payload, member, Form::Record, span);
            // The first record is consumed even if it does not fit, so that the loop ends.
            put(member, span);
            while let Some(&&(member, span)) = batch.peek()
                && put(member, span)
            {
                batch.next();
            }

            if let Some(message) = payload.into_push(cx) {
                let bytes = cx.send_measured(to, &message);
                self.tree.budget.take(cx.now, bytes);
            }
        }
    }
}
