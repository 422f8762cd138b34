//! One cell as a table.

use std::io::Write;

use rumord::wire::SEALING_BYTES;

use super::cell::{Cell, Quality};
use crate::commands::Trouble;
use crate::experiments::detect::Course;
use crate::report::fit::Sample;
use crate::report::svg::short;

/// Maximum false positives listed individually, deaths first.
const EXAMPLES_MAX: usize = 20;

/// Writes the table.
pub fn print(cell: &Cell, out: &mut dyn Write) -> Result<(), Trouble> {
    let (nodes, detector, loss) = (cell.trial.nodes, cell.detector(), cell.loss());
    match cell.trial.course {
        Course::Healthy(_) => writeln!(out, "no crashes in {nodes}, {detector}, {loss}")?,
        Course::Crashes { together, .. } => {
            let victims = match together {
                1 => "one".to_owned(),
                many => many.to_string(),
            };
            writeln!(
                out,
                "crash of {victims} in {nodes}, {detector}, {loss}: seconds until"
            )?;
            print_crashes(cell, out)?;
        }
    }
    print_mistakes(cell, out)?;
    let (datagrams, bytes) = cell.load();
    let sealed = bytes + datagrams * SEALING_BYTES as f64;
    writeln!(
        out,
        "sent per member and second: {datagrams:.2} datagrams, {bytes:.0} bytes with \
         headers, {sealed:.0} encrypted"
    )?;
    print_false_positives(cell, out)
}

fn print_crashes(cell: &Cell, out: &mut dyn Write) -> Result<(), Trouble> {
    writeln!(
        out,
        "{:<18} {:>7} {:>8} {:>8} {:>8} {:>8} {:>8}",
        "T_D", "crashes", "mean", "p50", "p99", "p99.9", "max"
    )?;
    print_times("first suspected", &cell.times(|crash| crash.suspected), out)?;
    print_times("first declared", &cell.times(|crash| crash.declared), out)?;
    print_times("known everywhere", &cell.times(|crash| crash.known), out)
}

fn print_times(label: &str, times: &Sample, out: &mut dyn Write) -> Result<(), Trouble> {
    let [half, p99, p999, most] = [0.5, 0.99, 0.999, 1.0].map(|share| times.quantile(share));
    let (count, mean) = (times.len(), times.mean());
    writeln!(
        out,
        "{label:<18} {count:>7} {mean:>8.3} {half:>8.3} {p99:>8.3} {p999:>8.3} {most:>8.3}"
    )?;
    Ok(())
}

fn print_mistakes(cell: &Cell, out: &mut dyn Write) -> Result<(), Trouble> {
    let seconds = cell.member_seconds();
    writeln!(
        out,
        "mistakes in {seconds:.0} member-seconds (T_MR, T_M in s; lambda_M per member and hour)"
    )?;
    writeln!(
        out,
        "{:<11} {:>8} {:>8} {:>9} {:>8} {:>8} {:>8} {:>9} {:>13}",
        "", "accused", "mistakes", "T_MR", "T_M mean", "p99", "max", "lambda_M", "P_A"
    )?;
    let suspicions = cell.quality(|finding| &finding.suspicions);
    let deaths = cell.quality(|finding| &finding.deaths);
    print_quality("suspicions", &suspicions, out)?;
    print_quality("deaths", &deaths, out)
}

fn print_quality(label: &str, quality: &Quality, out: &mut dyn Write) -> Result<(), Trouble> {
    let (accused, mistakes) = (quality.accusations, quality.mistakes());
    let recurrence = quality.recurrence();
    let recurrence = recurrence.map_or("-".to_owned(), |seconds| format!("{seconds:.3e}"));
    let lengths = &quality.lengths;
    let length = |seconds: f64| match lengths.is_empty() {
        true => "-".to_owned(),
        false => format!("{seconds:.3}"),
    };
    let [mean, p99, max] = [
        lengths.mean(),
        lengths.quantile(0.99),
        lengths.quantile(1.0),
    ]
    .map(length);
    let (rate, accuracy) = (quality.per_hour(), accuracy(quality.error));
    writeln!(
        out,
        "{label:<11} {accused:>8} {mistakes:>8} {recurrence:>9} {mean:>8} {p99:>8} {max:>8} \
         {rate:>9.2e} {accuracy:>13}"
    )?;
    Ok(())
}

/// Formats P_A as its distance from 1, which is easier to read.
fn accuracy(error: f64) -> String {
    match error {
        0.0 => "1".to_owned(),
        ..0.001 => format!("1 - {error:.2e}"),
        _ => format!("{:.5}", 1.0 - error),
    }
}

fn print_false_positives(cell: &Cell, out: &mut dyn Write) -> Result<(), Trouble> {
    let told = cell.runs.iter().flat_map(|(trial, finding)| {
        let seed = trial.seed;
        finding.told.iter().map(move |wrong| (seed, wrong))
    });
    let mut told: Vec<_> = told.collect();
    told.sort_by_key(|(_, wrong)| !wrong.dead);
    let all = cell.quality(|finding| &finding.suspicions).accusations
        + cell.quality(|finding| &finding.deaths).accusations;
    for (seed, wrong) in told.iter().take(EXAMPLES_MAX) {
        let verb = if wrong.dead { "declared" } else { "suspected" };
        let (observer, subject, why) = (wrong.observer, wrong.subject, &wrong.why);
        let at = short(wrong.at);
        writeln!(
            out,
            "  seed {seed}, {at} s: n{observer} {verb} n{subject}: {why}"
        )?;
    }
    let rest = all.saturating_sub(told.len().min(EXAMPLES_MAX) as u64);
    if rest > 0 {
        writeln!(out, "  and {rest} more")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accuracy_is_shown_as_distance_from_one() {
        assert_eq!(accuracy(0.0), "1");
        assert_eq!(accuracy(2.5e-7), "1 - 2.50e-7");
        assert_eq!(accuracy(0.25), "0.75000");
    }
}
