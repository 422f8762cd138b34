//! False suspicions against the time to suspect a failed host, over several values of `phi_suspect`,
//! as in Hayashibara, Défago, Yared and Katayama, "The φ Accrual Failure Detector", SRDS 2004.
//!
//! Some hosts are *stalling*, which means that they pause briefly again and again. The others are
//! *steady*. The time to suspect is measured for each kind.
//!
//! The plot uses the first loss rate and the smallest size, which it reduces to 16 members unless
//! `--stalling` is a count. Its points are exported as `report-thresholds`.

use serde::{Deserialize, Serialize};

use crate::environment::{Environment, PHI_MAX};
use crate::experiments::compare::implementation::Profile;
use crate::experiments::compare::measure::Protocol;
use crate::experiments::detect::{DetectionTrial, Method, Victim, Workload, detect_in};
use crate::experiments::stalls::Stalls;
use crate::report::fit::Sample;
use crate::report::html::Page;
use crate::report::number::significant;
use crate::report::svg::{Chart, Label, Series, short};

/// A member has a fixed number of regular observers, so a larger cluster would mostly add cost.
pub const NODES_MAX: usize = 16;
/// The most failures per threshold and kind of host.
pub const FAILURES_MAX: u64 = 10;
/// The run that counts false suspicions lasts this many times as long as the warm-up.
const HEALTHY_WARM_UPS: u32 = 5;
/// The approximate number of ticks on the time axis.
const TICKS: f64 = 8.0;
const SECONDS_PER_HOUR: f64 = 3600.0;

/// The runs that are repeated for each threshold.
#[derive(Clone, Copy)]
pub struct Experiment {
    pub nodes: usize,
    pub loss: f64,
    pub stalls: Stalls,
    pub failures: u64,
    pub seed: u64,
}

/// The results for one threshold. A time is absent if the cluster has no such host.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Point {
    phi_suspect: f64,
    false_suspicions_per_member_hour: f64,
    steady_suspected_mean_seconds: Option<f64>,
    stalling_suspected_mean_seconds: Option<f64>,
}

/// Parses a value of `phi_suspect`.
pub fn parse(text: &str) -> Result<f64, String> {
    let phi = text
        .parse()
        .ok()
        .filter(|phi| (1.0..=PHI_MAX).contains(phi));
    phi.ok_or_else(|| format!("invalid threshold {text:?}: expected a number from 1 to {PHI_MAX}"))
}

impl Experiment {
    pub fn measure(&self, environment: &Environment, phi_suspect: f64) -> Point {
        let environment = environment.with_phi_suspect(phi_suspect);
        let warm_up = self.stalls.warm_up();
        let run = |workload, victim, seed_offset| {
            let trial = DetectionTrial {
                protocol: Protocol::Rumord,
                profile: Profile::of(&environment),
                nodes: self.nodes,
                loss: self.loss,
                burst: None,
                course: workload,
                seed: self.seed.wrapping_add(seed_offset),
            };
            let method = Method {
                victim,
                // The invariant checks would take most of the time in a small cluster.
                unchecked: true,
                warm_up,
                stalls: Some(self.stalls),
                ..Method::default()
            };
            detect_in(&environment, &trial, method).finding
        };

        let time_to_suspect = |victim: Victim| {
            if victim.candidates(self.nodes, Some(self.stalls)) == 0 {
                return None;
            }
            let workload = Workload::Crashes {
                times: 1,
                together: 1,
            };
            let crashes = (0..self.failures)
                .flat_map(|seed_offset| run(workload, victim, seed_offset).crashes);
            let times = Sample::new(crashes.filter_map(|crash| crash.suspected).collect());
            (!times.is_empty()).then(|| times.mean())
        };

        let seed_offset = 0;
        let healthy = run(
            Workload::Healthy(HEALTHY_WARM_UPS * warm_up),
            Victim::Any,
            seed_offset,
        );
        let member_hours = healthy.member_seconds / SECONDS_PER_HOUR;
        Point {
            phi_suspect,
            false_suspicions_per_member_hour: healthy.suspicions.lengths.len() as f64
                / member_hours,
            steady_suspected_mean_seconds: time_to_suspect(Victim::Steady),
            stalling_suspected_mean_seconds: time_to_suspect(Victim::Stalling),
        }
    }

