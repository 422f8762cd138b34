//! Exhaustively checks that merging is monotonic and converges in any order, with any repetition.

use std::collections::BTreeSet;
use std::sync::Arc;

use rumord::member::{
    Generation, Incarnation, Metadata, NodeId, Record, Standing, Status, Tags, WireRange,
};

use super::snapshot::rank;

/// Statistics of a merge check.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Merged {
    /// Distinct updates.
    pub updates: usize,
    /// Update sequences, each applied to three replicas in different orders.
    pub sequences: u64,
    /// Merges made.
    pub merges: u64,
    /// Different records that a replica can hold.
    pub records: usize,
    /// Distinct states of three replicas.
    pub states: u64,
}

impl Merged {
    fn of(updates: &[Record]) -> Self {
        Merged {
            updates: updates.len(),
            ..Merged::default()
        }
    }
}

/// All claims about one member with two generations, processes, incarnations and numbers of
/// evictions.
#[must_use]
pub fn claims() -> Vec<Standing> {
    let mut claims = Vec::new();
    for bits in 0..16_u32 {
        let bit = |place: u32| bits >> place & 1;
        let life = Standing {
            strikes: bit(2) as u16,
            incarnation: Incarnation(bit(3)),
            ..Standing::alive(Generation(bit(0).into()), NodeId(bit(1).into()))
        };
        claims.extend(Status::ALL.map(|status| life.with_status(status)));
        claims.push(life.forgotten());
    }
    claims
}

/// Each claim as a record without metadata.
#[must_use]
pub fn bare() -> Vec<Record> {
    claims().into_iter().map(|it| record(it, None)).collect()
}

/// Each claim without metadata, and with two different metadata values of the same version.
#[must_use]
pub fn described() -> Vec<Record> {
    let mut updates = bare();
    for standing in claims() {
        let told = [1, 2].map(|port| record(standing, Some(metadata(standing, port))));
        updates.extend(told);
    }
    updates
}

fn record(standing: Standing, metadata: Option<Arc<Metadata>>) -> Record {
    Record {
        name: name(),
        standing,
        metadata,
    }
}

fn name() -> rumord::member::NodeName {
    match "n1".parse() {
        Ok(name) => name,
        Err(error) => panic!("n1: {error}"),
    }
}

fn metadata(standing: Standing, port: u16) -> Arc<Metadata> {
    Arc::new(Metadata {
        generation: standing.generation,
        node_id: standing.node_id,
        version: 1,
        address: ([10, 0, 0, 1], port).into(),
        tags: Tags::new(),
        services: Vec::new(),
        wire: WireRange { min: 1, max: 1 },
        maintenance: None,
    })
}

/// Applies every sequence of `length` updates to three replicas: in order, reversed, and rotated
/// with duplicates.
///
/// # Errors
/// The replicas diverged, or a record moved backwards.
pub fn sequences(updates: &[Record], length: u32) -> Result<Merged, String> {
    let mut merged = Merged::of(updates);
    tell_all(updates, length, &mut Vec::new(), &mut merged)?;
    Ok(merged)
}

/// Syncs three replicas in every order, from every state that `updates` can produce.
///
/// # Errors
/// The replicas diverged, or a record moved backwards.
pub fn replicas(updates: &[Record]) -> Result<Merged, String> {
    let mut merged = Merged::of(updates);
    let records = closure(updates, &mut merged)?;
    merged.records = records.len();
    sync_replicas(&records, &mut merged)?;
    Ok(merged)
}

fn tell_all<'a>(
    updates: &'a [Record],
    left: u32,
    chosen: &mut Vec<&'a Record>,
    merged: &mut Merged,
) -> Result<(), String> {
    if left == 0 {
        merged.sequences += 1;
        return apply_in_three_orders(chosen, merged);
    }
    updates.iter().try_for_each(|update| {
        chosen.push(update);
        tell_all(updates, left - 1, chosen, merged)?;
        chosen.pop();
        Ok(())
    })
}

