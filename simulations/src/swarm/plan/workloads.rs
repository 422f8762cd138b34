//! Draws what the applications do during the faults: metadata changes, user events, keyring changes
//! and traffic reports.

use std::time::Duration;

use rand::RngExt;
use rumord::internals::member::{Delivery, EVENT_PAYLOAD_BYTES_MAX, METADATA_BYTES_MAX};

use super::events::{Batch, EVENTS_MAX};
use super::key_changes::KeyChange;
use super::metadata::MetadataEdit;
use super::script::{Script, Step};
use crate::rng::{Consumer, fork};

/// Maximum metadata changes per run.
const METADATA_CHANGES_MAX: usize = 6;
/// Maximum maintenance window. It must end well before the convergence deadline.
const MAINTENANCE_MS_MAX: u64 = 30_000;
/// Maximum batches of events per run.
const BATCHES_MAX: usize = 8;
/// The share of batches with at-least-once delivery.
const AT_LEAST_ONCE_SHARE: f64 = 0.7;
/// Maximum keyring changes per run.
const KEY_CHANGES_MAX: usize = 5;
/// The number of distinct keys.
const KEYS: u8 = 4;
/// Maximum reports per run.
const REPORTS_MAX: usize = 300;
/// The share of runs with reports.
const REPORTING_SHARE: f64 = 0.5;
/// The share of reports which say that the member has answered.
const ANSWERED_SHARE: f64 = 0.3;

/// Adds the workloads, up to the present end of `script`.
pub(crate) fn add(script: &mut Script) {
    add_metadata_changes(script);
    add_events(script);
    add_key_changes(script);
    add_reports(script);
}

fn add_metadata_changes(script: &mut Script) {
    let mut rng = fork(script.seed, Consumer::Metadata);
    for _ in 0..rng.random_range(0..=METADATA_CHANGES_MAX) {
        let at = script.ends.mul_f64(rng.random_range(0.1..1.0));
        let slot = rng.random_range(0..script.nodes);
        let edit = match rng.random_range(0..10) {
            0..4 => MetadataEdit::Tags(rng.random_range(8..=256)),
            4..7 => {
                // Tags beyond one record are fetched in parts.
                let log2_max = libm::log2(2.0 * METADATA_BYTES_MAX as f64);
                MetadataEdit::Tags(libm::exp2(rng.random_range(8.1..log2_max)) as usize)
            }
            7 | 8 => {
                let millis = rng.random_range(1000..MAINTENANCE_MS_MAX);
                MetadataEdit::BeginMaintenance(Duration::from_millis(millis))
            }
            _ => MetadataEdit::EndMaintenance,
        };
        script.add(at, Step::ChangeMetadata(slot, edit));
    }
}

fn add_events(script: &mut Script) {
    let mut rng = fork(script.seed, Consumer::UserEvents);
    for _ in 0..rng.random_range(0..=BATCHES_MAX) {
        let at = script.ends.mul_f64(rng.random_range(0.05..1.0));
        let slot = rng.random_range(0..script.nodes);
        let batch = Batch {
            delivery: if rng.random_bool(AT_LEAST_ONCE_SHARE) {
                Delivery::AtLeastOnce
            } else {
                Delivery::AtMostOnce
            },
            events: rng.random_range(1..=EVENTS_MAX),
            bytes: match rng.random_range(0..10) {
                0..7 => rng.random_range(0..=300),
                7 | 8 => rng.random_range(300..=1300),
                _ => rng.random_range(1300..=EVENT_PAYLOAD_BYTES_MAX),
            },
        };
        script.add(at, Step::Publish(slot, batch));
    }
}

fn add_key_changes(script: &mut Script) {
    let mut rng = fork(script.seed, Consumer::KeyChanges);
    for _ in 0..rng.random_range(0..=KEY_CHANGES_MAX) {
        let key = rng.random_range(0..KEYS);
        let at = script.ends.mul_f64(rng.random_range(0.1..1.0));
        let slot = rng.random_range(0..script.nodes);
        let change = match rng.random_range(0..8) {
            0..3 => KeyChange::Install(key),
            3 | 4 => KeyChange::Use(key),
            5 | 6 => KeyChange::Remove(key),
            _ => KeyChange::Poll,
        };
        script.add(at, Step::ChangeKeys(slot, change));
    }
}

/// An application tells its node whether another member has answered it. The reports are random, so
/// many are false.
fn add_reports(script: &mut Script) {
    let mut rng = fork(script.seed, Consumer::Reports);
    if !rng.random_bool(REPORTING_SHARE) {
        return;
    }
    for _ in 0..rng.random_range(1..=REPORTS_MAX) {
        let at = script.ends.mul_f64(rng.random_range(0.0..1.0));
        let report = Step::Report {
            slot: rng.random_range(0..script.nodes),
            about: rng.random_range(0..script.nodes),
            answered: rng.random_bool(ANSWERED_SHARE),
        };
        script.add(at, report);
    }
}
