//! The table of `converge`, printed one row at a time.

use std::io::{Result, Write};

use super::summary::{Group, Metric, Row};
use crate::report::number::fixed;

/// Prints the heading. `together` is the concurrency of the changes in the largest cluster.
pub fn print_heading(group: &Group, together: usize, out: &mut dyn Write) -> Result<()> {
    writeln!(
        out,
        "network time for a change to reach all members, in {}: {}\n\
         members changes      mean    median     p99.9       max  lost datagrams  bytes  hops  \
         rounds predicted",
        group.unit(Metric::Time),
        group.heading(together)
    )
}

pub fn print_row(row: &Row, out: &mut dyn Write) -> Result<()> {
    let Row {
        nodes,
        changes,
        lost,
        datagrams,
        bytes,
        ..
    } = row;
    let p999 = row.sample(Metric::Time).format_tail(0.999, 3);
    let [p50, max] = [0.5, 1.0].map(|share| fixed(row.quantile(Metric::Time, share), 3));
    let mean = fixed(row.mean(Metric::Time), 3);
    let hops = fixed(row.mean(Metric::Hops), 1);
    let rounds = row.format_rounds();
    let predicted = row
        .predicted_median
        .map_or("-".to_owned(), |median| format!("{median:.3}"));

    writeln!(
        out,
        "{nodes:>7} {changes:>7} {mean:>9} {p50:>9} {p999:>9} {max:>9} {lost:>5} \
         {datagrams:>9.1} {bytes:>6.0} {hops:>5} {rounds:>7} {predicted:>9}"
    )
}

/// Prints the fits and the length of a round.
pub fn print_fits(group: &Group, out: &mut dyn Write) -> Result<()> {
    for metric in Metric::ALL {
        let unit = group.unit(metric);
        for (label, line) in group.fits(metric) {
            let slope = line.slope;
            let margin = line.slope_margin;
            writeln!(
                out,
                "  {label}: {slope:+.3} {unit} per doubling (95 % confidence {:.3} to {:.3}, R² \
                 {:.3})",
                slope - margin,
                slope + margin,
                line.r_squared
            )?;
        }
    }
    writeln!(out, "{}.\n", group.round_definition())
}
