//! Exhaustively checks that merging is monotonic and converges in any order, with any repetition.
//!
//! A claim is a [`StatusClaim`]: what a record says about a member's status, generation and
//! incarnation. A replica is one node's copy of a record, and a sync merges one replica into
//! another.

use std::collections::BTreeSet;
use std::sync::Arc;

use rumord::internals::member::{
    Generation, Incarnation, Metadata, NodeId, Record, SharedTags, Status, StatusClaim, WireRange,
};

use super::snapshot::rank;

/// Statistics of a merge check.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MergeStats {
    /// Distinct updates.
    pub updates: usize,
    /// Update sequences, each applied to three replicas in different orders.
    pub sequences: u64,
    /// Calls of the merge function.
    pub merges: u64,
    /// Distinct records that a replica can hold.
    pub records: usize,
    /// Distinct states of three replicas.
    pub states: u64,
}

impl MergeStats {
    fn of(updates: &[Record]) -> Self {
        MergeStats {
            updates: updates.len(),
            ..MergeStats::default()
        }
    }
}

/// All claims about one member: every status and a removal, for each combination of two
/// generations, node ids, eviction counts and incarnations.
#[must_use]
pub fn claims() -> Vec<StatusClaim> {
    let mut claims = Vec::new();
    for bits in 0..16_u32 {
        let bit = |index: u32| bits >> index & 1;
        let [generation, node_id, evictions, incarnation] = [0, 1, 2, 3].map(bit);
        let claim = StatusClaim {
            strikes: evictions as u16,
            incarnation: Incarnation(incarnation),
            ..StatusClaim::alive(Generation(generation.into()), NodeId(node_id.into()))
        };
        claims.extend(Status::ALL.map(|status| claim.with_status(status)));
        claims.push(claim.forgotten());
    }
    claims
}

/// Each claim as a record without metadata.
#[must_use]
pub fn bare() -> Vec<Record> {
    claims()
        .into_iter()
        .map(|claim| record(claim, None))
        .collect()
}

/// Each claim without metadata, and with two different metadata values of the same version.
#[must_use]
pub fn described() -> Vec<Record> {
    let mut updates = bare();
    for claim in claims() {
        let with_metadata = [1, 2].map(|port| record(claim, Some(metadata(claim, port))));
        updates.extend(with_metadata);
    }
    updates
}

fn record(claim: StatusClaim, metadata: Option<Arc<Metadata>>) -> Record {
    Record {
        name: name(),
        claim,
        metadata,
    }
}

fn name() -> rumord::member::NodeName {
    match "n1".parse() {
        Ok(name) => name,
        Err(error) => panic!("n1: {error}"),
    }
}

fn metadata(claim: StatusClaim, port: u16) -> Arc<Metadata> {
    Arc::new(Metadata {
        generation: claim.generation,
        node_id: claim.node_id,
        version: 1,
        address: ([10, 0, 0, 1], port).into(),
        tags: SharedTags::default(),
        services: Vec::new(),
        wire: WireRange::CURRENT,
        maintenance: None,
    })
}

/// Applies every sequence of `length` updates to three replicas: in order, reversed, and rotated
/// with duplicates.
///
/// # Errors
/// The replicas diverged, or a record moved backwards.
pub fn sequences(updates: &[Record], length: u32) -> Result<MergeStats, String> {
    let mut stats = MergeStats::of(updates);
    check_sequences(updates, length, &mut Vec::new(), &mut stats)?;
    Ok(stats)
}

/// Syncs three replicas in every order, from every state that `updates` can produce.
///
/// # Errors
/// The replicas diverged, or a record moved backwards.
pub fn replicas(updates: &[Record]) -> Result<MergeStats, String> {
    let mut stats = MergeStats::of(updates);
    let records = reachable_records(updates, &mut stats)?;
    stats.records = records.len();
    sync_replicas(&records, &mut stats)?;
    Ok(stats)
}

/// Checks every sequence that extends `prefix` by `remaining` updates.
fn check_sequences<'a>(
    updates: &'a [Record],
    remaining: u32,
    prefix: &mut Vec<&'a Record>,
    stats: &mut MergeStats,
) -> Result<(), String> {
    if remaining == 0 {
        stats.sequences += 1;
        return apply_in_three_orders(prefix, stats);
    }
    updates.iter().try_for_each(|update| {
        prefix.push(update);
        check_sequences(updates, remaining - 1, prefix, stats)?;
        prefix.pop();
        Ok(())
    })
}

