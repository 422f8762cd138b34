//! The latest reachability report of each observer.
//!
//! An *observer* is a member that reports which running members it cannot reach. It numbers its reports. It sends a new
//! one after a change and refreshes non-empty ones periodically. Reports expire, so those of departed observers vanish
//! and delayed ones are ignored.

use std::time::Duration;

use crate::member::NameHash;
use crate::time::Instant;
use crate::util::sorted::SortedMap;
use crate::wire::{Age, Centiseconds, GenerationLow, ReachReport, Unreached};

/// The maximum number of stored reports. Like the next limit, it only bounds memory and traffic when very many paths
/// are broken.
const OBSERVERS_MAX: usize = 256;
/// The maximum number of members in one report.
const SUBJECTS_MAX: usize = 16;
/// The refresh interval of a non-empty report.
const REFRESH: Duration = Duration::from_secs(30);
/// The minimum time between changed reports, which limits the traffic that a flapping path causes.
const CHANGE_GAP: Duration = Duration::from_secs(2);
/// The lifetime of a report: three missed refreshes.
const EXPIRY: Duration = Duration::from_secs(100);
/// The maximum jump in the number of a forwarded report. Without a limit, a forged report could take a number that its
/// observer can never exceed. Direct reports are not limited.
const MISSED_MAX: u32 = 10_000;
/// The base number of transmissions of a report, and those added per doubling of the cluster.
const TRANSMITS: u32 = 3;
const TRANSMITS_PER_DOUBLING: u32 = 2;

/// The source of a report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ReportSource {
    /// Forwarded by another member.
    Forwarded,
    /// Sent by the observer itself.
    Direct,
}

/// One report.
#[derive(Clone, Debug)]
pub struct Report {
    /// The observer's generation. Report numbers are compared only within one.
    pub generation: GenerationLow,
    number: u32,
    source: ReportSource,
    made: Instant,
    /// The number of messages on which the report is still to be piggybacked.
    transmits: u32,
    /// The unreachable members, each with the time at which its path became blocked.
    pub unreached: Vec<(Unreached, Instant)>,
}

/// The reports of all observers, including this node.
#[derive(Clone, Debug, Default)]
pub struct ReachReports {
    reports: SortedMap<NameHash, Report>,
    /// The number of this node's latest report, or a higher one that the next report must exceed.
    number: u32,
}

/// The result of merging a report.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Merged {
    /// The report was stored.
    Kept,
    /// The report was not new, or has expired.
    Known,
    /// The report's number jumped too far, or there was no room for another observer.
    Refused,
}

impl ReachReports {
    /// Updates the local report if `unreached` has changed or a refresh is due. `size` is that of the cluster.
    pub fn observe(
        &mut self,
        now: Instant,
        (own, generation): (NameHash, GenerationLow),
        mut unreached: Vec<(Unreached, Instant)>,
        size: usize,
    ) {
        unreached.truncate(SUBJECTS_MAX);
        let is_due = match self.reports.get(&own) {
            None => !unreached.is_empty(),
            // `supersede` has raised the number: a stale or forged report in this node's name must be replaced.
            Some(held) if held.number < self.number => true,
            Some(held) => {
                let age = now.since(held.made);
                let changed = !held.same_content(&unreached);
                (changed && age >= CHANGE_GAP) || (!unreached.is_empty() && age >= REFRESH)
            }
        };

        if is_due {
            self.number = self.number.saturating_add(1);
            let report = Report {
                generation,
                number: self.number,
                source: ReportSource::Direct,
                made: now,
                transmits: transmits(size),
                unreached,
            };
            self.reports.insert(own, report);
        }
    }

    /// Merges the report of another observer.
    pub fn merge(
        &mut self,
        now: Instant,
        report: &ReachReport,
        source: ReportSource,
        size: usize,
    ) -> Merged {
        let Some(age) = report.age.duration().filter(|age| *age < EXPIRY) else {
            return Merged::Known;
        };

        if let Some(held) = self.reports.get(&report.observer)
            && held.generation == report.generation
        {
            // The observer's own report replaces a forwarded one even if its number is lower, because that one may be
            // forged.
            let is_more_direct = source > held.source;
            let corrected = is_more_direct && report.number < held.number;
            if report.number <= held.number && !corrected {
                return Merged::Known;
            }
            if source == ReportSource::Forwarded && report.number - held.number > MISSED_MAX {
                return Merged::Refused;
            }
        }
        if !self.has_room_for(report.observer) {
            return Merged::Refused;
        }

        // A path's age counts back from the making of the report, and the report's age from now.
        let since = |incoming: &Unreached| (*incoming, now.before(age + incoming.age.duration()));
        let kept = Report {
            generation: report.generation,
            number: report.number,
            source,
            made: now.before(age),
            transmits: transmits(size),
            unreached: report.unreached.iter().map(since).collect(),
        };
        self.reports.insert(report.observer, kept);
        Merged::Kept
    }

