//! The node's place in its cluster at the end of the last run.
//!
//! The tables are created on first use. Triggers empty `last_run_limit` and `last_run_peer` when the run
//! is replaced.

use std::time::Duration;

use rusqlite::{Connection, OptionalExtension, Transaction, params};

use super::columns::has_table;
use crate::member::{Generation, NodeId, NodeName, Remembered};
use crate::protocol::{LastRun, LastView, Peers};

const PEERS: [(Peers, &str); 3] = [
    (Peers::Running, "running"),
    (Peers::Departed, "departed"),
    (Peers::None, "none"),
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

    let view = run.view.as_ref();
    let peers = PEERS
        .iter()
        .find(|&&(peers, _)| Some(peers) == view.map(|view| view.peers));
    let left = Vec::from_iter(
        view.iter()
            .flat_map(|view| &view.left)
            .map(|name| name.as_str()),
    );
    let forgotten = Vec::from_iter(
        view.iter()
            .flat_map(|view| &view.forgotten)
            .map(format_peer),
    );
    let row = params![
        peers.map(|&(_, label)| label),
        left.join("\n"),
        forgotten.join("\n"),
        run.has_left,
        run.join.join("\n")
    ];
    transaction.execute("insert into last_run values (?1, ?2, ?3, ?4, ?5)", row)?;

    if let Some(view) = view {
        write_limits(transaction, "ephemeral", &view.ephemeral)?;
        write_limits(transaction, "restarting", &view.restarting)?;
        write_limits(transaction, "maintenance", &view.in_maintenance)?;

        let left_together = view.left_together.iter().map(format_peer);
        write_peers(transaction, "left-together", left_together)?;
        let renamed = view.renamed.iter().map(NodeName::to_string);
        write_peers(transaction, "renamed", renamed)?;
        let awaited = view.awaited.iter().map(NodeName::to_string);
        write_peers(transaction, "awaited", awaited)?;
    }
    Ok(())
}

fn write_peers(
    transaction: &Transaction,
    kind: &str,
    peers: impl Iterator<Item = String>,
) -> rusqlite::Result<()> {
    let mut insert = transaction.prepare_cached("insert into last_run_peer values (?1, ?2)")?;
    for peer in peers {
        insert.execute([kind, &peer])?;
    }
    Ok(())
}

/// Invalid rows are skipped.
fn read_peers<T>(
    connection: &Connection,
    kind: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> rusqlite::Result<Vec<T>> {
    if !has_table(connection, "last_run_peer")? {
        return Ok(Vec::new());
    }

    let mut query =
        connection.prepare("select peer from last_run_peer where kind = ?1 order by rowid")?;
    let rows = query.query_map([kind], |row| Ok(parse(&row.get::<_, String>(0)?)))?;
    rows.filter_map(Result::transpose).collect()
}

fn write_limits(
    transaction: &Transaction,
    kind: &str,
    limits: &[(NodeName, Duration)],
) -> rusqlite::Result<()> {
    let mut insert =
        transaction.prepare_cached("insert into last_run_limit values (?1, ?2, ?3)")?;
    for (member, length) in limits {
        let length_ms = i64::try_from(length.as_millis()).unwrap_or(i64::MAX);
        insert.execute(params![kind, member.as_str(), length_ms])?;
    }
    Ok(())
}

/// Invalid rows are skipped.
fn read_limits(connection: &Connection, kind: &str) -> rusqlite::Result<Vec<(NodeName, Duration)>> {
    if !has_table(connection, "last_run_limit")? {
        return Ok(Vec::new());
    }
    let mut query =
        connection.prepare("select member, length_ms from last_run_limit where kind = ?1")?;
    let rows = query.query_map([kind], |row| {
        let (member, length_ms): (String, i64) = row.try_into()?;
        let length = length_ms.try_into().ok().map(Duration::from_millis);
        Ok(member.parse().ok().zip(length))
    })?;
    rows.filter_map(Result::transpose).collect()
}

/// The member rows take precedence. They are saved sooner, and are all that a database from before 0.5.0 has.
pub(crate) fn read(connection: &Connection) -> rusqlite::Result<LastRun> {
    let mut run = if has_table(connection, "last_run")? {
        read_row(connection).optional()?.unwrap_or_default()
    } else {
        LastRun::default()
    };
    let query = "select max(last_seen_ms is null) from member";
    let peers = match connection.query_row(query, [], |row| row.get(0))? {
        Some(true) => Peers::Running,
        Some(false) if run.view.is_none() => Peers::Departed,
        _ => return Ok(run),
    };
    run.view.get_or_insert_default().peers = peers;
    Ok(run)
}

fn read_row(connection: &Connection) -> rusqlite::Result<LastRun> {
    let query = "select peers, left_members, forgotten, has_left, join_list from last_run";
    let (peers, left, forgotten, has_left, join): (Option<String>, String, String, bool, String) =
        connection.query_row(query, [], |row| row.try_into())?;
    let peers = PEERS
        .iter()
        .find(|&&(_, label)| Some(label) == peers.as_deref());
    let ephemeral = read_limits(connection, "ephemeral")?;
    let restarting = read_limits(connection, "restarting")?;
    let in_maintenance = read_limits(connection, "maintenance")?;
    let left_together = read_peers(connection, "left-together", parse_peer)?;
    let renamed = read_peers(connection, "renamed", |name| name.parse().ok())?;
    let awaited = read_peers(connection, "awaited", |name| name.parse().ok())?;

    Ok(LastRun {
        view: peers.map(|&(peers, _)| LastView {
            peers,
            ephemeral,
            restarting,
            in_maintenance,
            left_together,
            renamed,
            awaited,
            forgotten: forgotten.lines().filter_map(parse_peer).collect(),
            left: left.lines().filter_map(|line| line.parse().ok()).collect(),
        }),
        has_left,
        join: join.lines().map(String::from).collect(),
    })
}

fn format_peer(peer: &Remembered) -> String {
    let id = peer.node_id.0;
    let generation = peer.generation.0;
    let silence = peer.silence.as_secs();
    format!("{} {} {id} {generation} {silence}", peer.name, peer.address)
}

fn parse_peer(line: &str) -> Option<Remembered> {
    let mut fields = line.split(' ');
    Some(Remembered {
        name: fields.next()?.parse().ok()?,
        address: fields.next()?.parse().ok()?,
        node_id: NodeId(fields.next()?.parse().ok()?),
        generation: Generation(fields.next()?.parse().ok()?),
        silence: Duration::from_secs(fields.next()?.parse().ok()?),
        stored: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_read_back_unless_a_member_row_contradicts_it() {
        let mut connection = Connection::open_in_memory().unwrap();
        connection
            .execute("create table member (last_seen_ms)", [])
            .unwrap();
        assert_eq!(read(&connection), Ok(LastRun::default()));
        let view = LastView {
            peers: Peers::Departed,
            left: vec!["n1".parse().unwrap(), "n2".parse().unwrap()],
            left_together: vec![parse_peer("n2 10.0.0.2:7480 4 5 0").unwrap()],
            renamed: vec!["n7".parse().unwrap()],
            awaited: vec!["n8".parse().unwrap()],
            forgotten: vec![parse_peer("n3 [::1]:7480 1 2 3").unwrap()],
            ephemeral: vec![("n4".parse().unwrap(), Duration::from_secs(10))],
            restarting: vec![("n5".parse().unwrap(), Duration::from_millis(1500))],
            in_maintenance: vec![("n6".parse().unwrap(), Duration::from_secs(600))],
        };
        let run = LastRun {
            view: Some(view),
            has_left: true,
            join: vec!["a".into(), "b:1".into()],
        };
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
