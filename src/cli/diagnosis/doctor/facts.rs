//! Collects the agent's state, and the results of its diagnosis: a test of the network path to each other member.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use super::fault::Subject;
use crate::api::{JoinAttempt, Keys, Path, Paths, Problem, Reachability, UnreachablePair};
use crate::cli::Failure;
use crate::cli::client::requests::{AgentInfo, Member, Table};
use crate::cli::client::{Client, problems};
use crate::cli::display::progress::Progress;

/// Timeout of one `/v1/paths` request.
const BATCH_WAIT: Duration = Duration::from_secs(10);
/// Maximum number of `/v1/paths` requests. Each tests a batch of members, so this is enough for a few thousand.
const BATCHES_MAX: usize = 64;

/// The input to all checks.
#[derive(Debug)]
pub(super) struct Facts {
    /// The agent's base URL.
    pub(super) url: String,
    /// `/v1/self`, read after the diagnosis.
    pub(super) own: AgentInfo,
    /// Messages rejected during the diagnosis, by reason.
    pub(super) newly_rejected: BTreeMap<String, u64>,
    /// The problems that the agent itself lists.
    pub(super) problems: Vec<Problem>,
    /// The member table.
    pub(super) table: Table,
    /// Broken paths that members have reported.
    pub(super) pairs: Vec<UnreachablePair>,
    /// Which members have which gossip keys, or why that is unknown; `None` if encryption is off.
    pub(super) keys: Option<Result<Keys, Failure>>,
    /// The results of the diagnosis.
    pub(super) paths: Paths,
}

impl Facts {
    /// Queries the agent. Takes a few seconds if a member does not respond.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(super) fn gather(client: &Client, progress: &Progress) -> Result<Self, Failure> {
        // The counters and the table are read before and after the diagnosis, to see what has changed during it.
        let before: AgentInfo = client.get("/v1/self")?;
        let earlier = client.table(0, Duration::ZERO)?;
        let mut paths = diagnose(client, progress)?;
        let table = client.table(0, Duration::ZERO)?;
        drop_stopped(&mut paths, &earlier, &table);
        let problems = problems::fetch(client)?;
        let own: AgentInfo = client.get("/v1/self")?;
        let keys = match own.sealing.mode.as_str() {
            "off" => None,
            _ => Some(client.get::<Keys>("/v1/keys")),
        };
        Ok(Facts {
            url: client.address(),
            newly_rejected: new_rejections(&before, &own),
            problems,
            table,
            pairs: client.get::<Reachability>("/v1/reachability")?.pairs,
            keys,
            own,
            paths,
        })
    }

    /// The other members that are `wanted`.
    pub(super) fn others(&self, wanted: impl Fn(&Member) -> bool) -> Vec<Subject> {
        let members = self.table.members.iter();
        members
            .filter(|member| member.name != self.own.name && wanted(member))
            .map(|member| Subject::member(&member.name))
            .collect()
    }

    /// The members whose paths this run has tested.
    pub(super) fn tested(&self) -> impl Iterator<Item = Subject> {
        self.paths
            .paths
            .iter()
            .map(|path| Subject::member(&path.member))
    }

    /// The join addresses that are `wanted`.
    pub(super) fn seeds(&self, wanted: impl Fn(&JoinAttempt) -> bool) -> Vec<Subject> {
        let attempts = self.own.join_attempts.iter();
        attempts
            .filter(|attempt| wanted(attempt))
            .filter_map(|attempt| attempt.resolved.map(Subject::Seed))
            .collect()
    }

    pub(super) fn member(&self, name: &str) -> Option<&Member> {
        self.table.members.iter().find(|member| member.name == name)
    }

    /// Whether a member that is `wanted` advertises `address`.
    pub(super) fn is_at(&self, address: SocketAddr, wanted: impl Fn(&Member) -> bool) -> bool {
        let mut members = self.table.members.iter();
        members.any(|member| member.address == Some(address) && wanted(member))
    }
}

/// Repeats the diagnosis until it has covered every member, because one request tests only a batch of them.
fn diagnose(client: &Client, progress: &Progress) -> Result<Paths, Failure> {
    let mut all: BTreeMap<String, Path> = BTreeMap::new();
    let mut batches = 0;
    // The members with which small TCP messages pass, but full segments do not.
    let mut segments_lost = Vec::new();
    loop {
        progress.set_message(format!("probing members: {} done", all.len()));
        let mut paths: Paths = client.get_blocking("/v1/paths", &[], BATCH_WAIT)?;
        batches += 1;
        let batch = std::mem::take(&mut paths.paths);
        let is_batch_empty = batch.is_empty();
        segments_lost.append(&mut paths.segments_lost);
        all.extend(batch.into_iter().map(|path| (path.member.clone(), path)));
        // `others` is the number of members to test. The last response supplies the fields that describe this node.
        if is_batch_empty || all.len() >= paths.others || batches >= BATCHES_MAX {
            paths.paths = all.into_values().collect();
            paths.segments_lost = segments_lost;
            return Ok(paths);
        }
    }
}

/// Whether the member's silence would be a fault. It is not if the member has left, or has failed and is ephemeral,
/// which means that it is expected to vanish.
pub(super) fn should_answer(member: &Member) -> bool {
    member.status == "alive" || (member.status != "left" && member.ephemeral_s.is_none())
}

/// Whether the member is listed as dead only because this node is out of contact with its cluster.
pub(super) fn is_out_of_sight(member: &Member) -> bool {
    // `rule` is present if the member was loaded from the store, and has not been seen since this node started.
    member.isolated_verdict || member.rule.is_some()
}

/// Drops the results for members that have left or restarted during the test, or are ephemeral
/// and have failed. Their silence says nothing about the network.
fn drop_stopped(paths: &mut Paths, before: &Table, after: &Table) {
    // A restart raises the member's generation.
    let runs = BTreeSet::from_iter(
        before
            .members
            .iter()
            .map(|member| (&member.name, member.generation)),
    );
    let steady = after.members.iter().filter(|member| {
        should_answer(member) && runs.contains(&(&member.name, member.generation))
    });
    let steady = BTreeSet::from_iter(steady.map(|member| &*member.name));
    let dropped = paths
        .paths
        .extract_if(.., |path| !steady.contains(&*path.member))
        .count();
    // Otherwise the dropped members would be reported as not probed.
    paths.others = paths.others.saturating_sub(dropped);
}

/// The increase of each rejection counter.
fn new_rejections(before: &AgentInfo, after: &AgentInfo) -> BTreeMap<String, u64> {
    let count = |reason: &str| before.counters.rejected.get(reason).copied().unwrap_or(0);
    let rejected = after.counters.rejected.iter();
    rejected
        .map(|(reason, now)| (reason.to_string(), now.saturating_sub(count(reason))))
        .collect()
}
