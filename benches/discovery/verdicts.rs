//! Finds failure verdicts in the logs of either program.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, PipeWriter};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use serde_json::Value;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Suspect,
    Dead,
}

/// Verdicts with the names of their subjects.
pub struct Verdicts(Receiver<(Verdict, String)>);

impl Verdicts {
    /// Reads the returned pipe until all of its writers are closed.
    pub fn listen() -> (Self, PipeWriter) {
        let (reader, writer) = io::pipe().expect("a free file descriptor");
        let (sender, verdicts) = mpsc::channel();
        thread::spawn(move || {
            for line in BufReader::new(reader).lines().map_while(Result::ok) {
                if let Some(verdict) = parse_rumord(&line).or_else(|| parse_consul(&line)) {
                    // Verdicts that follow the count are not needed.
                    let _ = sender.send(verdict);
                }
            }
        });
        (Verdicts(verdicts), writer)
    }

    /// Counts the members that any agent has suspected, and those that any has declared dead.
    pub fn count(self) -> [usize; 2] {
        let distinct: BTreeSet<_> = self.0.try_iter().collect();
        [Verdict::Suspect, Verdict::Dead]
            .map(|kind| distinct.iter().filter(|(it, _)| *it == kind).count())
    }
}

fn parse_rumord(line: &str) -> Option<(Verdict, String)> {
    let line: Value = serde_json::from_str(line).ok()?;
    let verdict = match line["kind"].as_str()? {
        "member-suspect" => Verdict::Suspect,
        "member-dead" => Verdict::Dead,
        _ => return None,
    };
    Some((verdict, line["member"].as_str()?.into()))
}

fn parse_consul(line: &str) -> Option<(Verdict, String)> {
    let find = |verdict, prefix| {
        let member = line.split_once(prefix)?.1.split(' ').next()?;
        Some((verdict, member.into()))
    };
    find(Verdict::Suspect, "memberlist: Suspect ")
        .or_else(|| find(Verdict::Dead, "serf: EventMemberFailed: "))
}
