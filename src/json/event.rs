//! Converts the entries of a node's event log to JSON and back.
//!
//! An entry describes a change of a member or of an instance's health, or a *user event*: a message that one member,
//! its *origin*, sends to the cluster. An origin numbers its events, and a *gap* is a range that this node has missed.
//! If two different events have the same idempotency key, one wins. The loser is *overruled* if this node has already
//! logged it, and *rejected* otherwise.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;

use super::format::timestamp;
use crate::api;
use crate::api::{CONFLICT_KIND, GAP_KIND, HEALTH_KIND, USER_KIND};
use crate::member::{
    ChangedKey, Delivery, EventKey, EventName, EventRange, Generation, Incarnation, Status,
    UserEvent,
};
use crate::node::{
    Change, HealthEvent, InstanceChange, KeyConflict, LogEntry, Logged, MemberUpdate, RejectedEvent,
};
use crate::protocol::{EventKind, MemberEvent};

const fn change_name(change: Change) -> &'static str {
    match change {
        Change::Added => "added",
        Change::Changed => "changed",
        Change::Removed => "removed",
    }
}

impl From<&InstanceChange> for api::InstanceChange {
    fn from(instance: &InstanceChange) -> Self {
        api::InstanceChange {
            id: instance.id.clone(),
            service: instance.service.clone(),
            change: change_name(instance.change).into(),
        }
    }
}

impl api::InstanceChange {
    fn parse(&self) -> Option<InstanceChange> {
        let mut all = [Change::Added, Change::Changed, Change::Removed].into_iter();
        Some(InstanceChange {
            id: self.id.clone(),
            service: self.service.clone(),
            change: all.find(|&change| change_name(change) == self.change)?,
        })
    }
}

impl From<&EventRange> for api::Gap {
    fn from(gap: &EventRange) -> Self {
        api::Gap {
            origin: gap.origin.to_string(),
            origin_generation: gap.generation.0,
            first_sequence: gap.first,
            last_sequence: gap.last,
            rejected: None,
        }
    }
}

impl api::Gap {
    /// Describes an event that was not delivered because another event has its idempotency key. It is stored and shown
    /// as a gap in its origin's sequence, with the further field `rejected`.
    fn rejecting(event: &RejectedEvent) -> Self {
        api::Gap {
            rejected: Some(api::Rejected {
                name: event.name.to_string(),
                delivery: event.delivery.as_str().into(),
                winner_id: event.winner,
            }),
            ..(&event.range).into()
        }
    }

    fn into_logged(self) -> Option<Logged> {
        let range = EventRange::new(
            self.origin.parse().ok()?,
            Generation(self.origin_generation),
            self.first_sequence..=self.last_sequence,
        );
        let Some(rejected) = self.rejected else {
            return Some(Logged::Gap(range));
        };
        Some(Logged::Rejected(RejectedEvent {
            range,
            name: EventName::new(&rejected.name).ok()?,
            delivery: delivery(&rejected.delivery)?,
            winner: rejected.winner_id,
        }))
    }
}

/// The kind of an entry.
pub(crate) fn kind(what: &Logged) -> &'static str {
    match what {
        Logged::Member(event) => event.kind.as_str(),
        Logged::Update(update) => update.event.kind.as_str(),
        Logged::User(_) => USER_KIND,
        Logged::Conflict(_) | Logged::Rejected(_) => CONFLICT_KIND,
        Logged::Gap(_) => GAP_KIND,
        Logged::Health(_) => HEALTH_KIND,
    }
}

impl api::Event {
    pub(crate) fn new(entry: &LogEntry) -> Self {
        api::Event {
            id: entry.id,
            time: timestamp(entry.time),
            kind: kind(&entry.what).into(),
            what: match &entry.what {
                Logged::Member(event) => {
                    api::EventFields::Member(api::MemberEvent::new(event, entry.time).into())
                }
                Logged::Update(update) => api::EventFields::Member(Box::new(api::MemberEvent {
                    keys: update.keys.iter().map(ToString::to_string).collect(),
                    more_keys: Some(update.more_keys).filter(|&count| count > 0),
                    instances: update.instances.iter().map(Into::into).collect(),
                    ..api::MemberEvent::new(&update.event, entry.time)
                })),
                Logged::User(event) => api::EventFields::User(api::UserEvent::new(event).into()),
                Logged::Conflict(conflict) => {
                    api::EventFields::User(api::UserEvent::overruling(conflict).into())
                }
                Logged::Gap(gap) => api::EventFields::Gap(gap.into()),
                Logged::Rejected(event) => api::EventFields::Gap(api::Gap::rejecting(event)),
                Logged::Health(event) => api::EventFields::Health(Box::new(api::HealthEvent {
                    member: event.member.to_string(),
                    service: event.service.clone(),
                    instance: event.instance.clone(),
                    previous: event.previous,
                    health: event.health,
                    reason: event.reason.clone(),
                    drain_note: event.drain_note.clone(),
                })),
            },
        }
    }

