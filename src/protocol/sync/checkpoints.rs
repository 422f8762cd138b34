//! Finds out whether every alive member has all that this node had at an earlier time.
//!
//! The member tables of a busy cluster are never all equal. This node therefore takes a *checkpoint*, which notes the
//! status and metadata version of each record, and asks the members over TCP whether they have come at least that far.
//! A question lists only the records that have changed here since, and covers the others by their *fingerprint*, the
//! sum of their hashes. A member that shows this node's current fingerprint need not be asked.
//!
//! A *mark* is the caller's number for a state of the table, and grows with it. A *round* checks one mark, and asks
//! the members that have not confirmed it in repeated *passes*.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::member::{Generation, NameHash, NodeName, Record, Status};
use crate::protocol::context::{Context, Exchange};
use crate::protocol::interface::effects::{Event, StreamId};
use crate::time::Instant;
use crate::util::sorted::outer_join;
use crate::wire::{
    CHECKPOINT_MEMBERS_MAX, Checkpoint, Fingerprint, Message, Progress, Sender, Target,
};

/// A round asks nobody unless the table still changes this long after its start. A quiet table needs no questions:
/// members gossip which of them hold it, and the caller waits for that too, with `Command::AwaitAgreement`.
const BUSY_AFTER: Duration = Duration::from_secs(1);
/// The time for which a round outlasts its wait, so that a polling caller can continue it.
const LINGER: Duration = Duration::from_secs(2);
/// The maximum number of concurrent questions.
const ASKED_MAX: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(3);

/// The waits for checkpoints. One round runs at a time, and serves the waits for its mark and all lower ones.
#[derive(Clone, Debug, Default)]
pub struct Checkpoints {
    /// The highest mark that is awaited, and the end of the last wait.
    wanted: Option<(u64, Instant)>,
    /// The highest mark that all members have confirmed.
    reached: Option<u64>,
    round: Option<Round>,
}

#[derive(Clone, Debug)]
struct Round {
    mark: u64,
    began: Instant,
    /// The checkpoint: how far each record had come when the round began.
    records: BTreeMap<NameHash, Progress>,
    confirmed: BTreeSet<(NameHash, Generation)>,
    /// The members to ask in this pass, and the question.
    queue: Vec<NameHash>,
    question: Option<Message>,
}

impl Checkpoints {
    /// Starts or continues a wait. No mark is reached unless this node `is_connected` to its cluster, because a node
    /// that is cut off would have nobody to ask.
    pub fn request(&mut self, cx: &mut Context, mark: u64, length: Duration, is_connected: bool) {
        if is_connected && Some(mark) <= self.reached {
            return cx.emit(Event::CheckpointReached(mark));
        }
        if is_connected {
            self.round.get_or_insert_with(|| Round::new(cx, mark));
        }

        let until = cx.now + length + LINGER;
        let (highest, end) = self.wanted.unwrap_or((mark, until));
        self.wanted = Some((highest.max(mark), end.max(until)));
    }

    /// The members that have not confirmed the running round.
    pub fn laggards(&self, cx: &Context) -> Vec<NodeName> {
        let members = self.round.iter().flat_map(|round| round.unconfirmed(cx));
        let mut names: Vec<_> = members.filter_map(|member| cx.name_of(member)).collect();
        names.sort();
        names
    }

    /// Begins the next pass of questions. Drops the round once nobody waits for it, or while this node is cut off.
    pub fn on_period(&mut self, cx: &mut Context, is_connected: bool) {
        self.wanted.take_if(|(_, until)| *until < cx.now);
        let Some((mark, _)) = self.wanted.filter(|_| is_connected) else {
            self.round = None;
            return;
        };

        let round = self.round.get_or_insert_with(|| Round::new(cx, mark));
        // The table is quiet. Unless it changes again, the round stays idle until the wait expires and it is dropped
        // above.
        if cx.table.changed_at() < round.began + BUSY_AFTER {
            return;
        }

        round.question = Some(Message::Checkpoint(round.checkpoint(cx)));
        if round.queue.is_empty() {
            round.queue = round.unconfirmed(cx).collect();
        }
        self.ask(cx);
    }

    /// Asks the next members, up to the concurrency limit, and ends the round after the last answer.
    pub fn ask(&mut self, cx: &mut Context) {
        let is_question = |exchange: &&Exchange| matches!(exchange, Exchange::Checkpoint { .. });
        while cx.open_exchanges().filter(is_question).count() < ASKED_MAX
            && let Some(round) = &mut self.round
            && let Some(member) = round.queue.pop()
        {
            if let Some(to) = cx.address_of(member) {
                let exchange = cx.new_exchange_id();
                let purpose = Exchange::Checkpoint { began: round.began };
                cx.open_exchange(exchange, purpose, to, round.question.as_slice(), TIMEOUT);
            }
        }

        let is_done =
            |round: &mut Round| round.queue.is_empty() && round.unconfirmed(cx).next().is_none();
        if let Some(Round { mark, .. }) = self.round.take_if(is_done) {
            cx.emit(Event::CheckpointReached(mark));
            self.reached = self.reached.max(Some(mark));
            self.wanted.take_if(|(highest, _)| *highest <= mark);
            self.round = self.wanted.map(|(highest, _)| Round::new(cx, highest));
        }
    }

