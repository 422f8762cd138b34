//! The example consumer survives being killed at any point.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use support::{Agent, Dir, poll};

use crate::examples::debit::{Account, follow};

const AGENT: &str = "DEBIT_TEST_AGENT";
const DATABASE: &str = "DEBIT_TEST_DATABASE";

/// Number of charges, each with a different amount.
const CHARGES: i64 = 40;
/// How often the consumer is killed.
const KILLS: u64 = 25;

/// The consumer process, which the test below runs.
#[test]
#[ignore = "is the process that another test kills"]
fn the_consumer_itself() {
    let (Ok(agent), Ok(database)) = (std::env::var(AGENT), std::env::var(DATABASE)) else {
        return;
    };
    follow(&agent, Path::new(&database)).expect("the consumer must run until it is killed");
}

fn consumer(agent: &Agent, database: &str) -> Child {
    let program = std::env::current_exe().unwrap();
    Command::new(program)
        .args([
            "--exact",
            "library::consumer::the_consumer_itself",
            "--ignored",
        ])
        .env(AGENT, format!("http://{}", agent.http))
        .env(DATABASE, database)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

fn charge(agent: &Agent, amount: i64) {
    let (payload, key) = (amount.to_string(), format!("order-{amount}"));
    // Send twice, like a client retrying after a timeout.
    for _ in 0..2 {
        let sent = agent.command(&["event", "charge", &payload, "--key", &key]);
        assert!(
            sent.status.success(),
            "{}",
            String::from_utf8_lossy(&sent.stderr)
        );
    }
}

#[test]
fn a_consumer_that_is_killed_at_any_point_debits_each_charge_once() {
    let dir = Dir::new();
    let database = dir.path("account.db");
    let agent = Agent::start("n1", &["--data-dir", &dir.path("n1")]);
    drop(Account::open(Path::new(&database)).unwrap());
    thread::scope(|scope| {
        scope.spawn(|| (1..=CHARGES).for_each(|amount| charge(&agent, amount)));
        for kill in 0..KILLS {
            let mut child = consumer(&agent, &database);
            // Deterministic delays that end before, during and after its work.
            thread::sleep(Duration::from_millis(5 + kill * 37 % 101));
            child.kill().unwrap();
            child.wait().unwrap();
        }
    });
    let mut child = consumer(&agent, &database);
    let owed = -CHARGES * (CHARGES + 1) / 2;
    let account = Account::open(Path::new(&database)).unwrap();
    poll("every charge is debited", || {
        let balance = account.balance().ok()?;
        assert!(
            balance >= owed,
            "{balance} of {owed}: something was debited twice"
        );
        (balance == owed).then_some(())
    });
    child.kill().unwrap();
    child.wait().unwrap();
    let cursor = account.cursor().unwrap();
    let last = format!("/v1/events/{cursor}");
    assert_eq!(agent.get(&last).map(|answer| answer.status), Some(200));
}
