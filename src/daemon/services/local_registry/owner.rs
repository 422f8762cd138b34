//! The task that owns the registry's state, publishes its changes and runs its timers.
//!
//! To *publish* is to put a change into the node's metadata, which gossip spreads. An *addition* is a registration that
//! must be on disk before it takes effect. A *drain* takes an instance out of traffic, and never waits for the disk.
//! The *keys* of an edit are the instances and checks that it concerns. A *report* is a service's own update of its
//! TTL check.

pub(super) mod mailbox;
mod runners;
mod saver;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use self::mailbox::{Inbox, Reply, Report, Request, Saving};
use self::runners::{Run, Runners};
use self::saver::{SAVE_DELAY, Saver};
use super::edit::{Edit, Edited, Kind};
use super::error::RegistryError;
use super::saved::change::Change;
use super::saved::restore::Restored;
use super::state::{Output, State, changes};
use crate::daemon::os::descriptors;
use crate::daemon::services::checks::{Certificates, CheckSlots};
use crate::member::{CHECKS_MAX, ServiceChange, ServiceSet};
use crate::node::{Described, Expected, RegisterError, Stopped};
use crate::protocol::MetadataOutcome;

pub(super) type Publication =
    Pin<Box<dyn Future<Output = Result<Described, RegisterError>> + Send>>;
/// Applies changes to the node's metadata.
type Publish = Box<dyn Fn(Vec<ServiceChange>, Expected) -> Publication + Send + Sync>;

struct Owner {
    state: State,
    /// The lists of instances that readers share, until `state` changes.
    listings: BTreeMap<Output, Arc<ServiceSet>>,
    publish: Publish,
    /// The tasks that run the periodic checks.
    runners: Runners,
    /// `None` without a data directory.
    saver: Option<Saver>,
}

/// How an edit proceeds. `State` is its result, and `Expected` the precondition that the node has yet to check.
enum Decision {
    Refuse(RegistryError),
    /// It waits behind an earlier edit of the same keys, which waits for the disk.
    Wait,
    /// It is a drain, which must take effect even while an earlier edit of the same keys waits for the disk.
    Overtake(State, Expected),
    /// It is an addition that takes effect only once it is on disk.
    SaveFirst(Expected),
    /// It takes effect at once, and is saved afterwards.
    Apply(State, Expected, Save),
}

/// When a change is written.
#[derive(Clone, Copy)]
enum Save {
    Now,
    /// Within [`SAVE_DELAY`], together with other changes.
    Later,
}

/// Serves the inbox until it closes. The node must have started with the instances of `restored` in its metadata, so
/// they count as published.
pub(super) async fn run(
    restored: Restored,
    certificates: Certificates,
    publish: Publish,
    mut inbox: Inbox,
) {
    let (sender, mut results) = mpsc::channel(CHECKS_MAX);
    let slots = CheckSlots::new(descriptors::shares().checks);
    let mut owner = Owner {
        state: restored.state,
        listings: BTreeMap::new(),
        publish,
        runners: Runners::new(slots, certificates, sender),
        saver: (restored.files).map(|files| Saver::new(files, restored.failures)),
    };
    owner.state.mark_published();
    owner.runners.update(&owner.state);

    loop {
        // The next time at which a TTL passes or a critical instance is deregistered.
        let deadline = owner.state.next_deadline();
        let mut runs = Vec::new();
        tokio::select! {
            request = inbox.next() => match request {
                Some(request) => owner.handle(request).await,
                None => return,
            },
            Some(written) = async { owner.saver.as_mut()?.write(&owner.state).await } => {
                for (edit, reply) in written {
                    owner.apply_written(&edit, reply).await;
                }
            }
            _ = results.recv_many(&mut runs, CHECKS_MAX) => owner.advance(runs).await,
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                owner.advance(runs).await;
            }
        }
    }
}

