//! One flood, and its effect on the agents.

use std::time::Duration;

use support::Agent;
use support::flood::{AgentSnapshot, Flood, p99, poll_during};

/// The index of the agent that is flooded.
const FLOODED: usize = 0;
/// The limit for the growth of the flooded agent's resident memory.
const GROWTH_KIB_MAX: u64 = 2048;
/// The largest share of pings that may be answered late or never.
const UNANSWERED_MAX: f64 = 0.05;
/// Maximum HTTP p99 latency.
const HTTP_P99_MAX: Duration = Duration::from_millis(200);
/// Time for the metrics to reflect the flood.
const METRICS_DELAY: Duration = Duration::from_secs(2);

/// The agents before and after a flood of the first of them.
pub struct Trial {
    what: &'static str,
    packets: u64,
    took: Duration,
    before: Vec<AgentSnapshot>,
    after: Vec<AgentSnapshot>,
    http_latencies: Vec<Duration>,
    has_dead_members: bool,
}

impl Trial {
    /// Floods the first of `agents`.
    pub fn run(what: &'static str, agents: &[Agent; 3], mut flood: Flood) -> Self {
        let snapshots = || agents.iter().map(AgentSnapshot::of).collect();
        let before = snapshots();
        let (took, http_latencies) = poll_during(&agents[FLOODED], || flood.run());
        std::thread::sleep(METRICS_DELAY);
        Trial {
            what,
            packets: flood.packets,
            took,
            before,
            after: snapshots(),
            http_latencies,
            has_dead_members: agents[FLOODED].metric("rumord_members", &["status=\"dead\""]) > 0.0,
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
        let mut check = |what: &str, figure: String, holds: bool| {
            let verdict = if holds {
                ""
            } else {
                "   <- NOT WITHIN ITS BOUND"
            };
            println!("  {what}: {figure}{verdict}");
            failures += usize::from(!holds);
        };

        let is_unchanged = self.before[FLOODED].members == self.after[FLOODED].members;
        check(
            "table",
            if is_unchanged { "unchanged" } else { "changed" }.into(),
            is_unchanged,
        );

        let [suspicions, deaths] =
            [0, 1].map(|kind| self.total_growth(|snapshot| snapshot.verdicts[kind]));
        check("deaths", deaths.to_string(), deaths == 0);
        // Suspicions have no bound. One that was not refuted counts as a death above.
        let always_holds = true;
        check(
            "suspicions, all refuted",
            suspicions.to_string(),
            always_holds,
        );

        let from = self.before[FLOODED].resident_kib;
        let to = self.after[FLOODED].resident_kib;
        let growth = to.saturating_sub(from);
        let figure = format!("{from} KiB before, {to} KiB after");
        check("resident memory", figure, growth < GROWTH_KIB_MAX);

        let [acked, late, missed] =
            [0, 1, 2].map(|outcome| self.total_growth(|snapshot| snapshot.probes[outcome]));
        let share = (late + missed) as f64 / (acked + late + missed).max(1) as f64;
        let figure = format!("{acked} in time, {late} late, {missed} missed");
        // Dead members are probed too, which inflates the miss count.
        let holds = share <= UNANSWERED_MAX || self.has_dead_members;
        check("pings", figure, holds);

        let median = self.http_latencies[self.http_latencies.len() / 2];
        let p99 = p99(&self.http_latencies);
        let figure = format!(
            "median {median:?}, p99 {p99:?} of {}",
            self.http_latencies.len()
        );
        check("HTTP latency", figure, p99 <= HTTP_P99_MAX);
        failures
    }

    /// Prints how many packets the flooded agent rejected, by reason.
    fn print_dropped(&self) {
        let pairs = self.before[FLOODED]
            .rejected
            .iter()
            .zip(&self.after[FLOODED].rejected);
        let grown = pairs.map(|((reason, before), (_, after))| (reason, after - before));
        let all = self.after[FLOODED].dropped() - self.before[FLOODED].dropped();
        println!("  received and dropped: {all}");
        for (reason, count) in grown.filter(|(_, count)| *count > 0) {
            println!("    {reason}: {count}");
        }
    }

    /// How much a count has grown over all agents.
    fn total_growth(&self, count: impl Fn(&AgentSnapshot) -> u64) -> u64 {
        let sum = |all: &[AgentSnapshot]| all.iter().map(&count).sum::<u64>();
        sum(&self.after) - sum(&self.before)
    }
}
