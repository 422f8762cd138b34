//! The broadcast queue. Each update is sent a limited number of times, least-sent first.

use super::message::Update;

#[derive(Debug)]
struct Broadcast {
    update: Update,
    /// The number of messages that have carried it so far.
    transmits: u32,
}

/// Pending broadcasts.
#[derive(Debug, Default)]
pub struct Broadcasts {
    queue: Vec<Broadcast>,
}

impl Broadcasts {
    /// Queues an update, replacing any other about the same member.
    pub fn add(&mut self, update: Update) {
        self.queue
            .retain(|queued| queued.update.subject != update.subject);
        self.queue.push(Broadcast {
            update,
            transmits: 0,
        });
    }

    /// Whether the queue is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Takes up to `count` updates for a message. Each is sent `transmit_limit` times in total.
    pub fn take_for_message(&mut self, count: usize, transmit_limit: u32) -> Vec<Update> {
        if self.queue.len() > count {
            // The sort is stable, so older updates win ties.
            self.queue.sort_by_key(|broadcast| broadcast.transmits);
        }

        let mut updates = Vec::with_capacity(count.min(self.queue.len()));
        for broadcast in self.queue.iter_mut().take(count) {
            broadcast.transmits += 1;
            updates.push(broadcast.update);
        }

        self.queue
            .retain(|broadcast| broadcast.transmits < transmit_limit);
        updates
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::experiments::compare::implementation::{Member, View};

    #[test]
    fn updates_are_sent_least_sent_first_up_to_the_limit() {
        let update = |subject, incarnation| Update {
            subject: Member(subject),
            view: View::Alive,
            incarnation,
            accuser: Member(0),
        };
        let mut broadcasts = Broadcasts::default();
        for subject in [1, 2, 3] {
            broadcasts.add(update(subject, 0));
        }
        broadcasts.add(update(1, 1));
        let next_message = |broadcasts: &mut Broadcasts| -> Vec<_> {
            let next = broadcasts.take_for_message(2, 2).into_iter();
            next.map(|update| (update.subject.0, update.incarnation))
                .collect()
        };
        assert_eq!(next_message(&mut broadcasts), [(2, 0), (3, 0)]);
        assert_eq!(next_message(&mut broadcasts), [(1, 1), (2, 0)]);
        assert_eq!(next_message(&mut broadcasts), [(1, 1), (3, 0)]);
        assert!(broadcasts.is_empty());
    }
}
