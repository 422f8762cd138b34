//! Adapts the simulator's [`World`] to the interface by which protocols are compared.

use std::time::Duration;

use rumord::internals::protocol::{
    Config, Direction, EventKind, Evidence, MemberEvent, Schedule, Transport,
};
use rumord::member::{NodeName, Status};
use rumord::time::Instant;

use super::implementation::{Change, Implementation, Member, Sent, Setting, View};
use crate::engine::process::ProcessId;
use crate::engine::world::{Checking, Options, Recording, Restart, Start, WatchId, World};
use crate::environment::Environment;
use crate::net::rules::RuleId;

const NAME_PREFIX: &str = "n";
/// The [`Evidence::rule`] of a verdict that the observer received from another member.
const RECEIVED_RULE: &str = "told";

/// rumord members in simulated time.
pub struct RumordWorld {
    world: World,
    /// The current process of each member.
    processes: Vec<ProcessId>,
    partition_rules: Vec<RuleId>,
    /// Follows the change made by the last [`Implementation::tell_change`].
    change_watch: Option<WatchId>,
}

impl RumordWorld {
    /// An empty world of members that probe each other on this schedule.
    #[must_use]
    pub fn scheduled(setting: &Setting, schedule: Schedule) -> Self {
        RumordWorld::new(&setting.profile.environment(), setting, schedule)
    }

    pub(super) fn new(environment: &Environment, setting: &Setting, schedule: Schedule) -> Self {
        let config = Config {
            schedule,
            ..environment.config.clone()
        };
        let options = Options {
            config,
            link: setting.link,
            recording: if setting.recording {
                Recording::Events
            } else {
                Recording::Nothing
            },
            checking: if setting.checked {
                Checking::Everything
            } else {
                Checking::Nothing
            },
            ..Options::seeded(setting.seed)
        };
        RumordWorld {
            world: environment.world(setting.nodes, options),
            processes: Vec::new(),
            partition_rules: Vec::new(),
            change_watch: None,
        }
    }

    fn process_id(&self, member: Member) -> ProcessId {
        self.processes[member.0]
    }

    fn add(&mut self, id: ProcessId) -> Member {
        self.processes.push(id);
        Member(self.processes.len() - 1)
    }
}

/// The member with this name. Names count from `n1`, and indices from 0.
fn member_named(name: &NodeName) -> Option<Member> {
    let number: usize = name.as_str().strip_prefix(NAME_PREFIX)?.parse().ok()?;
    Some(Member(number.checked_sub(1)?))
}

/// The status after `event`; `None` if the event is not a status change.
fn view_after(event: &MemberEvent) -> Option<View> {
    if matches!(event.kind, EventKind::Conflict | EventKind::Isolated) {
        return None;
    }
    Some(match event.to {
        Status::Alive => View::Alive,
        Status::Suspect => View::Suspect,
        Status::Dead | Status::Left => View::Dead,
    })
}

/// Describes the evidence for a suspicion or death, unless the observer learned it through gossip.
fn own_evidence(event: &MemberEvent) -> Option<String> {
    let is_accusation = matches!(event.kind, EventKind::MemberSuspect | EventKind::MemberDead);
    let is_own = |evidence: &&Evidence| is_accusation && evidence.rule != RECEIVED_RULE;
    let evidence = event.evidence.as_ref().filter(is_own)?;
    Some(format!(
        "rule {}, phi {:.1}, {} witnesses, silent for {:.3} s",
        evidence.rule,
        evidence.phi,
        evidence.witnesses,
        evidence.silence.as_secs_f64()
    ))
}

impl Implementation for RumordWorld {
    fn empty(setting: &Setting) -> Self {
        RumordWorld::scheduled(setting, Schedule::Slots)
    }

    fn start_full(&mut self, count: usize) -> Vec<Member> {
        let processes = self.world.start_full(count);
        processes.into_iter().map(|id| self.add(id)).collect()
    }

    fn start_joining(&mut self, through: Member) -> Member {
        let address = self.world.address(self.process_id(through));
        let name = format!("{NAME_PREFIX}{}", self.processes.len() + 1);
        let id = self.world.start(Start::named(&name).joining([address]));
        self.add(id)
    }

    fn crash(&mut self, member: Member) {
        self.world.fail_host(self.process_id(member));
    }

    fn kill(&mut self, member: Member) {
        self.world.exit(self.process_id(member));
    }

    fn restart(&mut self, member: Member) {
        self.processes[member.0] = self
            .world
            .restart(self.process_id(member), Restart::default());
    }

    fn pause(&mut self, member: Member, length: Duration) {
        self.world.pause(self.process_id(member), length);
    }

    fn block_io(&mut self, member: Member, length: Duration) {
        self.world.block_io(self.process_id(member), length);
    }

    fn isolate(&mut self, side: &[Member]) {
        let side: Vec<ProcessId> = side.iter().map(|&member| self.process_id(member)).collect();
        self.partition_rules.extend(self.world.partition(&side));
    }

    fn reconnect(&mut self) {
        for rule in std::mem::take(&mut self.partition_rules) {
            self.world.remove_rule(rule);
        }
    }

    /// Triggers a refutation. Only the member receives the suspicion, so only its reply spreads.
    fn tell_change(&mut self, member: Member) {
        let accuser = Member((member.0 + 1) % self.processes.len());
        self.change_watch = self
            .world
            .accuse(self.process_id(accuser), self.process_id(member));
    }

    fn run_for(&mut self, length: Duration) {
        self.world.run_for(length);
    }

    fn now(&self) -> Instant {
        self.world.now()
    }

    fn is_change_known(&self) -> bool {
        self.change_watch
            .is_some_and(|watch| self.world.known_after(watch).is_some())
    }

    fn is_shown_alive(&self, member: Member) -> bool {
        self.world.everyone_sees_process(self.process_id(member))
    }

    fn is_held_dead(&self, member: Member) -> bool {
        self.world.everyone_marks_dead(self.process_id(member))
    }

    fn take_changes(&mut self) -> Vec<Change> {
        let events = self.world.take_member_events();
        let change = |(at, observer, event): (Instant, ProcessId, MemberEvent)| {
            Some(Change {
                at,
                observer: member_named(&self.world.process(observer).name)?,
                subject: member_named(&event.member)?,
                to: view_after(&event)?,
                why: own_evidence(&event),
            })
        };
        events.into_iter().filter_map(change).collect()
    }

    fn rejoins(&self) -> Vec<(Member, u64)> {
        let rejoins_of = |(index, &id): (usize, &ProcessId)| {
            let process = self.world.process(id);
            let generations_gained = process.node.state().generation.0 - process.generation.0;
            (Member(index), generations_gained)
        };
        self.processes.iter().enumerate().map(rejoins_of).collect()
    }

    fn sent(&self) -> Sent {
        let streams = (Direction::Sent, Transport::Stream);
        let tally = self.world.tally();
        let stream_bytes = self.world.total(|stats| stats.bytes.get(streams));
        Sent {
            datagrams: tally.sent,
            bytes: tally.bytes + stream_bytes,
        }
    }
}
