//! Failure detector statistics since startup.

use std::time::{Duration, SystemTime};

use crate::member::{NodeName, Status};
use crate::protocol::{Event, EventKind};
use crate::util::sorted::SortedMap;

/// Ratio between consecutive histogram buckets.
const BUCKET_RATIO: f64 = 1.02;
/// Durations are clamped between this and one hour, which gives at most 765 buckets.
const SHORTEST: Duration = Duration::from_millis(1);
const LONGEST: Duration = Duration::from_hours(1);

/// A false suspicion or death.
#[derive(Clone, Debug, PartialEq)]
pub struct Mistake {
    /// The member concerned.
    pub member: NodeName,
    /// Suspect or dead.
    pub status: Status,
    /// The duration of the wrong status.
    pub lasted: Duration,
    /// The time at which it was corrected.
    pub ended: SystemTime,
}

/// Failure detector statistics since startup. The node's counters have the numbers of suspicions
/// and false deaths.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quality {
    /// Deaths that this node itself declared.
    pub detections: u64,
    /// Median silence before those deaths were declared, accurate to 2 %.
    pub detection_p50: Option<Duration>,
    /// The 99th percentile of that silence.
    pub detection_p99: Option<Duration>,
    /// The latest false suspicion or death.
    pub last_mistake: Option<Mistake>,
}

/// Accumulates the data for [`Quality`].
#[derive(Debug, Default)]
pub(in crate::node) struct Record {
    /// Histogram of detection times: the number of deaths by `bucket`.
    silences: SortedMap<u32, u64>,
    last_mistake: Option<Mistake>,
}

impl Record {
    pub(in crate::node) fn note(&mut self, event: &Event, now: SystemTime) {
        match event {
            Event::Member(change) if change.kind == EventKind::MemberDead => {
                // The rule "own" marks a death that this node declared, as opposed to one that it learnt by gossip.
                let evidence = change.evidence.as_ref();
                if let Some(evidence) = evidence.filter(|evidence| evidence.rule == "own") {
                    *self
                        .silences
                        .get_or_insert_with(bucket(evidence.silence), Default::default) += 1;
                }
            }
            Event::Mistake {
                member,
                status,
                lasted,
            } => {
                self.last_mistake = Some(Mistake {
                    member: member.clone(),
                    status: *status,
                    lasted: *lasted,
                    ended: now,
                });
            }
            _ => {}
        }
    }

    pub(in crate::node) fn quality(&self) -> Quality {
        Quality {
            detections: self.silences.values().sum(),
            detection_p50: self.quantile(0.5),
            detection_p99: self.quantile(0.99),
            last_mistake: self.last_mistake.clone(),
        }
    }

    fn quantile(&self, share: f64) -> Option<Duration> {
        let all: u64 = self.silences.values().sum();
        let rank = ((all as f64 * share).ceil() as u64).max(1);
        let mut counted = 0;
        let mut bucket_counts = self.silences.iter();
        let (&found, _) = bucket_counts.find(|&(_, &count)| {
            counted += count;
            counted >= rank
        })?;
        Some(SHORTEST.mul_f64(BUCKET_RATIO.powi(found.cast_signed())))
    }
}

/// The index of the histogram bucket for `length`. Bucket `i` ends at `SHORTEST * BUCKET_RATIO^i`.
fn bucket(length: Duration) -> u32 {
    let times = length.clamp(SHORTEST, LONGEST).as_secs_f64() / SHORTEST.as_secs_f64();
    (times.ln() / BUCKET_RATIO.ln()).ceil() as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::{Generation, Incarnation};
    use crate::protocol::{Evidence, MemberEvent};

    fn death(rule: &'static str, silence: Duration) -> Event {
        Event::Member(MemberEvent {
            kind: EventKind::MemberDead,
            member: "n3".parse().expect("valid"),
            address: None,
            rival: None,
            generation: Generation(1),
            incarnation: Incarnation(0),
            from: Some(Status::Suspect),
            to: Status::Dead,
            evidence: Some(Evidence::new(rule, silence)),
        })
    }

    #[test]
    fn quantiles_cover_only_local_detections() {
        let mut record = Record::default();
        assert_eq!(record.quality(), Quality::default());
        let now = SystemTime::UNIX_EPOCH;
        for tenths in 1..=100 {
            record.note(&death("own", Duration::from_millis(100 * tenths)), now);
        }
        record.note(&death("told", Duration::from_secs(60)), now);
        let quality = record.quality();
        assert_eq!(quality.detections, 100);
        for (found, expected) in [(quality.detection_p50, 5.0), (quality.detection_p99, 9.9)] {
            let ratio = found.expect("some").as_secs_f64() / expected;
            assert!((1.0..BUCKET_RATIO).contains(&ratio), "{ratio}");
        }
        for length in [Duration::ZERO, Duration::MAX] {
            record.note(&death("own", length), now);
        }
        assert_eq!(record.quality().detections, 102);
    }
}
