//! The example consumer survives being killed at any point.

use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;
use support::{Agent, Dir, Process, poll};

use crate::examples::debit::{Account, follow};

const AGENT: &str = "DEBIT_TEST_AGENT";
const DATABASE: &str = "DEBIT_TEST_DATABASE";

/// How often the consumer is killed.
const KILLS: i64 = 12;
/// The number of charges between two kills. Each has a different amount.
const BATCH: i64 = 3;
const CHARGES: i64 = KILLS * BATCH;

/// The consumer process, which the test below runs.
#[test]
#[ignore = "is the process that another test kills"]
fn the_consumer_itself() {
    let (Ok(agent), Ok(database)) = (std::env::var(AGENT), std::env::var(DATABASE)) else {
        return;
    };
    follow(&agent, Path::new(&database)).expect("the consumer must run until it is killed");
}

fn consumer(agent: &Agent, database: &str) -> Process {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args([
            "--exact",
            "library::consumer::the_consumer_itself",
            "--ignored",
        ])
        .env(AGENT, format!("http://{}", agent.http))
        .env(DATABASE, database);
    Process::spawn(command.stdout(Stdio::null()).stderr(Stdio::null()))
}

fn charge(agent: &Agent, amount: i64) {
    let body = json!({"name": "charge", "payload": amount.to_string()}).to_string();
    // Send twice, like a client retrying after a timeout.
    for _ in 0..2 {
        let answer = agent
            .post_once("/v1/events", &body, &format!("order-{amount}"))
            .unwrap();
        assert!(matches!(answer.status, 200 | 201), "{}", answer.body);
    }
}

#[test]
fn a_consumer_that_is_killed_at_any_point_debits_each_charge_once() {
    let dir = Dir::new();
    let database = dir.path("account.db");
    let agent = Agent::start("n1", &["--data-dir", &dir.path("n1")]);
    drop(Account::open(Path::new(&database)).unwrap());
    for kill in 0..KILLS {
        let child = consumer(&agent, &database);
        thread::scope(|scope| {
            scope.spawn(|| (1..=BATCH).for_each(|at| charge(&agent, kill * BATCH + at)));
            // The delays end before, during and after its work.
            thread::sleep(Duration::from_millis(5 + kill.cast_unsigned() * 37 % 101));
            child.signal(Signal::KILL);
        });
    }

    let account = Account::open(Path::new(&database)).unwrap();
    let child = consumer(&agent, &database);
    let owed = -CHARGES * (CHARGES + 1) / 2;
    poll("every charge is debited", || {
        let balance = account.balance().ok()?;
        assert!(
            balance >= owed,
            "{balance} of {owed}: something was debited twice"
        );
        (balance == owed).then_some(())
    });
    drop(child);
    let cursor = account.cursor().unwrap();
    let last = format!("/v1/events/{cursor}");
    assert_eq!(agent.get(&last).map(|answer| answer.status), Some(200));
}
