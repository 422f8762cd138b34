//! The `exchange` command.

use std::io::Write;

use clap::Args;

use super::CommandError;
use super::arguments::{Span, clusters};
use super::conditions::{distinct, sizes};
use crate::experiments::sync_cost::{SyncCost, WINDOW, exchange_with_initiators};

/// The largest table.
const RECORDS_MAX: usize = 50_000;
/// Bytes that equal tables may cost in a probe period.
const QUIET_BYTES_MAX: u64 = 64;
/// Bytes of the fingerprint and the flags in a ping or an ack.
const FINGERPRINT_BYTES: u64 = 9;
/// Bound on the records sent per sync and differing record. A digest shows that two versions differ
/// but not which is newer, so each side may send its own, once.
const VERSIONS: usize = 2;

#[derive(Debug, Args)]
pub struct ExchangeArguments {
    /// Records in each table, such as 10,50,100, or 16..4096 to double from 16
    #[arg(long, visible_alias = "members", value_parser = clusters, value_delimiter = ',')]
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
    if sizes.iter().any(|size| !(3..=RECORDS_MAX).contains(size)) {
        let text = format!("the table size is out of range; give --nodes 3 to {RECORDS_MAX}");
        return Err(CommandError::Usage(text));
    }
    for members in sizes {
        table(members, &arguments.differing, out)?;
    }
    Ok(writeln!(
        out,
        "sizes are bytes without IP, UDP and TCP headers; full tables: sending both tables instead\n\
         initiators: 2 if both members start a sync, which can double the cost"
    )?)
}

fn table(members: usize, differing: &[u32], out: &mut impl Write) -> Result<(), CommandError> {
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
    for differing in distinct(differing.iter().map(|&it| (it as usize).min(members - 2))) {
        let (spent, initiators) = exchange_with_initiators(members, differing);
        print(differing, initiators, &spent, out)?;
        judge(differing, initiators, &spent)?;
    }
    Ok(())
}

fn print(
    differing: usize,
    initiators: usize,
    spent: &SyncCost,
    out: &mut impl Write,
) -> Result<(), CommandError> {
    let of = |kind: &str| spent.bytes.get(kind).copied().unwrap_or_default();
    let equal = spent.equal_after.map_or("never".to_owned(), |length| {
        format!("{:.2} s", length.as_secs_f64())
    });
    writeln!(
        out,
        "{differing:>9} {:>12} {:>8} {:>10} {:>8} {:>8} {equal:>11} {:>11} {initiators:>10}",
        spent.records,
        of("digest"),
        of("difference"),
        of("delta"),
        spent.exchange_bytes(),
        spent.whole_tables
    )?;
    if differing == 0 {
        writeln!(
            out,
            "          comparing equal tables costs {} bytes per probe period",
            quiet_bytes(spent)
        )?;
    }
    Ok(())
}

/// The bytes per probe period spent on comparing equal tables.
fn quiet_bytes(spent: &SyncCost) -> u64 {
    let of = |kind: &str| spent.messages.get(kind).copied().unwrap_or_default();
    let carried = (of("ping") + of("ack")) * FINGERPRINT_BYTES + spent.exchange_bytes();
    carried.div_ceil(WINDOW.as_secs())
}

fn judge(differing: usize, initiators: usize, spent: &SyncCost) -> Result<(), CommandError> {
    let broken = if differing == 0 && quiet_bytes(spent) > QUIET_BYTES_MAX {
        format!("{} bytes a period between equal tables", quiet_bytes(spent))
    } else if spent.equal_after.is_none() {
        format!("{differing} differing: the tables stay different")
    } else if spent.records > VERSIONS * differing * initiators {
        format!("{differing} differing: {} records were sent", spent.records)
    } else {
        return Ok(());
    };
    Err(CommandError::Broken(broken))
}
