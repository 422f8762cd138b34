//! How a SWIM or Lifeguard member applies updates: suspicions, confirmations, verdicts and refutations.

use rumord::time::Instant;

use super::{Effects, Node, Peer, Timer};
use crate::experiments::compare::implementation::{Change, Member, View};
use crate::experiments::compare::lifeguard::message::Update;

impl Node {
    /// Applies an update (SWIM, section 4.2).
    pub(super) fn apply(&mut self, now: Instant, update: Update, effects: &mut Effects) {
        if update.subject == self.me {
            return self.on_update_about_self(&update);
        }

        let Some(peer) = self.peer(update.subject) else {
            // Only an alive update introduces a member.
            if update.view == View::Alive {
                self.add_peer(update.subject, update.incarnation, now);
                self.broadcasts.add(update);
                effects.changes.push(self.change(now, update, None));
            }
            return;
        };

        let is_stale = update.incarnation < peer.incarnation;
        match (peer.view, update.view) {
            // Only a higher incarnation refutes a suspicion or a death.
            (_, View::Alive) if update.incarnation > peer.incarnation => {
                self.accept(now, update, None, effects);
            }
            (_, View::Alive) => {}
            (View::Dead, _) => {}
            _ if is_stale => {}
            (View::Suspect, View::Suspect) => self.confirm(now, update, effects),
            (View::Alive, View::Suspect) => self.suspect(now, update, effects),
            (_, View::Dead) => self.accept(now, update, None, effects),
        }
    }

    /// Refutes an accusation, or overtakes an incarnation that is higher than this member's own.
    fn on_update_about_self(&mut self, update: &Update) {
        let is_accused = update.view != View::Alive && update.incarnation >= self.incarnation;
        let is_outdated = update.view == View::Alive && update.incarnation > self.incarnation;
        if !is_accused && !is_outdated {
            return;
        }

        self.incarnation = update.incarnation;
        self.broadcast_alive();
        // Having to refute suggests that this member is slow, so its own probes slow down.
        if is_accused {
            self.adjust_health(1);
        }
    }

    /// Raises and broadcasts this member's incarnation.
    pub fn broadcast_alive(&mut self) {
        self.incarnation += 1;
        self.broadcasts.add(self.own_update());
    }

    fn own_update(&self) -> Update {
        Update {
            subject: self.me,
            view: View::Alive,
            incarnation: self.incarnation,
            accuser: self.me,
        }
    }

    /// Stores an update about a known peer and passes it on. `why` is this member's own evidence.
    fn accept(&mut self, now: Instant, update: Update, why: Option<String>, effects: &mut Effects) {
        let Some(peer) = self.peer_mut(update.subject) else {
            return;
        };

        let is_new_status = peer.view != update.view;
        peer.view = update.view;
        peer.incarnation = update.incarnation;
        peer.since = now;
        peer.accusers.clear();

        if is_new_status {
            effects.changes.push(self.change(now, update, why));
        }
        self.broadcasts.add(update);
    }

    /// The change log's entry for an accepted update.
    fn change(&self, now: Instant, update: Update, why: Option<String>) -> Change {
        Change {
            at: now,
            observer: self.me,
            subject: update.subject,
            to: update.view,
            why,
        }
    }

    fn suspect(&mut self, now: Instant, update: Update, effects: &mut Effects) {
        let is_own = update.accuser == self.me;
        self.accept(now, update, is_own.then(|| "no answer".to_owned()), effects);

        let deadline = now + self.settings.suspicion_length(self.member_count(), 0);
        if let Some(peer) = self.peer_mut(update.subject) {
            peer.accusers.push(update.accuser);
            peer.deadline = deadline;
        }
        effects
            .timers
            .push((deadline, Timer::Suspicion(update.subject)));
    }

    /// Records a confirmation, which shortens the suspicion.
    fn confirm(&mut self, now: Instant, update: Update, effects: &mut Effects) {
        let settings = self.settings;
        let members = self.member_count();
        let expected = settings.confirmations(members);
        let Some(peer) = self.peer_mut(update.subject) else {
            return;
        };

        let is_repeat = peer.accusers.contains(&update.accuser);
        // The first accuser raised the suspicion, and each further one confirmed it.
        let is_fully_confirmed = peer.accusers.len() > expected;
        if is_repeat || is_fully_confirmed {
            return;
        }

        peer.accusers.push(update.accuser);
        peer.incarnation = update.incarnation;
        let length = settings.suspicion_length(members, peer.accusers.len() - 1);
        peer.deadline = peer.since + length;

        let timer = Timer::Suspicion(update.subject);
        effects.timers.push((peer.deadline.max(now), timer));
        self.broadcasts.add(update);
    }

    /// Declares `subject` dead if its suspicion has expired.
    pub(super) fn on_suspicion_timeout(
        &mut self,
        now: Instant,
        subject: Member,
        effects: &mut Effects,
    ) {
        let Some(peer) = self.peer(subject) else {
            return;
        };
        // Timers are never cancelled, so this one may belong to a suspicion that has ended.
        if peer.view != View::Suspect || now < peer.deadline {
            return;
        }

        let length = now.since(peer.since);
        let confirmed = peer.accusers.len() - 1;
        let why = format!(
            "suspected for {:.1} s, {confirmed} confirmations",
            length.as_secs_f64()
        );
        let update = Update {
            subject,
            view: View::Dead,
            incarnation: peer.incarnation,
            accuser: self.me,
        };
        self.accept(now, update, Some(why), effects);
    }

    /// The full member table.
    #[must_use]
    pub fn full_state(&self) -> Vec<Update> {
        let update = |(index, peer): (usize, &Option<Peer>)| {
            let peer = peer.as_ref()?;
            Some(Update {
                subject: Member(index),
                view: peer.view,
                incarnation: peer.incarnation,
                accuser: self.me,
            })
        };
        let others = self.table.iter().enumerate().filter_map(update);
        std::iter::once(self.own_update()).chain(others).collect()
    }

    /// Merges a peer's table. As in memberlist, its dead members are only suspected.
    pub fn merge(&mut self, now: Instant, table: &[Update], effects: &mut Effects) {
        for update in table {
            let mut update = *update;
            if update.view != View::Alive {
                update.view = View::Suspect;
                update.accuser = self.me;
            }
            self.apply(now, update, effects);
        }
    }
}
