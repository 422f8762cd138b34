//! The conditions that keep all instances of a running host out of discovery, and the text of their notes.
//!
//! The conditions are maintenance and critical node checks. A *note* is an entry of `rumord history`, and is written
//! when a condition begins or ends. After a restart, the agent parses its own notes, so that it does not report a
//! lasting condition again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::api;
use crate::api::Note;
use crate::member::{Check, NodeName};

// `restore` recognizes the notes of earlier runs by these texts, so they must not change.
const DRAINED: &str = "is drained for maintenance";
const FAILS: &str = "fails the check ";
const RECOVERED: &str = "no longer fails the check ";

/// The conditions of one host that the history shows as current.
#[derive(Default)]
pub(super) struct Conditions {
    /// Whether they are from an earlier run, and this run has not seen the host yet.
    pub(super) is_restored: bool,
    in_maintenance: bool,
    failures: Vec<Failure>,
}

/// A critical node check.
struct Failure {
    /// The check's ID. `restore` cannot tell where an ID that contains ": " ends, and keeps only its first part.
    /// Failures are therefore matched by `text`, in `is_of`.
    id: String,
    /// `ID` or `ID: OUTPUT`, as in the failure's note.
    text: String,
}

impl Conditions {
    /// The conditions whose beginning is in `notes`, but not their end.
    pub(super) fn restore(notes: impl Iterator<Item = Arc<Note>>) -> BTreeMap<NodeName, Self> {
        let mut hosts = BTreeMap::<NodeName, Self>::new();
        for note in notes.filter(|note| [api::MAINTENANCE, api::NODE_CHECK].contains(&&*note.kind))
        {
            let Ok(name) = note.member.parse() else {
                continue;
            };
            let host = hosts.entry(name).or_default();
            host.is_restored = true;

            if note.kind == api::MAINTENANCE {
                host.in_maintenance = note.detail.starts_with(DRAINED);
            } else if let Some(id) = note.detail.strip_prefix(RECOVERED) {
                host.failures.retain(|failure| !failure.is_of(id));
            } else if let Some(text) = note.detail.strip_prefix(FAILS) {
                let id = text.split_once(": ").map_or(text, |(id, _)| id);
                host.failures.push(Failure {
                    id: id.into(),
                    text: text.into(),
                });
            }
        }

        hosts.retain(|_, host| !host.is_empty());
        hosts
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.in_maintenance && self.failures.is_empty()
    }

    /// Takes the `reason` of the current maintenance, and returns a note if that has begun or ended.
    pub(super) fn set_maintenance(&mut self, reason: Option<&str>) -> Option<String> {
        let before = std::mem::replace(&mut self.in_maintenance, reason.is_some());
        if before == self.in_maintenance {
            return None;
        }

        let note = match reason {
            Some("") => DRAINED.into(),
            Some(reason) => format!("{DRAINED}: {reason}"),
            None => "is no longer in maintenance".into(),
        };
        Some(note)
    }

    /// Takes the critical `checks`, and returns a note for each failure that has begun or ended. One that began without
    /// output gets a second note with its first output. Later outputs get none, because a restart of the host's agent
    /// replaces the output, which is no new failure.
    pub(super) fn set_failures<'a>(
        &mut self,
        checks: impl Iterator<Item = &'a Check>,
    ) -> Vec<String> {
        let mut earlier = std::mem::take(&mut self.failures);
        let mut notes = Vec::new();

        for check in checks {
            let id = check.id.clone();
            let current = match check.output.trim_end() {
                "" => id.clone(),
                output => format!("{id}: {output}"),
            };

            // `restore` lists a failure twice if it had two notes. The later one has the output.
            let noted = earlier.iter().rfind(|failure| failure.is_of(&id));
            let is_first_output = |noted: &Failure| {
                let had_output = noted.text != id;
                let has_output = current != id;
                has_output && !had_output
            };
            let text = match noted {
                Some(noted) if !is_first_output(noted) => noted.text.clone(),
                _ => {
                    notes.push(format!("{FAILS}{current}"));
                    current
                }
            };
            self.failures.push(Failure { id, text });
        }

        earlier.retain(|old| !self.failures.iter().any(|new| old.is_of(&new.id)));
        // The set merges the failures that are listed twice. An ID that `restore` has cut short is noted as it is, and
        // `is_of` still matches that at the next restore.
        let recovered = BTreeSet::from_iter(earlier.iter().map(|failure| &failure.id));
        notes.extend(recovered.iter().map(|id| format!("{RECOVERED}{id}")));
        notes
    }
}

impl Failure {
    /// Whether this is a failure of the check `id`.
    fn is_of(&self, id: &str) -> bool {
        self.text
            .strip_prefix(id)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with(": "))
    }
}
