//! The node's record of its cluster at the end of the last run: its join list, whether it had left, and the peers
//! that have a special [role](PeerRole).
//!
//! Peers are stored in three ways, because later releases added their roles in new tables, which earlier ones ignore:
//!
//! - A peer that has left or was forgotten is a line in a column of `last_run`, which has a single row.
//! - A peer with a time limit is a row of `last_run_limit`.
//! - Any other is a row of `last_run_peer`.
//!
//! The tables are created on first use. Triggers empty the last two when the row of `last_run` is replaced. Unlike a
//! `delete` in this code, they also run when an earlier release replaces it, so no stale peers survive a downgrade.

use std::time::Duration;

use rusqlite::{Connection, OptionalExtension, Row, Transaction, params};

use super::columns::has_table;
use crate::member::{Generation, NodeId};
use crate::protocol::{LastRun, LastSeen, LastView, PeerRole, Peers, SavedPeer};

/// The labels in the column `peers`. It lists nobody, but summarises whether any other members were still running.
const SUMMARY_LABELS: [(Peers, &str); 3] = [
    (Peers::Running, "running"),
    (Peers::Departed, "departed"),
    (Peers::None, "none"),
];

/// The kinds of peers that have a row each, in the order in which they are written.
const ROW_KINDS: [&str; 6] = [
    "ephemeral",
    "restarting",
    "maintenance",
    "left-together",
    "renamed",
    "awaited",
];

pub(crate) fn write(transaction: &Transaction, run: &LastRun) -> rusqlite::Result<()> {
    transaction.execute_batch(
        "create table if not exists last_run (
             peers text,
             left_members text not null,
             forgotten text not null,
             has_left integer not null,
             join_list text not null
         ) strict;
         create table if not exists last_run_limit (
             kind text not null,
             member text not null,
             length_ms integer not null
         ) strict;
         create trigger if not exists last_run_replaced after insert on last_run
             begin delete from last_run_limit; end;
         create table if not exists last_run_peer (
             kind text not null,
             peer text not null
         ) strict;
         create trigger if not exists last_run_peers_replaced after insert on last_run
             begin delete from last_run_peer; end;
         delete from last_run",
    )?;

    // A node that has never been a member has no view of the cluster. The column `peers` is then null.
    let view = run.view.as_ref();
    let summary = SUMMARY_LABELS
        .iter()
        .find(|&&(peers, _)| Some(peers) == view.map(|view| view.peers));
    let of_kind = |kind: &'static str| {
        let records = view.iter().flat_map(|view| &view.records);
        records.filter(move |peer| kind_of(peer.role) == kind)
    };
    let lines = |kind| Vec::from_iter(of_kind(kind).map(format_peer)).join("\n");

    let row = params![
        summary.map(|&(_, label)| label),
        lines("left"),
        lines("forgotten"),
        run.has_left,
        run.join.join("\n")
    ];
    transaction.execute("insert into last_run values (?1, ?2, ?3, ?4, ?5)", row)?;

    let mut in_rows = ROW_KINDS.into_iter().flat_map(of_kind);
    in_rows.try_for_each(|peer| write_peer(transaction, peer))
}

fn write_peer(transaction: &Transaction, peer: &SavedPeer) -> rusqlite::Result<()> {
    let kind = kind_of(peer.role);
    if let PeerRole::Ephemeral(length)
    | PeerRole::Restarting(length)
    | PeerRole::InMaintenance(length) = peer.role
    {
        let length_ms = i64::try_from(length.as_millis()).unwrap_or(i64::MAX);
        let mut insert =
            transaction.prepare_cached("insert into last_run_limit values (?1, ?2, ?3)")?;
        insert.execute(params![kind, peer.name.as_str(), length_ms])?;
    } else {
        let mut insert = transaction.prepare_cached("insert into last_run_peer values (?1, ?2)")?;
        insert.execute([kind, &format_peer(peer)])?;
    }
    Ok(())
}

