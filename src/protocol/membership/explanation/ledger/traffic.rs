//! Counts the successes and failures of the application's own requests to each member, as the application reports them.
//! They appear in explanations, and never change a status.

use crate::member::NameHash;
use crate::time::Instant;
use crate::util::sorted::SortedMap;

/// The maximum number of tracked members. The least recently reported is evicted.
pub const TRAFFIC_MAX: usize = 256;

/// The application's successes and failures with one member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TrafficNote {
    pub answered: u64,
    pub failed: u64,
    pub answered_at: Option<Instant>,
    pub failed_at: Option<Instant>,
    /// The value of the ledger's write counter at the latest report. The lowest one marks the member to evict.
    pub(super) revision: u64,
}

/// The reported traffic of all members.
#[derive(Clone, Debug, Default)]
pub(super) struct TrafficLog(SortedMap<NameHash, TrafficNote>);

impl TrafficLog {
    pub(super) fn note(
        &mut self,
        member: NameHash,
        (answered, failed): (u32, u32),
        (now, revision): (Instant, u64),
    ) {
        let note = self.0.get_or_insert_with(member, Default::default);
        note.revision = revision;
        note.answered = note.answered.saturating_add(answered.into());
        note.failed = note.failed.saturating_add(failed.into());

        if answered > 0 {
            note.answered_at = Some(now);
        }
        if failed > 0 {
            note.failed_at = Some(now);
        }

        if self.0.len() > TRAFFIC_MAX {
            let oldest = self.0.iter().min_by_key(|(_, held)| held.revision);
            if let Some((&oldest, _)) = oldest {
                self.0.remove(&oldest);
            }
        }
    }

    pub(super) fn get(&self, member: NameHash) -> Option<&TrafficNote> {
        self.0.get(&member)
    }

    pub(super) fn forget(&mut self, member: NameHash) {
        self.0.remove(&member);
    }

    /// Each member with the ledger revision of its latest report.
    pub(super) fn revisions(&self) -> impl Iterator<Item = (NameHash, u64)> {
        self.0.iter().map(|(&member, held)| (member, held.revision))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_add_up_and_the_oldest_make_room() {
        let member = |n: usize| NameHash::from_wire((n as u64).to_be_bytes());
        let at = Instant::ORIGIN;
        let mut ledgers = TrafficLog::default();
        for revision in 0..3 {
            ledgers.note(member(0), (2, 0), (at, revision));
        }
        let note = *ledgers.get(member(0)).expect("kept");
        assert_eq!((note.answered, note.failed), (6, 0));
        assert_eq!((note.answered_at, note.failed_at), (Some(at), None));
        for n in 1..=TRAFFIC_MAX {
            ledgers.note(member(n), (0, 1), (at, 3 + n as u64));
        }
        assert_eq!(ledgers.get(member(0)), None);
        assert_eq!(ledgers.revisions().count(), TRAFFIC_MAX);
    }
}
