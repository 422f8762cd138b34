//! The text form of a script. A `#` starts a comment.
//!
//! Each row of a table has a value on the left and its words on the right.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use rumord::internals::member::{Delivery, EVENT_PAYLOAD_BYTES_MAX, Generation, TAG_BYTES_MAX};
use rumord::protocol::Schedule;

use super::events::Batch;
use super::fault::{Fault, name, slot_of};
use super::key_changes::KeyChange;
use super::metadata::MetadataEdit;
use super::operations::{Edit, FleetOperation, OperationKind};
use super::phrase::{Phrase, phrases};
use super::script::{
    FirewallPolicy, Impairment, LinkFault, MemberSettings, Profile, Script, Statement, Step, Trial,
};
use crate::engine::process::Lateness;
use crate::engine::world::{AddressChoice, GenerationChoice, NodeIdChoice, Restart};
use crate::net::link::{Bursts, Latency, Loss};
use crate::net::rules::TransportFilter;

/// Maximum events or instances in one step.
const COUNT_MAX: usize = 4096;

phrases! { Statement:
    [Self::Expect(situation)]      ["expect" {situation}]
    [Self::Seed(seed)]             ["seed" {seed}]
    [Self::Profile(profile)]       ["profile" profile]
    [Self::Schedule(schedule)]     ["schedule" schedule]
    [Self::DeadRetention(length)]  ["dead_retention" length]
    [Self::EventRetention(length)] ["event_retention" length]
    [Self::Settings(node, MemberSettings { pause_tolerance, dead_retention })]
        [node "has pause_tolerance" pause_tolerance "and dead_retention" dead_retention]
    [Self::Latency(Latency { median, sigma })] ["latency" median "with sigma" sigma]
    [Self::Loss(Loss::Independent(share))] ["lose" share]
    [Self::Loss(Loss::Bursty(Bursts { share, bad_mean }))] ["lose" share "in bursts of" bad_mean]
    [Self::Duplicate(share)]       ["duplicate" share]
    [Self::Reorder(share, delay)]  ["reorder" share "by" delay]
    [Self::Corrupt(share)]         ["corrupt" share]
    [Self::Site(nodes)]            ["site" nodes]
    [Self::ZoneTags]               ["tag the sites"]
    [Self::DiskLatency(latency)]   ["disk latency" latency]
    [Self::DetectExits]            ["detect exits"]
    [Self::At(time, step)]         ["at" time step]
    [Self::Heal(time)]             ["heal at" time]
    [Self::Down(nodes)]            ["then stop" nodes]
    [Self::AwaitConvergence]       ["then await convergence"]
    [Self::Trial(trial)]           ["then" trial]
    [Self::Revert(1.0)]            ["then revert a publisher"]
    [Self::Revert(chance)]         ["then revert a publisher with chance" chance]
    [Self::Clone(1.0)]             ["then clone a member"]
    [Self::Clone(chance)]          ["then clone a member with chance" chance]
}

phrases! { Step:
    [Self::Start(node, None, 0)]         ["start" node]
    [Self::Start(node, None, ppm)]       ["start" node "drifting" {ppm} "ppm"]
    [Self::Start(node, Some(join), 0)]   ["start" node "joining" join]
    [Self::Start(node, Some(join), ppm)] ["start" node "joining" join "drifting" {ppm} "ppm"]
    [Self::Fault(fault)]                 [fault]
    [Self::AnnounceRestart(node)]        [node "announces a restart"]
    [Self::HandOver(node)]               [node "stops without leaving"]
    [Self::ExpectScaleDowns(node)]       [node "expects scale-downs"]
    [Self::ChangeMetadata(node, change)] [node change]
    [Self::SetZone(node, Some(zone))]    [node "moves to zone" {zone}]
    [Self::SetZone(node, None)]          [node "drops its zone"]
    [Self::Publish(node, batch)]         [node "publishes" batch]
    [Self::PublishOnce(node, key, body)] [node "publishes body" {body} "under key" {key}]
    [Self::StallDisk(node, length)]      ["stall the disk of" node "for" length]
    [Self::Firewall(node, FirewallPolicy::Reject, length)] ["reject everything at" node "for" length]
    [Self::Firewall(node, FirewallPolicy::Drop, length)]   ["drop everything at" node "for" length]
    [Self::ImpairLinks(fault)]           [fault]
    [Self::ChangeKeys(node, change)]     [node change]
    [Self::Report { slot, about, answered: true }]  [slot "reports an answer of" about]
    [Self::Report { slot, about, answered: false }] [slot "reports a failure of" about]
    [Self::Operate(node, command, 0)]    [node command]
    [Self::Operate(node, command, seed)] [node command "with seed" {seed}]
}

