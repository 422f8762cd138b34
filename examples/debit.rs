//! An event consumer that debits an account exactly once for each `charge` event.
//!
//! ```text
//! cargo run --example debit -- --database account.db
//! rumord event charge 250 --key order-1001
//! ```
//!
//! The agent delivers at least once, so a consumer can see an event again after a crash. This one
//! commits its cursor and the debit in a single transaction. It also records each event's `uid`, so
//! an event read through another agent or after a log reset is not charged twice.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::{Connection, Transaction, params};
use serde_json::Value;

/// Long-poll timeout.
const WAIT: Duration = Duration::from_secs(10);
/// Delay before retrying an unreachable agent.
const RETRY: Duration = Duration::from_millis(200);
/// Maximum events per request.
const LIMIT: usize = 100;

const TABLES: &str = "
    create table if not exists account (
        only integer primary key check (only = 0),
        balance integer not null,
        cursor integer not null
    ) strict;
    create table if not exists charge (
        uid text primary key,
        amount integer not null
    ) strict, without rowid;
    insert into account (only, balance, cursor) values (0, 0, 0) on conflict do nothing;
";

/// An account in a file.
pub struct Account(Connection);

impl Account {
    /// Opens the account, creating it with a balance of 0 if necessary.
    pub fn open(path: &Path) -> rusqlite::Result<Self> {
        let connection = Connection::open(path)?;
        connection.pragma_update(None, "journal_mode", "wal")?;
        connection.pragma_update(None, "synchronous", "full")?;
        connection.execute_batch(TABLES)?;
        Ok(Account(connection))
    }

    /// The current balance.
    pub fn balance(&self) -> rusqlite::Result<i64> {
        let query = "select balance from account";
        self.0.query_row(query, [], |row| row.get(0))
    }

    /// The id of the last processed event.
    pub fn cursor(&self) -> rusqlite::Result<u64> {
        let query = "select cursor from account";
        let cursor = self.0.query_row(query, [], |row| row.get::<_, i64>(0))?;
        Ok(cursor.cast_unsigned())
    }

    /// Applies a page of events and advances the cursor in one transaction.
    pub fn apply(&mut self, events: &[Value], next: u64) -> rusqlite::Result<()> {
        let transaction = self.0.transaction()?;
        for event in events {
            if let Some((uid, amount)) = charge(event) {
                debit(&transaction, uid, amount)?;
            }
        }

        let next = next.cast_signed();
        transaction.execute("update account set cursor = ?1", [next])?;
        transaction.commit()
    }
}

fn debit(transaction: &Transaction<'_>, uid: &str, amount: i64) -> rusqlite::Result<()> {
    let inserted = transaction.execute(
        "insert into charge (uid, amount) values (?1, ?2) on conflict do nothing",
        params![uid, amount],
    )?;

    let is_new_charge = inserted == 1;
    if is_new_charge {
        transaction.execute("update account set balance = balance - ?1", [amount])?;
    }
    Ok(())
}

/// The uid and amount of a valid charge; `None` for any other event.
fn charge(event: &Value) -> Option<(&str, i64)> {
    let field = |name: &str| event.get(name)?.as_str();
    let is_charge = field("kind") == Some("user") && field("name") == Some("charge");
    let amount = field("payload")?.trim().parse().ok()?;
    is_charge.then_some((field("uid")?, amount))
}

/// Processes events until the program is stopped.
pub fn follow(agent: &str, database: &Path) -> Result<(), Box<dyn Error>> {
    let mut account = Account::open(database)?;
    loop {
        match page(agent, account.cursor()?) {
            Ok((events, next)) => account.apply(&events, next)?,
            Err(error) => {
                eprintln!("debit: {error}; trying again");
                std::thread::sleep(RETRY);
            }
        }
    }
}

/// Waits for events after `cursor` and returns them with the next cursor.
fn page(agent: &str, cursor: u64) -> Result<(Vec<Value>, u64), Box<dyn Error>> {
    let wait = WAIT.as_secs();
    let url = format!("{agent}/v1/events?after={cursor}&limit={LIMIT}&wait={wait}s");
    // A proxy from the environment could not reach the local agent.
    let request = ureq::get(url).config().proxy(None).build();
    let text = request.call()?.body_mut().read_to_string()?;

    let mut page: Value = serde_json::from_str(&text)?;
    if let Some(reason) = page.get("reset").and_then(Value::as_str) {
        // Nothing is charged twice, but an operator should check for missed events.
        eprintln!("debit: the log of the agent was reset ({reason})");
    }

    let next = page.get("next").and_then(Value::as_u64);
    let events = match page.get_mut("events").map(Value::take) {
        Some(Value::Array(events)) => events,
        _ => return Err("the response has no events array".into()),
    };
    Ok((events, next.ok_or("the response has no cursor")?))
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut agent = "http://127.0.0.1:7481".to_owned();
    let mut database = PathBuf::from("account.db");
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let value = words.next().ok_or("each flag needs a value")?;
        match word.as_str() {
            "--http" => agent = value,
            "--database" => database = value.into(),
            _ => {
                return Err(
                    format!("unknown flag {word}; expected --http URL or --database FILE").into(),
                );
            }
        }
    }

    follow(&agent, &database)
}
