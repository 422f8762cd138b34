//! Keeps the deliveries of one *topic* in order: those of one event name, or about one member.
//!
//! A *delivery* is a row of the table `call`: an event that awaits sending to a *target*, a handler or webhook. It is
//! either pending, or *parked* until an operator retries it. A parked delivery holds up no others.
//!
//! The table `call_head` holds the *head*, the oldest pending delivery, of each topic and target. Only heads are
//! attempted, so a search never visits the backlog behind a retry. Triggers maintain the table, whichever statement
//! adds, changes or deletes a delivery.

use std::time::SystemTime;

use rusqlite::{Connection, OptionalExtension, Transaction, params};

use super::call_rows;
use super::call_rows::CALL_COLUMNS;
use super::columns::{has_table, millis, time};
use crate::store::outbox::NextCall;

/// The topic is derived from the body, so the deliveries of earlier releases have one too. Entries
/// about missed events have only an origin. A new delivery has the highest id, so it becomes the head only if its topic
/// has none.
const SCHEMA: &str = "
    alter table call add column topic text as (lower(iif(json_valid(body), coalesce(
        'member ' || (body ->> '$.member'),
        'event ' || (body ->> '$.name'),
        'origin ' || (body ->> '$.origin'),
        ''
    ), '')));
    create index call_topic on call (target, topic, id, due_ms) where parked = 0;

    create table call_head (
        target text not null,
        topic text not null,
        id integer not null,
        due_ms integer not null,
        primary key (target, topic)
    ) strict, without rowid;
    create index call_head_order on call_head (target, id, due_ms);

    create trigger call_added after insert on call when new.parked = 0 begin
        insert into call_head values (new.target, new.topic, new.id, new.due_ms)
            on conflict do nothing;
    end;
";

/// The body of a trigger that finds the head of a changed row's topic again.
const REPLACE_HEAD: &str = "
    delete from call_head where target = old.target and topic = old.topic;
    insert into call_head
        select target, old.topic, id, due_ms from call
        where target = old.target and topic = old.topic and parked = 0 order by id limit 1;
";

/// The query for the oldest head of the target `?1` that is due at `?2`.
const DUE_HEAD: &str =
    "select id from call_head where target = ?1 and due_ms <= ?2 order by id limit 1";

/// Adds the table, unless it exists.
fn create(transaction: &Transaction<'_>) -> rusqlite::Result<()> {
    if has_table(transaction, "call_head")? {
        return Ok(());
    }
    transaction.execute_batch(&format!(
        "{SCHEMA}
         create trigger call_changed after update of parked, due_ms on call begin {REPLACE_HEAD} end;
         create trigger call_deleted after delete on call when old.parked = 0 begin {REPLACE_HEAD} end;"
    ))
}

/// Computes the table from the deliveries. Each start does that, because damage to its rows would otherwise go
/// unnoticed: they have no checksum.
pub(crate) fn rebuild(transaction: &Transaction<'_>) -> rusqlite::Result<()> {
    create(transaction)?;
    // SQLite takes `due_ms` from the row that has the `min(id)`.
    transaction.execute_batch(
        "delete from call_head;
         insert into call_head
             select target, topic, min(id), due_ms from call where parked = 0 group by target, topic;",
    )
}

