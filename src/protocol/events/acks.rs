//! Who has an event: said by those that have it, gathered on the way back, and asked for where
//! nothing is heard.
//!
//! An acknowledgement is a number: all events of that life of the origin up to it are durable at
//! the member that says so, in its present life. Sets of such members flow back along the first two
//! links by which the event came, the farthest first, so that the origin hears few messages of many
//! members. Nothing rests on them: whoever is in none is asked directly, again and again, until it
//! has acknowledged, is dead or has left. A dead one is asked when it returns.

use super::UserEvents;
use super::book::Life as OriginLife;
use crate::member::{Delivery, EventRef, Generation, NameHash};
use crate::protocol::common::{HolderSet, Implausible};
use crate::protocol::context::{Context, Life};
use crate::protocol::stats::{EventCount, Queue, Rejection};
use crate::sorted::SortedMap;
use crate::time::Instant;
use crate::wire::{
    self, AckHolders, AckSet, EventAcks, EventHead, Fingerprint, GenerationLow, List, Message,
};

/// Members to whom who has an event is said: with one, a lost message loses all behind it.
const PARENTS_MAX: usize = 2;
/// Collections that this node takes part in at a time.
pub const COLLECTIONS_MAX: usize = 64;
/// For how many delays of a link it does.
const COLLECTION_LINKS: u32 = 500;

/// Who is known to have all events of one life of a member up to one of them.
#[derive(Clone, Debug)]
pub(super) struct Collection {
    upto: u64,
    /// One bit for each member that the own table calls alive.
    bits: HolderSet,
    /// Who told this node, and how many bits each was told.
    parents: Vec<(NameHash, usize)>,
    due: Option<Instant>,
    over: Instant,
}

impl UserEvents {
    /// Links between the two members that are farthest apart, and two more.
    pub(super) fn event_depth(&self, cx: &Context) -> u32 {
        let (mut reached, mut links) = (1, 0);
        while reached < cx.table.size() {
            reached *= 5;
            links += 1;
        }
        links + 2
    }

    /// Events are durable here.
    pub fn on_stored(&mut self, cx: &mut Context, events: &[EventRef]) {
        for event in events {
            self.book.stored(event);
        }
        let mut lives: Vec<OriginLife> =
            events.iter().map(|it| (it.origin, it.generation)).collect();
        lives.sort_unstable();
        lives.dedup();
        for life in lives {
            self.note_own_bit(cx, life);
        }
        self.answer_questions(cx);
    }

    /// Sets the own bit where all that is collected is durable here.
    fn note_own_bit(&mut self, cx: &Context, life: OriginLife) {
        let Some(own) = cx.index_of(cx.local.hash) else {
            return;
        };
        let stored = self.book.stored_upto(life).unwrap_or_default();
        let late = cx.now + cx.config.event_link / 2;
        if let Some(collection) = self.collections.get_mut(&life)
            && stored >= collection.upto
            && !collection.bits.holds(own)
        {
            collection.bits.note(own);
            collection.due.get_or_insert(late);
        }
    }

    /// An event was told by `sender`, `hop` links away from its origin, which collects who has it.
    /// Whether that is news.
    pub(super) fn join_collection(
        &mut self,
        cx: &mut Context,
        event: &EventRef,
        sender: NameHash,
        hop: u8,
    ) -> bool {
        let life = (event.origin, event.generation);
        if event.delivery != Delivery::AtLeastOnce {
            return false;
        }
        let late = cx.now + cx.config.event_link / 2;
        if let Some(held) = self.collections.get_mut(&life)
            && held.upto >= event.sequence
        {
            let same = held.upto == event.sequence;
            let known = held.parents.iter().any(|parent| parent.0 == sender);
            if same && !known && held.parents.len() < PARENTS_MAX {
                held.parents.push((sender, 0));
                held.due.get_or_insert(late);
            }
            return false;
        }
        let links = self.event_depth(cx).saturating_sub(hop.into());
        let mut bits = HolderSet::default();
        bits.begin(cx.table.fingerprint(), cx.table.alive(), None);
        let collection = Collection {
            upto: event.sequence,
            bits,
            parents: vec![(sender, 0)],
            due: Some(cx.now + cx.config.event_link * links),
            over: cx.now + cx.config.event_link * COLLECTION_LINKS,
        };
        if self.collections.len() >= COLLECTIONS_MAX && !self.collections.contains_key(&life) {
            let oldest = self.collections.iter().min_by_key(|(_, it)| it.over);
            if let Some(oldest) = oldest.map(|(&life, _)| life) {
                self.collections.remove(&oldest);
                cx.count_dropped(Queue::EventCollections);
            }
        }
        self.collections.insert(life, collection);
        self.note_own_bit(cx, life);
        true
    }

