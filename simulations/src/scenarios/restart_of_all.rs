//! All members restart within seconds, as in a hasty upgrade of a fleet.

use std::time::Duration;

use super::Scenario;
use super::large_cluster::{
    MEMBERS, describe_divergence, loss_label, run_until_tables_equal, start_large_cluster,
};
use super::stage::{Stage, seconds};
use crate::engine::world::Restart;

/// The downtime of each member.
const DOWNTIME: Duration = Duration::from_millis(500);
/// The interval between crashes.
const CRASH_INTERVAL: Duration = Duration::from_millis(5);
/// The convergence deadline, counted from the last start.
const CONVERGED_WITHIN: Duration = Duration::from_millis(2500);

pub(super) const SCENARIO: Scenario = Scenario {
    name: "restart-of-all",
    story: "1000 members restart within 5 s: all tables are equal 2.5 s after the last start",
    play,
};

fn play(stage: &mut Stage) -> Result<(), String> {
    for loss in [0.0, 0.1] {
        let nodes = start_large_cluster(stage, loss);

        // Each step crashes one member, and restarts the one that crashed `DOWNTIME` ago.
        let steps_down = (DOWNTIME.as_nanos() / CRASH_INTERVAL.as_nanos()) as usize;
        for step in 0..MEMBERS + steps_down {
            if let Some(&crashing) = nodes.get(step) {
                stage.world.crash(crashing);
            }
            if let Some(&restarting) = step
                .checked_sub(steps_down)
                .and_then(|index| nodes.get(index))
            {
                stage.world.restart(restarting, Restart::default());
            }
            stage.world.run_for(CRASH_INTERVAL);
        }

        let converged_after = run_until_tables_equal(&mut stage.world, seconds(30));
        let converged_after = converged_after.ok_or_else(|| describe_divergence(&stage.world))?;
        let label = format!("all tables equal after, {}", loss_label(loss));
        stage.record(&label, format!("{:.2} s", converged_after.as_secs_f64()));
        stage.record_syncs();
        if converged_after > CONVERGED_WITHIN {
            return Err(format!(
                "{label}: {converged_after:?}, more than {CONVERGED_WITHIN:?}"
            ));
        }
    }
    Ok(())
}