impl Owner {
    async fn handle(&mut self, request: Request) {
        match request {
            Request::Edit(edit, reply) => self.edit(edit, reply).await,
            // A report normally changes the state in place. It becomes an edit if its check's registration is being
            // written.
            Request::Report(edit, _, reply) if self.is_behind(&edit) => {
                self.edit(edit, reply.discarding()).await;
            }
            Request::Report(_, report, reply) => {
                let changed = self.report(report).await;
                let saving = match changed {
                    Ok(true) => self.note_change(Save::Now),
                    // A renewed TTL is saved too, but it can wait.
                    Ok(false) | Err(_) => self.note_change(Save::Later),
                };
                reply.send(changed.map(drop), saving);
            }
            Request::List(output, reply) => {
                let list = || Arc::new(self.state.service_set(output));
                let listing = self.listings.entry(output).or_insert_with(list);
                reply.send(Ok(Arc::clone(listing)), None);
            }
            Request::Read(read) => read(&self.state),
            Request::Note(change, reply) => {
                change(&mut self.state);
                reply.send(Ok(self.note_change(Save::Now)), None);
            }
            Request::Rewrite(reply) => {
                reply.send(Ok(self.saver.as_mut().map(Saver::rewrite)), None)
            }
        }
    }

    /// Whether an earlier edit of the same keys waits for the disk.
    fn is_behind(&mut self, edit: &Edit) -> bool {
        self.saver
            .as_mut()
            .is_some_and(|saver| saver.holds(&edit.keys))
    }

    async fn edit(&mut self, edit: Edit, reply: Reply<Edited>) {
        let (result, save) = match self.decide(&edit) {
            Decision::Refuse(error) => return reply.send(Err(error), None),
            Decision::Wait => return self.queue(edit, reply),
            Decision::SaveFirst(expected) => {
                // Only the node can compare versions of its metadata. An empty change tests the precondition before
                // anything is written.
                if matches!(expected, Expected::OneOf(_))
                    && let Err(error) = (self.publish)(Vec::new(), expected).await
                {
                    return reply.send(Err(error.into()), None);
                }
                return self.queue(edit, reply);
            }
            Decision::Overtake(next, expected) => {
                let mut result = self.apply(&edit, next, expected).await;
                if let (Ok(edited), Some(saver)) = (&mut result, &mut self.saver) {
                    saver.note_overtaker(&edit, &reply.share);
                    // The drain may have found nothing to change yet, as when it removes an instance whose registration
                    // still waits. It is repeated after the waiting edits, so it counts as a change.
                    edited.described.outcome = MetadataOutcome::Changed;
                }
                (result, Save::Now)
            }
            Decision::Apply(next, expected, save) => {
                (self.apply(&edit, next, expected).await, save)
            }
        };

        let saving = self.note_change(if result.is_ok() { save } else { Save::Later });
        reply.send(result, saving);
    }

    fn decide(&mut self, edit: &Edit) -> Decision {
        let (next, expected) = match (edit.preview(&self.state), self.is_behind(edit)) {
            (Ok((next, expected)), true) if edit.kind == Kind::Drain => {
                return Decision::Overtake(next, expected);
            }
            // Even an edit whose preview fails waits, because it may succeed after the earlier one.
            (_, true) => return Decision::Wait,
            (Err(error), false) => return Decision::Refuse(error),
            (Ok(preview), false) => preview,
        };
        // Without a data directory there is no disk to wait for, and the instance of a lock's holder is never saved.
        let saver = match &self.saver {
            Some(saver) if edit.kind != Kind::Lease => saver,
            _ => return Decision::Apply(next, expected, Save::Later),
        };

        let changes = Change::between(&self.state, &next);
        // A replacement is a registration that has not asked to be persistent, but may change an instance that is. A
        // program that registers through the library restores a lost registration by itself, so it need not wait.
        let is_addition = match edit.kind {
            Kind::Addition => true,
            Kind::Replacement => !next.adds_program_to(&self.state),
            Kind::Update | Kind::Drain | Kind::Lease => false,
        };
        if is_addition && changes.iter().any(Change::is_persistent) {
            return Decision::SaveFirst(expected);
        }

        // TTL reports can be saved later, and so can an edit that changes nothing. After a failed write, though, such
        // an edit may be the repetition of one that is still unsaved.
        let can_wait = changes.iter().all(Change::is_report) && !saver.has_failed;
        let save = if can_wait { Save::Later } else { Save::Now };
        Decision::Apply(next, expected, save)
    }

    /// Leaves the edit to the next write. Without a saver, no edit has to wait.
    fn queue(&mut self, edit: Edit, reply: Reply<Edited>) {
        if let Some(saver) = &mut self.saver {
            saver.add(edit, reply);
        }
    }

