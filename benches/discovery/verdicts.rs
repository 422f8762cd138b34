//! Finds the members that rumord or Consul agents have logged as suspect or dead.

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

/// The numbers of members that any agent has suspected, and that any has declared dead.
pub struct VerdictCounts {
    pub suspected: usize,
    pub dead: usize,
}

/// The logged verdicts, each with the name of the member that it is about.
pub struct Verdicts(Receiver<(Verdict, String)>);

impl Verdicts {
    /// Reads the returned pipe until all of its writers are closed.
    pub fn listen() -> (Self, PipeWriter) {
        let (reader, writer) = io::pipe().expect("a free file descriptor");
        let (sender, verdicts) = mpsc::channel();
        thread::spawn(move || {
            for line in BufReader::new(reader).lines().map_while(Result::ok) {
                if let Some(verdict) = parse_rumord(&line).or_else(|| parse_consul(&line)) {
                    // This fails once the receiver is gone, and then nobody needs the verdict.
                    let _ = sender.send(verdict);
                }
            }
        });
        (Verdicts(verdicts), writer)
    }

    /// Counts the members in the verdicts so far.
    pub fn count(self) -> VerdictCounts {
        let distinct: BTreeSet<_> = self.0.try_iter().collect();
        let count = |wanted: Verdict| {
            distinct
                .iter()
                .filter(|(verdict, _)| *verdict == wanted)
                .count()
        };
        VerdictCounts {
            suspected: count(Verdict::Suspect),
            dead: count(Verdict::Dead),
        }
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
