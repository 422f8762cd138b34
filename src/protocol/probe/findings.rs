//! How members answer when they are asked by every way at once, on demand.
//!
//! What watches the paths all the time takes minutes until it is sure. Who looks for a fault wants
//! to know now: each member gets a short datagram, the largest, a stream, and a request to ask
//! back.

use std::time::Duration;

use crate::member::NameHash;
use crate::protocol::outbox::Inquiry;
use crate::sorted::SortedMap;
use crate::time::Instant;

/// Members asked in one examination: a larger cluster is asked in several, in turn.
pub const EXAMINED_MAX: usize = 64;
/// Streams that this node has open at a time to members that asked to be asked back.
pub const CALL_BACKS_MAX: usize = 16;
/// Time from the beginning of one examination to that of the next, at least.
const PACE: Duration = Duration::from_secs(1);
/// Time from one round of questions to the next, and how many rounds there are: one lost datagram
/// is no fault.
pub const ROUND: Duration = Duration::from_millis(400);
const ROUNDS: u32 = 5;
/// How long an examination takes at most: what is not answered by then is not answered.
const LENGTH: Duration = Duration::from_secs(4);
/// Sizes of datagrams that are tried where the largest is not answered, in bytes. Below the last
/// one nothing would be left for news.
const SIZES: [u16; 4] = [1280, 1024, 768, 512];

/// What is known of one member so far.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// See [`PathReport`](crate::protocol::outbox::PathReport), as for the rest.
    pub datagram: Option<Duration>,
    pub largest_bytes: usize,
    pub largest_answered: bool,
    pub stream: Option<Duration>,
    pub back: bool,
    pub back_by_stream: bool,
    /// It answered for a stream without having opened one: it does not know how.
    pub streams_unknown: bool,
    pub heard: bool,
    pub clock_ahead: Option<i32>,
}

/// An examination under way, or due.
#[derive(Clone, Debug)]
struct Running {
    begins: Instant,
    round: u32,
    members: SortedMap<NameHash, Findings>,
}

/// The examination, and whose turn it is in the next one.
#[derive(Clone, Debug, Default)]
pub struct Diagnosis {
    running: Option<Running>,
    next_begins: Option<Instant>,
    last: Option<NameHash>,
}

impl Findings {
    fn is_complete(&self) -> bool {
        self.datagram.is_some()
            && self.largest_answered
            && self.stream.is_some()
            && self.back
            && (self.back_by_stream || self.streams_unknown)
    }

    /// What to ask in this round, in which datagrams have at most `largest` bytes.
    fn questions(&self, round: u32, largest: u16) -> Vec<Inquiry> {
        let mut all = Vec::new();
        // A stream is opened again by the system itself, as long as the question lasts.
        let opens = round == 0;
        let short = [
            (self.datagram.is_none(), Inquiry::Datagram),
            (!self.largest_answered, Inquiry::Largest),
            (opens, Inquiry::Stream),
            (!self.back, Inquiry::Back),
            (
                opens || (round == 2 && !self.back_by_stream),
                Inquiry::BackByStream,
            ),
        ];
        all.extend(short.iter().filter(|it| it.0).map(|it| it.1));
        if round > 0 && !self.largest_answered {
            let sizes = [largest].into_iter().chain(SIZES);
            let open =
                sizes.filter(|&size| size <= largest && usize::from(size) > self.largest_bytes);
            all.extend(open.map(Inquiry::Sized));
        }
        all
    }
}

impl Diagnosis {
    /// Whether one is under way or due.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Discards the running diagnosis. Returns whether there was one.
    pub fn abort(&mut self) -> bool {
        self.running.take().is_some()
    }

    /// Begins one of the `active` members, which are sorted, as soon as that may be; returns when.
    pub fn begin(&mut self, now: Instant, active: &[NameHash]) -> Instant {
        let begins = self.next_begins.map_or(now, |next| next.max(now));
        self.next_begins = Some(begins + PACE);
        let after = active.partition_point(|&member| Some(member) <= self.last);
        let turn = active[after..].iter().chain(&active[..after]);
        let chosen: Vec<NameHash> = turn.copied().take(EXAMINED_MAX).collect();
        self.last = chosen.last().copied().or(self.last);
        self.running = Some(Running {
            begins,
            round: 0,
            members: chosen
                .into_iter()
                .map(|member| (member, Findings::default()))
                .collect(),
        });
        begins
    }

