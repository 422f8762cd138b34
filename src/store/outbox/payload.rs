//! The JSON document that handlers and webhooks receive.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::api;
use crate::member::metadata::tags::unescape;
use crate::member::{NodeId, SharedTags};
use crate::node::{LogEntry, Logged, Snapshot};
use crate::store::digest;

/// An event as the API serves it, plus the context that a receiver cannot look up.
#[derive(Serialize)]
pub(crate) struct Payload<'a> {
    #[serde(flatten)]
    event: api::Event,
    /// The name of the node that delivers the event.
    reporter: &'a str,
    /// The reporter's id, which is only an input to the idempotency key.
    #[serde(skip)]
    node_id: NodeId,
    /// For a member or health event, that member's tags if they are known.
    #[serde(skip_serializing_if = "Option::is_none")]
    tags: Option<BTreeMap<&'a str, &'a str>>,
}

/// A payload with the key by which its receiver recognises a retry. The key is stored as part of the body, so it
/// survives restarts and a change of the node's name.
#[derive(Serialize)]
struct KeyedPayload<'a> {
    #[serde(flatten)]
    payload: &'a Payload<'a>,
    idempotency_key: String,
}

impl<'a> Payload<'a> {
    pub(crate) fn new(
        entry: &LogEntry,
        snapshot: &'a Snapshot,
        tags: Option<&'a SharedTags>,
    ) -> Self {
        let is_about_member = matches!(
            entry.what,
            Logged::Member(_) | Logged::Update(_) | Logged::Health(_)
        );
        let tags = if is_about_member { tags } else { None };
        Payload {
            event: api::Event::new(entry),
            reporter: snapshot.local.as_str(),
            node_id: snapshot.node.node_id,
            // `unescape` gives the tags as their owner set them, without the entries that rumord adds for itself.
            tags: tags.map(|tags| unescape(tags).collect()),
        }
    }

    /// Returns the body of the delivery to `target`.
    pub(crate) fn body_for(&self, target: &str) -> serde_json::Result<String> {
        let content = serde_json::to_vec(self)?;
        serde_json::to_string(&KeyedPayload {
            payload: self,
            idempotency_key: digest::delivery_key(self.node_id, target, &content),
        })
    }
}
