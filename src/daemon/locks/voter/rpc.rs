//! Translates between openraft's calls and our messages.

use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::error::{
    InstallSnapshotError, NetworkError, RPCError, RaftError, RemoteError, SnapshotMismatch,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{RaftNetwork, RaftNetworkFactory};

use super::contacts::Contacts;
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::format::{Raft, Types};
use crate::daemon::locks::group::{GroupId, VoterId};
use crate::daemon::locks::message::{RaftRequest, RaftResponse, Request, Response};
use crate::daemon::locks::transport::{Transport, call};
use crate::util::mutex::locked;

/// The pause after a failed call, which openraft repeats at once.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

type Called<T, E = RaftError<VoterId>> = Result<T, RPCError<VoterId, String, E>>;

#[derive(Clone)]
pub(super) struct Network {
    pub(super) group: GroupId,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) contacts: Arc<Mutex<Contacts>>,
}

pub(super) struct Client {
    network: Network,
    to: VoterId,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Client;

    async fn new_client(&mut self, to: VoterId, _name: &String) -> Client {
        Client {
            network: self.clone(),
            to,
        }
    }
}

impl Client {
    async fn call(&self, request: RaftRequest) -> Option<RaftResponse> {
        let Network {
            group,
            transport,
            contacts,
        } = self.network.clone();
        let is_yielding = locked(&contacts).is_yielding;
        if !is_yielding
            && let Ok(Response::Raft(response)) =
                call(transport, group, self.to.into(), Request::Raft(request)).await
        {
            return Some(response);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
        None
    }
}

fn unanswered<E: Error>() -> RPCError<VoterId, String, E> {
    RPCError::Network(NetworkError::new(&LockError::OutcomeUnknown))
}

impl RaftNetwork<Types> for Client {
    async fn vote(
        &mut self,
        rpc: VoteRequest<VoterId>,
        _: RPCOption,
    ) -> Called<VoteResponse<VoterId>> {
        let request = RaftRequest::Vote {
            vote: rpc.vote.into(),
            last: rpc.last_log_id.map(Into::into),
        };
        match self.call(request).await {
            Some(RaftResponse::Voted {
                vote,
                granted,
                last,
            }) => Ok(VoteResponse {
                vote: vote.into(),
                vote_granted: granted,
                last_log_id: last.map(Into::into),
            }),
            _ => Err(unanswered()),
        }
    }

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Called<AppendEntriesResponse<VoterId>> {
        let request = RaftRequest::Append {
            vote: rpc.vote.into(),
            previous: rpc.prev_log_id.map(Into::into),
            entries: rpc.entries.into_iter().map(Into::into).collect(),
            committed: rpc.leader_commit.map(Into::into),
        };
        let response = match self.call(request).await {
            Some(RaftResponse::Appended) => AppendEntriesResponse::Success,
            Some(RaftResponse::AppendedUpTo(last)) => {
                AppendEntriesResponse::PartialSuccess(last.map(Into::into))
            }
            Some(RaftResponse::Conflict) => AppendEntriesResponse::Conflict,
            Some(RaftResponse::HigherVote(vote)) => AppendEntriesResponse::HigherVote(vote.into()),
            _ => return Err(unanswered()),
        };
        Ok(response)
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Called<InstallSnapshotResponse<VoterId>, RaftError<VoterId, InstallSnapshotError>> {
        let request = RaftRequest::Snapshot {
            vote: rpc.vote.into(),
            header: (&rpc.meta).into(),
            offset: rpc.offset,
            chunk: rpc.data,
            done: rpc.done,
        };
        match self.call(request).await {
            Some(RaftResponse::ChunkReceived(vote)) => {
                Ok(InstallSnapshotResponse { vote: vote.into() })
            }
            Some(RaftResponse::ChunkUnexpected) => {
                let mismatch = SnapshotMismatch {
                    expect: (&rpc.meta.snapshot_id, 0).into(),
                    got: (&rpc.meta.snapshot_id, rpc.offset).into(),
                };
                let error = RaftError::APIError(InstallSnapshotError::from(mismatch));
                Err(RPCError::RemoteError(RemoteError::new(self.to, error)))
            }
            _ => Err(unanswered()),
        }
    }
}

pub(super) async fn serve(raft: &Raft, request: RaftRequest) -> Result<RaftResponse, LockError> {
    let stopped = |_| LockError::OutcomeUnknown;
    let response = match request {
        RaftRequest::Vote { vote, last } => {
            let rpc = VoteRequest::new(vote.into(), last.map(Into::into));
            let response = raft.vote(rpc).await.map_err(stopped)?;
            RaftResponse::Voted {
                vote: response.vote.into(),
                granted: response.vote_granted,
                last: response.last_log_id.map(Into::into),
            }
        }
        RaftRequest::Append {
            vote,
            previous,
            entries,
            committed,
        } => {
            let rpc = AppendEntriesRequest {
                vote: vote.into(),
                prev_log_id: previous.map(Into::into),
                entries: entries.into_iter().map(Into::into).collect(),
                leader_commit: committed.map(Into::into),
            };
            match raft.append_entries(rpc).await.map_err(stopped)? {
                AppendEntriesResponse::Success => RaftResponse::Appended,
                AppendEntriesResponse::PartialSuccess(last) => {
                    RaftResponse::AppendedUpTo(last.map(Into::into))
                }
                AppendEntriesResponse::Conflict => RaftResponse::Conflict,
                AppendEntriesResponse::HigherVote(vote) => RaftResponse::HigherVote(vote.into()),
            }
        }
        RaftRequest::Snapshot {
            vote,
            header,
            offset,
            chunk,
            done,
        } => {
            let rpc = InstallSnapshotRequest {
                vote: vote.into(),
                meta: header.into(),
                offset,
                data: chunk,
                done,
            };
            match raft.install_snapshot(rpc).await {
                Ok(response) => RaftResponse::ChunkReceived(response.vote.into()),
                Err(RaftError::APIError(_)) => RaftResponse::ChunkUnexpected,
                Err(RaftError::Fatal(_)) => return Err(LockError::OutcomeUnknown),
            }
        }
    };
    Ok(response)
}