fn apply_in_three_orders(told: &[&Record], merged: &mut Merged) -> Result<(), String> {
    let first = replica(told.iter().copied(), merged)?;
    let backwards = replica(told.iter().rev().copied(), merged)?;
    let twice = told.iter().flat_map(|update| [*update, *update]);
    let turned = replica(twice.clone().skip(1).chain(twice.take(1)), merged)?;
    match (first == backwards, first == turned) {
        (true, true) => Ok(()),
        _ => Err(format!(
            "{told:?} end as {first:?}, {backwards:?} and {turned:?}"
        )),
    }
}

fn replica<'a>(
    mut told: impl Iterator<Item = &'a Record>,
    merged: &mut Merged,
) -> Result<Option<Record>, String> {
    let Some(mut held) = told.next().cloned() else {
        return Ok(None);
    };
    for update in told {
        held = join(&held, update, merged)?;
    }
    Ok(Some(held))
}

/// Merges two records and checks that neither claim nor metadata moves backwards.
fn join(held: &Record, told: &Record, merged: &mut Merged) -> Result<Record, String> {
    merged.merges += 1;
    let mut both = held.clone();
    both.merge(told);
    let risen = rank(&both.standing) == rank(&held.standing).max(rank(&told.standing));
    let described = both.metadata >= held.metadata && both.metadata >= told.metadata;
    match risen && described {
        true => Ok(both),
        false => Err(format!("{held:?} and {told:?} became {both:?}")),
    }
}

/// Every record that a replica can come to hold.
fn closure(updates: &[Record], merged: &mut Merged) -> Result<Vec<Record>, String> {
    let mut known: Vec<Record> = Vec::new();
    let mut open: Vec<Record> = updates.to_vec();
    while let Some(record) = open.pop() {
        if known.contains(&record) {
            continue;
        }
        for update in updates {
            let both = join(&record, update, merged)?;
            if !known.contains(&both) {
                open.push(both);
            }
        }
        known.push(record);
    }
    Ok(known)
}

/// Checks that three replicas converge from any records, and that further syncs change nothing.
fn sync_replicas(records: &[Record], merged: &mut Merged) -> Result<(), String> {
    let table = joins(records, merged)?;
    let size = records.len();
    let join = |one: usize, other: usize| usize::from(table[one * size + other]);
    let mut ends = BTreeSet::new();
    for state in 0..size.pow(3) {
        let replicas = [state % size, state / size % size, state / size / size];
        merged.states += 1;
        ends.clear();
        for order in &ORDERS {
            let mut held = replicas;
            for &(from, to) in order.iter().chain(order) {
                held[to] = join(held[to], held[from]);
            }
            ends.insert(held);
        }
        let equal = ends
            .iter()
            .all(|held| held[0] == held[1] && held[1] == held[2]);
        if ends.len() != 1 || !equal {
            let begin = replicas.map(|place| &records[place]);
            return Err(format!("{begin:?} do not end in one record"));
        }
    }
    Ok(())
}

/// Sync orders that connect every pair of replicas when applied twice.
const ORDERS: [[(usize, usize); 3]; 6] = [
    [(0, 1), (1, 2), (2, 0)],
    [(1, 2), (0, 1), (2, 0)],
    [(2, 0), (1, 2), (0, 1)],
    [(0, 2), (2, 1), (1, 0)],
    [(2, 1), (0, 2), (1, 0)],
    [(1, 0), (2, 1), (0, 2)],
];

/// The index of the merge of each pair of `records`.
fn joins(records: &[Record], merged: &mut Merged) -> Result<Vec<u16>, String> {
    let mut table = Vec::with_capacity(records.len().pow(2));
    for one in records {
        for other in records {
            let both = join(one, other, merged)?;
            let place = records.iter().position(|record| *record == both);
            let place = place.and_then(|place| u16::try_from(place).ok());
            table.push(place.ok_or_else(|| format!("{both:?} is outside"))?);
        }
    }
    Ok(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_merge_orders_converge() {
        let merged = replicas(&bare()).expect("a join");
        assert_eq!((merged.records, merged.states), (80, 512_000));
        let merged = sequences(&described(), 2).expect("a join");
        assert_eq!((merged.updates, merged.sequences), (240, 57_600));
    }
}
