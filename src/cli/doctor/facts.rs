//! What the daemon knows, and what it finds out when it asks the members by every way.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

use super::super::Failure;
use super::super::api::{Own, Table};
use super::super::client::Client;
use super::super::progress::Progress;

/// How long the daemon may take to ask members.
const EXAMINATION_WAIT: Duration = Duration::from_secs(10);
/// Examinations of a large cluster, at most: some thousands of members.
const EXAMINATIONS_MAX: usize = 64;

/// Everything that is judged.
#[derive(Debug)]
pub(super) struct Facts {
    /// Where the daemon answers.
    pub(super) url: String,
    /// The daemon's own node, after the members were asked.
    pub(super) own: Own,
    /// Messages that were dropped while they were asked, by reason.
    pub(super) newly_rejected: BTreeMap<String, u64>,
    /// The lines of `/readyz?verbose`.
    pub(super) conditions: String,
    /// The member table.
    pub(super) table: Table,
    /// Who does not reach whom, as far as members told.
    pub(super) pairs: Vec<Pair>,
    /// Which members hold which keys; why not, where that cannot be asked; none without keys.
    pub(super) keys: Option<Result<Ring, String>>,
    /// How members answered.
    pub(super) paths: Paths,
}

/// A member that does not reach another.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Pair {
    pub(super) observer: String,
    pub(super) subject: String,
    pub(super) cause: String,
    pub(super) detail: String,
}

#[derive(Deserialize)]
struct Reachability {
    pairs: Vec<Pair>,
}

/// The ring of keys.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Ring {
    /// Who did not say which keys it holds.
    pub(super) silent: Vec<String>,
    pub(super) keys: Vec<Key>,
}

/// A key.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Key {
    pub(super) id: String,
    pub(super) primary: bool,
    pub(super) missing_at: Vec<String>,
}

/// How members answered when they were asked by every way.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Paths {
    /// Active members beside the daemon's node.
    pub(super) others: usize,
    pub(super) advertised: Option<String>,
    /// Whether an interface of the daemon's host has that address.
    pub(super) advertised_here: Option<bool>,
    /// Bytes of the largest datagram.
    pub(super) datagram_bytes: usize,
    /// Those that were asked, sorted by name.
    pub(super) paths: Vec<Path>,
}

/// How one member answered. See the daemon's description of the API.
#[derive(Deserialize, Clone, Debug)]
pub(super) struct Path {
    pub(super) member: String,
    pub(super) address: String,
    pub(super) datagram_ms: Option<f64>,
    pub(super) largest_bytes: usize,
    pub(super) largest_answered: bool,
    pub(super) stream_ms: Option<f64>,
    pub(super) back: bool,
    pub(super) back_by_stream: Option<bool>,
    pub(super) heard: bool,
    pub(super) clock_ahead_s: Option<i64>,
}

impl Facts {
    /// Asks the daemon for all of it; takes some seconds where members do not answer.
    ///
    /// # Errors
    /// The daemon is not reachable, or answered with a problem.
    pub(super) fn gather(client: &Client, progress: &Progress) -> Result<Self, Failure> {
        let before: Own = client.get("/v1/self")?;
        let paths = examine(client, progress)?;
        let own: Own = client.get("/v1/self")?;
        let keys = match own.sealing.mode.as_str() {
            "off" => None,
            _ => Some(client.get::<Ring>("/v1/keys")),
        };
        Ok(Facts {
            url: client.url(""),
            newly_rejected: grown(&before, &own),
            conditions: client.get_text("/readyz?verbose")?,
            table: client.table(0, Duration::ZERO)?,
            pairs: client.get::<Reachability>("/v1/reachability")?.pairs,
            keys: keys.map(|asked| asked.map_err(|failure| failure.message)),
            own,
            paths,
        })
    }
}

/// Has members asked until each was.
fn examine(client: &Client, progress: &Progress) -> Result<Paths, Failure> {
    let mut all: BTreeMap<String, Path> = BTreeMap::new();
    let mut examined = 0;
    loop {
        progress.say(format!("probing members: {} done", all.len()));
        let mut paths: Paths = client.get_blocking("/v1/paths", &[], EXAMINATION_WAIT)?;
        examined += 1;
        let asked = std::mem::take(&mut paths.paths);
        let news = asked.len();
        all.extend(asked.into_iter().map(|path| (path.member.clone(), path)));
        if news == 0 || all.len() >= paths.others || examined >= EXAMINATIONS_MAX {
            paths.paths = all.into_values().collect();
            return Ok(paths);
        }
    }
}

/// By how much each count of dropped messages has grown.
fn grown(before: &Own, after: &Own) -> BTreeMap<String, u64> {
    let count = |reason: &str| before.counters.rejected.get(reason).copied().unwrap_or(0);
    let rejected = after.counters.rejected.iter();
    rejected
        .map(|(reason, now)| (reason.clone(), now.saturating_sub(count(reason))))
        .collect()
}
