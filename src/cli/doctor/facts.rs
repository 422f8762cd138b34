//! Collects the agent's state and the results of its path diagnosis.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::Failure;
use super::super::api::{AgentInfo, Table};
use super::super::client::Client;
use super::super::progress::Progress;
use crate::api::{Keys, Path, Paths, Reachability, UnreachablePair};

/// Timeout of one `/v1/paths` request.
const EXAMINATION_WAIT: Duration = Duration::from_secs(10);
/// Maximum number of `/v1/paths` requests; enough for a few thousand members.
const EXAMINATIONS_MAX: usize = 64;

/// The input to all checks.
#[derive(Debug)]
pub(super) struct Facts {
    /// The agent's base URL.
    pub(super) url: String,
    /// `/v1/self`, read after the diagnosis.
    pub(super) own: AgentInfo,
    /// Messages rejected during the diagnosis, by reason.
    pub(super) newly_rejected: BTreeMap<String, u64>,
    /// The lines of `/readyz?verbose`.
    pub(super) conditions: String,
    /// The member table.
    pub(super) table: Table,
    /// Broken paths that members have reported.
    pub(super) pairs: Vec<UnreachablePair>,
    /// The key listing or its error; `None` if encryption is off.
    pub(super) keys: Option<Result<Keys, Failure>>,
    pub(super) paths: Paths,
}

impl Facts {
    /// Queries the agent. Takes a few seconds if a member does not respond.
    ///
    /// # Errors
    /// The agent is unreachable or returned an error.
    pub(super) fn gather(client: &Client, progress: &Progress) -> Result<Self, Failure> {
        let before: AgentInfo = client.get("/v1/self")?;
        let paths = examine(client, progress)?;
        let own: AgentInfo = client.get("/v1/self")?;
        let keys = match own.sealing.mode.as_str() {
            "off" => None,
            _ => Some(client.get::<Keys>("/v1/keys")),
        };
        Ok(Facts {
            url: client.address(),
            newly_rejected: new_rejections(&before, &own),
            conditions: client.get_text("/readyz?verbose")?,
            table: client.table(0, Duration::ZERO)?,
            pairs: client.get::<Reachability>("/v1/reachability")?.pairs,
            keys,
            own,
            paths,
        })
    }
}

/// Repeats the diagnosis until it has covered every member.
fn examine(client: &Client, progress: &Progress) -> Result<Paths, Failure> {
    let mut all: BTreeMap<String, Path> = BTreeMap::new();
    let (mut examined, mut segments_lost) = (0, Vec::new());
    loop {
        progress.set_message(format!("probing members: {} done", all.len()));
        let mut paths: Paths = client.get_blocking("/v1/paths", &[], EXAMINATION_WAIT)?;
        examined += 1;
        let asked = std::mem::take(&mut paths.paths);
        let news = asked.len();
        segments_lost.append(&mut paths.segments_lost);
        all.extend(asked.into_iter().map(|path| (path.member.clone(), path)));
        if news == 0 || all.len() >= paths.others || examined >= EXAMINATIONS_MAX {
            paths.paths = all.into_values().collect();
            paths.segments_lost = segments_lost;
            return Ok(paths);
        }
    }
}

/// The increase of each rejection counter.
fn new_rejections(before: &AgentInfo, after: &AgentInfo) -> BTreeMap<String, u64> {
    let count = |reason: &str| before.counters.rejected.get(reason).copied().unwrap_or(0);
    let rejected = after.counters.rejected.iter();
    rejected
        .map(|(reason, now)| (reason.to_string(), now.saturating_sub(count(reason))))
        .collect()
}