    /// Records that `member` has reached the checkpoint of the round that `began` then.
    pub fn on_reached(&mut self, cx: &Context, began: Instant, member: Target) {
        if let Some(round) = self.round.as_mut().filter(|round| round.began == began)
            && cx.target(member.member) == Some(member)
        {
            round.confirmed.insert((member.member, member.generation));
        }
    }

    /// Handles the fingerprint in an ack. A member with this node's current table has all its earlier states too.
    pub fn on_fingerprint(&mut self, cx: &Context, sender: &Sender, fingerprint: Fingerprint) {
        if let Some(round) = &self.round
            && fingerprint.0 == cx.table.fingerprint()
        {
            self.on_reached(cx, round.began, sender.target());
        }
    }
}

impl Round {
    fn new(cx: &Context, mark: u64) -> Self {
        Round {
            mark,
            began: cx.now,
            records: listed(cx),
            confirmed: BTreeSet::new(),
            queue: Vec::new(),
            question: None,
        }
    }

    fn unconfirmed(&self, cx: &Context) -> impl Iterator<Item = NameHash> {
        cx.awaited_members()
            .filter_map(|member| cx.target(member))
            .filter(|target| !self.confirmed.contains(&(target.member, target.generation)))
            .map(|target| target.member)
    }

    /// The question: the progress, at the start of the round, of each record that has changed since.
    fn checkpoint(&self, cx: &Context) -> Checkpoint {
        let current = listed(cx);
        let changed: Vec<_> = outer_join(&self.records, &current, |a, b| a.0.cmp(b.0))
            .filter(|[old, new]| old != new)
            .filter_map(|[old, new]| {
                let (&member, _) = old.or(new)?;
                // A record that is in both tables must have reached its old state. Nothing is required for one that was
                // added or has expired meanwhile. It is named only so that both sides leave it out of the fingerprint.
                let required = new.and(old).map(|(_, &at_start)| at_start);
                Some((member, required))
            })
            // The list must fit into a frame. Records beyond the limit stay in the fingerprint, which is stricter: a
            // member then confirms only if it has exactly their current state.
            .take(CHECKPOINT_MEMBERS_MAX)
            .collect();

        Checkpoint {
            others: fingerprint_without(cx, &changed),
            changed: changed.into(),
        }
    }
}

/// Confirms a question if this node's table has reached the checkpoint. Otherwise the answer is empty, and a later pass
/// asks again.
pub fn answer_checkpoint(cx: &mut Context, stream: StreamId, checkpoint: &Checkpoint) {
    // `least` is the state that the question requires, and `held` is this node's.
    let has_reached = |member, least: Progress| {
        let Some(entry) = cx.table.get(member) else {
            return false;
        };
        let held = progress(&entry.record);
        // A version counts only within one process, so it is ignored if the member has restarted since. It is also
        // ignored if an operator has removed the member, because a `forgotten` record has no metadata.
        let is_replaced = held.claim.forgotten || held.claim.process() != least.claim.process();
        held.claim >= least.claim && (is_replaced || held.version >= least.version)
    };

    let is_reached = fingerprint_without(cx, &checkpoint.changed) == checkpoint.others
        && checkpoint
            .changed
            .iter()
            .all(|&(member, least)| least.is_none_or(|least| has_reached(member, least)));

    let own = if is_reached {
        cx.target(cx.local.hash)
    } else {
        None
    };
    cx.answer(stream, own.map(Message::CheckpointReached).as_slice());
}

/// The progress of each record that the fingerprint covers.
fn listed(cx: &Context) -> BTreeMap<NameHash, Progress> {
    let listed = cx.table.iter().filter(|(_, entry)| entry.listed);
    listed
        .map(|(member, entry)| (member, progress(&entry.record)))
        .collect()
}

/// Like the fingerprint, this counts a suspect member as alive.
fn progress(record: &Record) -> Progress {
    let mut claim = record.claim;
    if claim.status == Status::Suspect {
        claim.status = Status::Alive;
    }
    Progress {
        claim,
        version: record.current_metadata().map(|metadata| metadata.version),
    }
}

fn fingerprint_without(cx: &Context, changed: &[(NameHash, Option<Progress>)]) -> Fingerprint {
    let hashes = changed
        .iter()
        .filter_map(|&(member, _)| Some(cx.table.get(member)?.listed_hash()));
    Fingerprint(hashes.fold(cx.table.fingerprint(), u64::wrapping_sub))
}