phrases! { Trial:
    [Self::ImpairLinks(fault)]  [fault]
    [Self::Forget(node, other)] [node "forgets" other]
    [Self::Deploy(node)]        [node "awaits a deployment"]
}

phrases! { LinkFault:
    [Self { impairment, site, other: None, length }] [impairment "around the site of" site "for" length]
    [Self { impairment, site, other: Some(other), length }]
        [impairment "between the sites of" site "and" other "for" length]
}

phrases! { Impairment:
    [Self::Lose(1.0)]    ["cut everything"]
    [Self::Lose(share)]  ["lose" share]
    [Self::Delay(delay)] ["add" delay]
}

phrases! { Fault:
    [Self::Crash(node)]                    ["crash" node]
    [Self::Restart(node, restart)]         ["restart" node restart]
    [Self::Leave(node)]                    [node "leaves"]
    [Self::Pause(node, length)]            ["pause" node "for" length]
    [Self::Outage(node, length)]           ["pause and deafen" node "for" length]
    [Self::BlockIo(node, length)]          ["block the IO of" node "for" length]
    [Self::ShortOutages(node, times)]      ["interrupt" node {times} "times"]
    [Self::Starve(node, length)]           ["starve" node "for" length]
    [Self::SlowTimers(node, late, length)] ["delay the timers of" node late "for" length]
    [Self::StepClock(node, seconds)]       ["step the clock of" node "by" {seconds} "s"]
    [Self::Deploy(gap, restart)]           ["restart all nodes" gap "apart" restart]
    [Self::OneWayCut(from, to, what, length)] ["cut" what "from" from "to" to "for" length]
    [Self::Cut(one, other, what, length)]  ["cut" what "between" one "and" other "for" length]
    [Self::Partition(side, length)]        ["partition" side "for" length]
    [Self::Deafen(node, what, length)]     ["cut" what "to" node "for" length]
    [Self::Mute(node, what, length)]       ["cut" what "from" node "for" length]
    [Self::Hold(from, to, length)]         ["hold UDP from" from "to" to "for" length]
    [Self::Lossy(node, share, length)]     ["lose" share "at" node "for" length]
    [Self::Duplicate(node, length)]        ["start another" node "for" length]
    [Self::JoinAll(node)]                  ["all join through" node]
    [Self::Forget(node, other)]            [node "forgets" other]
}

phrases! { OperationKind:
    [Self::Edit(Edit::Register(count))]            ["registers" {count} "instances"]
    [Self::Edit(Edit::Health)]                     ["changes a check"]
    [Self::Edit(Edit::Deregister)]                 ["deregisters an instance"]
    [Self::Edit(Edit::Tag)]                        ["edits a tag"]
    [Self::Query]                                  ["queries"]
    [Self::RefreshCoordinates]                     ["refreshes coordinates"]
    [Self::ChangeAddress]                          ["changes its address"]
    [Self::ForceForget(other)]                     ["forgets" other "by force"]
    [Self::Fleet(FleetOperation::Cleanup)]         ["forgets the dead"]
    [Self::Fleet(FleetOperation::Clone(length))]   ["is cloned for" length]
    [Self::Fleet(FleetOperation::Revert(delay))]   ["restarts and is reverted after" delay]
    [Self::Fleet(FleetOperation::ChangeSeeds)]     ["changes its join list"]
    [Self::Fleet(FleetOperation::BecomeEphemeral)] ["becomes ephemeral"]
}

phrases! { MetadataEdit:
    [Self::Tags(bytes)]              ["sets" {bytes} "bytes of tags"]
    [Self::BeginMaintenance(length)] ["begins maintenance for" length]
    [Self::EndMaintenance]           ["ends maintenance"]
}

phrases! { KeyChange:
    [Self::Install(key)] ["installs key" {key}]
    [Self::Use(key)]     ["uses key" {key}]
    [Self::Remove(key)]  ["removes key" {key}]
    [Self::Poll]         ["lists keys"]
}

phrases! { Batch:
    [Self { delivery: Delivery::AtLeastOnce, events, bytes }]
        [{events} "events of" {bytes} "bytes"]
    [Self { delivery: Delivery::AtMostOnce, events, bytes }]
        [{events} "events of" {bytes} "bytes at most once"]
}

phrases! { Restart:
    [Self { node_id, address: AddressChoice::Kept, generation: GenerationChoice::Next }]
        [node_id]
    [Self { node_id, address: AddressChoice::Fresh, generation: GenerationChoice::Next }]
        ["elsewhere" node_id]
    [Self { node_id, address: AddressChoice::Kept, generation }]  [node_id generation]
    [Self { node_id, address: AddressChoice::Fresh, generation }] ["elsewhere" node_id generation]
}

phrases! { NodeIdChoice:
    [Self::Kept]  ["with data"]
    [Self::Fresh] ["without data"]
}

