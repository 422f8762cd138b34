//! The table that compares the protocols.

use std::io::Write;

use super::labels::{Missing, label, missing};
use super::outcome::{Outcome, is_observable, median_of_unbounded, values_of};
use crate::commands::CommandError;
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
) -> Result<(), CommandError> {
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
                match is_observable(protocol, figure) {
                    true => cell(figure.unit, missing(figure.what), &values),
                    false => "-".to_owned(),
                }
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
) -> Result<(), CommandError> {
    write!(out, "{label:<42}")?;
    for cell in cells {
        write!(out, " {cell:>21}")?;
    }
    writeln!(out, " {formula:>13}")?;
    Ok(())
}

/// Summarises several runs in one cell, as the median and the worst.
fn cell(unit: Unit, missing: Missing, values: &[Option<f64>]) -> String {
    let sample = Sample::new(values.iter().copied().flatten().collect());
    let figure = |value| format_value(unit, value);
    // Counts are shown as totals over the runs.
    if unit == Unit::Count {
        return figure(sample.sorted().iter().sum());
    }

    let timeouts = values.len() - sample.len();
    let (median, worst) = match missing {
        Missing::Timeout if sample.is_empty() => return "never".to_owned(),
        _ if sample.is_empty() => return "no mistakes".to_owned(),
        Missing::Timeout => (
            median_of_unbounded(values).map_or("never".to_owned(), figure),
            match timeouts {
                0 => figure(sample.quantile(1.0)),
                _ => format!("{timeouts} never"),
            },
        ),
        Missing::NoRecurrence => (
            median_of_unbounded(values).map_or("infinite".to_owned(), figure),
            // The shortest interval between mistakes is the worst.
            figure(sample.quantile(0.0)),
        ),
        Missing::NoMistake => (figure(sample.quantile(0.5)), figure(sample.quantile(1.0))),
    };
    format!("{median} ({worst})")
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
    fn timeouts_are_shown_beside_results_and_count_in_the_median() {
        let seconds = |values: &[Option<f64>]| cell(Unit::Seconds, Missing::Timeout, values);
        assert_eq!(seconds(&[Some(1.0), Some(3.0), Some(2.0)]), "2.000 (3.000)");
        assert_eq!(seconds(&[Some(1.0), Some(3.0), None]), "3.000 (1 never)");
        assert_eq!(seconds(&[Some(1.0), None, None]), "never (2 never)");
        assert_eq!(seconds(&[None, None]), "never");
        assert_eq!(
            cell(Unit::Count, Missing::Timeout, &[Some(2.0), Some(3.0)]),
            "5"
        );
    }

    #[test]
    fn the_worst_interval_between_mistakes_is_the_shortest() {
        let seconds = |values: &[Option<f64>]| cell(Unit::Seconds, Missing::NoRecurrence, values);
        assert_eq!(seconds(&[Some(1.0), Some(3.0), Some(2.0)]), "2.000 (1.000)");
        assert_eq!(seconds(&[Some(1.0), None, None]), "infinite (1.000)");
        assert_eq!(seconds(&[None, None]), "no mistakes");
    }

    #[test]
    fn a_run_without_mistakes_does_not_count_in_their_duration() {
        let seconds = |values: &[Option<f64>]| cell(Unit::Seconds, Missing::NoMistake, values);
        assert_eq!(seconds(&[Some(1.0), None, None]), "1.000 (1.000)");
        assert_eq!(seconds(&[None]), "no mistakes");
    }
}
