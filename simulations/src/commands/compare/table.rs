//! The table that compares the protocols.

use std::io::Write;

use super::labels::label;
use super::outcome::{Outcome, values_of};
use crate::commands::Trouble;
use crate::experiments::compare::measure::{Measure, Protocol, Unit};
use crate::experiments::compare::swim;
use crate::report::fit::Sample;
use crate::report::svg::short;

/// Writes the table of one cluster size and loss rate.
pub fn print(
    nodes: usize,
    loss: f64,
    runs: u64,
    measures: &[Measure],
    outcomes: &[Outcome],
    out: &mut dyn Write,
) -> Result<(), Trouble> {
    let percent = short(loss * 100.0);
    writeln!(
        out,
        "\n{nodes} members, loss {percent} %, {runs} runs: median (worst); counts are totals"
    )?;

    let names = Protocol::ALL.map(|protocol| protocol.as_str().to_owned());
    print_row("", &names, "SWIM formula", out)?;

    for measure in measures {
        let formula = (measure.formula)(nodes, loss);
        for (index, figure) in measure.figures.iter().enumerate() {
            let cells = Protocol::ALL.map(|protocol| {
                let values = values_of(outcomes, protocol, nodes, loss, measure, index);
                cell(figure.unit, &values)
            });
            let predicted = formula.get(index).copied().flatten();
            let predicted =
                predicted.map_or("-".to_owned(), |value| format_value(figure.unit, value));
            print_row(label(figure.what), &cells, &predicted, out)?;
        }
    }

    writeln!(
        out,
        "SWIM formula: {:.2} false suspicions per member and hour",
        swim::suspicions_per_hour(loss)
    )?;
    Ok(())
}

fn print_row(
    label: &str,
    cells: &[String],
    formula: &str,
    out: &mut dyn Write,
) -> Result<(), Trouble> {
    write!(out, "{label:<42}")?;
    for cell in cells {
        write!(out, " {cell:>18}")?;
    }
    writeln!(out, " {formula:>13}")?;
    Ok(())
}

/// Summarises several runs in one cell.
fn cell(unit: Unit, values: &[Option<f64>]) -> String {
    let sample = Sample::new(values.iter().copied().flatten().collect());
    if unit == Unit::Count {
        return format_value(unit, sample.sorted().iter().sum());
    }

    let timeouts = values.len() - sample.len();
    let median = format_value(unit, sample.quantile(0.5));
    match (timeouts, sample.is_empty()) {
        (_, true) => "never".to_owned(),
        (0, _) => format!("{median} ({})", format_value(unit, sample.quantile(1.0))),
        _ => format!("{median} ({timeouts} never)"),
    }
}

fn format_value(unit: Unit, value: f64) -> String {
    match unit {
        Unit::Seconds => format!("{value:.3}"),
        Unit::Count => format!("{value:.0}"),
        Unit::Rate => format!("{value:.2}"),
        Unit::Share => format!("{:.5}", value * 100.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_shown_beside_results() {
        let seconds = |values: &[Option<f64>]| cell(Unit::Seconds, values);
        assert_eq!(seconds(&[Some(1.0), Some(3.0), Some(2.0)]), "2.000 (3.000)");
        assert_eq!(seconds(&[Some(1.0), None, None]), "1.000 (2 never)");
        assert_eq!(seconds(&[None, None]), "never");
        assert_eq!(cell(Unit::Count, &[Some(2.0), Some(3.0)]), "5");
    }
}