fn apply_in_three_orders(sequence: &[&Record], stats: &mut MergeStats) -> Result<(), String> {
    let in_order = apply_all(sequence.iter().copied(), stats)?;
    let reversed = apply_all(sequence.iter().rev().copied(), stats)?;
    let doubled = sequence.iter().flat_map(|update| [*update, *update]);
    let rotated = apply_all(doubled.clone().skip(1).chain(doubled.take(1)), stats)?;

    if in_order != reversed || in_order != rotated {
        return Err(format!(
            "{sequence:?} end as {in_order:?}, {reversed:?} and {rotated:?}"
        ));
    }
    Ok(())
}

/// The record that an empty replica stores after it has received `updates`.
fn apply_all<'a>(
    mut updates: impl Iterator<Item = &'a Record>,
    stats: &mut MergeStats,
) -> Result<Option<Record>, String> {
    let Some(mut stored) = updates.next().cloned() else {
        return Ok(None);
    };
    for update in updates {
        stored = checked_merge(&stored, update, stats)?;
    }
    Ok(Some(stored))
}

/// Merges two records and checks that neither claim nor metadata moves backwards.
fn checked_merge(
    stored: &Record,
    received: &Record,
    stats: &mut MergeStats,
) -> Result<Record, String> {
    stats.merges += 1;
    let mut result = stored.clone();
    result.merge(received);

    let has_highest_claim = rank(&result.claim) == rank(&stored.claim).max(rank(&received.claim));
    // Absent metadata (`None`) is older than any version.
    let has_latest_metadata =
        result.metadata >= stored.metadata && result.metadata >= received.metadata;
    if !has_highest_claim || !has_latest_metadata {
        return Err(format!("{stored:?} and {received:?} became {result:?}"));
    }
    Ok(result)
}

/// Every record that a replica can store after any sequence of `updates`.
fn reachable_records(updates: &[Record], stats: &mut MergeStats) -> Result<Vec<Record>, String> {
    let mut known: Vec<Record> = Vec::new();
    let mut pending: Vec<Record> = updates.to_vec();
    while let Some(record) = pending.pop() {
        if known.contains(&record) {
            continue;
        }
        for update in updates {
            let result = checked_merge(&record, update, stats)?;
            if !known.contains(&result) {
                pending.push(result);
            }
        }
        known.push(record);
    }
    Ok(known)
}

/// Checks that three replicas converge from any records, and that further syncs change nothing.
fn sync_replicas(records: &[Record], stats: &mut MergeStats) -> Result<(), String> {
    let table = merge_table(records, stats)?;
    let size = records.len();
    let merge = |one: usize, other: usize| usize::from(table[one * size + other]);

    let mut outcomes = BTreeSet::new();
    for state in 0..size.pow(3) {
        // The three digits of `state` in base `size` select the record of each replica.
        let replicas = [state % size, state / size % size, state / size / size];
        stats.states += 1;

        outcomes.clear();
        for order in &SYNC_ORDERS {
            let mut stored = replicas;
            for &(from, to) in order.iter().chain(order) {
                stored[to] = merge(stored[to], stored[from]);
            }
            outcomes.insert(stored);
        }

        let replicas_agree = outcomes
            .iter()
            .all(|stored| stored[0] == stored[1] && stored[1] == stored[2]);
        if outcomes.len() != 1 || !replicas_agree {
            let initial = replicas.map(|index| &records[index]);
            return Err(format!("{initial:?} do not end in one record"));
        }
    }
    Ok(())
}

/// Orders of syncs, each from one replica to another. Applied twice, an order carries every
/// replica's record to both others.
const SYNC_ORDERS: [[(usize, usize); 3]; 6] = [
    [(0, 1), (1, 2), (2, 0)],
    [(1, 2), (0, 1), (2, 0)],
    [(2, 0), (1, 2), (0, 1)],
    [(0, 2), (2, 1), (1, 0)],
    [(2, 1), (0, 2), (1, 0)],
    [(1, 0), (2, 1), (0, 2)],
];

/// The merge of each pair of `records`, as an index into `records`, in row-major order.
fn merge_table(records: &[Record], stats: &mut MergeStats) -> Result<Vec<u16>, String> {
    let mut table = Vec::with_capacity(records.len().pow(2));
    for one in records {
        for other in records {
            let result = checked_merge(one, other, stats)?;
            let index = records.iter().position(|record| *record == result);
            let index = index.and_then(|index| u16::try_from(index).ok());
            table.push(index.ok_or_else(|| format!("{result:?} is outside"))?);
        }
    }
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_merge_orders_converge() {
        let stats = replicas(&bare()).expect("a join");
        assert_eq!((stats.records, stats.states), (80, 512_000));
        let stats = sequences(&described(), 2).expect("a join");
        assert_eq!((stats.updates, stats.sequences), (240, 57_600));
    }
}
