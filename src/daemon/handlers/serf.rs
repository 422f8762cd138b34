//! Builds the environment and stdin of a handler script in Serf's format, from the JSON body of a delivery or query.
//!
//! Deliveries wait in the outbox, a stored queue. User events get there from the event log, as for any handler or
//! webhook. Serf's member events have no log entry, so [`members`] derives them from the member table.
//!
//! The agent logs the last 8 KiB of such a handler's output at `debug` level, or the last 1 KiB as a
//! warning after a failure.

pub(super) mod members;
mod reported;

use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD as BASE64;
use serde::Deserialize;

use self::members::Batch;
use self::reported::Member;
use super::program::Input;
use crate::node::Node;
use crate::store::outbox::{Action, Target};

/// The start of the name of a handler that was given without one.
pub(crate) const NAME_PREFIX: &str = "serf-";

/// The events whose input is a payload.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    User,
    Query,
}

/// The parts of a delivery's body that a Serf handler needs.
#[derive(Deserialize)]
#[serde(untagged)]
enum Body {
    Members(Batch),
    Payload {
        kind: Kind,
        id: u64,
        name: String,
        payload: Option<String>,
        payload_base64: Option<String>,
    },
}

/// Converts `body`, and adds the current name and tags of `node`. Returns `None` for an event that
/// Serf does not have.
pub(super) fn input(body: &str, node: Option<&Node>) -> Option<Input> {
    let mut input = Input::default();
    match serde_json::from_str(body).ok()? {
        Body::Members(batch) => {
            input.export("SERF_EVENT", &batch.kind);
            input.stdin = batch.members.iter().map(line).collect::<String>().into();
        }
        Body::Payload {
            kind,
            id,
            name,
            payload,
            payload_base64,
        } => {
            let (event, name_variable, time_variable) = match kind {
                Kind::User => ("user", "SERF_USER_EVENT", "SERF_USER_LTIME"),
                Kind::Query => ("query", "SERF_QUERY_NAME", "SERF_QUERY_LTIME"),
            };
            input.export("SERF_EVENT", event);
            input.export(name_variable, &name);
            // The id stands in for Serf's Lamport time.
            input.export(time_variable, &id.to_string());

            input.stdin = match payload {
                Some(text) => text.into(),
                None => BASE64.decode(payload_base64?).ok()?,
            };
            // Serf ends a payload with a newline, which a shell's `read` needs.
            if input.stdin.last().is_some_and(|&last| last != b'\n') {
                input.stdin.push(b'\n');
            }
        }
    }

    if let Some(local) = node.and_then(local_member) {
        input.export("SERF_SELF_NAME", &local.name);
        input.export("SERF_SELF_ROLE", role(&local));
        for (key, value) in &local.tags {
            input.export(&format!("SERF_TAG_{key}"), value);
        }
    }
    Some(input)
}

impl Target {
    /// The name for logs and errors. A generated name says nothing, so the script of `/bin/sh -c SCRIPT` stands in
    /// for it.
    pub(super) fn label(&self) -> String {
        if self.is_serf()
            && self.name.starts_with(NAME_PREFIX)
            && let Action::Program { command } = &self.action
            && let [shell, _, script] = &command[..]
            && shell == "/bin/sh"
            && let Some(label) = script_label(script)
        {
            return label;
        }
        self.name.clone()
    }
}

/// The program of `script` and the files that follow it. Other arguments may be secrets.
fn script_label(script: &str) -> Option<String> {
    let is_file = |word: &&str| Path::new(word).is_file();
    let mut words = script
        .split_whitespace()
        .map(|word| word.trim_matches(['\'', '"', ';']))
        .peekable();

    // The script may begin by setting a variable, as in `TOKEN="a b" ./notify.sh`. The value can span several words, so
    // only a word that names a file is safe to show.
    let Some(program) = words.next_if(|word| !word.contains('=')) else {
        return words.find(is_file).map(|file| format!("... {file}"));
    };

    let mut shown = vec![program];
    while let Some(file) = words.next_if(is_file) {
        shown.push(file);
    }
    if words.next().is_some() {
        shown.push("...");
    }
    Some(shown.join(" "))
}

fn local_member(node: &Node) -> Option<Member> {
    Member::of(node.members().iter().find(|member| member.local)?)
}

fn role(member: &Member) -> &str {
    member.tags.get("role").map_or("", String::as_str)
}

/// One line of a handler's stdin: the name, IP address, role and tags, separated by tabs.
fn line(member: &Member) -> String {
    let escape = |text: &str| text.replace('\t', "\\t").replace('\n', "\\n");
    let tags: Vec<_> = member
        .tags
        .iter()
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    let role = escape(role(member));
    let tags = escape(&tags.join(","));
    format!("{}\t{}\t{role}\t{tags}\n", member.name, member.ip)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binary_payload_is_passed_unchanged() {
        let body = r#"{"kind":"user","id":1,"name":"a","payload_base64":"/wA="}"#;
        assert_eq!(input(body, None).expect("a user event").stdin, b"\xff\0\n");
    }

    #[test]
    fn a_native_member_event_has_no_serf_form() {
        assert!(input(r#"{"kind":"member-suspect","id":1,"member":"a"}"#, None).is_none());
    }
}