    pub(super) fn next_collection_due(&self) -> Option<Instant> {
        let collecting = self.owing.collecting.map(|it| it.until);
        let collections = self.collections.values();
        let due = collections.map(|it| it.due.unwrap_or(it.over));
        due.chain(collecting).min()
    }

    /// Says who has what to those that are due to hear it, and ends what is over.
    pub(super) fn send_sets(&mut self, cx: &mut Context) {
        if self.owing.collecting.is_some_and(|it| it.until <= cx.now) {
            self.end_collection(cx);
        }
        let (now, table) = (cx.now, cx.table.fingerprint());
        self.collections.retain(|_, it| it.over > now);
        let due = |it: &Collection| it.due.is_some_and(|due| due <= now);
        let due = self.collections.iter().filter(|(_, it)| due(it));
        let due: Vec<OriginLife> = due.map(|(&life, _)| life).collect();
        let mut sets: SortedMap<NameHash, Vec<AckSet>> = SortedMap::new();
        for life in due {
            self.follow_table_of(cx, life, table);
            let set = self.ack_set(cx, life);
            let Some(collection) = self.collections.get_mut(&life) else {
                continue;
            };
            collection.due = None;
            let held = collection.bits.held();
            for (parent, told) in &mut collection.parents {
                if let Some(set) = &set
                    && std::mem::replace(told, held) < held
                {
                    sets.get_or_insert_with(*parent, Default::default)
                        .push(set.clone());
                }
            }
        }
        if matches!(cx.life, Life::Ready) {
            for (parent, sets) in sets {
                self.send_acks(cx, parent, Vec::new(), sets);
            }
        }
    }

    /// The bits are about members of another table by now: nothing is known but of this node.
    fn follow_table_of(&mut self, cx: &Context, life: OriginLife, table: u64) {
        let alive = cx.table.alive();
        if let Some(collection) = self.collections.get_mut(&life)
            && !collection.bits.is_about(table)
        {
            collection.bits.begin(table, alive, None);
            collection.parents.iter_mut().for_each(|it| it.1 = 0);
            self.note_own_bit(cx, life);
        }
    }

    /// Who is known to have the events of a collection; `None` where that is nobody.
    fn ack_set(&self, cx: &Context, (origin, generation): OriginLife) -> Option<AckSet> {
        let collection = self.collections.get(&(origin, generation))?;
        let bits = &collection.bits;
        if bits.held() == 0 {
            return None;
        }
        let settled = cx.now.since(cx.table.changed_at()) >= cx.config.quiet;
        let few = bits.held() <= List::<(NameHash, GenerationLow), 96>::MAX;
        let who = if settled || !few {
            AckHolders::Places {
                table: Fingerprint(cx.table.fingerprint()),
                holders: bits.told(cx.now, self.events_room(cx) / 2),
            }
        } else {
            let members = bits.places().filter_map(|place| cx.member_at(place));
            let names = members.map(|(member, life)| (member, GenerationLow::of(life)));
            AckHolders::Names(names.collect::<Vec<_>>().into())
        };
        let head = EventHead {
            origin,
            generation,
            delivery: Delivery::AtLeastOnce,
            upto: collection.upto,
        };
        Some(AckSet { head, who })
    }

