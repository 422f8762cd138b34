//! Saves the member list, which the next run uses to rejoin.

use std::collections::BTreeMap;
use std::time::Instant;

use super::{Medium, Writer};
use crate::member::{NodeName, Status};
use crate::node::Snapshot;
use crate::protocol::{LastRun, SEEN_PERIOD};
use crate::store::tables::rows::MemberRow;
use crate::store::tables::{last_run_row, rows, stamps};
use crate::util::mutex::locked;

/// The member rows as last written.
#[derive(Default)]
pub(super) struct WrittenMembers {
    /// In the order of [`member_rows`].
    rows: Vec<(NodeName, MemberRow)>,
    /// The index of the snapshot that the rows came from.
    index: Option<u64>,
    /// When the last-seen time was saved.
    seen: Option<Instant>,
    run: Option<LastRun>,
}

impl WrittenMembers {
    /// Forces the next save to write.
    pub(super) fn mark_dirty(&mut self) {
        self.seen = None;
    }
}

impl Writer {
    pub(super) fn save_members(&mut self, snapshot: &Snapshot) -> rusqlite::Result<()> {
        // No later run reads a database in memory.
        if !matches!(self.medium, Medium::File(_)) {
            return Ok(());
        }

        // A node that ignores its saved members keeps them until it has joined another cluster.
        if self.written.members.index.is_none()
            && !self.shared.progress().has_forgotten_cluster
            && !snapshot.knows_owners()
            && member_rows(snapshot).next().is_none()
        {
            return Ok(());
        }

        let seen = self.written.members.seen;
        let run = locked(&self.shared.last_run).clone();
        let is_run_new = self.written.members.run.as_ref() != Some(&run);
        let due = is_run_new || seen.is_none_or(|seen| seen.elapsed() >= SEEN_PERIOD);
        if self.written.members.index == Some(snapshot.index) && !due {
            return Ok(());
        }

        let Some(connection) = &mut self.connection else {
            return Ok(());
        };
        let held = self
            .written
            .members
            .rows
            .iter()
            .map(|(name, row)| (name, *row));
        if !due && member_rows(snapshot).eq(held.clone()) {
            // The rows hold no tags or services, so most changes do not affect them.
            self.written.members.index = Some(snapshot.index);
            return Ok(());
        }

        let members = BTreeMap::from_iter(member_rows(snapshot));
        let held = BTreeMap::from_iter(held);
        let transaction = connection.transaction()?;
        if self.written.members.index.is_none() {
            // The snapshot includes every stored member that is still wanted.
            transaction.execute("delete from member", [])?;
        }
        for (name, row) in &members {
            if held.get(name) != Some(row) {
                rows::write_member(&transaction, name, row)?;
            }
        }
        for name in held.keys().filter(|name| !members.contains_key(*name)) {
            rows::delete_member(&transaction, name)?;
        }

        rows::note_time(&transaction, self.shared.clock, None)?;
        if members != held {
            stamps::stamp_members(&transaction)?;
        }
        if is_run_new {
            last_run_row::write(&transaction, &run)?;
        }
        transaction.commit()?;

        self.written.members = WrittenMembers {
            rows: member_rows(snapshot)
                .map(|(name, row)| (name.clone(), row))
                .collect(),
            index: Some(snapshot.index),
            seen: Some(Instant::now()),
            run: Some(run),
        };
        Ok(())
    }
}

/// Returns the rows to store: members that have not left, and cached peers no longer in the table.
fn member_rows(snapshot: &Snapshot) -> impl Iterator<Item = (&NodeName, MemberRow)> {
    let listed = snapshot.members.iter().filter_map(|member| {
        let wanted = !member.local && !member.stored && member.status != Status::Left;
        if !wanted {
            return None;
        }
        let address = member.address?;
        let is_down = match member.status {
            Status::Dead => !member.isolated_verdict,
            Status::Suspect => member.maintenance_until.is_some(),
            Status::Alive | Status::Left => false,
        };
        let row = MemberRow {
            address,
            node_id: member.node_id.0,
            generation: member.generation.0,
            last_seen: is_down.then_some(member.since),
        };
        Some((&member.name, row))
    });
    let remembered = snapshot.remembered.iter().map(|member| {
        let row = MemberRow {
            address: member.address,
            node_id: member.node_id.0,
            generation: member.generation.0,
            last_seen: Some(member.last_seen),
        };
        (&member.name, row)
    });
    remembered.chain(listed)
}
