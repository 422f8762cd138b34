//! Translates between openraft's calls and our messages, for the *voters*: the nodes of the Raft group that grants
//! locks. `Client` sends the calls, and `serve` receives them.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::RaftNetworkFactory;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::network::v2::RaftNetworkV2;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::rt::WatchReceiver;
use tokio::time::{sleep, timeout};

use super::contacts::Contacts;
use super::snapshots::{Download, Progress, chunks};
use crate::daemon::locks::error::LockError;
use crate::daemon::locks::format::{Snapshot, Types, Vote};
use crate::daemon::locks::group::{GroupId, VoterId};
use crate::daemon::locks::message::{RaftRequest, RaftResponse, Request, Response, Successor};
use crate::daemon::locks::store::machine::Machine;
use crate::daemon::locks::transport::{Transport, call};
use crate::util::mutex::locked;

/// The pause after a failed call. openraft would otherwise repeat it in a busy loop.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(super) type Raft = openraft::Raft<Types, Machine>;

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
    /// Sends `request`, and returns `None` if it fails.
    ///
    /// openraft suggests giving up at a shorter, soft timeout. This waits for the hard one, because the voters regard
    /// any round trip below that as fast enough for a leader.
    async fn call(&self, request: RaftRequest, option: &RPCOption) -> Option<RaftResponse> {
        let Network {
            group,
            transport,
            contacts,
        } = self.network.clone();
        let attempt = async {
            // A leader that is slow or hard to reach *yields*: it falls silent, so that the others elect another.
            let is_yielding = locked(&contacts).is_yielding;
            if !is_yielding
                && let Ok(Response::Raft(response)) =
                    call(transport, group, self.to.into(), Request::Raft(request)).await
            {
                return Some(response);
            }
            sleep(RETRY_PAUSE).await;
            None
        };
        timeout(option.hard_ttl(), attempt).await.ok()?
    }
}

