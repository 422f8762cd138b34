//! The faults and checks of a file, resolved for one cluster size.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use super::format::{self, Expected, File, Kind, TIME_MAX};
use super::names::Names;
use crate::environment::Environment;
use crate::environment::input::Input;
use crate::report::svg::short;

/// Maximum number of faults, counting repetitions and batches.
const FAULTS_MAX: usize = 10_000;
/// Maximum number of user events times members, all of which stay in memory.
const DELIVERIES_MAX: f64 = 1e7;
/// The packet loss above which a member may be evicted.
const EVICTION_LOSS: f64 = 0.35;

/// Times count from the end of the warm-up. Member lists are sorted indices.
pub struct Timeline {
    pub names: Vec<String>,
    /// Ordered by start.
    pub faults: Vec<Fault>,
    pub checks: Vec<Check>,
    /// Members without a data directory.
    pub stateless: BTreeSet<usize>,
    pub encrypted: bool,
    pub events_per_second: f64,
    /// The time from which the cluster must converge.
    pub end: Duration,
    pub agreement_within: Duration,
    pub suspicions_max: Option<u64>,
}

pub struct Fault {
    pub at: Duration,
    pub until: Option<Duration>,
    pub kind: Kind,
    /// The affected members. For network faults these are the receivers.
    pub nodes: Rc<[usize]>,
    pub senders: Rc<[usize]>,
}

pub struct Check {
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

/// Whether a sorted list contains `member`.
pub fn has(list: &[usize], member: usize) -> bool {
    list.binary_search(&member).is_ok()
}

impl Timeline {
    pub fn new(
        input: &Input,
        file: &File,
        environment: &Environment,
        nodes: usize,
    ) -> Result<Self, String> {
        let names = Names::new(environment, nodes);
        let (mut faults, mut checks, mut stateless) = (Vec::new(), Vec::new(), BTreeSet::new());
        for entry in &file.faults {
            format::entry(entry.get_ref())
                .and_then(|fault| expand(&fault, &names, &mut faults))
                .map_err(|problem| input.error(entry.span(), problem))?;
        }
        faults.sort_by_key(|fault| fault.at);
        for entry in &file.checks {
            let check = format::entry(entry.get_ref())
                .and_then(|check| Check::new(check, &names, input.error(entry.span(), "")));
            checks.push(check.map_err(|problem| input.error(entry.span(), problem))?);
        }
        for item in &file.memory {
            stateless.extend(
                names
                    .resolve(item.get_ref())
                    .map_err(|problem| input.error(item.span(), problem))?,
            );
        }
        let fault_ends = faults.iter().map(|fault| fault.until.unwrap_or(fault.at));
        let end = fault_ends
            .chain(checks.iter().map(|check| check.at))
            .fold(file.duration.0, Duration::max);
        let rate_max = DELIVERIES_MAX / nodes as f64 / end.as_secs_f64().max(1.0);
        if let Some(rate) = &file.events_per_second
            && !(0.0..=rate_max).contains(rate.get_ref())
        {
            let problem =
                format!("expected 0 to {rate_max:.1} events per second at this size and length");
            return Err(input.error(rate.span(), problem));
        }
        let detection = environment.config.pause_tolerance + 10 * environment.config.probe_period;
        Ok(Timeline {
            names: names.all,
            faults,
            checks,
            stateless,
            encrypted: file.keys.as_ref().is_none_or(|keys| !keys.is_empty()),
            events_per_second: file
                .events_per_second
                .as_ref()
                .map_or(0.0, |rate| *rate.get_ref()),
            end,
            agreement_within: file
                .bounds
                .agreement_seconds
                .map_or(detection, |time| time.0),
            suspicions_max: file.bounds.suspicions,
        })
    }

    pub fn nodes(&self) -> usize {
        self.names.len()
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
fn expand(entry: &format::Fault, names: &Names, faults: &mut Vec<Fault>) -> Result<(), String> {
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
    if entry.every.is_some() != (entry.times.is_some() || entry.batch.is_some()) {
        return Err("incomplete repetition; give `every` with `times` or `batch`".to_owned());
    }
    let senders: Rc<[usize]> = match kind {
        Kind::Loss { from, .. } | Kind::Block { from, .. } => names.select(&from.0)?.into(),
        _ => names.select(&[])?.into(),
    };
    let batches: Vec<Rc<[usize]>> = nodes
        .chunks(entry.batch.map_or(nodes.len(), usize::from))
        .map(Rc::from)
        .collect();
    let mut at = entry.at.0;
    for nodes in (0..entry.times.map_or(1, u16::from)).flat_map(|_| &batches) {
        if faults.len() == FAULTS_MAX || at > TIME_MAX {
            return Err(format!(
                "the timeline exceeds {FAULTS_MAX} faults or a week; shorten it"
            ));
        }
        let fault = Fault {
            at,
            until: entry.length.map(|length| at + length.0),
            kind: kind.clone(),
            nodes: Rc::clone(nodes),
            senders: Rc::clone(&senders),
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
        let start = short(at.as_secs_f64());
        let label = entry.name.unwrap_or_else(|| match entry.expected {
            Expected::Agreement {} => format!("at {start}s: agreement after"),
            Expected::Status { status } => format!(
                "at {start}s: {subject} {} on {observer} after",
                status.0.as_str()
            ),
            Expected::Reported { status } => {
                format!("at {start}s: {subject} first {} after", status.0.as_str())
            }
            Expected::Deaths { .. } => format!("from {start}s: deaths of {subject} on {observer}"),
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
