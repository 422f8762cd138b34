//! The ledger of the problems that a handler or webhook (a *target*) was told about.
//!
//! A key, such as `member-dead/n3`, names a problem. Its *sequence* counts the changes: 1 when the problem begins, 2
//! when it ends, 3 when it returns. An odd sequence thus means that the problem is open. Two ledgers merge by taking
//! the higher one, in any order. An ended problem stays for a while, so that an older ledger cannot open it again.
//!
//! A problem is either an agent's *own*, which only that agent can know of, or the *cluster's*, which several may send.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::key::Key;
use crate::daemon::handlers::Receipts;
use crate::daemon::os::unix_seconds;
use crate::util::mutex::locked;

/// The time for which an ended problem stays. It exceeds the longest pause between two attempts at a delivery, so that
/// a retry can still see that another agent has delivered the same change meanwhile.
const ENDED_KEPT: Duration = Duration::from_hours(2);

/// The latest change of a problem.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    sequence: u32,
    unix_s: u64,
}

impl Entry {
    fn is_open(self) -> bool {
        self.sequence % 2 == 1
    }

    fn has_expired(self) -> bool {
        !self.is_open() && self.unix_s.saturating_add(ENDED_KEPT.as_secs()) < unix_seconds()
    }
}

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Ledger(BTreeMap<Key, Entry>);

impl Ledger {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of changes of `key`.
    pub(super) fn sequence(&self, key: &Key) -> u32 {
        self.0.get(key).map_or(0, |entry| entry.sequence)
    }

    pub(super) fn is_open(&self, key: &Key) -> bool {
        self.0.get(key).is_some_and(|entry| entry.is_open())
    }

    pub(super) fn open_keys(&self) -> impl Iterator<Item = &Key> {
        self.0.keys().filter(|key| self.is_open(key))
    }

    /// Records a change that happens now, unless the ledger has it already.
    pub(super) fn note(&mut self, key: Key, sequence: u32) {
        if sequence > self.sequence(&key) {
            let unix_s = unix_seconds();
            self.0.insert(key, Entry { sequence, unix_s });
        }
    }

    pub(super) fn merge(&mut self, other: &Ledger) {
        for (key, &entry) in &other.0 {
            let known = self.0.entry(key.clone()).or_insert(entry);
            *known = entry.max(*known);
        }
    }

    /// The entries about the cluster's problems.
    pub(super) fn of_cluster(&self) -> Ledger {
        let mut ledger = self.clone();
        ledger.0.retain(|key, _| !key.is_own());
        ledger
    }
}

/// The ledgers of one target.
#[derive(Default, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    /// The changes that any agent has delivered.
    pub(super) delivered: Ledger,
    /// The later changes that this agent has put into its outbox. A restart or a change of the target forgets them, so
    /// that those of a *parked* message, whose attempts have all failed, are sent again.
    #[serde(skip)]
    pub(super) queued: Ledger,
}

impl Record {
    /// The ledger that the target has once this agent's outbox is empty.
    pub(super) fn told(&self) -> Ledger {
        let mut told = self.delivered.clone();
        told.merge(&self.queued);
        told
    }

    /// Drops the queued changes that have been delivered, and the ends that have expired.
    ///
    /// A delivered end stays while its key `is_open_elsewhere`, in another agent's ledger. The next merge would
    /// otherwise open the problem again.
    pub(super) fn prune(&mut self, is_open_elsewhere: impl Fn(&Key) -> bool) {
        let Record { delivered, queued } = self;
        queued.0.retain(|key, entry| {
            // An expired end stays while the target believes the problem open. It would otherwise be queued again.
            let is_obsolete = entry.has_expired() && !delivered.is_open(key);
            entry.sequence > delivered.sequence(key) && !is_obsolete
        });
        delivered
            .0
            .retain(|key, entry| !entry.has_expired() || is_open_elsewhere(key));
    }

    /// Drops the delivered changes of the cluster's problems, once this agent no longer sends those.
    pub(super) fn forget_cluster(&mut self) {
        self.delivered.0.retain(|key, _| key.is_own());
    }
}

/// The records of all targets, by name. The delivery tasks consult and update them too.
#[derive(Default)]
pub(crate) struct Records {
    by_target: Mutex<BTreeMap<String, Record>>,
    delivery: Notify,
}

