//! The queue of updates to push and piggyback.
//!
//! A change is pushed to a few random members, which is fast (log N hops). It is also pushed to this node's successors
//! on the *ring*, the members in the order of their name hashes. That is complete: every member is the ring target of
//! equally many nodes. Later rounds go to further successors and reach hosts that were stalled.
//!
//! An update is dropped once it has had its rounds and has been piggybacked on enough messages. Members find anything
//! that they have missed by comparing *fingerprints*, the hashes of their tables.
//!
//! A *routine* change, which is one of tags or services, skips its later rounds once as many copies have arrived as the
//! ring should deliver. A missing copy shows new loss or failed members long before the probes do.
//!
//! Small metadata is pushed whole, and its owner sends about ten copies. For the other members, a change is routine
//! while their measured loss is below about 3 %. A member that misses all copies gets it with a probe.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::common::ROUTINE_ROUNDS;
use crate::protocol::config::Spreading;
use crate::time::Instant;

/// The number of recent changes kept for peers with a different fingerprint.
const RECENT_MAX: usize = 64;

/// The encoding of an update.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Form {
    /// The status only, for members that the receivers know.
    Status,
    /// The whole record.
    Record,
}

/// The priority of an update, highest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Urgency {
    /// Refutations and the local record.
    First,
    /// Deaths, leaves and process exits.
    Verdict,
    /// Other suspicions. They get one round, because a refutation or a death soon follows.
    Suspicion,
    /// Everything else.
    Normal,
    /// Changes of another member's tags or services, while the measured loss is low.
    Routine,
    /// Suspicions during congestion, which are piggybacked and sent to the suspect but not pushed.
    PiggybackOnly,
}

#[derive(Clone, Copy, Debug)]
struct Item {
    form: Form,
    urgency: Urgency,
    /// The number of push rounds that have been sent.
    round: usize,
    /// The time of the next push, if there is one.
    due: Option<Instant>,
    /// The number of messages on which the update has been piggybacked.
    transmits: u8,
    /// The copies received, including the one that brought the change. Further ones count only for a routine change.
    copies: usize,
}

impl Item {
    /// Whether the rounds after the first are needed.
    fn needs_repeats(&self) -> bool {
        match self.urgency {
            Urgency::Suspicion => false,
            // In the first round, each node sends to `ring` successors, so that many copies should arrive.
            Urgency::Routine => self.copies < ROUTINE_ROUNDS[0].ring,
            _ => true,
        }
    }
}

/// The members whose state is being disseminated, with one entry each.
#[derive(Clone, Debug)]
pub struct UpdateQueue {
    /// Decides whether updates are pushed at all, and on how many messages each is piggybacked.
    spreading: Spreading,
    items: BTreeMap<NameHash, Item>,
    /// The scheduled pushes in order. The earliest is read after every input.
    due: BTreeSet<(Instant, NameHash)>,
    /// The members that changed last, newest first. They stay here after their update is dropped.
    recent: VecDeque<NameHash>,
}

impl UpdateQueue {
    #[must_use]
    pub fn new(spreading: Spreading) -> Self {
        UpdateQueue {
            spreading,
            items: BTreeMap::new(),
            due: BTreeSet::new(),
            recent: VecDeque::new(),
        }
    }

    /// Queues an update about `member`, whose first push is at `due`.
    pub fn publish(&mut self, member: NameHash, form: Form, urgency: Urgency, due: Instant) {
        // The new update also stands for the one that it replaces. It therefore keeps the larger form, and may not skip
        // rounds that the replaced update still needed.
        let replaced = self.items.get(&member);
        let form = replaced.map_or(form, |item| item.form.max(form));
        let owes_rounds =
            replaced.is_some_and(|item| item.due.is_some() && item.urgency != Urgency::Routine);
        let urgency = match urgency {
            Urgency::Routine if owes_rounds => Urgency::Normal,
            urgency => urgency,
        };

        let item = Item {
            form,
            urgency,
            round: 0,
            due: None,
            transmits: 0,
            copies: 1,
        };
        self.set_due(member, None);
        self.items.insert(member, item);

        // `Prompt` is the default. The other mode models plain SWIM, which only piggybacks.
        let is_pushed = urgency != Urgency::PiggybackOnly && self.spreading == Spreading::Prompt;
        self.set_due(member, is_pushed.then_some(due));
        self.note_recent(member);
    }