/// Reads the last run, and corrects its summary of the other members from the `member` table.
pub(crate) fn read(connection: &Connection) -> rusqlite::Result<LastRun> {
    let mut run = if has_table(connection, "last_run")? {
        read_row(connection).optional()?.unwrap_or_default()
    } else {
        LastRun::default()
    };

    // A running member has no `last_seen_ms`. The result is null if there are no members.
    let query = "select max(last_seen_ms is null) from member";
    let is_any_running = connection.query_row(query, [], |row| row.get(0))?;
    let summary = match is_any_running {
        // The members are saved sooner than the summary, so a running one overrides it.
        Some(true) => Peers::Running,
        // Members that are all down only stand in for a missing summary, as in a database from before 0.5.0.
        Some(false) if run.view.is_none() => Peers::Departed,
        _ => return Ok(run),
    };
    run.view.get_or_insert_default().peers = summary;
    Ok(run)
}

fn read_row(connection: &Connection) -> rusqlite::Result<LastRun> {
    let query = "select peers, left_members, forgotten, has_left, join_list from last_run";
    let (stored, left, forgotten, has_left, join): (Option<String>, String, String, bool, String) =
        connection.query_row(query, [], |row| row.try_into())?;
    let summary = SUMMARY_LABELS
        .iter()
        .find(|&&(_, label)| Some(label) == stored.as_deref());

    let mut records = Vec::new();
    for (kind, column) in [("left", left), ("forgotten", forgotten)] {
        records.extend(column.lines().filter_map(|line| parse_peer(kind, line)));
    }
    records.extend(read_peers(connection, "last_run_limit", |row| {
        let (kind, member, length_ms): (String, String, i64) = row.try_into()?;
        Ok(parse_limit(&kind, &member, length_ms))
    })?);
    records.extend(read_peers(connection, "last_run_peer", |row| {
        let (kind, peer): (String, String) = row.try_into()?;
        Ok(parse_peer(&kind, &peer))
    })?);

    Ok(LastRun {
        view: summary.map(|&(peers, _)| LastView { peers, records }),
        has_left,
        join: join.lines().map(String::from).collect(),
    })
}

/// The valid rows of `table`, which the database of an earlier release may lack.
fn read_peers(
    connection: &Connection,
    table: &str,
    parse: impl Fn(&Row) -> rusqlite::Result<Option<SavedPeer>>,
) -> rusqlite::Result<Vec<SavedPeer>> {
    if !has_table(connection, table)? {
        return Ok(Vec::new());
    }

    let mut query = connection.prepare(&format!("select * from {table} order by rowid"))?;
    let rows = query.query_map([], parse)?;
    rows.filter_map(Result::transpose).collect()
}

fn kind_of(role: PeerRole) -> &'static str {
    match role {
        PeerRole::Left => "left",
        PeerRole::Forgotten(_) => "forgotten",
        PeerRole::Ephemeral(_) => "ephemeral",
        PeerRole::Restarting(_) => "restarting",
        PeerRole::InMaintenance(_) => "maintenance",
        PeerRole::LeftTogether(_) => "left-together",
        PeerRole::Renamed => "renamed",
        PeerRole::Awaited => "awaited",
    }
}

fn format_peer(peer: &SavedPeer) -> String {
    let (PeerRole::LeftTogether(seen) | PeerRole::Forgotten(seen)) = peer.role else {
        return peer.name.to_string();
    };

    let id = seen.node_id.0;
    let generation = seen.generation.0;
    let silence = seen.silence.as_secs();
    format!("{} {} {id} {generation} {silence}", peer.name, seen.address)
}

fn parse_peer(kind: &str, text: &str) -> Option<SavedPeer> {
    let (name, role) = match (kind, text.split_once(' ')) {
        ("left", None) => (text, PeerRole::Left),
        ("renamed", None) => (text, PeerRole::Renamed),
        ("awaited", None) => (text, PeerRole::Awaited),
        ("forgotten", Some((name, seen))) => (name, PeerRole::Forgotten(parse_seen(seen)?)),
        ("left-together", Some((name, seen))) => (name, PeerRole::LeftTogether(parse_seen(seen)?)),
        _ => return None,
    };
    let name = name.parse().ok()?;
    Some(SavedPeer { name, role })
}