phrases! { GenerationChoice:
    [Self::Next]                        ["in the next generation"]
    [Self::Clock]                       ["in the clock's generation"]
    [Self::Exactly(Generation(number))] ["in generation" {number}]
}

phrases! { Lateness:
    [Self::None]       ["by nothing"]
    [Self::Grid(tick)] ["to ticks of" tick]
    [Self::Mean(mean)] ["by about" mean]
}

phrases! { TransportFilter:
    [Self::Datagrams]  ["UDP"]
    [Self::Streams]    ["TCP"]
    [Self::Everything] ["everything"]
}

phrases! { Profile:
    [Self::Local] ["local"]
    [Self::Lan]   ["lan"]
    [Self::Wan]   ["wan"]
}

phrases! { Schedule:
    [Self::Slots]      ["slots"]
    [Self::RoundRobin] ["round-robin"]
}

impl fmt::Display for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut words = Vec::new();
        self.write(&mut words);
        f.write_str(&words.join(" "))
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.statements()
            .iter()
            .try_for_each(|statement| writeln!(f, "{statement}"))
    }
}

impl FromStr for Script {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut script = Script::new(0);
        let mut statements = Vec::new();

        for (line, number) in text.lines().zip(1_u64..) {
            let line = line.split_once('#').map_or(line, |(code, _)| code).trim();
            let words: Vec<_> = line.split_whitespace().collect();

            // No statement gives the cluster's size. It follows from the highest node that is named.
            let named = words.iter().filter_map(|word| slot_of(word));
            script.nodes = named.map(|slot| slot + 1).fold(script.nodes, usize::max);

            let rest = &mut &words[..];
            match Statement::read(rest).filter(is_within_limits) {
                Some(statement) if rest.is_empty() => statements.push(statement),
                _ if words.is_empty() => {}
                _ => {
                    return Err(format!(
                        "line {number}: \"{:.80}\" is not a statement, or a value is out of range; \
                         `rumord-sim replay --seed 1` begins with an example script",
                        line.escape_debug().to_string()
                    ));
                }
            }
        }

        // A profile resets the other settings, so it comes first.
        statements.sort_by_key(|statement| !matches!(statement, Statement::Profile(_)));
        statements
            .into_iter()
            .for_each(|statement| script.apply(statement));
        check(&script).map(|()| script)
    }
}

/// Whether the numbers of a statement are in the range that a run supports.
fn is_within_limits(statement: &Statement) -> bool {
    match *statement {
        Statement::Loss(Loss::Bursty(bursts)) => bursts.bad_mean >= Duration::from_millis(1),
        Statement::DiskLatency(latency) => latency <= Duration::from_secs(5),
        Statement::At(_, ref step) => match *step {
            Step::Start(_, _, ppm) => ppm.unsigned_abs() < 1_000_000,
            Step::Fault(Fault::StepClock(_, seconds)) => i32::try_from(seconds).is_ok(),
            Step::ChangeMetadata(_, MetadataEdit::Tags(bytes)) => bytes <= TAG_BYTES_MAX,
            Step::Publish(_, batch) => {
                batch.events <= COUNT_MAX && batch.bytes <= EVENT_PAYLOAD_BYTES_MAX
            }
            Step::Operate(_, OperationKind::Edit(Edit::Register(count)), _) => count <= COUNT_MAX,
            _ => true,
        },
        _ => true,
    }
}

/// Rejects a script whose statements are valid one by one, but do not make a run together.
fn check(script: &Script) -> Result<(), String> {
    for slot in 0..script.nodes {
        let node = name(slot);
        let settings = script.config_of(slot).check();
        settings.map_err(|error| format!("the settings of {node} are invalid: {error}"))?;
        if script.started().filter(|&started| started == slot).count() > 1 {
            return Err(format!(
                "{node} starts twice; use `restart {node} with data`"
            ));
        }
    }

    let started = BTreeSet::from_iter(script.started());
    let never_starts = |word: &&String| slot_of(word).is_some_and(|slot| !started.contains(&slot));
    for (_, step) in &script.steps {
        // A join list may name a host that never comes up.
        if matches!(step, Step::Start(..)) {
            continue;
        }
        let mut words = Vec::new();
        step.write(&mut words);
        if let Some(node) = words.iter().find(never_starts) {
            return Err(format!("{node} never starts; add `at 0s start {node}`"));
        }
    }

    if let Some((at, _)) = script.steps.last().filter(|(at, _)| *at > script.ends) {
        return Err(format!(
            "the step at {at:?} would never run; add `heal at` with a later time"
        ));
    }
    if script.survivors().len() < 2 {
        return Err("fewer than two nodes run in the end; add `at 0s start n1` or the like".into());
    }
    Ok(())
}
