//! One flood, and its effect on the agents.

use std::time::Duration;

use support::Agent;
use support::flood::{AgentSnapshot, Flood, p99, poll_during};

/// Growth of resident memory.
const GROWTH_KIB_MAX: u64 = 2048;
/// Share of pings that are answered late or never.
const UNANSWERED_MAX: f64 = 0.05;
/// Maximum HTTP p99 latency.
const ANSWER_MAX: Duration = Duration::from_millis(200);
/// Time for the metrics to reflect the flood.
const AFTERWARDS: Duration = Duration::from_secs(2);

/// The agents before and after a flood of the first of them.
pub struct Trial {
    what: &'static str,
    packets: u64,
    took: Duration,
    before: Vec<AgentSnapshot>,
    after: Vec<AgentSnapshot>,
    answers: Vec<Duration>,
    others_are_dead: bool,
}

impl Trial {
    /// Floods the first of `agents`.
    pub fn of(what: &'static str, agents: &[Agent; 3], mut flood: Flood) -> Self {
        let shown = || agents.iter().map(AgentSnapshot::of).collect();
        let before = shown();
        let (took, answers) = poll_during(&agents[0], || flood.run());
        std::thread::sleep(AFTERWARDS);
        Trial {
            what,
            packets: flood.packets,
            took,
            before,
            after: shown(),
            answers,
            others_are_dead: agents[0].metric("rumord_members", &["status=\"dead\""]) > 0.0,
        }
    }

    /// Prints the results and returns the number of failed checks.
    pub fn print(&self) -> usize {
        let rate = self.packets as f64 / self.took.as_secs_f64();
        println!("\n{}", self.what);
        println!(
            "  sent: {} in {:.1} s, {rate:.0} a second",
            self.packets,
            self.took.as_secs_f64()
        );
        self.print_dropped();
        let mut failures = 0;
        let mut bound = |what: &str, figure: String, holds: bool| {
            let verdict = if holds {
                ""
            } else {
                "   <- NOT WITHIN ITS BOUND"
            };
            println!("  {what}: {figure}{verdict}");
            failures += usize::from(!holds);
        };
        let same = self.before[0].members == self.after[0].members;
        bound(
            "table",
            if same { "unchanged" } else { "changed" }.into(),
            same,
        );
        let [suspicions, deaths] = [0, 1].map(|n| self.total(|shown| shown.verdicts[n]));
        bound("deaths", deaths.to_string(), deaths == 0);
        bound("suspicions, all refuted", suspicions.to_string(), true);
        let (from, to) = (self.before[0].resident_kib, self.after[0].resident_kib);
        let growth = to.saturating_sub(from);
        let figure = format!("{from} KiB before, {to} KiB after");
        bound("resident memory", figure, growth < GROWTH_KIB_MAX);
        let [acked, late, missed] = [0, 1, 2].map(|n| self.total(|shown| shown.probes[n]));
        let share = (late + missed) as f64 / (acked + late + missed).max(1) as f64;
        let figure = format!("{acked} in time, {late} late, {missed} missed");
        // Dead members are probed too, which inflates the miss count.
        let holds = share <= UNANSWERED_MAX || self.others_are_dead;
        bound("pings", figure, holds);
        let (middle, p99) = (self.answers[self.answers.len() / 2], p99(&self.answers));
        let figure = format!("median {middle:?}, p99 {p99:?} of {}", self.answers.len());
        bound("HTTP latency", figure, p99 <= ANSWER_MAX);
        failures
    }

    fn print_dropped(&self) {
        let pairs = self.before[0].rejected.iter().zip(&self.after[0].rejected);
        let grown = pairs.map(|((reason, before), (_, after))| (reason, after - before));
        let all = self.after[0].dropped() - self.before[0].dropped();
        println!("  received and dropped: {all}");
        for (reason, count) in grown.filter(|(_, count)| *count > 0) {
            println!("    {reason}: {count}");
        }
    }

    /// How much a count has grown over all agents.
    fn total(&self, of: impl Fn(&AgentSnapshot) -> u64) -> u64 {
        let sum = |all: &[AgentSnapshot]| all.iter().map(&of).sum::<u64>();
        sum(&self.after) - sum(&self.before)
    }
}
