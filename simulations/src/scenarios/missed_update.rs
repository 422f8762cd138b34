//! Measures how fast anti-entropy repairs a quiet cluster in which one member, or every member but
//! the origin, has missed an update.

use std::time::Duration;

use super::Scenario;
use super::large_cluster::{
    loss_label, run_until_tables_equal, start_large_cluster, tables_are_equal,
};
use super::stage::{Stage, seconds};
use crate::engine::process::ProcessId;
use crate::net::rules::TransportFilter;

/// The number of trials for each kind of miss.
const TRIALS: usize = 25;
/// Long enough for all copies of an update to be lost, and too short for a suspicion.
const BLOCKED_FOR: Duration = Duration::from_millis(300);
/// The limit on the median repair time, with and without loss.
const MEDIAN_WITHIN: Duration = Duration::from_millis(600);
/// The limit on the longest repair time without loss.
const ALL_WITHIN: Duration = Duration::from_millis(1600);
/// The same limit with loss, which also drops the messages of the repair.
const ALL_WITHIN_LOSSY: Duration = Duration::from_millis(4000);

pub(super) const SCENARIO: Scenario = Scenario {
    name: "missed-update",
    story: "an update does not reach one of 1000 members, or reaches none: it is repaired soon",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    for (loss, bound) in [(0.0, ALL_WITHIN), (0.1, ALL_WITHIN_LOSSY)] {
        let nodes = start_large_cluster(stage, loss);
        for (case, missing) in [
            ("repair when one member lacks the update", Missing::One),
            ("repair when only the origin has the update", Missing::All),
        ] {
            let before = SyncCounts::of(stage);
            let mut repair_times = Vec::new();
            for trial in 0..TRIALS {
                let repair_time = time_repair(stage, &nodes, trial, missing);
                repair_times.push(repair_time.ok_or("not missed, or not repaired after 20 s")?);
            }

            repair_times.sort();
            let median = repair_times[TRIALS / 2];
            let worst = repair_times[TRIALS - 1];
            let label = format!("{case}, {}", loss_label(loss));
            let text = format!(
                "{:.2} s, worst {:.2} s",
                median.as_secs_f64(),
                worst.as_secs_f64()
            );
            stage.record(&label, text);

            let after = SyncCounts::of(stage);
            let text = format!(
                "{:.1} ({:.1})",
                (after.all - before.all) as f64 / TRIALS as f64,
                (after.needless - before.needless) as f64 / TRIALS as f64
            );
            stage.record("anti-entropy syncs per update (needless)", text);

            if worst > bound || median > MEDIAN_WITHIN {
                return Err(format!("{label}: median {median:?}, worst {worst:?}"));
            }
        }
    }
    Ok(())
}

/// The members that miss an update.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Missing {
    /// A single member.
    One,
    /// Everybody but its origin.
    All,
}

/// Drops one update and returns the time until all tables are equal again. Returns `None`
/// if no member missed the update, or the repair timed out.
fn time_repair(
    stage: &mut Stage,
    nodes: &[ProcessId],
    trial: usize,
    missing: Missing,
) -> Option<Duration> {
    let world = &mut stage.world;
    // Vary the phase within the probe period.
    world.run_for(Duration::from_millis(2000 + 37 * trial as u64));
    run_until_tables_equal(world, seconds(20))?;

    // The update is the subject's refutation. Each trial uses three other members.
    let first = trial * 13 + 1;
    let subject = nodes[first];
    let accuser = nodes[first + 1];
    let bystander = nodes[first + 2];
    let rule = match missing {
        Missing::One => {
            let rule = world.block_inbound(bystander, TransportFilter::Everything);
            world.accuse(accuser, subject)?;
            rule
        }
        Missing::All => {
            world.accuse(accuser, subject)?;
            world.block_outbound(subject, TransportFilter::Everything)
        }
    };
    world.run_for(BLOCKED_FOR);
    world.remove_rule(rule);

    if tables_are_equal(world) {
        return None;
    }
    run_until_tables_equal(world, seconds(20))
}

/// The anti-entropy syncs of all members so far.
struct SyncCounts {
    all: u64,
    /// The syncs that transferred nothing.
    needless: u64,
}

impl SyncCounts {
    fn of(stage: &Stage) -> Self {
        SyncCounts {
            all: stage.world.total(|stats| stats.exchanges),
            needless: stage.world.total(|stats| stats.exchanges_needless),
        }
    }
}