    /// What to ask now, and whom; nothing more after the last round.
    pub fn next_round(&mut self, largest: u16) -> Vec<(NameHash, Inquiry)> {
        let Some(running) = &mut self.running else {
            return Vec::new();
        };
        let round = running.round;
        running.round += 1;
        if round >= ROUNDS {
            return Vec::new();
        }
        let members = running.members.iter();
        members
            .flat_map(|(&member, findings)| {
                let questions = findings.questions(round, largest).into_iter();
                questions.map(move |asked| (member, asked))
            })
            .collect()
    }

    /// What is known of `member`, to be added to; none where it is not asked.
    pub fn of(&mut self, member: NameHash) -> Option<&mut Findings> {
        self.running.as_mut()?.members.get_mut(&member)
    }

    /// What was found, once everybody has answered everything or the time is over.
    pub fn take_ended(&mut self, now: Instant) -> Option<SortedMap<NameHash, Findings>> {
        let ended = |running: &mut Running| {
            running.round > 0
                && (now >= running.begins + LENGTH
                    || running.members.values().all(Findings::is_complete))
        };
        Some(self.running.take_if(ended)?.members)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    const NOW: Instant = Instant::from_nanos(1_000_000_000);

    #[test]
    fn a_large_cluster_is_asked_in_turns_and_not_too_often() {
        let active: Vec<NameHash> = (0..150).map(who).collect();
        let mut examination = Diagnosis::default();
        let mut asked = BTreeMap::<NameHash, u32>::new();
        for turn in 0..3 {
            let begins = examination.begin(NOW, &active);
            assert_eq!(begins, NOW + turn * PACE);
            for (member, asked_by) in examination.next_round(1400) {
                *asked.entry(member).or_default() += u32::from(asked_by == Inquiry::Datagram);
            }
            let ended = examination.take_ended(begins + LENGTH).expect("over");
            assert_eq!(ended.len(), EXAMINED_MAX);
        }
        assert_eq!(asked.len(), 150);
        assert_eq!(asked.values().sum::<u32>(), 3 * EXAMINED_MAX as u32);
    }

    #[test]
    fn only_what_is_not_answered_is_asked_again_and_never_for_ever() {
        let mut examination = Diagnosis::default();
        examination.begin(NOW, &[who(1)]);
        let questions = |examination: &mut Diagnosis| -> Vec<Inquiry> {
            let round = examination.next_round(1400);
            round.into_iter().map(|(_, asked)| asked).collect()
        };
        let first = questions(&mut examination);
        assert_eq!(first.len(), 5);
        let findings = examination.of(who(1)).expect("asked");
        findings.datagram = Some(ROUND);
        findings.back = true;
        findings.largest_bytes = 768;
        let sized = [1400, 1280, 1024].map(Inquiry::Sized);
        let expected = [&[Inquiry::Largest], &sized[..]].concat();
        assert_eq!(questions(&mut examination), expected);
        assert!(questions(&mut examination).contains(&Inquiry::BackByStream));
        let rounds = (0..100).filter(|_| !questions(&mut examination).is_empty());
        assert_eq!(rounds.count(), ROUNDS as usize - 3);
        assert!(examination.take_ended(NOW + LENGTH / 2).is_none());
        assert!(examination.take_ended(NOW + LENGTH).is_some());
        assert!(!examination.is_running());
    }

    #[test]
    fn it_ends_when_all_have_answered_everything() {
        let mut examination = Diagnosis::default();
        examination.begin(NOW, &[who(1)]);
        assert!(examination.take_ended(NOW).is_none(), "not begun");
        examination.next_round(1400);
        *examination.of(who(1)).expect("asked") = Findings {
            datagram: Some(ROUND),
            largest_answered: true,
            stream: Some(ROUND),
            back: true,
            streams_unknown: true,
            ..Findings::default()
        };
        assert!(examination.of(who(2)).is_none());
        assert!(examination.take_ended(NOW).is_some());
    }
}