    /// Makes the next local report supersede a stale or forged one with this `number`.
    pub fn supersede(&mut self, number: u32) {
        if number > self.number && number - self.number <= MISSED_MAX {
            self.number = number;
        }
    }

    fn has_room_for(&self, observer: NameHash) -> bool {
        self.reports.len() < OBSERVERS_MAX || self.reports.contains_key(&observer)
    }

    /// The reports to piggyback, least transmitted first.
    #[must_use]
    pub fn to_piggyback(&self, now: Instant) -> Vec<ReachReport> {
        let mut to_piggyback: Vec<_> = self
            .reports
            .iter()
            .filter(|(_, report)| report.transmits > 0)
            .collect();
        to_piggyback.sort_by_key(|(_, report)| std::cmp::Reverse(report.transmits));
        let to_wire = |(&observer, report): (&NameHash, &Report)| report.to_wire(observer, now);
        to_piggyback.into_iter().map(to_wire).collect()
    }

    /// Records that the report of `observer` was piggybacked.
    pub fn piggybacked(&mut self, observer: NameHash) {
        if let Some(report) = self.reports.get_mut(&observer) {
            report.transmits = report.transmits.saturating_sub(1);
        }
    }

    /// Drops expired reports and those whose observer fails `is_current`.
    pub fn sweep(&mut self, now: Instant, is_current: impl Fn(NameHash, GenerationLow) -> bool) {
        self.reports.retain(|&observer, report| {
            now.since(report.made) < EXPIRY && is_current(observer, report.generation)
        });
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.reports.is_empty()
    }

    /// The report of `observer`.
    #[must_use]
    pub fn get(&self, observer: NameHash) -> Option<&Report> {
        self.reports.get(&observer)
    }

    /// All reports, in the order of their observers' hashes.
    pub fn iter(&self) -> impl Iterator<Item = (NameHash, &Report)> {
        self.reports
            .iter()
            .map(|(&observer, report)| (observer, report))
    }
}

impl Report {
    /// Whether `unreached` lists the same members, blocked in the same ways. Ages are ignored.
    fn same_content(&self, unreached: &[(Unreached, Instant)]) -> bool {
        let key = |(incoming, _): &(Unreached, Instant)| (incoming.subject, incoming.ways);
        self.unreached.iter().map(key).eq(unreached.iter().map(key))
    }

    /// The report in its wire form, which has ages instead of times.
    fn to_wire(&self, observer: NameHash, now: Instant) -> ReachReport {
        let with_age = |&(unreached, since): &(Unreached, Instant)| Unreached {
            age: Age::from_duration(self.made.since(since)),
            ..unreached
        };
        ReachReport {
            observer,
            generation: self.generation,
            number: self.number,
            age: Centiseconds::from_duration(now.since(self.made)),
            unreached: Vec::from_iter(self.unreached.iter().map(with_age)).into(),
        }
    }
}