    /// Converts back to a log entry. Returns `None` if a field is not recognised.
    pub(crate) fn into_entry(self) -> Option<LogEntry> {
        let time = humantime::parse_rfc3339(&self.time).ok()?;
        let what = match self.what {
            api::EventFields::Member(member) => {
                let keys: Vec<_> = member
                    .keys
                    .iter()
                    .filter_map(|key| ChangedKey::parse(key))
                    .collect();
                let more_keys = member.more_keys.unwrap_or(0);
                let instances = member
                    .instances
                    .iter()
                    .filter_map(|change| change.parse())
                    .collect();
                let event = member.into_event(&self.kind, time)?;

                // Both variants have the same kind in JSON. Only an update names changed keys.
                if keys.is_empty() {
                    Logged::Member(event)
                } else {
                    Logged::Update(Box::new(MemberUpdate {
                        event,
                        keys,
                        more_keys,
                        instances,
                    }))
                }
            }
            api::EventFields::User(user) => user.into_logged()?,
            api::EventFields::Health(event) => Logged::Health(HealthEvent {
                member: event.member.parse().ok()?,
                service: event.service,
                instance: event.instance,
                previous: event.previous,
                health: event.health,
                reason: event.reason,
                drain_note: event.drain_note,
            }),
            api::EventFields::Gap(gap) => gap.into_logged()?,
        };

        Some(LogEntry {
            id: self.id,
            time,
            what,
        })
    }
}

impl api::MemberEvent {
    fn new(event: &MemberEvent, time: SystemTime) -> Self {
        let evidence = event.evidence.as_ref();
        api::MemberEvent {
            member: event.member.as_str().to_owned(),
            address: event.address,
            other_address: event.rival,
            generation: event.generation.0,
            incarnation: event.incarnation.0,
            from: event.from.map(|status| status.as_str().into()),
            to: event.to.as_str().into(),
            evidence: evidence.map(|evidence| api::Evidence::new(evidence, time)),
            keys: Vec::new(),
            more_keys: None,
            instances: Vec::new(),
        }
    }

    fn into_event(self, kind: &str, time: SystemTime) -> Option<MemberEvent> {
        let status = |word: &str| Status::ALL.into_iter().find(|held| held.as_str() == word);
        let mut kinds = EventKind::ALL.iter();
        Some(MemberEvent {
            kind: *kinds.find(|known| known.as_str() == kind)?,
            member: self.member.parse().ok()?,
            address: self.address,
            rival: self.other_address,
            generation: Generation(self.generation),
            incarnation: Incarnation(self.incarnation),
            from: match self.from {
                Some(word) => Some(status(&word)?),
                None => None,
            },
            to: status(&self.to)?,
            evidence: self.evidence.map(|evidence| evidence.into_evidence(time)),
        })
    }
}

impl api::UserEvent {
    fn new(event: &UserEvent) -> Self {
        let text = std::str::from_utf8(&event.payload).ok();
        api::UserEvent {
            uid: event.uid().to_string(),
            name: event.name.to_string(),
            payload_base64: text.is_none().then(|| BASE64.encode(&event.payload)),
            payload: text.map(str::to_owned),
            origin: event.origin.to_string(),
            origin_generation: event.generation.0,
            sequence: event.sequence,
            delivery: event.delivery.as_str().into(),
            sent: timestamp(sent(event)),
            overruled: None,
        }
    }

    /// Describes the event that has won a conflict over an idempotency key, with a reference to the one that lost.
    fn overruling(conflict: &KeyConflict) -> Self {
        api::UserEvent {
            overruled: Some(api::Overruled {
                id: conflict.overruled,
                origin: conflict.origin.to_string(),
                origin_generation: conflict.generation.0,
                sequence: conflict.sequence,
            }),
            ..api::UserEvent::new(&conflict.event)
        }
    }

    fn into_logged(self) -> Option<Logged> {
        let delivery = delivery(&self.delivery)?;
        let sent = humantime::parse_rfc3339(&self.sent).ok()?;
        let sent = sent.duration_since(SystemTime::UNIX_EPOCH).ok()?;

        let mut event = UserEvent {
            origin: self.origin.parse().ok()?,
            generation: Generation(self.origin_generation),
            delivery,
            sequence: self.sequence,
            key: None,
            unix_ms: u64::try_from(sent.as_millis()).ok()?,
            name: EventName::new(&self.name).ok()?,
            payload: match (self.payload, self.payload_base64) {
                (Some(text), None) => text.into(),
                (None, Some(text)) => BASE64.decode(text).ok()?,
                _ => return None,
            },
        };
        // The JSON has no field for the idempotency key. A uid that is not made of the origin and the sequence number
        // is that key.
        if event.uid().to_string() != self.uid {
            event.key = Some(key(&self.uid)?);
        }

        let event = Arc::new(event);
        let Some(overruled) = self.overruled else {
            return Some(Logged::User(event));
        };
        Some(Logged::Conflict(KeyConflict {
            event,
            overruled: overruled.id,
            origin: overruled.origin.parse().ok()?,
            generation: Generation(overruled.origin_generation),
            sequence: overruled.sequence,
        }))
    }
}