    /// Sends acknowledgements in as few datagrams as they fit.
    pub(super) fn send_acks(
        &mut self,
        cx: &mut Context,
        to: NameHash,
        own: Vec<EventHead>,
        sets: Vec<AckSet>,
    ) {
        let Some(address) = cx.address_of(to) else {
            return;
        };
        let (mut part, mut room) = (Vec::new(), self.events_room(cx));
        let mut own = own;
        let sender = cx.sender();
        let message = |own: Vec<EventHead>, sets: Vec<AckSet>| {
            Message::EventAcks(EventAcks {
                sender,
                own: own.into(),
                sets: sets.into(),
            })
        };
        room = room.saturating_sub(own.iter().map(wire::event_head_bytes).sum());
        for set in sets {
            let bytes = wire::ack_set_bytes(&set);
            if bytes > room || part.len() >= List::<AckSet, 16>::MAX {
                let full = message(std::mem::take(&mut own), std::mem::take(&mut part));
                self.send_events(cx, address, &full);
                room = self.events_room(cx);
            }
            room = room.saturating_sub(bytes);
            part.push(set);
        }
        if !own.is_empty() || !part.is_empty() {
            self.send_events(cx, address, &message(own, part));
        }
    }

    /// Somebody says who has events of this node, or of others that told it.
    pub fn on_event_acks(&mut self, cx: &mut Context, acks: &EventAcks) {
        if !self.hears_events_of(cx, &acks.sender) {
            return;
        }
        cx.stats.events.add(EventCount::Acks, 1);
        let by = (acks.sender.member, acks.sender.generation);
        for head in acks.own.iter() {
            if head.origin == cx.local.hash && head.delivery == Delivery::AtLeastOnce {
                self.note_acknowledged(cx, (head.generation, head.upto), by);
            } else {
                cx.reject(Rejection::Event);
            }
        }
        for set in acks.sets.iter() {
            self.hear_set(cx, set);
        }
        self.end_if_collected(cx);
        self.settle_if_owing(cx);
    }

    fn note_acknowledged(
        &mut self,
        cx: &mut Context,
        own: (Generation, u64),
        by: (NameHash, Generation),
    ) {
        let before = self.owing.acked(own.0, by);
        match self.owing.acknowledged(own, by) {
            None => cx.reject(Rejection::Event),
            Some(false) => {}
            Some(true) => {
                let collecting = self.owing.collecting;
                let counts = collecting.is_some_and(|it| {
                    it.generation == own.0 && before < it.upto && own.1 >= it.upto
                });
                self.collected += usize::from(counts);
            }
        }
    }

    fn hear_set(&mut self, cx: &mut Context, set: &AckSet) {
        let life = (set.head.origin, set.head.generation);
        let own = life.0 == cx.local.hash;
        let Ok(told) = self.read_set(cx, &set.who) else {
            return cx.reject(Rejection::Event);
        };
        // Of another table nothing can be read.
        let Some(told) = told else { return };
        if own {
            let members: Vec<_> = told.places().filter_map(|it| cx.member_at(it)).collect();
            for by in members {
                self.note_acknowledged(cx, (life.1, set.head.upto), by);
            }
            return;
        }
        self.follow_table_of(cx, life, cx.table.fingerprint());
        let late = cx.now + cx.config.event_link / 2;
        if let Some(collection) = self.collections.get_mut(&life)
            && set.head.upto >= collection.upto
        {
            let before = collection.bits.held();
            told.places().for_each(|place| collection.bits.note(place));
            if collection.bits.held() > before {
                collection.due.get_or_insert(late);
            }
        }
    }

    /// The members of a set as bits of the own table; `None` where they are places in another one.
    fn read_set(&self, cx: &Context, who: &AckHolders) -> Result<Option<HolderSet>, Implausible> {
        let mut bits = HolderSet::default();
        let own = cx.table.fingerprint();
        bits.begin(own, cx.table.alive(), None);
        match who {
            AckHolders::Places { table, .. } if table.0 != own => return Ok(None),
            AckHolders::Places { holders, .. } => bits.merge(holders)?,
            AckHolders::Names(names) => {
                for &(member, life) in names.iter() {
                    let target = cx.target(member);
                    let same = target.is_some_and(|it| GenerationLow::of(it.generation) == life);
                    if let Some(place) = cx.index_of(member).filter(|_| same) {
                        bits.note(place);
                    }
                }
            }
        }
        Ok(Some(bits))
    }
}