    /// Drops the listings and schedules a save. Returns the write for a reply to wait for, if it is due now.
    fn note_change(&mut self, save: Save) -> Option<Saving> {
        self.listings.clear();
        let saver = self.saver.as_mut()?;
        match save {
            Save::Now => Some(saver.schedule(Duration::ZERO)),
            Save::Later => {
                saver.schedule(SAVE_DELAY);
                None
            }
        }
    }

    /// Applies an addition that is on disk. If it is refused after all, the state is saved at once to take it off the
    /// disk again.
    async fn apply_written(&mut self, edit: &Edit, reply: Reply<Edited>) {
        let result = match edit.preview(&self.state) {
            Ok((next, expected)) => self.apply(edit, next, expected).await,
            Err(error) => Err(error),
        };
        let saving = match result {
            Ok(_) => self.note_change(Save::Later),
            Err(_) => self.note_change(Save::Now),
        };
        reply.send(result, saving);
    }

    /// Continues with `next`, the state after `edit`, if the node accepts it.
    async fn apply(
        &mut self,
        edit: &Edit,
        mut next: State,
        expected: Expected,
    ) -> Result<Edited, RegistryError> {
        let subject = edit.subject.as_ref().map(|(id, _)| id.to_ascii_lowercase());
        let mut changes = next.unpublished_changes();
        if subject.is_some() {
            // The node applies the precondition to the first change and reports its outcome, so the subject goes first.
            changes.sort_by_key(|change| change.id().map(str::to_ascii_lowercase) != subject);
        }
        let mut described = (self.publish)(changes, expected).await?;
        if subject
            .as_ref()
            .is_some_and(|key| self.state.withheld.contains(key))
        {
            // The instance had not fitted into the metadata, so the node takes it for new or absent. It existed in the
            // registry, though, so for the client it has changed.
            described.outcome = MetadataOutcome::Changed;
        }
        next.mark_published();
        if let Some(key) = &subject {
            changes::warn_of_lost_checks(&self.state, &next, key);
        }
        if let Some(author) = &edit.author {
            // This records a client's edit in the history.
            changes::report(&self.state, &next, author);
        }
        self.state = next;
        self.runners.update(&self.state);
        self.publish_withheld().await;
        let digest = subject.and_then(|key| self.state.digest(&key));
        Ok(Edited { described, digest })
    }

    /// Returns whether the report has changed the check's state.
    async fn report(&mut self, report: Report) -> Result<bool, RegistryError> {
        let changed = report(&mut self.state)?;
        if changed {
            self.publish_changes().await?;
        }
        Ok(changed)
    }

    /// Records `runs` and handles the deadlines that have passed, as one change.
    async fn advance(&mut self, runs: Vec<Run>) {
        self.listings.clear();
        let mut changed = false;
        for run in runs {
            // The check may have been replaced or removed while it ran.
            if let Some(check) = self.state.checks.get(&run.id)
                && Arc::ptr_eq(&check.definition, &run.definition)
            {
                changed |= self.state.record(&run.id, run.outcome);
            }
        }
        if self.state.expire(Instant::now()) {
            changed = true;
            self.runners.update(&self.state);
            self.note_change(Save::Now);
        }
        if changed
            && let Err(error) = self.publish_changes().await
            && error != Stopped.into()
        {
            tracing::warn!(%error, "cannot publish the health of services");
        }
    }

    /// Publishes the saved instances that were withheld at the start because the node's metadata had no room for them.
    /// It stops at the first that still does not fit.
    async fn publish_withheld(&mut self) {
        while let Some(key) = self.state.withheld.first().cloned() {
            let before = self.state.clone();
            self.state.stop_withholding(&key);
            if self.publish_changes().await.is_err() {
                self.state = before;
                return;
            }
            tracing::info!(instance = key, "a saved service instance fits again");
        }
    }

    /// Sends only what has changed, which preserves instances that an embedding program registered
    /// on the node directly.
    async fn publish_changes(&mut self) -> Result<(), RegisterError> {
        (self.publish)(self.state.unpublished_changes(), Expected::Any).await?;
        self.state.mark_published();
        Ok(())
    }
}
