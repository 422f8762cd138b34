//! Lists the damaged files that the agent has moved aside or truncated.
//!
//! The files themselves are the record. The problem therefore outlasts a restart, and an operator ends it by
//! removing them. Each is named `NAME.damaged-SECONDS`, with the Unix time at which it was discarded.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use crate::api::{Problem, ProblemKind};

/// The time for which a discarded file is listed as a problem. A week lets an operator notice it.
const LISTED_FOR: Duration = Duration::from_hours(7 * 24);

/// The files that can be discarded, each with what is lost then. `rumord.db-row` stands for a single row of the
/// database.
const LOSSES: [(&str, &str); 6] = [
    (
        "rumord.db",
        "its stored events, idempotency keys and pending deliveries were lost, and at a start also the \
         node's id and saved members",
    ),
    (
        "rumord.db-wal",
        "its end was lost, which may have held the last stored events",
    ),
    (
        "rumord.db-row",
        "a stored event, delivery, idempotency key or member was lost, or the node's own record was altered",
    ),
    (
        "services.json",
        "its saved services, checks, drains and tags may have been lost or altered",
    ),
    (
        "services.reserve",
        "the latest changes of its services, checks, drains and tags may have been lost",
    ),
    (
        "locks.db",
        "it cannot vote until `rumord voters replace` adds it again",
    ),
];

pub(super) fn find(dir: &Path) -> Vec<Problem> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| describe(&entry.path()))
        .collect()
}

fn describe(path: &Path) -> Option<Problem> {
    let (name, seconds) = path.file_name()?.to_str()?.split_once(".damaged-")?;
    let (_, loss) = LOSSES.iter().find(|(file, _)| *file == name)?;

    let moved_at =
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds.parse().ok()?))?;
    let is_recent = moved_at.elapsed().unwrap_or_default() < LISTED_FOR;
    is_recent.then(|| {
        Problem::new(
            ProblemKind::DataDiscarded,
            format!(
                "The agent has discarded a damaged {}",
                name.replace("-row", " row")
            ),
            *loss,
            format!(
                "check the disk, restore what you need as the manual describes, and remove {}*",
                path.display()
            ),
        )
    })
}
