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
    /// The index (version) of the member table that the rows came from. `None` until this run's first save.
    index: Option<u64>,
    /// When the last-seen time was saved.
    seen: Option<Instant>,
    /// The rest of what the next run needs, such as the join list and whether this node has left.
    run: Option<LastRun>,
}

impl WrittenMembers {
    /// Forces the next save to write.
    pub(super) fn mark_dirty(&mut self) {
        self.seen = None;
    }
}

impl Writer {
    /// Saves the members of `snapshot` if they have changed, and periodically the time at which they were seen.
    pub(super) fn save_members(&mut self, snapshot: &Snapshot) -> rusqlite::Result<()> {
        // No later run reads a database in memory.
        if !matches!(self.medium, Medium::File(_)) {
            return Ok(());
        }

        // A node that has not joined and knows no peer leaves the last run's rows alone, because they may be its only
        // way back to the cluster. The exception is a node that was told to forget them.
        let written = &self.written.members;
        let is_first_save = written.index.is_none();
        // This is false until the node is ready, and while it still looks for the peers of its last run.
        let has_joined = snapshot.knows_owners();
        if is_first_save
            && !self.shared.progress().has_forgotten_cluster
            && !has_joined
            && member_rows(snapshot).next().is_none()
        {
            return Ok(());
        }

        let run = locked(&self.shared.last_run).clone();
        let has_run_changed = written.run.as_ref() != Some(&run);
        let is_due = has_run_changed || written.seen.is_none_or(|at| at.elapsed() >= SEEN_PERIOD);
        if !is_due && written.index == Some(snapshot.index) {
            return Ok(());
        }
        let Some(connection) = &mut self.connection else {
            return Ok(());
        };

        // The rows hold no tags or services, so most changes do not affect them.
        let old_rows = written.rows.iter().map(|(name, row)| (name, *row));
        if !is_due && member_rows(snapshot).eq(old_rows.clone()) {
            self.written.members.index = Some(snapshot.index);
            return Ok(());
        }

        let old = BTreeMap::from_iter(old_rows);
        let new = BTreeMap::from_iter(member_rows(snapshot));
        let transaction = connection.transaction()?;
        if is_first_save {
            // `old` lacks the rows of the last run, and the snapshot includes those that are still wanted.
            transaction.execute("delete from member", [])?;
        }
        for (name, row) in &new {
            if old.get(name) != Some(row) {
                rows::write_member(&transaction, name, row)?;
            }
        }
        for name in old.keys().filter(|name| !new.contains_key(*name)) {
            rows::delete_member(&transaction, name)?;
        }

        // This time serves as the last-seen time of all running members. Only a clean shutdown saves an event id.
        let next_event_id = None;
        rows::note_time(&transaction, self.shared.clock, next_event_id)?;
        if new != old {
            // Record since when each new member is known.
            stamps::stamp_members(&transaction)?;
        }
        if has_run_changed {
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
        // A member that only the store knows is among the remembered ones below.
        let wanted = !member.local && !member.stored && member.status != Status::Left;
        if !wanted {
            return None;
        }
        let address = member.address?;
        let is_down = match member.status {
            // An isolated node cannot tell whether the member has failed.
            Status::Dead => !member.isolated_verdict,
            // A member that is off for maintenance stays suspect instead of being declared dead.
            Status::Suspect => member.maintenance_until.is_some(),
            Status::Alive | Status::Left => false,
        };
        let row = MemberRow {
            address,
            node_id: member.node_id.0,
            generation: member.generation.0,
            // A running member has no time of its own, so that its row need not be rewritten.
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
