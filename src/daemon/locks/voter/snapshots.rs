//! Cuts a Raft snapshot of the lock table into messages, and puts it together again.

use std::sync::Mutex;

use crate::daemon::locks::format::{Snapshot, SnapshotHeader, Vote};
use crate::daemon::locks::message::RaftRequest;
use crate::util::mutex::locked;

/// The messages that carry `snapshot`, in order.
pub(super) fn chunks(
    vote: Vote,
    snapshot: &Snapshot,
    chunk_bytes: usize,
) -> impl Iterator<Item = RaftRequest> {
    let header = SnapshotHeader::new(vote.leader_id.node_id, &snapshot.meta);
    let json = &snapshot.snapshot;
    (0..json.len()).step_by(chunk_bytes).map(move |start| {
        let end = json.len().min(start + chunk_bytes);
        RaftRequest::Snapshot {
            vote: vote.into(),
            header: header.clone(),
            offset: start as u64,
            chunk: json[start..end].to_vec(),
            done: end == json.len(),
        }
    })
}

/// The id and the received bytes of the snapshot that is arriving.
#[derive(Default)]
pub(super) struct Download(Mutex<(String, Vec<u8>)>);

/// What a chunk did to a [`Download`].
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Progress {
    /// Earlier chunks are missing.
    Gap,
    Partial,
    Complete(Vec<u8>),
}

impl Download {
    /// Adds a chunk of the snapshot `id`. A sender that got no answer may repeat one.
    pub(super) fn add(&self, id: &str, offset: u64, chunk: &[u8], is_last: bool) -> Progress {
        let (current, bytes) = &mut *locked(&self.0);
        // Nothing of another snapshot has arrived yet, so only its first chunk is accepted, and replaces the download.
        let received = if current == id { bytes.len() } else { 0 };
        let Some(offset) = usize::try_from(offset).ok().filter(|at| *at <= received) else {
            return Progress::Gap;
        };
        id.clone_into(current);
        // This discards the earlier copy of a repeated chunk, or all bytes of the previous snapshot.
        bytes.truncate(offset);
        bytes.extend(chunk);
        if is_last {
            Progress::Complete(std::mem::take(bytes))
        } else {
            Progress::Partial
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_chunk_counts_once_and_a_gap_changes_nothing() {
        let download = Download::default();
        assert_eq!(download.add("a", 0, b"12", false), Progress::Partial);
        assert_eq!(download.add("a", 2, b"34", false), Progress::Partial);
        assert_eq!(download.add("a", 2, b"34", false), Progress::Partial);
        assert_eq!(download.add("a", 6, b"78", true), Progress::Gap);
        assert_eq!(download.add("b", 4, b"xx", true), Progress::Gap);
        let whole = Progress::Complete(b"123456".to_vec());
        assert_eq!(download.add("a", 4, b"56", true), whole);
        assert_eq!(download.add("a", 4, b"56", true), Progress::Gap);
    }

    #[test]
    fn the_first_chunk_of_another_snapshot_replaces_an_unfinished_one() {
        let download = Download::default();
        download.add("a", 0, b"1234", false);
        download.add("b", 0, b"x", false);
        assert_eq!(download.add("a", 1, b"2", true), Progress::Gap);
        let whole = Progress::Complete(b"xy".to_vec());
        assert_eq!(download.add("b", 1, b"y", true), whole);
    }
}