/// Returns the oldest delivery to `target` that is due and waits for no other, or when to check again.
pub(crate) fn next(
    connection: &Connection,
    target: &str,
    now: SystemTime,
) -> rusqlite::Result<NextCall> {
    let mut due = connection.prepare_cached(&format!(
        "select {CALL_COLUMNS} from call where id = ({DUE_HEAD})"
    ))?;
    let call = due.query_row(params![target, millis(now)], call_rows::call);
    if let Some(call) = call.optional()? {
        return Ok(NextCall::Now(call));
    }

    let mut later =
        connection.prepare_cached("select min(due_ms) from call_head where target = ?1")?;
    let at: Option<i64> = later.query_row([target], |row| row.get(0))?;
    Ok(at.map_or(NextCall::Later, |at| NextCall::At(time(at))))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rusqlite::StatementStatus;

    use super::*;
    use crate::store::outbox::Settled;
    use crate::store::tables::call_rows::tests::{database, now, target};

    const DEPLOY: &str = r#"{"kind":"user","name":"deploy","origin":"n1"}"#;
    const RETRY_IN: Duration = Duration::from_secs(5);

    /// Queues `bodies`, whose event ids equal their ids in the outbox.
    fn queue<'a>(transaction: &Transaction<'_>, bodies: impl IntoIterator<Item = &'a str>) {
        for (event, body) in (1..).zip(bodies) {
            call_rows::write(transaction, &target("a"), (event, body), now()).unwrap();
        }
    }

    fn fail(transaction: &Transaction<'_>, id: u64) {
        let retry = Settled::Retry {
            attempt: 1,
            at: now() + RETRY_IN,
            error: "busy".into(),
        };
        call_rows::settle(transaction, id, &retry).unwrap();
    }

    /// Completes all deliveries that can be made at `time`, and returns their ids.
    fn drain(transaction: &Transaction<'_>, time: SystemTime) -> Vec<u64> {
        let mut ids = Vec::new();
        while let NextCall::Now(call) = next(transaction, "a", time).unwrap() {
            call_rows::settle(transaction, call.id, &Settled::Done).unwrap();
            ids.push(call.id);
        }
        ids
    }

    #[test]
    fn a_retry_holds_back_only_its_own_topic_also_in_an_older_database() {
        for is_migrated_first in [true, false] {
            let mut connection = database();
            let transaction = connection.transaction().unwrap();
            if is_migrated_first {
                rebuild(&transaction).unwrap();
            }
            let bodies = [
                DEPLOY,
                r#"{"kind":"member-suspect","member":"n2"}"#,
                r#"{"kind":"user","name":"Deploy","origin":"n3"}"#,
                r#"{"kind":"service-health","member":"n2","service":"web"}"#,
                r#"{"kind":"member-dead","member":"n1","tags":{"name":"deploy"}}"#,
                r#"{"kind":"member-dead","member":"deploy"}"#,
                r#"{"kind":"user","name":"n2","origin":"n2"}"#,
                r#"{"kind":"gap","origin":"n2"}"#,
                "not JSON",
            ];
            queue(&transaction, bodies);
            fail(&transaction, 1);
            fail(&transaction, 2);
            rebuild(&transaction).unwrap();

            assert_eq!(drain(&transaction, now()), [5, 6, 7, 8, 9]);
            let later = now() + RETRY_IN;
            assert_eq!(next(&transaction, "a", now()), Ok(NextCall::At(later)));
            assert_eq!(drain(&transaction, later), [1, 2, 3, 4]);
            assert_eq!(next(&transaction, "a", later), Ok(NextCall::Later));
        }
    }

    #[test]
    fn parked_and_discarded_deliveries_hold_back_nothing_until_they_are_redriven() {
        let mut connection = database();
        let transaction = connection.transaction().unwrap();
        rebuild(&transaction).unwrap();
        queue(&transaction, [DEPLOY; 4]);
        let first = || match next(&transaction, "a", now()).unwrap() {
            NextCall::Now(call) => Some(call.id),
            NextCall::At(_) | NextCall::Later => None,
        };

        let error = "gone".into();
        call_rows::settle(&transaction, 1, &Settled::Parked { attempt: 1, error }).unwrap();
        assert_eq!(first(), Some(2));
        fail(&transaction, 2);
        assert_eq!(first(), None);
        call_rows::discard(&transaction, 2).unwrap();
        assert_eq!(first(), Some(3));

        call_rows::redrive(&transaction, 1, &[target("a")], now()).unwrap();
        assert_eq!(drain(&transaction, now()), [1, 3, 4]);
    }

    #[test]
    fn the_cost_of_a_delivery_does_not_grow_with_the_backlog() {
        let instructions = |backlog: usize| {
            let mut connection = database();
            let transaction = connection.transaction().unwrap();
            rebuild(&transaction).unwrap();
            // Half of the backlog waits for a retry, and the other half has a topic each.
            let others = Vec::from_iter((0..backlog).map(|n| format!(r#"{{"name":"e{n}"}}"#)));
            let held = std::iter::repeat_n(DEPLOY, backlog);
            queue(&transaction, held.chain(others.iter().map(String::as_str)));
            fail(&transaction, 1);

            let mut search = transaction.prepare(DUE_HEAD).unwrap();
            let id = search.query_row(params!["a", millis(now())], |row| row.get(0));
            assert_eq!(id, Ok(backlog as i64 + 1));
            let mut delete = transaction
                .prepare("delete from call where id = ?1")
                .unwrap();
            for id in [id.unwrap(), 1] {
                assert_eq!(delete.execute([id]), Ok(1));
            }
            [search, delete].map(|statement| statement.get_status(StatementStatus::VmStep))
        };
        assert_eq!(instructions(1000), instructions(10));
    }
}
