//! Serde support for the library's types, in the format of the HTTP API.

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::api;
use crate::node::{LogEntry, MemberView, Members};

/// Writes the member as `/v1/members` does.
impl Serialize for MemberView {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        api::Member::new(self).serialize(serializer)
    }
}

impl Serialize for Members {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

/// Writes the event as `/v1/events` does, with times in whole milliseconds.
impl Serialize for LogEntry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        api::Event::new(self).serialize(serializer)
    }
}

/// Reads an event from `/v1/events`, or the payload of a handler or webhook. The keys of a
/// `member-updated` event are left out.
impl<'de> Deserialize<'de> for LogEntry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut event = api::Event::deserialize(deserializer)?;
        // With keys, the entry would become the hidden variant `Logged::Update`, which callers that match on
        // `Logged::Member` would miss.
        if let api::EventFields::Member(member) = &mut event.what {
            member.keys.clear();
        }
        let entry = event.into_entry();
        entry.ok_or_else(|| D::Error::custom("the event has an unknown kind or an invalid field"))
    }
}