    fn set_due(&mut self, member: NameHash, due: Option<Instant>) {
        let Some(item) = self.items.get_mut(&member) else {
            return;
        };
        if let Some(at) = std::mem::replace(&mut item.due, due) {
            self.due.remove(&(at, member));
        }
        self.due.extend(due.map(|at| (at, member)));
    }

    /// Adds `member` to the recent changes without queueing an update.
    pub fn note_recent(&mut self, member: NameHash) {
        self.forget_recent(member);
        self.recent.push_front(member);
        self.recent.truncate(RECENT_MAX);
    }

    /// Removes `member` from the recent changes.
    pub fn forget_recent(&mut self, member: NameHash) {
        self.recent.retain(|&held| held != member);
    }

    /// The time of the next push.
    #[must_use]
    pub fn next_due(&self) -> Option<Instant> {
        self.due.first().map(|&(at, _)| at)
    }

    /// The number of updates being disseminated.
    #[must_use]
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// The next batch among the updates that are due by `until`: the round number of the most urgent one, and all
    /// that are due for that same round, most urgent first.
    #[must_use]
    pub fn due_batch(&self, until: Instant) -> Option<(usize, Vec<(NameHash, Form)>)> {
        let mut due: Vec<_> = self
            .due
            .iter()
            .take_while(|&&(at, _)| at <= until)
            .filter_map(|&(at, member)| {
                let item = self.items.get(&member)?;
                // A routine change sorts like a normal one here. Otherwise it would wait behind the later rounds of
                // joins.
                let urgency = item.urgency.min(Urgency::Normal);
                Some((urgency, item.round, at, member, item.form))
            })
            .collect();
        due.sort_unstable_by_key(|&(urgency, round, at, member, _)| (urgency, round, at, member));

        let &(_, number, ..) = due.first()?;
        let batch = due
            .iter()
            .filter(|&&(_, round, ..)| round == number)
            .map(|&(.., member, form)| (member, form));
        Some((number, batch.collect()))
    }

    /// Whether the update of `member` is [`Urgency::Routine`].
    #[must_use]
    pub fn is_routine(&self, member: NameHash) -> bool {
        let item = self.items.get(&member);
        item.is_some_and(|item| item.urgency == Urgency::Routine)
    }

    /// Records that another copy of the update of `member` has arrived, unless this node's second round is due by
    /// `soon` or has been sent. Such a late copy probably belongs to its sender's second round, so it does not show a
    /// healthy network.
    pub fn count_copy(&mut self, member: NameHash, soon: Instant) {
        let is_early =
            |item: &&mut Item| item.round == 0 || (item.round == 1 && item.due > Some(soon));
        let Some(item) = self.items.get_mut(&member).filter(is_early) else {
            return;
        };

        item.copies += 1;

        // The first round is always sent. Only the later ones can be cancelled.
        if item.round == 1 && !item.needs_repeats() {
            self.set_due(member, None);
            self.drop_if_done(member);
        }
    }

    /// Records a push of `members`. Their next round follows after `gap`, unless they have had all `rounds` or need no
    /// more.
    pub fn pushed(&mut self, members: &[NameHash], now: Instant, gap: Duration, rounds: usize) {
        for member in members {
            if let Some(item) = self.items.get_mut(member) {
                item.round += 1;
                let again = item.round < rounds && item.needs_repeats();
                self.set_due(*member, again.then(|| now + gap));
                self.drop_if_done(*member);
            }
        }
    }

    /// The updates to piggyback, least transmitted first.
    #[must_use]
    pub fn to_piggyback(&self) -> Vec<(NameHash, Form)> {
        let mut to_piggyback: Vec<_> = self
            .items
            .iter()
            .filter(|(_, item)| item.transmits < self.spreading.rides())
            .map(|(&member, item)| (item.transmits, item.urgency, member, item.form))
            .collect();
        to_piggyback.sort_unstable();
        to_piggyback
            .into_iter()
            .map(|(_, _, member, form)| (member, form))
            .collect()
    }

    /// Records that the update of `member` was piggybacked.
    pub fn piggybacked(&mut self, member: NameHash) {
        if let Some(item) = self.items.get_mut(&member) {
            item.transmits += 1;
            self.drop_if_done(member);
        }
    }

    /// The members that changed last, newest first.
    pub fn recent(&self) -> impl Iterator<Item = NameHash> {
        self.recent.iter().copied()
    }

