//! The `exchange` command: the traffic of an anti-entropy sync between two members whose tables differ.
//!
//! It fails if more than two versions of each differing record are sent per sync. Both members may
//! start a sync, which doubles that bound.

use std::io::Write;

use clap::Args;

use super::CommandError;
use super::arguments::{Span, clusters};
use super::conditions::{distinct, sizes};
use crate::experiments::sync_cost::{SyncCost, WINDOW, exchange_with_initiators};

/// The smallest table: the two members' own records, and one that can differ.
const RECORDS_MIN: usize = 3;
/// The largest table.
const RECORDS_MAX: usize = 50_000;
/// Bound on the bytes per probe period spent on comparing equal tables.
const IDLE_BYTES_MAX: u64 = 64;
/// Bytes of the fingerprint and the flags in a ping or an ack.
const FINGERPRINT_BYTES: u64 = 9;
/// Bound on the records sent per sync and differing record. A digest shows that two versions differ
/// but not which is newer, so each side may send its own, once.
const SENDS_PER_RECORD_MAX: usize = 2;

#[derive(Debug, Args)]
pub struct ExchangeArguments {
    /// Records in each table, such as 10,50,100, or 16..4096 to double from 16
    #[arg(long, value_parser = clusters, value_delimiter = ',')]
    #[arg(default_value = "1000")]
    nodes: Vec<Span>,
    /// Records that differ
    #[arg(long, value_delimiter = ',', default_values_t = [0, 1, 10, 100, 1000])]
    differing: Vec<u32>,
}

/// Syncs two differing tables and prints the traffic.
pub fn exchange_tables(
    arguments: &ExchangeArguments,
    out: &mut impl Write,
) -> Result<(), CommandError> {
    let sizes = sizes(&arguments.nodes);
    if sizes
        .iter()
        .any(|size| !(RECORDS_MIN..=RECORDS_MAX).contains(size))
    {
        let text =
            format!("the table size is out of range; give --nodes {RECORDS_MIN} to {RECORDS_MAX}");
        return Err(CommandError::Usage(text));
    }

    for members in sizes {
        measure_size(members, &arguments.differing, out)?;
    }
    Ok(writeln!(
        out,
        "sizes are bytes without IP, UDP and TCP headers; full tables: sending both tables instead\n\
         initiators: 2 if both members start a sync, which can double the cost"
    )?)
}

/// Measures and prints a row for each number of `differing` records.
fn measure_size(
    members: usize,
    differing: &[u32],
    out: &mut impl Write,
) -> Result<(), CommandError> {
    writeln!(
        out,
        "two members with {members} records each, profile lan, 250µs one way, no loss"
    )?;
    writeln!(
        out,
        "{:>9} {:>12} {:>8} {:>10} {:>8} {:>8} {:>11} {:>11} initiators",
        "differing",
        "records sent",
        "digest",
        "difference",
        "delta",
        "total",
        "equal after",
        "full tables"
    )?;

    // The records of the two members themselves never differ.
    let capped = |&count: &u32| (count as usize).min(members - 2);
    for differing in distinct(differing.iter().map(capped)) {
        let (cost, initiators) = exchange_with_initiators(members, differing);
        print_row(differing, initiators, &cost, out)?;
        check_bounds(differing, initiators, &cost)?;
    }
    Ok(())
}

fn print_row(
    differing: usize,
    initiators: usize,
    cost: &SyncCost,
    out: &mut impl Write,
) -> Result<(), CommandError> {
    let bytes_of = |kind: &str| cost.bytes.get(kind).copied().unwrap_or_default();
    let equal = cost.equal_after.map_or("never".to_owned(), |length| {
        format!("{:.2} s", length.as_secs_f64())
    });
    writeln!(
        out,
        "{differing:>9} {:>12} {:>8} {:>10} {:>8} {:>8} {equal:>11} {:>11} {initiators:>10}",
        cost.records,
        bytes_of("digest"),
        bytes_of("difference"),
        bytes_of("delta"),
        cost.exchange_bytes(),
        cost.whole_tables
    )?;

    if differing == 0 {
        writeln!(
            out,
            "          comparing equal tables costs {} bytes per probe period",
            idle_bytes(cost)
        )?;
    }
    Ok(())
}

/// The bytes per probe period spent on comparing equal tables.
fn idle_bytes(cost: &SyncCost) -> u64 {
    let count_of = |kind: &str| cost.messages.get(kind).copied().unwrap_or_default();
    let total = (count_of("ping") + count_of("ack")) * FINGERPRINT_BYTES + cost.exchange_bytes();
    // The traffic was counted for `WINDOW`, and the probe period of the lan profile is one second.
    total.div_ceil(WINDOW.as_secs())
}

fn check_bounds(differing: usize, initiators: usize, cost: &SyncCost) -> Result<(), CommandError> {
    let violation = if differing == 0 && idle_bytes(cost) > IDLE_BYTES_MAX {
        format!("{} bytes a period between equal tables", idle_bytes(cost))
    } else if cost.equal_after.is_none() {
        format!("{differing} differing: the tables stay different")
    } else if cost.records > SENDS_PER_RECORD_MAX * differing * initiators {
        format!("{differing} differing: {} records were sent", cost.records)
    } else {
        return Ok(());
    };
    Err(CommandError::Broken(violation))
}
