//! The faults and checks of a file, resolved for one cluster size.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use toml::{Spanned, Value};

use crate::format::{self, Bounds, Expected, File, Kind, TIME_MAX};
use crate::input::Input;
use crate::names::Names;

/// Maximum number of faults, counting repetitions and batches.
const FAULTS_MAX: usize = 10_000;
/// The packet loss above which a member may be evicted.
const EVICTION_LOSS: f64 = 0.35;

/// Times count from the end of the warm-up. Member lists are sorted indices.
pub struct Timeline {
    pub names: Vec<String>,
    /// Ordered by start.
    pub faults: Vec<Fault>,
    pub checks: Vec<Check>,
    pub commands: Vec<Command>,
    /// Members without a data directory.
    pub stateless: BTreeSet<usize>,
    /// Members with a disk of their own.
    pub disks: BTreeSet<usize>,
    /// The names of the initial keys, primary key first.
    pub keys: Vec<String>,
    pub events_per_second: f64,
    /// The time from which the cluster must converge.
    pub end: Duration,
    pub agreement_within: Duration,
    pub bounds: Bounds,
}

#[derive(Clone)]
pub struct Fault {
    /// The entry in the file, for messages.
    pub text: Arc<str>,
    pub at: Duration,
    pub until: Option<Duration>,
    pub kind: Kind,
    /// The affected members. For network faults these are the receivers.
    pub nodes: Arc<[usize]>,
    pub senders: Arc<[usize]>,
}

pub struct Check {
    /// The key of the result in exported data. [`File::check_labels`] has a fuller description.
    pub label: String,
    /// The file and line, as a prefix for messages.
    pub location: String,
    pub at: Duration,
    /// Absent for a count of deaths that lasts to the end of the run.
    pub deadline: Option<Duration>,
    pub expected: Expected,
    pub observers: Vec<usize>,
    pub members: Vec<usize>,
    /// Whether members that are down are exempt, because the file names none.
    pub running_only: bool,
}

pub struct Command {
    /// The member that runs it.
    pub member: usize,
    pub entry: format::Command,
}

/// Whether a sorted list contains `member`.
pub fn has(list: &[usize], member: usize) -> bool {
    list.binary_search(&member).is_ok()
}

impl Timeline {
    /// Resolves `file` for the members in `names`. They must agree `agreement_within` the end of
    /// the timeline, unless the file sets another bound.
    pub fn new(
        input: &Input,
        file: &File,
        names: Names,
        agreement_within: Duration,
    ) -> Result<Self, String> {
        let (mut faults, mut checks, mut commands) = (Vec::new(), Vec::new(), Vec::new());
        for entry in &file.faults {
            let text = Value::Table(entry.get_ref().clone()).to_string().into();
            format::entry(entry.get_ref())
                .and_then(|fault| expand(&fault, &text, &names, &mut faults))
                .map_err(|problem| input.error(entry.span(), problem))?;
        }
        faults.sort_by_key(|fault| fault.at);
        for entry in &file.checks {
            let check = format::entry(entry.get_ref())
                .and_then(|check| Check::new(check, &names, input.error(entry.span(), "")));
            checks.push(check.map_err(|problem| input.error(entry.span(), problem))?);
        }
        for entry in &file.commands {
            let members = names.resolve(&entry.get_ref().on);
            for member in members.map_err(|problem| input.error(entry.span(), problem))? {
                let entry = entry.get_ref().clone();
                commands.push(Command { member, entry });
            }
        }
        let members = |items: &[Spanned<String>]| {
            let mut members = BTreeSet::new();
            for item in items {
                let resolved = names.resolve(item.get_ref());
                members.extend(resolved.map_err(|problem| input.error(item.span(), problem))?);
            }
            Ok::<_, String>(members)
        };
        let stateless = members(&file.memory)?;
        let disks = members(file.disks.as_deref().unwrap_or_default())?;
        let fault_ends = faults.iter().map(|fault| fault.until.unwrap_or(fault.at));
        let end = fault_ends
            .chain(checks.iter().map(|check| check.at))
            .chain(commands.iter().map(|command| command.entry.at.0))
            .fold(file.duration.0, Duration::max);
        Ok(Timeline {
            names: names.all,
            faults,
            checks,
            commands,
            stateless,
            disks,
            keys: file.keys.clone().unwrap_or_else(|| vec!["k1".to_owned()]),
            events_per_second: file
                .events_per_second
                .as_ref()
                .map_or(0.0, |rate| *rate.get_ref()),
            end,
            agreement_within: file
                .bounds
                .agreement_seconds
                .map_or(agreement_within, |time| time.0),
            bounds: file.bounds.clone(),
        })
    }

