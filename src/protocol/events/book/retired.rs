//! Members that are forgotten: up to where their events have come is known for a while longer.

use super::{EventBook, LIVES_MAX, lives_of};
use crate::member::NameHash;
use crate::time::Instant;

impl EventBook {
    /// `origin` is not remembered any more, and what came of it too early is dropped. Up to where
    /// its events have come stays known until `until`: should the member return with what it has
    /// kept, none of that comes twice.
    pub fn retire(&mut self, origin: NameHash, until: Instant) {
        for (_, held) in self.durable.range_mut(lives_of(origin)) {
            held.early.clear();
        }
        for (life, held) in self.fleeting.range_mut(lives_of(origin)) {
            held.held.clear();
            held.due = None;
            self.waiting.remove(life);
        }
        self.recount();
        self.know_until(origin, until);
    }

    /// The lives of `origin` are told apart until `until`, and for as long as it is a member.
    pub fn know_until(&mut self, origin: NameHash, until: Instant) {
        let sent_durable = self.durable.range(lives_of(origin)).next().is_some();
        let sent = sent_durable || self.fleeting.range(lives_of(origin)).next().is_some();
        let known = self.retired.contains_key(&origin);
        // Where there are too many, the lives stay until later ones need their place.
        if sent && (known || self.retired.len() < LIVES_MAX) {
            self.retired.insert(origin, until);
        }
    }

    /// Forgets the lives of those that were retired long enough ago, unless they are members again.
    pub fn sweep(&mut self, now: Instant, is_member: impl Fn(NameHash) -> bool) {
        let due = self.retired.iter().filter(|&(_, &until)| until <= now);
        let over: Vec<NameHash> = due.map(|(&origin, _)| origin).collect();
        for origin in over {
            self.retired.remove(&origin);
            if !is_member(origin) {
                self.durable.retain(|life, _| life.0 != origin);
                self.fleeting.retain(|life, _| life.0 != origin);
                self.revision += 1;
            }
        }
    }
}
