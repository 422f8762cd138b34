//! Traffic and false positives over three idle minutes.

use std::time::Duration;

use crate::experiments::compare::measure::{Figure, Measure, Stage, Values};
use crate::experiments::compare::mistakes::Mistakes;
use crate::experiments::compare::swim;

/// The measurement window.
const LENGTH: Duration = Duration::from_secs(180);
/// IP and UDP headers of one datagram.
pub const HEADER_BYTES: f64 = 28.0;

/// Traffic and false positives.
pub const MEASURE: Measure = Measure {
    word: "quiet",
    figures: &[
        Figure::count("3 minutes, healthy ones held dead"),
        Figure::seconds("T_MR, suspicions of one member"),
        Figure::seconds("T_M, suspicions"),
        Figure::share("1 - P_A, suspicions"),
        Figure::seconds("T_MR, deaths of one member"),
        Figure::seconds("T_M, deaths"),
        Figure::share("1 - P_A, deaths"),
        Figure::count("3 minutes, forced to rejoin"),
        Figure::rate("datagrams per member and second"),
        Figure::rate("bytes per member and second"),
    ],
    take,
    formula,
};

fn take(stage: &mut Stage) -> Values {
    let start = stage.contender.now();
    let sent_before = stage.contender.sent();
    let rejoins_before = stage.forced_rejoins();
    stage.contender.run_for(LENGTH);

    let sent = stage.contender.sent();
    let members = stage.members.len() as f64;
    let rate = |count: f64| count / LENGTH.as_secs_f64() / members;
    let datagrams = (sent.datagrams - sent_before.datagrams) as f64;
    let bytes = (sent.bytes - sent_before.bytes) as f64 + HEADER_BYTES * datagrams;

    let mut values = vec![Some(stage.held_dead(start, &[]))];
    for mistakes in stage.mistakes(start) {
        values.extend(quality(&mistakes, members));
    }
    values.extend([
        Some(stage.forced_rejoins() - rejoins_before),
        Some(rate(datagrams)),
        Some(rate(bytes)),
    ]);
    values
}

/// Chen's T_MR, T_M and 1 - P_A. The first two are undefined without mistakes.
fn quality(mistakes: &Mistakes, members: f64) -> [Option<f64>; 3] {
    let count = mistakes.lengths.len() as f64;
    let member_seconds = members * LENGTH.as_secs_f64();
    let mistake_seconds: f64 = mistakes.lengths.iter().sum();
    let if_any = |value: f64| (count > 0.0).then_some(value);
    let error_share = mistakes.pair_seconds / (member_seconds * (members - 1.0));
    [
        if_any(member_seconds / count),
        if_any(mistake_seconds / count),
        Some(error_share),
    ]
}

fn formula(_: usize, loss: f64) -> Values {
    let datagrams = swim::datagrams_per_second(loss);
    let bytes = datagrams * (HEADER_BYTES + swim::MESSAGE_BYTES);

    // Section 3.1 of the SWIM paper gives the failure rate of the one probe per period.
    let recurrence = 3600.0 / swim::suspicions_per_hour(loss);

    // Of the first eight figures, only the T_MR of suspicions has a formula.
    let mut values = vec![None; 8];
    values[1] = recurrence.is_finite().then_some(recurrence);
    values.extend([Some(datagrams), Some(bytes)]);
    values
}