    pub fn nodes(&self) -> usize {
        self.names.len()
    }

    pub fn is_encrypted(&self) -> bool {
        !self.keys.is_empty()
    }

    /// An estimate of the number of members whose status changes.
    pub fn affected(&self) -> usize {
        self.faults
            .iter()
            .map(|fault| fault.nodes.len().min(fault.senders.len()))
            .sum()
    }

    /// Whether a permanent fault drops so much traffic that tables need not converge.
    pub fn stays_divided(&self) -> bool {
        let mut permanent = self.faults.iter().filter(|fault| fault.until.is_none());
        permanent.any(|fault| fault.drops_traffic() || matches!(fault.kind, Kind::Partition {}))
    }

    /// Whether `fault` hides `member` from `observer`, including over indirect paths.
    pub fn hides(&self, fault: &Fault, observer: usize, member: usize) -> bool {
        let Fault { nodes, senders, .. } = fault;
        match fault.kind {
            Kind::Partition {} => has(nodes, observer) != has(nodes, member),
            Kind::Stop {} | Kind::BlockIo {} => has(nodes, member),
            // Loss in either direction keeps a member from acking, unless a third party relays.
            _ if fault.drops_traffic() => {
                match (senders.len() == self.nodes(), nodes.len() == self.nodes()) {
                    (true, true) => false,
                    (true, false) => has(nodes, member),
                    (false, true) => has(senders, member),
                    (false, false) => {
                        senders.len() + nodes.len() >= self.nodes()
                            && has(nodes, observer) != has(nodes, member)
                    }
                }
            }
            _ => fault.kind.is_fatal() && has(nodes, member),
        }
    }
}

impl Fault {
    fn drops_traffic(&self) -> bool {
        match self.kind {
            Kind::Loss { percent, .. } => percent.share > EVICTION_LOSS,
            Kind::Block { only, .. } => only.is_none(),
            _ => false,
        }
    }

    /// A member that both faults stop or end at the same time.
    fn conflict(&self, other: &Fault) -> Option<usize> {
        let active_at = |fault: &Fault, at| {
            fault.at == at || (fault.at..fault.until.unwrap_or(Duration::MAX)).contains(&at)
        };
        let exclusive = |fault: &Fault| fault.kind.is_fatal() || fault.kind.is_stall();
        if !(exclusive(self)
            && exclusive(other)
            && (active_at(self, other.at) || active_at(other, self.at)))
        {
            return None;
        }
        self.nodes
            .iter()
            .copied()
            .find(|&member| has(&other.nodes, member))
    }
}