    fn describe(&self) -> String {
        format!(
            "A higher phi_suspect trades slower suspicion of a failed host for fewer false \
             suspicions. This cluster has {} members, {} % loss, and stalls of {}. After a warm-up \
             of {:?}, false suspicions are counted for {:?}. Each time is the mean of {} failures.",
            self.nodes,
            short(self.loss * 100.0),
            self.stalls,
            self.stalls.warm_up(),
            HEALTHY_WARM_UPS * self.stalls.warm_up(),
            self.failures
        )
    }
}

/// Adds the section about thresholds, if any were measured.
pub fn render(page: &mut Page, results: &[(Experiment, Point)]) {
    let Some((experiment, _)) = results.first() else {
        return;
    };
    let mut points: Vec<Point> = results.iter().map(|&(_, point)| point).collect();
    points.sort_by(|one, other| one.phi_suspect.total_cmp(&other.phi_suspect));

    page.element("h2", "The suspect threshold");
    page.element("p", &experiment.describe());
    page.charts(&[chart(&points)]);

    let seconds = |time: Option<f64>| time.map_or("-".to_owned(), |time| format!("{time:.2}"));
    let rows = points.iter().map(|point| {
        [
            short(point.phi_suspect),
            significant(point.false_suspicions_per_member_hour),
            seconds(point.steady_suspected_mean_seconds),
            seconds(point.stalling_suspected_mean_seconds),
        ]
    });
    let columns = [
        "phi_suspect",
        "False suspicions per member and hour",
        "Steady host, s",
        "Stalling host, s",
    ];
    page.table(
        "False suspicions and the time to suspect a failed host",
        columns,
        rows,
    );
}

/// Labels each dot of the chart with its threshold.
fn labels(points: &[Point]) -> Vec<Label> {
    let labels = points.iter().flat_map(|point| {
        let times = [
            point.steady_suspected_mean_seconds,
            point.stalling_suspected_mean_seconds,
        ];
        times.into_iter().flatten().map(|time| Label {
            position: (time, point.false_suspicions_per_member_hour),
            text: short(point.phi_suspect),
        })
    });
    labels.collect()
}

fn chart(points: &[Point]) -> Chart {
    let curve = |time: fn(&Point) -> Option<f64>| -> Vec<(f64, f64)> {
        let position = |point: &Point| Some((time(point)?, point.false_suspicions_per_member_hour));
        points.iter().filter_map(position).collect()
    };
    let steady = curve(|point| point.steady_suspected_mean_seconds);
    let stalling = curve(|point| point.stalling_suspected_mean_seconds);

    let times = steady.iter().chain(&stalling).map(|&(time, _)| time);
    let longest = times.fold(1.0, f64::max);
    // The distance between ticks is rounded up to a power of two.
    let step = libm::exp2(libm::ceil(libm::log2(longest / TICKS)));
    let ticks = (0..=libm::ceil(longest / step) as u32).map(|tick| f64::from(tick) * step);

    let thresholds: Vec<String> = points
        .iter()
        .map(|point| short(point.phi_suspect))
        .collect();
    Chart {
        title: format!("False suspicions at phi_suspect {}", thresholds.join(", ")),
        across: "seconds to suspect a failed host".to_owned(),
        up: "per member and hour".to_owned(),
        marks: ticks.map(|time| (time, short(time))).collect(),
        series: [
            Series::path("a steady host fails".to_owned(), 0, steady),
            Series::path("a stalling host fails".to_owned(), 1, stalling),
        ]
        .concat(),
        labels: labels(points),
        notes: vec![
            "Some hosts stall repeatedly. The number beside a dot is its phi_suspect.".to_owned(),
        ],
        ..Chart::default()
    }
}
