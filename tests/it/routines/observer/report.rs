//! The result of a routine.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// A way in which what a client sees can differ from the truth.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    Denied,
    Omitted,
    NotYetOffered,
    StillOffered,
    Errors,
    TwoOwners,
    NoOwner,
    LostEvent,
    RepeatedEvent,
    OldEvent,
    FalseDeath,
    Problem,
}

const TIMED: [(Kind, &str); 7] = [
    (Kind::Denied, "a known service is denied"),
    (Kind::Omitted, "a known instance is omitted"),
    (Kind::NotYetOffered, "a new instance is not yet offered"),
    (Kind::StillOffered, "a withdrawn instance is still offered"),
    (Kind::Errors, "a running member answers with errors"),
    (Kind::TwoOwners, "a key has two owners"),
    (Kind::NoOwner, "a key has no owner"),
];
const COUNTED: [(Kind, &str); 5] = [
    (Kind::LostEvent, "lost events"),
    (Kind::RepeatedEvent, "repeated events"),
    (Kind::OldEvent, "events older than their receiver"),
    (Kind::FalseDeath, "deaths of running members"),
    (Kind::Problem, "problems at the end"),
];

/// A difference between what a client sees and the truth.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lapse {
    pub kind: Kind,
    pub text: String,
}

/// A period, measured from the start of the routine.
#[derive(Clone, Copy)]
pub struct Span {
    pub start: Duration,
    pub length: Duration,
}

#[derive(Clone, Default)]
pub struct Report {
    /// The longest lapse of each kind, without the time for which it was excused.
    pub longest: BTreeMap<Kind, Duration>,
    /// The lapses that fail the routine.
    pub faults: BTreeMap<Lapse, Span>,
    pub commands: Vec<(String, Span)>,
}

impl Report {
    /// One line for each measure and each command, with a tab between its label and its value.
    pub fn table(&self) -> String {
        let faults = |kind| self.faults.keys().filter(|it| it.kind == kind).count();
        let mark = |kind| if faults(kind) > 0 { " FAULT" } else { "" };
        let timed = TIMED.map(|(kind, label)| {
            let longest = self.longest.get(&kind).copied();
            let value = longest.map_or("never".into(), seconds);
            format!("{label}\t{value}{}\n", mark(kind))
        });
        let counted =
            COUNTED.map(|(kind, label)| format!("{label}\t{}{}\n", faults(kind), mark(kind)));
        let commands = self.commands.iter();
        let commands = commands.map(|(name, span)| format!("$ {name}\t{}\n", seconds(span.length)));
        timed.into_iter().chain(counted).chain(commands).collect()
    }
}

/// The commands and the faults, in the order in which they began.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self.commands.clone();
        let faults = self.faults.iter();
        lines.extend(faults.map(|(lapse, &span)| (format!("FAULT: {}", lapse.text), span)));
        lines.sort_by_key(|(_, span)| span.start);
        for (text, span) in lines {
            writeln!(
                f,
                "{:>9}  {text} ({})",
                seconds(span.start),
                seconds(span.length)
            )?;
        }
        Ok(())
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}
