//! The simulation speed table, which depends on the machine.

use std::io::Write;

use crate::commands::CommandError;
use crate::commands::progress::Progress;
use crate::experiments::compare::speed::{Speeds, speeds};
use crate::report::fit::Sample;

/// Measures and prints the simulation speed of idle clusters.
pub fn print(
    sizes: &[usize],
    runs: u64,
    seed: u64,
    out: &mut impl Write,
) -> Result<(), CommandError> {
    writeln!(
        out,
        "thousands of idle member-seconds simulated per second, one thread, {runs} runs each; \
         depends on the machine"
    )?;
    writeln!(
        out,
        "{:>7} {:>22} {:>22} {:>13}",
        "members", "rumord median (fastest)", "foca median (fastest)", "rumord / foca"
    )?;

    let progress = Progress::of("compare", sizes.len() as u64);
    for &nodes in sizes {
        let Speeds { rumord, foca } = speeds(nodes, runs as usize, seed);
        let [rumord, foca] = [rumord, foca].map(Sample::new);
        let cell = |speeds: &Sample| {
            let [median, fastest] = [0.5, 1.0].map(|share| speeds.quantile(share) / 1000.0);
            format!("{median:.0} ({fastest:.0})")
        };
        // Noise only slows a run down, so compare the fastest ones.
        let ratio = rumord.quantile(1.0) / foca.quantile(1.0).max(f64::MIN_POSITIVE);
        let rumord = cell(&rumord);
        let foca = cell(&foca);

        progress.advance(1);
        progress.suspend(|| writeln!(out, "{nodes:>7} {rumord:>23} {foca:>22} {ratio:>13.2}"))?;
        out.flush()?;
    }
    Ok(())
}
