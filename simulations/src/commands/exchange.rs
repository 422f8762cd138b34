//! The `exchange` command.

use std::io::Write;

use clap::{Args, value_parser};

use super::Trouble;
use crate::experiments::sync_cost::{Spent, WINDOW, exchange};

/// Bytes that equal tables may cost in a probe period.
const QUIET_BYTES_MAX: u64 = 64;
/// Bytes of the fingerprint and the flags in a ping or an ack.
const FINGERPRINT_BYTES: u64 = 9;
/// Bound on records sent per differing record. Both sides send their version.
const RECORDS_FACTOR: usize = 3;
const RECORDS_MORE: usize = 8;

#[derive(Debug, Args)]
pub struct ExchangeArguments {
    /// Records in each table
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(3..=50_000))]
    members: u32,
    /// Records that differ
    #[arg(long, value_delimiter = ',', default_values_t = [0, 1, 10, 100, 1000])]
    differing: Vec<u32>,
}

/// Syncs two differing tables and prints the traffic.
pub fn exchange_tables(arguments: &ExchangeArguments, out: &mut impl Write) -> Result<(), Trouble> {
    let members = arguments.members as usize;
    writeln!(
        out,
        "two members with {members} records each, profile lan, 250µs one way, no loss"
    )?;
    writeln!(
        out,
        "{:>9} {:>12} {:>8} {:>10} {:>8} {:>8} {:>11} {:>11}",
        "differing",
        "records sent",
        "digest",
        "difference",
        "delta",
        "total",
        "equal after",
        "full tables"
    )?;
    for &differing in &arguments.differing {
        let differing = (differing as usize).min(members - 2);
        let spent = exchange(members, differing);
        print(differing, &spent, out)?;
        judge(differing, &spent)?;
    }
    writeln!(
        out,
        "sizes are bytes without IP, UDP and TCP headers; full tables: sending both tables instead"
    )?;
    Ok(())
}

fn print(differing: usize, spent: &Spent, out: &mut impl Write) -> Result<(), Trouble> {
    let of = |kind: &str| spent.bytes.get(kind).copied().unwrap_or_default();
    let equal = spent.equal_after.map_or("never".to_owned(), |length| {
        format!("{:.2} s", length.as_secs_f64())
    });
    writeln!(
        out,
        "{differing:>9} {:>12} {:>8} {:>10} {:>8} {:>8} {equal:>11} {:>11}",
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
fn quiet_bytes(spent: &Spent) -> u64 {
    let of = |kind: &str| spent.messages.get(kind).copied().unwrap_or_default();
    let carried = (of("ping") + of("ack")) * FINGERPRINT_BYTES + spent.exchange_bytes();
    carried.div_ceil(WINDOW.as_secs())
}

fn judge(differing: usize, spent: &Spent) -> Result<(), Trouble> {
    let broken = if differing == 0 && quiet_bytes(spent) > QUIET_BYTES_MAX {
        format!("{} bytes a period between equal tables", quiet_bytes(spent))
    } else if spent.equal_after.is_none() {
        format!("{differing} differing: the tables stay different")
    } else if spent.records > RECORDS_FACTOR * differing + RECORDS_MORE {
        format!("{differing} differing: {} records were sent", spent.records)
    } else {
        return Ok(());
    };
    Err(Trouble::Broken(broken))
}
