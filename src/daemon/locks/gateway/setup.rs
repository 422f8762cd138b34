//! `voters init` and `voters replace`. Repeating either finishes an interrupted run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Gateway, RETRY_PAUSE};
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::group::{GroupId, GroupSpec, VoterId};
use crate::daemon::locks::message::Request;
use crate::daemon::locks::pin::already_exists;
use crate::daemon::locks::transport::call;

const SETUP_TIMEOUT: Duration = Duration::from_secs(20);

impl Gateway {
    /// Forms a group of the named members, and waits until it has a leader.
    pub(crate) async fn init(
        &self,
        names: &[String],
        replaces: Option<GroupId>,
        token_floor: u64,
    ) -> Result<(), LockError> {
        let founders: BTreeMap<_, _> = names
            .iter()
            .map(|name| self.candidate(name))
            .collect::<Result<_, _>>()?;
        if founders.len() != names.len() {
            let reason = "two of the members have the same voter id; delete the copied locks.db";
            return Err(LockError::Refused(reason.into()));
        }
        let spec = GroupSpec {
            founders,
            replaces,
            token_floor,
        };
        let group = spec.id();
        self.pin.admit(group, replaces).await?;
        for peer in self.transport.peers().iter() {
            if let Some(other) = peer.advertisement.group
                && other != group
                && (peer.is_live || Some(other) != replaces)
            {
                return Err(already_exists(other));
            }
        }
        // Binding in the order of the ids lets one of two overlapping commands succeed.
        for (&voter, name) in &spec.founders {
            self.instruct(group, voter, name, Request::Bind(spec.clone()))
                .await?;
        }
        if let Some((&voter, name)) = spec.founders.first_key_value() {
            self.instruct(group, voter, name, Request::Initialize)
                .await?;
        }
        self.pin.set(group, replaces).await?;
        let deadline = Instant::now() + SETUP_TIMEOUT;
        while Instant::now() < deadline {
            match self.leader_status().await {
                Ok(status) if status.is_open || replaces.is_some() => return Ok(()),
                _ => sleep(RETRY_PAUSE).await,
            }
        }
        Err(LockError::OutcomeUnknown)
    }

    /// Replaces the voter `old` by the member `new`, which may have the same name.
    pub(crate) async fn replace(&self, old: &str, new: &str) -> Result<(), LockError> {
        let (new, name) = self.candidate(new)?;
        let spec = self.leader_status().await?.spec;
        self.instruct(spec.id(), new, &name, Request::Bind(spec))
            .await?;
        let request = Request::Replace {
            old: old.into(),
            new,
            name,
        };
        self.forward(request, SETUP_TIMEOUT).await?;
        // If the leader has replaced itself, the others need an election.
        self.forward(Request::Status, SETUP_TIMEOUT).await.map(drop)
    }

    fn candidate(&self, name: &str) -> Result<(VoterId, String), LockError> {
        let peers = self.transport.peers();
        let peer = peers
            .iter()
            .find(|peer| peer.is_live && peer.name.eq_ignore_ascii_case(name));
        peer.map(|peer| (peer.advertisement.voter, peer.name.clone()))
            .ok_or_else(|| {
                LockError::Refused(format!(
                    "{name} is not a running member with --voter; `rumord voters` lists those"
                ))
            })
    }

    async fn instruct(
        &self,
        group: GroupId,
        voter: VoterId,
        name: &str,
        request: Request,
    ) -> Result<(), LockError> {
        match call(Arc::clone(&self.transport), group, voter, request).await {
            Ok(_) => Ok(()),
            Err(LockError::NotExecuted | LockError::OutcomeUnknown) => {
                Err(LockError::Unreachable(name.into()))
            }
            Err(error) => Err(LockError::Refused(format!("{name}: {error}"))),
        }
    }
}
