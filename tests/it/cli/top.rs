//! `rumord top` in tmux, against real agents.

use rustix::process::{Pid, Signal, kill_process};
use support::terminal::{self, Terminal};
use support::{Agent, Dir, binary, count};

/// The lines of the screen about `member`.
fn row(screen: &str, member: &str) -> String {
    let mut rows = screen.lines();
    let row = rows.find(|line| line.split_whitespace().next() == Some(member));
    row.unwrap_or_default().to_owned()
}

/// Runs `top`, then prints the terminal modes that it left behind.
fn script(http: &str, pid_file: &str) -> String {
    let program = binary::path();
    let top = format!("echo $$ > {pid_file}; exec {program} top --http http://{http}");
    format!("sh -c '{top}'; echo \"ended with $?\"; stty -a; exec cat")
}

/// Whether the terminal's modes and screen are restored.
fn is_restored(screen: &str) -> bool {
    terminal::is_restored(screen) && !screen.contains("members, by")
}

#[test]
#[ignore = "needs tmux"]
fn top_shows_a_failure_and_restores_the_terminal() {
    let dir = Dir::new();
    let pid_file = dir.path("pid");
    let mut n1 = Agent::start("n1", &["--profile", "local"]);
    let join = ["--profile", "local", "--join", n1.gossip.as_str()];
    let (n2, mut n3) = (Agent::start("n2", &join), Agent::start("n3", &join));
    n1.wait_for("three alive", |table| count(table, "alive") == 3);
    let terminal = Terminal::open(&script(&n1.http, &pid_file), (120, 40));
    // A capture may show a partly drawn frame, so wait for all of it.
    terminal.wait_for("three alive", |screen| {
        let rows = ["n1", "n2", "n3"].map(|name| row(screen, name).contains("alive"));
        screen.contains("3 alive") && screen.contains("SERVICES AND TAGS") && rows == [true; 3]
    });
    n3.kill();
    terminal.wait_for("n3 dead", |screen| row(screen, "n3").contains("dead"));
    terminal.wait_for("the problem", |screen| screen.contains("! n3 is dead"));
    terminal.wait_for("the event", |screen| screen.contains("member-dead      n3"));
    // Dead members sort first, so `Home` selects n3.
    terminal.keys(&["Home", "Enter"]);
    terminal.wait_for("the explanation", |screen| screen.contains("n3 is dead"));
    terminal.keys(&["Escape"]);

    // Shrink the terminal, finally below the minimum size.
    terminal.tmux(&["resize-window", "-x", "44", "-y", "12"]);
    let screen = terminal.wait_for("fewer columns", |screen| {
        !screen.contains("ADDRESS") && row(screen, "n3").contains("dead")
    });
    assert!(
        screen.lines().all(|line| line.chars().count() <= 44),
        "{screen}"
    );
    terminal.tmux(&["resize-window", "-x", "30", "-y", "5"]);
    terminal.wait_for("too small", |screen| screen.contains("too small"));
    terminal.tmux(&["resize-window", "-x", "120", "-y", "40"]);

    // The agent stops and restarts.
    let (http, gossip) = (n1.http.clone(), n1.gossip.clone());
    n1.kill();
    terminal.wait_for("the disconnection with the last table", |screen| {
        screen.contains("DISCONNECTED for") && row(screen, "n3").contains("dead")
    });
    let again = [
        "--bind",
        gossip.as_str(),
        "--http",
        &http,
        "--profile",
        "local",
    ];
    let _n1 = Agent::start("n1", &[&again[..], &["--join", &n2.gossip]].concat());
    terminal.wait_for("the reconnection", |screen| {
        !screen.contains("DISCONNECTED") && row(screen, "n2").contains("alive")
    });
    terminal.keys(&["q"]);
    terminal.wait_for("the end", |screen| {
        screen.contains("ended with 0") && is_restored(screen)
    });
}

#[test]
#[ignore = "needs tmux"]
fn a_signal_or_an_unreachable_agent_leaves_the_terminal_usable() {
    let dir = Dir::new();
    let pid_file = dir.path("pid");
    let n1 = Agent::start("n1", &[]);
    let http = n1.http.clone();
    let terminal = Terminal::open(&script(&http, &pid_file), (100, 30));
    terminal.wait_for("the members", |screen| row(screen, "n1").contains("alive"));
    let pid = std::fs::read_to_string(&pid_file).unwrap();
    let pid = pid.trim().parse().ok().and_then(Pid::from_raw).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
    terminal.wait_for("the end", |screen| {
        screen.contains("ended with 0") && is_restored(screen)
    });
    drop(terminal);

    drop(n1);
    let terminal = Terminal::open(&script(&http, &pid_file), (90, 30));
    terminal.wait_for("the end", |screen| {
        screen.contains("ended with 69")
            && is_restored(screen)
            && screen.contains("cannot reach an agent")
    });
}
