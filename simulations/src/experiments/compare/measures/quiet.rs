//! Traffic and false positives over three idle minutes.
//!
//! A mistake is a period in which a live member is suspected or listed as dead. Each kind is rated
//! by the metrics of Chen, Toueg and Aguilera:
//!
//! - T_MR, the mistake recurrence time: the mean time between two mistakes about one member.
//! - T_M, the mistake duration: the mean time until a mistake is corrected.
//! - P_A, the query accuracy: the probability that a random observer is right about a random member.

use std::time::Duration;

use crate::experiments::compare::measure::{Figure, Measure, Stage, Values};
use crate::experiments::compare::mistakes::Mistakes;
use crate::experiments::compare::swim;

/// The measurement window.
const LENGTH: Duration = Duration::from_secs(180);
/// IP and UDP headers of one datagram.
pub const HEADER_BYTES: f64 = 28.0;
const SECONDS_PER_HOUR: f64 = 3600.0;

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

/// The values of [`MEASURE`]'s figures. `None` means that a value is undefined or has no formula.
#[derive(Default)]
struct Results {
    false_deaths: Option<f64>,
    suspicions: Accuracy,
    deaths: Accuracy,
    forced_rejoins: Option<f64>,
    datagram_rate: Option<f64>,
    byte_rate: Option<f64>,
}

impl Results {
    /// The values in the order of the figures.
    fn into_values(self) -> Values {
        vec![
            self.false_deaths,
            self.suspicions.recurrence_seconds,
            self.suspicions.duration_seconds,
            self.suspicions.error_share,
            self.deaths.recurrence_seconds,
            self.deaths.duration_seconds,
            self.deaths.error_share,
            self.forced_rejoins,
            self.datagram_rate,
            self.byte_rate,
        ]
    }
}

/// The metrics for one kind of mistake.
#[derive(Default)]
struct Accuracy {
    /// T_MR.
    recurrence_seconds: Option<f64>,
    /// T_M.
    duration_seconds: Option<f64>,
    /// 1 - P_A.
    error_share: Option<f64>,
}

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

    let false_deaths = stage.count_declared_dead(start);
    let [suspicions, deaths] = stage.mistakes(start);
    let results = Results {
        false_deaths: Some(false_deaths),
        suspicions: accuracy(&suspicions, members),
        deaths: accuracy(&deaths, members),
        forced_rejoins: Some(stage.forced_rejoins() - rejoins_before),
        datagram_rate: Some(rate(datagrams)),
        byte_rate: Some(rate(bytes)),
    };
    results.into_values()
}

fn accuracy(mistakes: &Mistakes, members: f64) -> Accuracy {
    let count = mistakes.lengths.len() as f64;
    let member_seconds = members * LENGTH.as_secs_f64();
    let mistake_seconds: f64 = mistakes.lengths.iter().sum();
    let per_mistake = |seconds: f64| (count > 0.0).then_some(seconds / count);

    // Every member observes every other. Both times are summed over all such pairs.
    let seconds_in_error = mistakes.pair_seconds;
    let seconds_observed = member_seconds * (members - 1.0);

    Accuracy {
        recurrence_seconds: per_mistake(member_seconds),
        duration_seconds: per_mistake(mistake_seconds),
        error_share: Some(seconds_in_error / seconds_observed),
    }
}

/// SWIM has formulas only for the traffic and for the time between false suspicions.
fn formula(_nodes: usize, loss: f64) -> Values {
    let datagrams = swim::datagrams_per_second(loss);
    let bytes = datagrams * (HEADER_BYTES + swim::MESSAGE_BYTES);

    // Without loss no probe fails, so this time is infinite.
    let recurrence = SECONDS_PER_HOUR / swim::suspicions_per_hour(loss);

    let results = Results {
        suspicions: Accuracy {
            recurrence_seconds: recurrence.is_finite().then_some(recurrence),
            ..Accuracy::default()
        },
        datagram_rate: Some(datagrams),
        byte_rate: Some(bytes),
        ..Results::default()
    };
    results.into_values()
}
