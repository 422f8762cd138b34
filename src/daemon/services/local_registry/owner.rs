//! The task that owns the registry's state, publishes its changes and runs its timers.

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
    /// The copy of `state` that readers share, until that changes.
    listings: BTreeMap<Output, Arc<ServiceSet>>,
    publish: Publish,
    runners: Runners,
    /// `None` without a data directory.
    saver: Option<Saver>,
}

/// Serves the inbox until it closes. The node must have started with `restored`.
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
            Request::Report(edit, _, reply) if self.is_behind(&edit) => {
                self.edit(edit, reply.discarding()).await;
            }
            Request::Report(_, report, reply) => {
                let changed = self.report(report).await;
                let saving = self.note_change(matches!(changed, Ok(true)));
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
                reply.send(Ok(self.note_change(true)), None);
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
        let is_behind = self.is_behind(&edit);
        let preview = edit.preview(&self.state);
        let may_overtake = edit.kind == Kind::Drain && preview.is_ok();
        if is_behind
            && !may_overtake
            && let Some(saver) = &mut self.saver
        {
            return saver.add(edit, reply);
        }

        let (next, expected) = match preview {
            Ok(previewed) => previewed,
            Err(error) => return reply.send(Err(error), None),
        };

        let mut needs_disk = false;
        let mut is_unsaved = false;
        if let Some(saver) = &self.saver
            && edit.kind != Kind::Lease
        {
            let changes = Change::between(&self.state, &next);
            needs_disk = changes.iter().any(Change::is_persistent);
            // After a failed write, a request that changes nothing may repeat one that is not saved.
            is_unsaved = !changes.iter().all(Change::is_report) || saver.has_failed;
        }

        let is_addition = match edit.kind {
            Kind::Addition => true,
            Kind::Replacement => !next.adds_program_to(&self.state),
            Kind::Update | Kind::Drain | Kind::Lease => false,
        };
        if is_addition
            && needs_disk
            && let Some(saver) = &mut self.saver
        {
            // Only the node can compare versions of its metadata.
            if matches!(expected, Expected::OneOf(_))
                && let Err(error) = (self.publish)(Vec::new(), expected).await
            {
                return reply.send(Err(error.into()), None);
            }
            return saver.add(edit, reply);
        }

        let mut result = self.apply(&edit, next, expected).await;
        if is_behind
            && let Ok(edited) = &mut result
            && let Some(saver) = &mut self.saver
        {
            saver.note_overtaker(&edit, &reply.share);
            // It changes the result of those edits, even if it has found nothing to change yet.
            edited.described.outcome = MetadataOutcome::Changed;
        }

        let saving = self.note_change((is_unsaved || is_behind) && result.is_ok());
        reply.send(result, saving);
    }

    /// Schedules a save. Returns an urgent one, for a reply to wait for.
    fn note_change(&mut self, is_urgent: bool) -> Option<Saving> {
        self.listings.clear();
        let delay = if is_urgent {
            Duration::ZERO
        } else {
            SAVE_DELAY
        };
        is_urgent.then_some(self.saver.as_mut()?.schedule(delay))
    }

    /// Applies an addition that is on disk. If it is refused after all, the state is saved again.
    async fn apply_written(&mut self, edit: &Edit, reply: Reply<Edited>) {
        let result = match edit.preview(&self.state) {
            Ok((next, expected)) => self.apply(edit, next, expected).await,
            Err(error) => Err(error),
        };
        let saving = self.note_change(result.is_err());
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
            // The precondition and the outcome apply to the first change.
            changes.sort_by_key(|change| change.id().map(str::to_ascii_lowercase) != subject);
        }
        let mut described = (self.publish)(changes, expected).await?;
        if subject
            .as_ref()
            .is_some_and(|key| self.state.withheld.contains(key))
        {
            // The instance existed, although the node did not know it.
            described.outcome = MetadataOutcome::Changed;
        }
        next.mark_published();
        if let Some(key) = &subject {
            changes::warn_of_lost_checks(&self.state, &next, key);
        }
        if let Some(author) = &edit.author {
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
            if let Some(check) = self.state.checks.get(&run.id)
                && Arc::ptr_eq(&check.definition, &run.definition)
            {
                changed |= self.state.record(&run.id, run.outcome);
            }
        }
        if self.state.expire(Instant::now()) {
            changed = true;
            self.runners.update(&self.state);
            self.note_change(true);
        }
        if changed
            && let Err(error) = self.publish_changes().await
            && error != Stopped.into()
        {
            tracing::warn!(%error, "cannot publish the health of services");
        }
    }

    /// Publishes withheld instances for as long as they fit.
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