    /// Drops the update once it has no push left, and has been piggybacked on the required number of messages.
    fn drop_if_done(&mut self, member: NameHash) {
        if let Some(item) = self.items.get(&member)
            && item.due.is_none()
            && item.transmits >= self.spreading.rides()
        {
            self.items.remove(&member);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    #[test]
    fn an_update_is_pushed_in_rounds_and_piggybacked_twice() {
        let mut queue = UpdateQueue::new(Spreading::Prompt);
        let now = Instant::ORIGIN;
        queue.publish(who(1), Form::Record, Urgency::Normal, now);
        for number in 0..3 {
            let later = now + number as u32 * 120 * MS;
            assert_eq!(
                queue.due_batch(later),
                Some((number, vec![(who(1), Form::Record)]))
            );
            queue.pushed(&[who(1)], later, 120 * MS, 3);
        }
        assert_eq!(queue.next_due(), None);
        for _ in 0..Spreading::Prompt.rides() {
            assert_eq!(queue.to_piggyback(), vec![(who(1), Form::Record)]);
            queue.piggybacked(who(1));
        }
        assert_eq!(queue.len(), 0);
    }

    /// The rounds of the queued update, if further copies arrive at these times. The first round is at 1 ms.
    fn rounds_with_copies(mut queue: UpdateQueue, copies_ms: &[u32]) -> usize {
        let mut rounds = 0;
        for ms in 0..400 {
            let now = Instant::ORIGIN + ms * MS;
            for _ in copies_ms.iter().filter(|&&at| at == ms) {
                queue.count_copy(who(1), now + 30 * MS);
            }
            if queue.due_batch(now).is_some() {
                queue.pushed(&[who(1)], now, 120 * MS, 3);
                rounds += 1;
            }
        }
        rounds
    }

    fn queue_after(urgencies: &[Urgency]) -> UpdateQueue {
        let mut queue = UpdateQueue::new(Spreading::Prompt);
        for &urgency in urgencies {
            queue.publish(who(1), Form::Record, urgency, Instant::ORIGIN + MS);
        }
        queue
    }

    #[test]
    fn a_routine_change_is_repeated_unless_three_copies_arrive_early() {
        let rounds = |copies_ms| rounds_with_copies(queue_after(&[Urgency::Routine]), copies_ms);
        assert_eq!(rounds(&[0, 0]), 1);
        assert_eq!(rounds(&[0, 50]), 1);
        assert_eq!(rounds(&[2]), 3);
        assert_eq!(rounds(&[2, 120, 125]), 3);
    }

    #[test]
    fn a_routine_change_keeps_the_rounds_of_the_update_that_it_replaces() {
        let rounds = |first| rounds_with_copies(queue_after(&[first, Urgency::Routine]), &[2, 2]);
        assert_eq!(rounds(Urgency::Normal), 3);
        assert_eq!(rounds(Urgency::First), 3);
        assert_eq!(rounds(Urgency::Routine), 1);
    }

    #[test]
    fn a_routine_change_goes_before_the_repeat_of_a_join() {
        let mut queue = queue_after(&[Urgency::Normal]);
        let now = Instant::ORIGIN + MS;
        queue.pushed(&[who(1)], now, Duration::ZERO, 3);
        queue.publish(who(2), Form::Record, Urgency::Routine, now);
        assert_eq!(
            queue.due_batch(now),
            Some((0, vec![(who(2), Form::Record)]))
        );
    }

    #[test]
    fn refutations_go_before_deaths_before_the_rest() {
        let mut queue = UpdateQueue::new(Spreading::Prompt);
        let now = Instant::ORIGIN;
        queue.publish(who(3), Form::Record, Urgency::Normal, now);
        queue.publish(who(2), Form::Status, Urgency::Verdict, now + MS);
        queue.publish(who(1), Form::Status, Urgency::First, now + MS);
        queue.publish(who(4), Form::Status, Urgency::PiggybackOnly, now);
        let (_, batch) = queue.due_batch(now + MS).expect("due");
        let order: Vec<_> = batch.into_iter().map(|(member, _)| member).collect();
        assert_eq!(order, [who(1), who(2), who(3)]);
        assert_eq!(queue.to_piggyback().len(), 4, "a suspicion rides along");
    }

    #[test]
    fn a_newer_change_starts_its_rounds_anew_and_keeps_the_fuller_form() {
        let mut queue = UpdateQueue::new(Spreading::Prompt);
        let now = Instant::ORIGIN;
        queue.publish(who(1), Form::Record, Urgency::Normal, now);
        queue.pushed(&[who(1)], now, 120 * MS, 3);
        queue.publish(who(1), Form::Status, Urgency::First, now + MS);
        assert_eq!(
            queue.due_batch(now + MS),
            Some((0, vec![(who(1), Form::Record)]))
        );
    }
}
