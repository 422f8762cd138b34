//! Sparklines of each member's recent phi (the failure detector's suspicion level) and round-trip time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::cli::client::requests::Member;

/// Samples per member, which is the width of a sparkline.
pub(super) const SAMPLES_MAX: usize = 16;
/// Maximum number of members with a history, which bounds the memory. The first by name are kept.
const MEMBERS_MAX: usize = 4096;
/// Minimum sampling interval. The agent refreshes its values once a second, and this is a little less so that a
/// response that comes slightly early is not skipped.
const PERIOD: Duration = Duration::from_millis(900);
/// Full scale for phi, roughly the threshold for declaring a member dead.
const PHI_FULL: f64 = 10.0;
/// Minimum full scale for RTT, in milliseconds, so that the jitter of a fast network does not fill the bars.
const RTT_FULL_MIN: f64 = 1.0;

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// The latest samples of one member, the oldest first.
#[derive(Clone, Debug, Default)]
struct Samples {
    phi: VecDeque<f64>,
    /// In milliseconds. `None` means that there was no measurement, and is drawn as a blank.
    rtt: VecDeque<Option<f64>>,
}

/// The latest samples of all members.
#[derive(Clone, Debug, Default)]
pub(super) struct Histories {
    all: BTreeMap<String, Samples>,
    /// When the last sample was taken, measured from the start of the program.
    taken: Option<Duration>,
}

impl Histories {
    /// Records a sample if one is due, and drops members that are no longer listed.
    pub(super) fn take(&mut self, members: &[Member], now: Duration) {
        if self.taken.is_some_and(|taken| now < taken + PERIOD) {
            return;
        }
        self.taken = Some(now);
        let mut before = std::mem::take(&mut self.all);
        for member in members.iter().take(MEMBERS_MAX) {
            let mut samples = before.remove(&*member.name).unwrap_or_default();
            push(&mut samples.phi, member.phi);
            push(&mut samples.rtt, member.rtt_ms);
            self.all.insert(member.name.to_string(), samples);
        }
    }

    /// The phi sparkline of a member.
    pub(super) fn phi(&self, member: &str) -> String {
        let samples = self.all.get(member).map(|samples| &samples.phi);
        let bar = |&phi: &f64| bar(phi / PHI_FULL);
        samples.into_iter().flatten().map(bar).collect()
    }

    /// The RTT sparkline of a member, scaled to its largest sample.
    pub(super) fn rtt(&self, member: &str) -> String {
        let samples = self.all.get(member).map(|samples| &samples.rtt);
        let all = || samples.into_iter().flatten();
        let longest = all().flatten().copied().fold(RTT_FULL_MIN, f64::max);
        all()
            .map(|rtt| rtt.map_or(' ', |rtt| bar(rtt / longest)))
            .collect()
    }
}

fn push<T>(samples: &mut VecDeque<T>, sample: T) {
    if samples.len() >= SAMPLES_MAX {
        samples.pop_front();
    }
    samples.push_back(sample);
}

/// The bar for a fraction of full scale.
fn bar(share: f64) -> char {
    let index = (share * (BARS.len() - 1) as f64).round();
    BARS[(index.max(0.0) as usize).min(BARS.len() - 1)]
}

#[cfg(test)]
mod tests {
    use super::super::model::tests::member;
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn bars_follow_the_samples_and_are_bounded() {
        let mut histories = Histories::default();
        let mut n1 = member("n1", "alive");
        for second in 0..100 {
            n1.phi = second as f64 / 9.9;
            n1.rtt_ms = (second % 2 == 0).then_some(4.0);
            histories.take(&[n1.clone()], at(second));
            histories.take(&[n1.clone()], at(second) + Duration::from_millis(100));
        }
        let phi = histories.phi("n1");
        assert_eq!(phi.chars().count(), SAMPLES_MAX);
        assert!(phi.starts_with('▇') && phi.ends_with('█'), "{phi}");
        assert_eq!(histories.rtt("n1"), "█ ".repeat(SAMPLES_MAX / 2));
        histories.take(&[member("n2", "alive")], at(200));
        assert_eq!(histories.phi("n1"), "");
        assert_eq!((bar(-1.0), bar(f64::NAN), bar(1e9)), ('▁', '▁', '█'));
    }

    #[test]
    fn the_number_of_histories_is_bounded() {
        let many: Vec<Member> = (0..MEMBERS_MAX + 9)
            .map(|n| member(&format!("n{n}"), "alive"))
            .collect();
        let mut histories = Histories::default();
        histories.take(&many, at(0));
        assert_eq!(histories.all.len(), MEMBERS_MAX);
    }
}