/// The number of times each node transmits a report in a cluster of `size`.
fn transmits(size: usize) -> u32 {
    TRANSMITS + TRANSMITS_PER_DOUBLING * size.max(1).ilog2()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Ways;

    const SECOND: Duration = Duration::from_secs(1);
    const LIFE: GenerationLow = GenerationLow(1);

    fn who(n: u64) -> NameHash {
        NameHash::from_wire(n.to_be_bytes())
    }

    fn begin() -> Instant {
        Instant::ORIGIN + 1000 * SECOND
    }

    fn unreached(subject: u64) -> Unreached {
        Unreached {
            subject: who(subject),
            ways: Ways {
                datagrams_lost: true,
                ..Ways::default()
            },
            age: Age(0),
        }
    }

    fn incoming(observer: u64, number: u32, subjects: &[u64]) -> ReachReport {
        ReachReport {
            observer: who(observer),
            generation: LIFE,
            number,
            age: Centiseconds(0),
            unreached: subjects
                .iter()
                .map(|&n| unreached(n))
                .collect::<Vec<_>>()
                .into(),
        }
    }

    fn number(reports: &ReachReports, observer: u64) -> Option<u32> {
        reports
            .reports
            .get(&who(observer))
            .map(|report| report.number)
    }

    #[test]
    fn healthy_paths_produce_no_report() {
        let mut reports = ReachReports::default();
        reports.observe(begin(), (who(1), LIFE), Vec::new(), 20);
        assert!(reports.is_empty() && reports.to_piggyback(begin()).is_empty());
    }

    #[test]
    fn a_report_is_retransmitted_and_refreshed_until_empty() {
        let mut reports = ReachReports::default();
        let mut ridden = Vec::new();
        for second in 0..200 {
            let now = begin() + second * SECOND;
            let all = if second < 100 {
                vec![(unreached(2), begin())]
            } else {
                Vec::new()
            };
            reports.observe(now, (who(1), LIFE), all, 20);
            for report in reports.to_piggyback(now) {
                ridden.push((report.number, report.unreached.len()));
                reports.piggybacked(report.observer);
            }
        }
        let of = |wanted: u32| {
            ridden
                .iter()
                .filter(|(number, _)| *number == wanted)
                .count()
        };
        let each = transmits(20) as usize;
        assert_eq!([1, 2, 3, 4, 5, 6].map(of), [each, each, each, 10, each, 0]);
        assert!(ridden.contains(&(5, 0)), "the last one takes all back");
    }

    #[test]
    fn the_newest_report_of_an_observer_replaces_the_others_and_old_ones_vanish() {
        let mut reports = ReachReports::default();
        let now = begin();
        let merge = |reports: &mut ReachReports, report: &ReachReport, source| {
            reports.merge(now, report, source, 20)
        };
        assert_eq!(
            merge(
                &mut reports,
                &incoming(1, 5, &[2, 3]),
                ReportSource::Forwarded
            ),
            Merged::Kept
        );
        assert_eq!(
            merge(&mut reports, &incoming(1, 4, &[4]), ReportSource::Forwarded),
            Merged::Known
        );
        assert_eq!(
            merge(&mut reports, &incoming(1, 6, &[3]), ReportSource::Forwarded),
            Merged::Kept
        );
        let held = reports.reports.get(&who(1)).expect("reported");
        assert_eq!(held.unreached.len(), 1);
        let old = ReachReport {
            age: Centiseconds(10_000),
            ..incoming(1, 7, &[])
        };
        assert_eq!(
            merge(&mut reports, &old, ReportSource::Forwarded),
            Merged::Known
        );
        reports.sweep(now + EXPIRY, |_, _| true);
        assert!(reports.is_empty());
    }

    /// An observer must be able to replace any report forged in its name.
    #[test]
    fn made_up_reports_are_corrected_by_the_observer() {
        let mut reports = ReachReports::default();
        let now = begin();
        reports.merge(now, &incoming(1, 5, &[]), ReportSource::Direct, 20);
        let absurd = incoming(1, 5 + MISSED_MAX + 1, &[2]);
        assert_eq!(
            reports.merge(now, &absurd, ReportSource::Forwarded, 20),
            Merged::Refused
        );
        let made_up = incoming(1, 500, &[2]);
        assert_eq!(
            reports.merge(now, &made_up, ReportSource::Forwarded, 20),
            Merged::Kept
        );
        let word = incoming(1, 6, &[]);
        assert_eq!(
            reports.merge(now, &word, ReportSource::Forwarded, 20),
            Merged::Known
        );
        assert_eq!(
            reports.merge(now, &word, ReportSource::Direct, 20),
            Merged::Kept
        );
        assert_eq!(number(&reports, 1), Some(6));
        // The observer's next number exceeds the forged one.
        let mut own = ReachReports::default();
        own.observe(now, (who(1), LIFE), vec![(unreached(2), now)], 20);
        own.supersede(500);
        own.supersede(u32::MAX);
        own.observe(now, (who(1), LIFE), vec![(unreached(2), now)], 20);
        assert_eq!(number(&own, 1), Some(501));
    }

    #[test]
    fn reports_are_bounded_and_end_with_their_generation() {
        let mut reports = ReachReports::default();
        for observer in 0..1000 {
            reports.merge(
                begin(),
                &incoming(observer, 1, &[2]),
                ReportSource::Forwarded,
                20,
            );
        }
        assert_eq!(reports.reports.len(), OBSERVERS_MAX);
        let many = (0..100).map(|n| (unreached(n), begin())).collect();
        let mut own = ReachReports::default();
        own.observe(begin(), (who(1), LIFE), many, 20);
        let held = own.reports.get(&who(1)).expect("reported");
        assert_eq!(held.unreached.len(), SUBJECTS_MAX);
        reports.sweep(begin(), |observer, process| {
            observer == who(3) && process == LIFE
        });
        assert_eq!(
            reports
                .iter()
                .map(|(observer, _)| observer)
                .collect::<Vec<_>>(),
            [who(3)]
        );
    }

    #[test]
    fn ages_add_up_on_the_way() {
        let mut first = ReachReports::default();
        let since = begin().before(40 * SECOND);
        first.observe(begin(), (who(1), LIFE), vec![(unreached(2), since)], 20);
        let passed_on = first.to_piggyback(begin() + 3 * SECOND);
        let mut second = ReachReports::default();
        let now = begin() + 500 * SECOND;
        second.merge(now, &passed_on[0], ReportSource::Direct, 20);
        let (_, report) = second.iter().next().expect("one");
        assert_eq!(report.unreached[0].1, now.before(43 * SECOND));
    }
}
