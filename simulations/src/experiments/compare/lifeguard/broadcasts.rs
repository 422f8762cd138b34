//! The broadcast queue. Each update is sent a limited number of times, least-sent first.

use super::message::Update;

/// Pending broadcasts.
#[derive(Debug, Default)]
pub struct Broadcasts {
    waiting: Vec<(u32, Update)>,
}

impl Broadcasts {
    /// Queues an update, replacing any other about the same member.
    pub fn add(&mut self, update: Update) {
        self.waiting
            .retain(|(_, told)| told.subject != update.subject);
        self.waiting.push((0, update));
    }

    /// Whether the queue is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Takes up to `most` updates for a message. Each is sent `limit` times in total.
    pub fn next(&mut self, most: usize, limit: u32) -> Vec<Update> {
        if self.waiting.len() > most {
            // The sort is stable, so older updates win ties.
            self.waiting.sort_by_key(|(times, _)| *times);
        }
        let told = self.waiting.iter_mut().take(most);
        let updates = told.map(|(times, update)| {
            *times += 1;
            *update
        });
        let updates = updates.collect();
        self.waiting.retain(|(times, _)| *times < limit);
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
        let mut news = Broadcasts::default();
        for subject in [1, 2, 3] {
            news.add(update(subject, 0));
        }
        news.add(update(1, 1));
        let told = |news: &mut Broadcasts| -> Vec<_> {
            let next = news.next(2, 2).into_iter();
            next.map(|update| (update.subject.0, update.incarnation))
                .collect()
        };
        assert_eq!(told(&mut news), [(2, 0), (3, 0)]);
        assert_eq!(told(&mut news), [(1, 1), (2, 0)]);
        assert_eq!(told(&mut news), [(1, 1), (3, 0)]);
        assert!(news.is_empty());
    }
}