/// Adds every repetition and batch of `entry` to `faults`.
fn expand(
    entry: &format::Fault,
    text: &Arc<str>,
    names: &Names,
    faults: &mut Vec<Fault>,
) -> Result<(), String> {
    let kind = &entry.kind;
    let listed = entry.nodes.as_ref().map_or(&[][..], |list| &list.0);
    let nodes = names.select(listed)?;
    if matches!(kind, Kind::Partition {}) && nodes.len() == names.all.len() {
        return Err("a partition needs two sides; list one, such as side = [\"n1\"]".to_owned());
    }
    if listed.is_empty() && (kind.is_fatal() || kind.is_stall()) {
        return Err("the fault names no members; add a list such as nodes = [\"n1\"]".to_owned());
    }
    if kind.is_stall() && entry.length.is_none() {
        return Err("a stall must end; add its length, such as for = 10".to_owned());
    }
    if kind.is_exhaustion() && entry.length.is_none() {
        return Err("exhaustion must end; add its length, such as for = 10".to_owned());
    }
    if entry.every.is_some() != (entry.times.is_some() || entry.batch.is_some()) {
        return Err("incomplete repetition; give `every` with `times` or `batch`".to_owned());
    }
    let senders: Arc<[usize]> = match kind {
        Kind::Loss { from, .. } | Kind::Block { from, .. } => names.select(&from.0)?.into(),
        _ => names.select(&[])?.into(),
    };
    let batches: Vec<Arc<[usize]>> = nodes
        .chunks(entry.batch.map_or(nodes.len(), usize::from))
        .map(Arc::from)
        .collect();
    let mut at = entry.at.0;
    for nodes in (0..entry.times.map_or(1, u16::from)).flat_map(|_| &batches) {
        if faults.len() == FAULTS_MAX || at > TIME_MAX {
            return Err(format!(
                "the timeline exceeds {FAULTS_MAX} faults or a week; shorten it"
            ));
        }
        let fault = Fault {
            text: Arc::clone(text),
            at,
            until: entry.length.map(|length| at + length.0),
            kind: kind.clone(),
            nodes: Arc::clone(nodes),
            senders: Arc::clone(&senders),
        };
        if let Some(member) = faults.iter().find_map(|other| fault.conflict(other)) {
            let name = &names.all[member];
            return Err(format!(
                "another fault stops {name} at the same time; change `at` or `for`"
            ));
        }
        faults.push(fault);
        at += entry.every.unwrap_or_default().0;
    }
    Ok(())
}

impl Check {
    fn new(entry: format::Check, names: &Names, location: String) -> Result<Self, String> {
        if entry.within.is_none() && !matches!(entry.expected, Expected::Deaths { .. }) {
            return Err("the check has no deadline; add one, such as within = 10".to_owned());
        }
        let mut members = names.select(&entry.member.0)?;
        for item in &entry.except.0 {
            let excepted = names.resolve(item)?;
            members.retain(|&member| !has(&excepted, member));
        }
        if members.is_empty() {
            return Err("`except` leaves no member to check; shorten it".to_owned());
        }
        let [subject, observer] =
            [&entry.member.0, &entry.on.0].map(|list| match list.is_empty() {
                true => "all".to_owned(),
                false => list.join(", "),
            });
        let at = entry.at.0;
        let start = (at.as_secs_f64() * 1e3).round() / 1e3;
        let label = entry.name.unwrap_or_else(|| match &entry.expected {
            Expected::Agreement {} => format!("at {start}s: agreement after"),
            Expected::Status { status } => format!(
                "at {start}s: {subject} {} on {observer} after",
                status.as_str()
            ),
            Expected::Reported { status } => {
                format!("at {start}s: {subject} first {} after", status.as_str())
            }
            Expected::Deaths { .. } => format!("from {start}s: deaths of {subject} on {observer}"),
            Expected::Shows { path, text } => {
                format!("at {start}s: {path} on {observer} contains {text:?} after")
            }
        });
        Ok(Check {
            label,
            location,
            at,
            deadline: entry.within.map(|within| at + within.0),
            expected: entry.expected,
            observers: names.select(&entry.on.0)?,
            members,
            running_only: entry.member.0.is_empty(),
        })
    }

    /// The agreement that every scenario must reach in the end.
    pub fn final_agreement(timeline: &Timeline) -> Self {
        Check {
            label: "final agreement after".to_owned(),
            location: String::new(),
            at: timeline.end,
            deadline: Some(timeline.end + timeline.agreement_within),
            expected: Expected::Agreement {},
            observers: (0..timeline.nodes()).collect(),
            members: (0..timeline.nodes()).collect(),
            running_only: false,
        }
    }
}