impl Records {
    pub(super) fn edit<T>(&self, target: &str, edit: impl FnOnce(&mut Record) -> T) -> T {
        edit(locked(&self.by_target).entry(target.into()).or_default())
    }

    pub(super) fn encode(&self) -> String {
        serde_json::json!(*locked(&self.by_target)).to_string()
    }

    /// Adds the `saved` records, and keeps only those of `targets`. Unreadable records are ignored, which only makes
    /// the agent send the open problems again.
    pub(super) fn restore(&self, saved: &str, targets: &[&str]) {
        let saved: BTreeMap<String, Record> = serde_json::from_str(saved).unwrap_or_default();
        for (target, saved) in saved {
            self.edit(&target, |record| record.delivered.merge(&saved.delivered));
        }

        let mut records = locked(&self.by_target);
        records.retain(|target, _| targets.contains(&target.as_str()));
        for record in records.values_mut() {
            record.queued = Ledger::default();
        }
    }

    /// Waits until this agent has delivered a message.
    pub(super) async fn delivery(&self) {
        self.delivery.notified().await;
    }
}

/// The keys and sequences in the body of a delivery. Returns `None` for an event, which the same target may receive.
fn changes_in(body: &str) -> Option<Vec<(Key, u32)>> {
    #[derive(Deserialize)]
    struct Change {
        key: Key,
        sequence: u32,
    }
    #[derive(Deserialize)]
    struct Body {
        problems: Vec<Change>,
    }
    let changes = serde_json::from_str::<Body>(body)
        .ok()?
        .problems
        .into_iter();
    Some(
        changes
            .map(|change| (change.key, change.sequence))
            .collect(),
    )
}

impl Receipts for Records {
    fn is_delivered(&self, target: &str, body: &str) -> bool {
        changes_in(body).is_some_and(|changes| {
            self.edit(target, |record| {
                let has =
                    |(key, sequence): &(Key, u32)| record.delivered.sequence(key) >= *sequence;
                changes.iter().all(has)
            })
        })
    }

    fn note_delivered(&self, target: &str, body: &str) {
        for (key, sequence) in changes_in(body).into_iter().flatten() {
            self.edit(target, |record| record.delivered.note(key, sequence));
            self.delivery.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> Key {
        Key("member-dead/n2".into())
    }

    fn old(sequence: u32) -> Ledger {
        Ledger(
            [(
                key(),
                Entry {
                    sequence,
                    unix_s: 0,
                },
            )]
            .into(),
        )
    }

    #[test]
    fn an_old_end_stays_only_while_another_ledger_could_open_the_problem_again() {
        let mut record = Record {
            delivered: old(2),
            ..Record::default()
        };
        record.delivered.merge(&old(1));
        record.prune(|_| true);
        assert_eq!(record.delivered, old(2));
        record.prune(|_| false);
        assert!(record.delivered.is_empty());
    }

    #[test]
    fn an_open_problem_and_its_undelivered_end_never_expire() {
        let mut record = Record {
            delivered: old(1),
            queued: old(2),
        };
        record.prune(|_| false);
        assert_eq!((record.delivered, record.queued), (old(1), old(2)));
    }

    #[test]
    fn a_message_is_needed_while_any_of_its_changes_is_undelivered() {
        let one = r#"{"problems":[{"key":"a","sequence":1}]}"#;
        let both = r#"{"problems":[{"key":"a","sequence":1},{"key":"b","sequence":1}]}"#;
        let records = Records::default();
        records.note_delivered("ops", one);
        assert!(records.is_delivered("ops", one));
        assert!(!records.is_delivered("ops", both));
        assert!(!records.is_delivered("mail", one));
        assert!(!records.is_delivered("ops", r#"{"kind":"user"}"#));
    }

    #[test]
    fn a_changed_target_is_told_again_what_was_only_queued() {
        let records = Records::default();
        records.edit("ops", |record| record.queued = old(1));
        records.restore(&records.encode(), &["ops"]);
        assert!(records.edit("ops", |record| record.told()).is_empty());
    }

    #[test]
    fn the_stored_format_stays_readable() {
        let saved = r#"{"ops":{"delivered":{"member-dead/n2":{"sequence":1,"unix_s":0}}}}"#;
        let records = Records::default();
        records.restore(saved, &["ops"]);
        assert_eq!(records.edit("ops", |record| record.told()), old(1));
        assert_eq!(records.encode(), saved);
    }
}