fn parse_seen(text: &str) -> Option<LastSeen> {
    let mut fields = text.split(' ');
    Some(LastSeen {
        address: fields.next()?.parse().ok()?,
        node_id: NodeId(fields.next()?.parse().ok()?),
        generation: Generation(fields.next()?.parse().ok()?),
        silence: Duration::from_secs(fields.next()?.parse().ok()?),
    })
}

fn parse_limit(kind: &str, name: &str, length_ms: i64) -> Option<SavedPeer> {
    let length = Duration::from_millis(length_ms.try_into().ok()?);
    let role = match kind {
        "ephemeral" => PeerRole::Ephemeral(length),
        "restarting" => PeerRole::Restarting(length),
        "maintenance" => PeerRole::InMaintenance(length),
        _ => return None,
    };
    let name = name.parse().ok()?;
    Some(SavedPeer { name, role })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_with_every_role() -> LastRun {
        let seen = |text| parse_seen(text).unwrap();
        let records = [
            ("n2", PeerRole::Left),
            ("n1", PeerRole::Left),
            ("n3", PeerRole::Forgotten(seen("[::1]:7480 1 2 3"))),
            ("n4", PeerRole::Ephemeral(Duration::from_secs(10))),
            ("n5", PeerRole::Restarting(Duration::from_millis(1500))),
            ("n6", PeerRole::InMaintenance(Duration::from_secs(600))),
            ("n2", PeerRole::LeftTogether(seen("10.0.0.2:7480 4 5 0"))),
            ("n7", PeerRole::Renamed),
            ("n8", PeerRole::Awaited),
        ];

        let mut view = LastView {
            peers: Peers::Departed,
            ..LastView::default()
        };
        for (name, role) in records {
            view.add(role, [name.parse().unwrap()]);
        }
        LastRun {
            view: Some(view),
            has_left: true,
            join: vec!["a".into(), "b:1".into()],
        }
    }

    #[test]
    fn the_rows_are_grouped_by_role_and_keep_their_order_within_one() {
        let mut run = run_with_every_role();
        run.view.as_mut().unwrap().records.reverse();
        let mut connection = Connection::open_in_memory().unwrap();
        let transaction = connection.transaction().unwrap();
        write(&transaction, &run).unwrap();

        let rows = |columns: &str, table: &str| -> Vec<String> {
            let query = format!("select {columns} from {table} order by rowid");
            let mut query = transaction.prepare(&query).unwrap();
            let rows = query.query_map([], |row| row.get(0)).unwrap();
            rows.map(Result::unwrap).collect()
        };
        assert_eq!(rows("left_members", "last_run"), ["n1\nn2"]);
        assert_eq!(rows("forgotten", "last_run"), ["n3 [::1]:7480 1 2 3"]);
        assert_eq!(
            rows(
                "kind || '|' || member || '|' || length_ms",
                "last_run_limit"
            ),
            [
                "ephemeral|n4|10000",
                "restarting|n5|1500",
                "maintenance|n6|600000"
            ]
        );
        assert_eq!(
            rows("kind || '|' || peer", "last_run_peer"),
            [
                "left-together|n2 10.0.0.2:7480 4 5 0",
                "renamed|n7",
                "awaited|n8"
            ]
        );
    }

    #[test]
    fn a_run_is_read_back_unless_a_member_row_contradicts_it() {
        let mut connection = Connection::open_in_memory().unwrap();
        connection
            .execute("create table member (last_seen_ms)", [])
            .unwrap();
        assert_eq!(read(&connection), Ok(LastRun::default()));
        let run = run_with_every_role();
        let transaction = connection.transaction().unwrap();
        for _ in 0..2 {
            write(&transaction, &run).unwrap();
        }
        assert_eq!(read(&transaction), Ok(run));
        transaction
            .execute("insert into member values (null)", [])
            .unwrap();
        assert_eq!(
            read(&transaction).unwrap().view.unwrap().peers,
            Peers::Running
        );
    }
}