/// The origin's timestamp. One that is out of range, as from a wrong clock, becomes the Unix epoch.
fn sent(event: &UserEvent) -> SystemTime {
    let since = Duration::from_millis(event.unix_ms);
    let sent = SystemTime::UNIX_EPOCH.checked_add(since);
    sent.unwrap_or(SystemTime::UNIX_EPOCH)
}

/// The delivery guarantee that `word` names, such as `at-least-once`.
pub(crate) fn delivery(word: &str) -> Option<Delivery> {
    let mut all = Delivery::ALL.into_iter();
    all.find(|delivery| delivery.as_str() == word)
}

/// Parses the hexadecimal uid of an event that has an idempotency key.
fn key(uid: &str) -> Option<EventKey> {
    let mut bytes = [0; 16];
    if uid.len() != 2 * bytes.len() || !uid.is_ascii() {
        return None;
    }
    for (byte, digits) in bytes.iter_mut().zip(uid.as_bytes().chunks(2)) {
        let digits = std::str::from_utf8(digits).ok()?;
        *byte = u8::from_str_radix(digits, 16).ok()?;
    }
    Some(EventKey(bytes))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::member::NodeName;
    use crate::protocol::{
        CasePhase, CaseReport, Evidence, ProbeOutcome, ProbeReport, ProbeWay, Thresholds,
        WitnessReport,
    };

    /// A `member-dead` entry.
    pub(crate) fn death(id: u64) -> LogEntry {
        let event = MemberEvent {
            kind: EventKind::MemberDead,
            member: "n3".parse().expect("valid"),
            address: "127.0.0.1:7493".parse().ok(),
            rival: None,
            generation: Generation(1_764_516_000),
            incarnation: Incarnation(2),
            from: Some(Status::Suspect),
            to: Status::Dead,
            evidence: Some(Evidence {
                phi: 9.8,
                witnesses: 2,
                ..Evidence::new("own", Duration::from_millis(5_601))
            }),
        };
        LogEntry {
            id,
            time: SystemTime::UNIX_EPOCH + Duration::from_millis(1_764_516_004_512),
            what: Logged::Member(event),
        }
    }

    /// A `member-dead` entry with full evidence.
    fn explained_death(id: u64) -> LogEntry {
        let ms = Duration::from_millis;
        let name = |text: &str| text.parse::<NodeName>().ok();
        let report = CaseReport {
            phase: CasePhase::Final,
            began: ms(5_600),
            suspected: Some(ms(5_520)),
            phi: 9.8,
            own_misses: 3.4,
            witnessed: 6.4,
            heartbeats: 0.0,
            late_phi: 3.1,
            witness_count: 2,
            witnesses: vec![WitnessReport {
                name: name("n2"),
                decades: 4.0,
                answers: 9,
                miss_rate: 0.02,
                ago: ms(12),
            }],
            reachable: 3,
            cluster: 5,
            lateness: ms(40),
            contact: ms(3),
            thresholds: Thresholds {
                phi_suspect: 4.0,
                phi_late: 3.0,
                phi_dead: 9.4,
                pause_tolerance: ms(5_000),
            },
            probes: vec![
                ProbeReport {
                    way: ProbeWay::AskedFor,
                    observer: name("n1"),
                    asked_by: name("n4"),
                    ago: ms(500),
                    outcome: ProbeOutcome::Late,
                    round_trip: Some(ms(31)),
                },
                ProbeReport {
                    way: ProbeWay::Relayed,
                    observer: None,
                    asked_by: None,
                    ago: ms(30),
                    outcome: ProbeOutcome::Nacked,
                    round_trip: None,
                },
            ],
        };
        let mut entry = death(id);
        let Logged::Member(event) = &mut entry.what else {
            panic!("{entry:?}");
        };
        if let Some(evidence) = &mut event.evidence {
            evidence.report = Some(report.into());
        }
        entry
    }

    #[test]
    fn evidence_round_trips_through_json() {
        let json = serde_json::to_value(api::Event::new(&explained_death(3))).expect("plain");
        let evidence = &json["evidence"];
        assert_eq!(evidence["witnesses"], 2);
        assert_eq!(evidence["began"], "2025-11-30T15:19:58.912Z");
        assert_eq!(evidence["witnessed_by"][0]["name"], "n2");
        assert_eq!(evidence["probes"][0]["asked_by"], "n4");
        assert_eq!(evidence["probes"][1]["outcome"], "nacked");
        let back: api::Event = serde_json::from_value(json).expect("its own");
        assert_eq!(back.into_entry(), Some(explained_death(3)));
    }

    /// A full report, with the longest names, stays small: the log holds many.
    #[test]
    fn evidence_is_bounded_in_bytes() {
        let mut entry = explained_death(u64::MAX);
        let long = "n".repeat(63).parse::<NodeName>().ok();
        let Logged::Member(event) = &mut entry.what else {
            panic!("{entry:?}");
        };
        let evidence = event.evidence.as_mut().expect("it has");
        let mut report = (**evidence.report.as_ref().expect("it has")).clone();
        report.witnesses = vec![report.witnesses[0].clone(); 12];
        report
            .witnesses
            .iter_mut()
            .for_each(|it| it.name = long.clone());
        report.probes = vec![report.probes[0].clone(); 16];
        for probe in &mut report.probes {
            (probe.observer, probe.asked_by) = (long.clone(), long.clone());
        }
        evidence.report = Some(report.into());
        let json = serde_json::to_string(&api::Event::new(&entry)).expect("plain");
        assert!(json.len() < 8 * 1024, "{}", json.len());
    }

    #[test]
    fn a_member_event_round_trips_through_json() {
        let json = serde_json::to_string(&api::Event::new(&death(17))).expect("plain");
        let expected = concat!(
            r#"{"id":17,"time":"2025-11-30T15:20:04.512Z","kind":"member-dead","member":"n3","#,
            r#""address":"127.0.0.1:7493","generation":1764516000,"incarnation":2,"#,
            r#""from":"suspect","to":"dead","#,
            r#""evidence":{"phi":9.8,"rule":"own","witnesses":2,"silence_ms":5601}}"#
        );
        assert_eq!(json, expected);
        let back: api::Event = serde_json::from_str(&json).expect("its own");
        assert_eq!(back.into_entry(), Some(death(17)));
        let foreign = json.replace("member-dead", "something-else");
        let foreign: api::Event = serde_json::from_str(&foreign).expect("JSON");
        assert_eq!(foreign.into_entry(), None);
    }

    /// A user event entry.
    pub(crate) fn deploy(id: u64, key: Option<EventKey>, payload: &[u8]) -> LogEntry {
        let event = UserEvent {
            origin: "n1".parse().expect("valid"),
            generation: Generation(1_764_516_000),
            delivery: Delivery::AtLeastOnce,
            sequence: 4,
            key,
            unix_ms: 1_764_516_004_500,
            name: EventName::new("deploy").expect("valid"),
            payload: payload.into(),
        };
        LogEntry {
            what: Logged::User(event.into()),
            ..death(id)
        }
    }

    #[test]
    fn a_user_event_round_trips_through_json() {
        let text = deploy(18, None, b"v1");
        let json = serde_json::to_string(&api::Event::new(&text)).expect("plain");
        let expected = concat!(
            r#"{"id":18,"time":"2025-11-30T15:20:04.512Z","kind":"user","#,
            r#""uid":"n1/1764516000/4","name":"deploy","payload":"v1","origin":"n1","#,
            r#""origin_generation":1764516000,"sequence":4,"delivery":"at-least-once","#,
            r#""sent":"2025-11-30T15:20:04.500Z"}"#
        );
        assert_eq!(json, expected);
        let bytes = deploy(19, Some(EventKey([0xfe; 16])), &[0, 159, 146, 150]);
        let json = serde_json::to_value(api::Event::new(&bytes)).expect("plain");
        assert_eq!(json["payload_base64"], "AJ+Slg==");
        assert_eq!(json["uid"], "fe".repeat(16));
        let Logged::User(event) = &bytes.what else {
            panic!("{bytes:?}");
        };
        let conflict = LogEntry {
            what: Logged::Conflict(KeyConflict {
                event: Arc::clone(event),
                overruled: 7,
                origin: "n2".parse().expect("valid"),
                generation: Generation(3),
                sequence: 1,
            }),
            ..bytes.clone()
        };
        let rejected = LogEntry {
            what: Logged::Rejected(RejectedEvent::new(event, 7)),
            ..bytes.clone()
        };
        for entry in [text, bytes, conflict, rejected] {
            let json = serde_json::to_string(&api::Event::new(&entry)).expect("plain");
            let back: api::Event = serde_json::from_str(&json).expect("its own");
            assert_eq!(back.into_entry(), Some(entry), "{json}");
        }
    }
}