fn unanswered() -> NetworkError<Types> {
    NetworkError::new(&LockError::OutcomeUnknown)
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = Vec<u8>;

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let request = RaftRequest::Vote {
            vote: rpc.vote.into(),
            last: rpc.last_log_id.map(Into::into),
            predecessor: rpc.leadership_transfer_from.map(Into::into),
        };
        match self.call(request, &option).await {
            Some(RaftResponse::Voted {
                vote,
                granted,
                last,
            }) => Ok(VoteResponse {
                vote: vote.into(),
                vote_granted: granted,
                last_log_id: last.map(Into::into),
            }),
            _ => Err(unanswered().into()),
        }
    }

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let (previous, last) = (rpc.prev_log_id, rpc.last_log_id());
        let request = RaftRequest::Append {
            vote: rpc.vote.into(),
            previous: previous.map(Into::into),
            entries: rpc.entries.into_iter().map(Into::into).collect(),
            committed: rpc.leader_commit.map(Into::into),
            successor: None,
        };
        match self.call(request, &option).await {
            // The outer `Result` tells whether the follower has answered, and the inner one whether it has accepted.
            Some(RaftResponse::Appended) => Ok(Ok(last)),
            Some(RaftResponse::AppendedUpTo(last)) => Ok(Ok(last.map(Into::into))),
            Some(RaftResponse::Conflict) if let Some(log_id) = previous => {
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            Some(RaftResponse::HigherVote(vote)) => Ok(Err(AppendError::HigherVote(vote.into()))),
            _ => Err(unanswered().into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        // The transfer travels as an empty append, which a voter without this feature takes for a heartbeat.
        let request = RaftRequest::Append {
            vote: (*rpc.from_leader()).into(),
            previous: None,
            entries: Vec::new(),
            committed: None,
            successor: Some(Successor {
                voter: *rpc.to_node_id(),
                last: rpc.last_log_id().copied().map(Into::into),
            }),
        };
        let response = self.call(request, &option).await;
        response.map(|_| Ok(())).ok_or_else(|| unanswered().into())
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let chunk_bytes = option.snapshot_chunk_size();
        let chunk_bytes = chunk_bytes.expect("openraft passes the configured chunk size");
        let mut cancel = pin!(cancel);
        let mut their_vote = vote;
        for request in chunks(vote, &snapshot, chunk_bytes) {
            let response = tokio::select! {
                biased;
                closed = &mut cancel => return Err(closed.into()),
                response = self.call(request, &option) => response,
            };
            // Any other response, such as `ChunkUnexpected`, fails the whole transfer.
            let Some(RaftResponse::ChunkReceived(received)) = response else {
                return Err(unanswered().into());
            };
            their_vote = received.into();
            // The follower knows a later leader, and would ignore the other chunks.
            if their_vote > vote {
                break;
            }
        }
        Ok(SnapshotResponse { vote: their_vote })
    }
}

/// Passes a message from another voter to openraft.
pub(super) async fn serve(
    raft: &Raft,
    download: &Download,
    request: RaftRequest,
) -> Result<RaftResponse, LockError> {
    // These calls to openraft fail only if it has stopped.
    fn stopped<E>(_: E) -> LockError {
        LockError::OutcomeUnknown
    }

    let response = match request {
        RaftRequest::Vote {
            vote,
            last,
            predecessor,
        } => {
            let rpc = VoteRequest {
                vote: vote.into(),
                last_log_id: last.map(Into::into),
                leadership_transfer_from: predecessor.map(Into::into),
            };
            let response = raft.vote(rpc).await.map_err(stopped)?;
            RaftResponse::Voted {
                vote: response.vote.into(),
                granted: response.vote_granted,
                last: response.last_log_id.map(Into::into),
            }
        }
        RaftRequest::Append {
            vote,
            successor: Some(Successor { voter, last }),
            ..
        } => {
            let rpc = TransferLeaderRequest::new(vote.into(), voter, last.map(Into::into));
            // If this voter refuses the transfer, an ordinary election chooses the next leader.
            let _ = raft.handle_transfer_leader(rpc).await.map_err(stopped)?;
            RaftResponse::Appended
        }
        RaftRequest::Append {
            vote,
            previous,
            entries,
            committed,
            successor: None,
        } => {
            let rpc = AppendEntriesRequest::<Types> {
                vote: vote.into(),
                prev_log_id: previous.map(Into::into),
                entries: entries.into_iter().map(Into::into).collect(),
                leader_commit: committed.map(Into::into),
            };
            let last = rpc.last_log_id();
            match raft.append_entries(rpc).await.map_err(stopped)? {
                Ok(accepted) if accepted == last => RaftResponse::Appended,
                Ok(accepted) => RaftResponse::AppendedUpTo(accepted.map(Into::into)),
                Err(AppendError::Conflict { .. }) => RaftResponse::Conflict,
                Err(AppendError::HigherVote(vote)) => RaftResponse::HigherVote(vote.into()),
            }
        }
        RaftRequest::Snapshot {
            vote,
            header,
            offset,
            chunk,
            done,
        } => {
            let own = raft.metrics().borrow_watched().vote;
            // A deposed leader must not disturb the download from its successor. The reply shows it the later vote.
            if own > Vote::from(vote) {
                return Ok(RaftResponse::ChunkReceived(own.into()));
            }
            match download.add(&header.id, offset, &chunk, done) {
                Progress::Gap => RaftResponse::ChunkUnexpected,
                Progress::Partial => RaftResponse::ChunkReceived(own.into()),
                Progress::Complete(snapshot) => {
                    let meta = header.into();
                    let install =
                        raft.install_full_snapshot(vote.into(), Snapshot { meta, snapshot });
                    RaftResponse::ChunkReceived(install.await.map_err(stopped)?.vote.into())
                }
            }
        }
    };
    Ok(response)
}
